//! Finds optional components that the configuration needs but that are not installed.

use hotspare_config::{Config, Group};
use hotspare_daemon::identity;
use hotspare_os::cmd;
use hotspare_os::{prelude::*, process};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;

/// Where systemd looks for a unit's programs. The last directory is the only one that it searches on NixOS.
pub const SEARCH_PATH: [&str; 7] = [
    "/usr/local/sbin",
    "/usr/local/bin",
    "/usr/sbin",
    "/usr/bin",
    "/sbin",
    "/bin",
    "/run/current-system/systemd/bin",
];

/// Replaces this process with one of the monitors. It keeps the name under which it logs.
pub fn exec_monitor(program: &str, every: Duration) -> Failure {
    let path = process::find_own(program).unwrap_or(program.into());
    cmd!(path, format!("--every={}s", every.as_secs_f64()))
        .arg0("hotspare")
        .replace_process()
}

/// Returns a message for each missing component.
pub fn missing(config: &Config) -> Vec<String> {
    missing_among(config, &|program| {
        process::current_exe().is_ok_and(|exe| exe.with_file_name(program).exists())
            || process::find(program).is_some()
            || Path::new("/usr/bin").join(program).exists()
    })
}

fn missing_among(config: &Config, is_installed: &dyn Fn(&str) -> bool) -> Vec<String> {
    let Ok(me) = identity::this_node(config, None) else {
        return Vec::new();
    };
    let any = |has: fn(&Group) -> bool| config.groups_of(&me.name).any(has);
    let fences = config.fenceable().any(|node| node.name != me.name);

    let needs = [
        (
            "hotspare-probe",
            "monitor",
            "`probe`, `check` and `uplink`",
            any(|group| {
                !group.probes.is_empty() || !group.uplinks.is_empty() || !group.checks.is_empty()
            }),
        ),
        (
            "hotspare-heartbeat",
            "monitor",
            "`disk` in `heartbeat`",
            config.disk.is_some(),
        ),
        (
            "hotspare-fence",
            "fence",
            "`fence` and `shared`",
            fences || any(|group| !group.shared.is_empty()),
        ),
        (
            "hotspare-replicate",
            "volumes",
            "`volume`",
            any(|group| !group.volumes.is_empty()),
        ),
        (
            "hotspare-database",
            "databases",
            "`adapter`",
            any(|group| group.promote_unit().is_some()),
        ),
    ];

    needs
        .into_iter()
        .filter(|(program, .., needed)| *needed && !is_installed(program))
        .map(|(program, component, lines, _)| {
            format!(
                "{program} is required for {lines}; install the component {component} \
                 (hotspare-{component})"
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_missing_component() {
        let host = identity::host_name().unwrap();
        let short = host.split('.').next().unwrap();
        let text = include_str!("../../../kdl-examples/volume.kdl")
            .replace("\"alpha\"", &format!("\"{short}\""));
        let config = Config::parse("volume.kdl", &text).unwrap();
        let message = missing_among(&config, &|program| program == "hotspare-probe");
        assert!(
            message.len() == 1
                && message[0].contains("install the component volumes (hotspare-volumes)"),
            "{message:?}"
        );
        assert_eq!(missing_among(&config, &|_| true), Vec::<String>::new());
    }
}
