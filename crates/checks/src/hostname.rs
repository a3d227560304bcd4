//! Finds the services that cannot be given their group's host name.

use super::Report;
use super::properties::{LoadedUnits, Properties};
use hotspare_config::Group;
use hotspare_units::membership::Members;

pub fn check_group(loaded: &LoadedUnits, group: &Group, members: &Members, report: &mut Report) {
    let units = group.units.iter().chain(members.keys());
    for unit in units.filter(|unit| group.hostname.is_some() && unit.ends_with(".service")) {
        if let Some(cause) = obstacle(&loaded.get(unit)) {
            let fix = "remove `hostname`, and set the name in the service's own configuration";
            report.bad(
                "unit",
                format!(
                    "{unit} cannot take the host name of group {}: {cause}; {fix}",
                    group.name
                ),
            );
        }
    }
}

fn obstacle(unit: &Properties) -> Option<&'static str> {
    let denies = |key, item| {
        let list = unit.get(key);
        !list.is_empty()
            && list.starts_with('~') == list.split(['~', ' ', ':']).any(|it| it == item)
    };
    let hidden = unit.list(&["TemporaryFileSystem", "InaccessiblePaths", "NoExecPaths"]);
    let mut hidden = hidden
        .iter()
        .filter_map(|path| path.trim_start_matches(['-', '+']).split(':').next());
    let mut programs = unit
        .commands()
        .flat_map(|line| line.split([' ', ';']))
        .filter_map(|word| word.rsplit('/').next());
    if unit
        .get("FragmentPath")
        .starts_with("/run/systemd/generator")
    {
        Some("another generator writes its unit file")
    } else if !unit.get("RootImage").is_empty() || !matches!(unit.get("RootDirectory"), "" | "/") {
        Some("it has its own root directory")
    } else if denies("RestrictAddressFamilies", "AF_UNIX") || denies("SystemCallFilter", "connect")
    {
        Some("it cannot use Unix sockets")
    } else if hidden.any(|path| ["/", "/run", "/usr", "/usr/bin"].contains(&path)) {
        Some("its sandbox hides /run or hotspare")
    } else if !unit.get("ExecSearchPath").is_empty() {
        Some("it has ExecSearchPath=")
    } else if programs.any(|name| name == "mount") {
        Some("other units would not see what it mounts")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_that_cannot_reach_the_helper_are_refused() {
        for (shown, is_refused) in [
            ("FragmentPath=/run/systemd/generator.late/a.service", true),
            ("RootDirectory=/srv/tree", true),
            ("TemporaryFileSystem=/:ro", true),
            ("SystemCallFilter=read write", true),
            ("SystemCallFilter=~mount", false),
            ("ExecStart=argv[]=/bin/mount --bind /a /b", true),
            ("RestrictAddressFamilies=AF_INET", true),
            ("RestrictAddressFamilies=~AF_UNIX", true),
            ("RestrictAddressFamilies=AF_INET AF_UNIX", false),
            ("RestrictAddressFamilies=~", false),
        ] {
            assert_eq!(
                obstacle(&Properties::parse(shown)).is_some(),
                is_refused,
                "{shown}"
            );
        }
    }
}
