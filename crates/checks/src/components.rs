//! Finds optional components that the configuration needs but that are not installed.

use hotspare_config::Config;
use hotspare_daemon::identity;
use std::path::{Path, PathBuf};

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

/// Searches PATH for a program.
pub fn find_program(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|directory| directory.join(program))
        .find(|path| path.exists())
}

/// Also searches the directories that a service has in its PATH, but a cron job does not.
pub fn find_tool(program: &str) -> Option<PathBuf> {
    let directories = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/sbin"];
    find_program(program).or_else(|| {
        directories
            .iter()
            .map(|it| Path::new(it).join(program))
            .find(|it| it.exists())
    })
}

fn is_installed(program: &str) -> bool {
    std::env::current_exe().is_ok_and(|exe| exe.with_file_name(program).exists())
        || find_program(program).is_some()
}

/// Returns a message for each missing component.
pub fn missing(config: &Config) -> Vec<String> {
    missing_among(config, &|program| {
        is_installed(program) || Path::new("/usr/bin").join(program).exists()
    })
}

fn missing_among(config: &Config, is_installed: &dyn Fn(&str) -> bool) -> Vec<String> {
    let Ok(me) = identity::this_node(config, None) else {
        return Vec::new();
    };
    let groups: Vec<_> = config.groups_of(&me.name).collect();
    let any = |has: &dyn Fn(&hotspare_config::Group) -> bool| groups.iter().any(|group| has(group));
    let fences = config.fenceable().any(|node| node.name != me.name);
    let needs = [
        (
            "hotspare-probe",
            "monitor",
            "`probe`, `check` and `uplink`",
            any(&|group| {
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
            fences || any(&|group| !group.shared.is_empty()),
        ),
        (
            "hotspare-replicate",
            "volumes",
            "`volume`",
            any(&|group| !group.volumes.is_empty()),
        ),
        (
            "hotspare-database",
            "databases",
            "`adapter`",
            any(&|group| group.promote_unit().is_some()),
        ),
    ];
    let missing_prerequisite = needs
        .into_iter()
        .filter(|(program, .., needed)| *needed && !is_installed(program));
    missing_prerequisite
        .map(|(program, component, lines, _)| {
            format!("{program} is required for {lines}; install the component {component} (hotspare-{component})")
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
