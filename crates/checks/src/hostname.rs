//! Finds the services that cannot be given their group's host name.

use super::Report;
use crate::properties::{LoadedUnits, is_chrooted, start_commands};
use hotspare_bus::Unit;
use hotspare_config::Group;
use hotspare_units::membership::Members;

pub fn check_group(loaded: &LoadedUnits, group: &Group, members: &Members, report: &mut Report) {
    let units = group.units.iter().chain(members.keys());
    for unit in units.filter(|unit| group.hostname.is_some() && unit.ends_with(".service")) {
        if let Some(cause) = obstacle(&loaded.get(unit)) {
            let fix = "remove `hostname`, and set the name in the service's own configuration";
            report.bad_about(
                "unit",
                unit,
                format!(
                    "{unit} cannot take the host name of group {}: {cause}; {fix}",
                    group.name
                ),
            );
        }
    }
}

fn obstacle(unit: &Unit) -> Option<&'static str> {
    let denies = |key, item| {
        let (allows, list): (bool, Vec<String>) = unit.value(key);
        !list.is_empty() && allows != list.iter().any(|it| it.split(':').next() == Some(item))
    };
    let mut hidden = unit.list(&["InaccessiblePaths", "NoExecPaths"]);
    for (path, _) in unit.value::<Vec<(_, String)>>("TemporaryFileSystem") {
        hidden.push(path);
    }
    let commands = start_commands(unit).join(" ");

    if unit
        .get("FragmentPath")
        .starts_with("/run/systemd/generator")
    {
        Some("another generator writes its unit file")
    } else if is_chrooted(unit) {
        Some("it has its own root directory")
    } else if denies("RestrictAddressFamilies", "AF_UNIX") || denies("SystemCallFilter", "connect")
    {
        Some("it cannot use Unix sockets")
    } else if hidden.iter().any(|path| {
        ["/", "/run", "/usr", "/usr/bin"].contains(&path.trim_start_matches(['-', '+']))
    }) {
        Some("its sandbox hides /run or hotspare")
    } else if !unit.list(&["ExecSearchPath"]).is_empty() {
        Some("it has ExecSearchPath=")
    } else if commands
        .split([' ', ';'])
        .any(|word| word.rsplit('/').next() == Some("mount"))
    {
        Some("other units would not see what it mounts")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse_unit;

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
                obstacle(&parse_unit(shown)).is_some(),
                is_refused,
                "{shown}"
            );
        }
    }
}
