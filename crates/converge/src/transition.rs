//! Lists what must be restarted when a running group changes. Everything else keeps running.

use hotspare_config::{Address, Group, Mount};
use hotspare_units::CLAIMERS_MAX;
use hotspare_units::names::UnitNames;

#[derive(Debug, Default, PartialEq)]
pub struct Transition {
    /// Every service must restart, because they all see the change.
    pub restarts_services: bool,
    /// The mounts that leave or change, with the innermost first.
    pub unmounts: Vec<Mount>,
    /// Our own units whose definition changes.
    pub stops: Vec<String>,
    /// The `vip-claim` units that must restart without removing their addresses, because those have been renumbered.
    pub renumbered: Vec<String>,
}

impl Transition {
    pub fn between(before: &Group, after: &Group) -> Transition {
        let mut transition = Transition::default();
        transition.add_mounts(before, after);
        transition.add_addresses(before, after);

        let pairs = before.probes.iter().zip(&after.probes);
        let same = pairs.take_while(|(old, new)| old == new).count();
        transition
            .stops
            .extend((same..before.probes.len()).map(|n| before.probe_unit(n)));

        if before.hostname != after.hostname {
            transition.restarts_services = true;
            let helper = format!("hotspare-hostname@{}.service", before.name);
            transition
                .stops
                .extend(before.hostname.is_some().then_some(helper));
        }
        transition
    }

    fn add_mounts(&mut self, before: &Group, after: &Group) {
        for old in before.binds() {
            let new = after.binds().find(|it| it.mount == old.mount);
            self.restarts_services |= new.is_some_and(|new| new != old);
            if new != Some(old) {
                self.unmounts.push(old.mount.clone());
            }
        }
        for (old, new) in before
            .volumes
            .iter()
            .filter_map(|old| Some((old, after.volumes.iter().find(|it| it.name == old.name)?)))
        {
            for mount in old
                .file_systems()
                .filter(|it| new.file_systems().all(|new| new != *it))
            {
                self.restarts_services |= new.file_systems().next().is_some();
                self.unmounts.push(mount.clone());
            }
        }
        let removed = before.volumes_missing_in(after);
        self.unmounts
            .extend(removed.flat_map(|it| it.file_systems()).cloned());
        self.unmounts
            .sort_by(|a, b| b.mount_point.cmp(&a.mount_point));
    }

    fn add_addresses(&mut self, before: &Group, after: &Group) {
        let claimed_by = |group: &Group, n: usize| -> Vec<Address> {
            group
                .addresses
                .iter()
                .skip(n)
                .step_by(CLAIMERS_MAX)
                .cloned()
                .collect()
        };
        for n in 0..before.addresses.len().min(CLAIMERS_MAX) {
            let old = claimed_by(before, n);
            let unit = UnitNames(before).address(n);
            if old == claimed_by(after, n) {
                continue;
            } else if old.iter().any(|it| after.addresses.contains(it)) {
                self.renumbered.push(unit);
            } else {
                self.stops.push(unit);
            }
        }
        let attachments = before.attachments();
        let changed = attachments.filter(|old| after.attachments().all(|new| new != *old));
        self.stops.extend(changed.map(|(unit, ..)| unit));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::Config;
    use hotspare_local_node::active::needs_new_term;

    fn group(lines: &str) -> Group {
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        let text = format!("{head}\ngroup g {{ candidates alpha beta; unit a.service; {lines} }}");
        Config::parse("", &text).unwrap().groups.pop().unwrap()
    }

    #[test]
    fn an_address_that_stays_is_not_removed_when_its_number_changes() {
        let address = |n| format!("address \"203.0.113.{n}/24\" interface=eth0;");
        let before = group(&[1, 2, 3].map(address).concat());
        let transition = Transition::between(&before, &group(&[1, 3].map(address).concat()));
        assert_eq!(transition.stops, ["cluster-address-2@g.service"]);
        assert_eq!(transition.renumbered, ["cluster-address-3@g.service"]);
        assert_eq!(
            Transition::between(&group(&address(1)), &before),
            Transition::default()
        );
    }

    #[test]
    fn only_a_mount_that_changes_under_the_services_restarts_them() {
        let volume = |mounts: &str| group(&format!("volume v {{ backing \"/dev/v\"; {mounts} }}"));
        let root = "mount \"/srv/v\" type=ext4;";
        let before = volume(&format!("{root} bind \"/srv/v/a\" \"/var/lib/a\""));
        for (after, restarts, unmounts) in [
            (
                format!(
                    "{root} bind \"/srv/v/a\" \"/var/lib/a\"; bind \"/srv/v/b\" \"/var/lib/b\""
                ),
                false,
                0,
            ),
            (root.into(), false, 1),
            (String::new(), false, 2),
            (format!("{root} bind \"/srv/v/b\" \"/var/lib/a\""), true, 1),
            ("mount \"/srv/v\" type=ext4 options=noatime".into(), true, 2),
        ] {
            let transition = Transition::between(&before, &volume(&after));
            assert_eq!(
                (transition.restarts_services, transition.unmounts.len()),
                (restarts, unmounts),
                "{after}"
            );
            assert_eq!(needs_new_term(&before, &volume(&after)), None);
        }
        let removal = Transition::between(&before, &group(""));
        assert_eq!(
            (removal.restarts_services, removal.unmounts.len()),
            (false, 2)
        );
        assert_eq!(needs_new_term(&before, &group("")), None);
        assert_eq!(
            needs_new_term(&before, &volume("frontend socket")),
            Some("volumes")
        );
    }
}
