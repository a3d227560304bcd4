//! The steps on one node that prepare a quorum disk.

use hotspare_config::Config;
use hotspare_daemon::identity;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_remote_protocol::quorum_disk::DiskAction;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

const ARBITER: &str = "hotspare-arbiter";

pub fn handle(config: &Config, device: &str, action: DiskAction) -> Result<String> {
    ensure_no_other_use(
        config,
        &identity::this_node(config, None)?.name,
        Path::new(device),
    )?;
    match action {
        DiskAction::Inspect => {
            hotspare_voter_store::quorum_disk::format::inspect_disk(Path::new(device))
                .map(|state| serde_json::json!(state).to_string())
        }
        DiskAction::Format => run_arbiter(&[
            "--format-disk",
            device,
            &format!("--cluster={}", config.cluster),
        ]),
        DiskAction::Test => run_arbiter(&["--test-disk", device]),
    }
}

fn run_arbiter(arguments: &[&str]) -> Result<String> {
    let program = process::find_own(ARBITER).unwrap_or_else(|| ARBITER.into());
    std::process::Command::new(program).args(arguments).run()
}

/// Refuses a device that `node` uses for data, under any of its names. Such a device may still be blank.
fn ensure_no_other_use(config: &Config, node: &str, device: &Path) -> Result {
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
            fail!(
                No,
                "{} is also a data disk of group {}",
                device.display(),
                group.name,
                help = "Give the quorum disk a device of its own."
            );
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
