//! The steps on one node that prepare a quorum disk.

use hotspare_checks::components::find_tool;
use hotspare_config::Config;
use hotspare_daemon::{Exit, Failure, identity};
use hotspare_node::process;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

const ARBITER: &str = "hotspare-arbiter";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskAction {
    /// Returns a [`hotspare_voter::quorum_disk::format::DiskState`] as JSON. Read-only.
    Inspect,
    /// Runs `hotspare-arbiter --format-disk`, and returns its `quorum-disk` line.
    Format,
    /// Runs `hotspare-arbiter --test-disk`, and returns its `quorum-disk` line.
    Test,
}

pub fn handle(config: &Config, device: &str, action: DiskAction) -> Result<String, Failure> {
    ensure_no_other_use(
        config,
        &identity::this_node(config, None)?.name,
        Path::new(device),
    )?;
    match action {
        DiskAction::Inspect => hotspare_voter::quorum_disk::format::inspect_disk(Path::new(device))
            .map(|state| serde_json::json!(state).to_string()),
        DiskAction::Format => run_arbiter(&[
            "--format-disk",
            device,
            &format!("--cluster={}", config.cluster),
        ]),
        DiskAction::Test => run_arbiter(&["--test-disk", device]),
    }
}

fn run_arbiter(arguments: &[&str]) -> Result<String, Failure> {
    let sibling = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name(ARBITER))
        .filter(|path| path.exists());
    let program = sibling
        .or_else(|| find_tool(ARBITER))
        .unwrap_or_else(|| ARBITER.into());
    process::run(&program.to_string_lossy(), arguments)
}

/// Refuses a device that `node` uses for data, under any of its names. Such a device may still be blank.
fn ensure_no_other_use(config: &Config, node: &str, device: &Path) -> Result<(), Failure> {
    let number = |path: &Path| {
        path.metadata()
            .ok()
            .filter(|it| it.file_type().is_block_device())
            .map(|it| it.rdev())
    };
    let is_same =
        |path: &Path| path == device || number(path).is_some_and(|it| Some(it) == number(device));
    for group in &config.groups {
        let mut backings = group.volumes.iter().flat_map(|volume| &volume.backings);
        if backings.any(|(name, backing)| name.as_str() == node && is_same(&backing.path))
            || group.shared.iter().any(|shared| is_same(&shared.device))
        {
            let message = format!(
                "{} is also a data disk of group {}\nGive the quorum disk a device of its own.",
                device.display(),
                group.name
            );
            return Err(Failure::new(Exit::No, message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_disk_is_refused_on_the_node_that_uses_it() {
        let lines = "volume \"data\" {\nbacking \"/dev/sdx\"\nbacking \"/dev/sdy\" node=\"beta\"\n\
                     mount \"/srv/data\" type=\"ext4\"\n}\naddress ";
        let text = include_str!("../../../kdl-examples/quorum-disk.kdl").replacen(
            "    address ",
            lines,
            1,
        );
        let config = Config::parse("test", &text).unwrap();
        let is_free = |node: &str, device: &str| {
            ensure_no_other_use(&config, node, Path::new(device)).is_ok()
        };
        assert!(!is_free("alpha", "/dev/sdx") && !is_free("beta", "/dev/sdy"));
        assert!(is_free("alpha", "/dev/sdy"));
    }
}
