//! Finds the services that cannot be given their group's host name.

use super::Report;
use super::properties::{LoadedUnits, Properties};
use hotspare_config::Group;
use hotspare_generator::membership::Members;

pub fn check_group(loaded: &LoadedUnits, group: &Group, members: &Members, report: &mut Report) {
    let units = group.units.iter().chain(members.keys());
    for unit in units.filter(|unit| group.hostname.is_some() && unit.ends_with(".service")) {
        if let Some(cause) = obstacle(&loaded.get(unit)) {
            let fix = "remove `hostname`, and set the name in the service's own configuration";
            report.bad("unit", format!("{unit} cannot take the host name of group {}: {cause}; {fix}", group.name));
        }
    }
}

fn obstacle(unit: &Properties) -> Option<&'static str> {
    let families = unit.get("RestrictAddressFamilies");
    if unit.get("FragmentPath").starts_with("/run/systemd/generator") {
        Some("another generator writes its unit file")
    } else if !unit.get("RootImage").is_empty() || !matches!(unit.get("RootDirectory"), "" | "/") {
        Some("it has its own root directory")
    } else if !families.is_empty() && families.starts_with('~') == families.contains("AF_UNIX") {
        Some("its RestrictAddressFamilies= excludes AF_UNIX")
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
            ("RestrictAddressFamilies=AF_INET", true),
            ("RestrictAddressFamilies=~AF_UNIX", true),
            ("RestrictAddressFamilies=AF_INET AF_UNIX", false),
            ("RestrictAddressFamilies=~", false),
        ] {
            assert_eq!(obstacle(&Properties::parse(shown)).is_some(), is_refused, "{shown}");
        }
    }
}
