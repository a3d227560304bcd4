//! Keeps the node's network up for as long as the cluster needs it.

use crate::builder::{Files, drop_in, new_unit};
use crate::membership::UnitGraph;
use crate::names::UnitNames;
use crate::roles::allows_isolate;
use crate::unit_files::UnitFiles;

const TARGET: &str = "hotspare-network.target";

/// Lists the services that configure the node's addresses and need not precede network.target, as on NixOS.
fn address_services(unit_files: &UnitFiles) -> impl Iterator<Item = &str> {
    ["network-addresses-", "dhcpcd."]
        .into_iter()
        .flat_map(|prefix| unit_files.names_from(prefix))
        .filter(|name| name.ends_with(".service"))
}

/// Keeps the network up when a role is isolated. That stops every unit that multi-user.target does not pull in, which
/// includes those that a device, udev or D-Bus has started.
pub(crate) fn keep_on_isolate(group: &UnitNames, unit_files: &UnitFiles) -> Files {
    if !allows_isolate(group) {
        return Files::new();
    }
    let providers = ["network.target", "network-online.target"]
        .into_iter()
        .flat_map(|target| unit_files.references_to(target))
        .filter(|it| it.directive == "Before" && it.unit.ends_with(".service"))
        .map(|it| it.unit.as_str());

    let file = drop_in("Isolating a role must not take the network down").ignore_isolate();
    providers
        .chain(address_services(unit_files))
        .map(|unit| (format!("{unit}.d/50-hotspare-network.conf"), file.clone()))
        .collect()
}

/// Makes a shutdown remove the node's addresses only after the daemons have stopped, and thus after the groups.
///
/// The order passes through a target that stays active, so that a restarting daemon never waits for a restarting DHCP
/// client. A service that `is_gated` follows the daemons, and is left out.
pub fn keep_on_shutdown(unit_files: &UnitFiles, is_gated: impl Fn(&str) -> bool) -> Files {
    let is_ordered = |unit: &str| {
        let later = unit_files.related(unit, &["Before"]);
        later.iter().any(|it| it == "network.target")
    };
    let services: Vec<&str> = address_services(unit_files)
        .filter(|unit| !is_gated(unit) && !is_ordered(unit))
        .collect();
    if services.is_empty() {
        return Files::new();
    }

    let summary = "A shutdown removes the node's addresses after the daemons have stopped";
    let target = new_unit(summary, "Addresses of this hotspare node".into())
        .manual("hotspare(7)")
        .after(services.join(" "))
        .ignore_isolate();
    let mut files = Files::from([(TARGET.into(), target)]);
    for daemon in ["arbiter", "leased"] {
        files.insert(
            format!("hotspare-{daemon}.service.d/40-network.conf"),
            drop_in(summary).wants(TARGET).after(TARGET),
        );
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(units: &[(&str, &str)], gated: &str) -> Option<String> {
        let directory = tempfile::tempdir().unwrap();
        for (unit, before) in units {
            let text = format!("[Unit]\nBefore={before}\n");
            std::fs::write(directory.path().join(unit), text).unwrap();
        }
        let files = keep_on_shutdown(&UnitFiles::new(&[directory.path().into()]), |it| {
            it == gated
        });
        let mut lines = files.get(TARGET)?.lines();
        lines.find_map(|line| Some(line.strip_prefix("After=")?.to_owned()))
    }

    #[test]
    fn the_daemons_follow_address_services_that_do_not_precede_the_network() {
        let nixos = [
            ("network-addresses-eth0.service", ""),
            ("dhcpcd.service", "network-online.target"),
            ("networkd-wait-online.service", "network-online.target"),
        ];
        assert_eq!(
            order(&nixos, "").unwrap(),
            "network-addresses-eth0.service dhcpcd.service"
        );
        assert_eq!(
            order(&nixos, "dhcpcd.service").unwrap(),
            "network-addresses-eth0.service"
        );
        assert_eq!(order(&[("dhcpcd.service", "network.target")], ""), None);
    }
}
