//! journalctl matches that select hotspare's records and exclude records forged by local users.

use hotspare_daemon::message_id;
use hotspare_os::Run;
use hotspare_os::cmd;
use nix::unistd::User;
use std::collections::BTreeSet;

/// The daemons' units, which may run as any user.
const UNITS: [&str; 3] = [
    "hotspare-arbiter.service",
    "hotspare-heartbeat.service",
    "hotspare-leased.service",
];
/// The prefixes of hotspare's unit names. Only root can create system units.
const UNIT_PREFIXES: [&str; 2] = ["cluster-", "hotspare-"];

/// Returns the matches for all of hotspare's records.
pub fn all_matches() -> Vec<String> {
    let user = User::from_name("hotspare")
        .ok()
        .flatten()
        .map(|user| user.uid.as_raw());
    matches(user, &units(), None)
}

/// Builds matches on trusted journal fields. A record must come from root (gate, commands, replicas), from the daemons'
/// user, or from one of hotspare's units, because the arbiter and the probes use dynamic users.
pub fn matches(user: Option<u32>, units: &BTreeSet<String>, group: Option<&str>) -> Vec<String> {
    let filters = message_id::ALL
        .iter()
        .map(|(_, id)| format!("MESSAGE_ID={id}"));
    let filters: Vec<String> = filters
        .chain(group.map(|group| format!("HOTSPARE_GROUP={group}")))
        .collect();
    let users = [Some(0), user]
        .into_iter()
        .flatten()
        .map(|uid| format!("_UID={uid}"));
    let units = units.iter().map(|unit| format!("_SYSTEMD_UNIT={unit}"));
    users
        .chain(filters.clone())
        .chain(["+".to_owned()])
        .chain(units)
        .chain(filters)
        .collect()
}

/// Lists hotspare's units that have logged, and the configured units that may log later.
pub fn units() -> BTreeSet<String> {
    let known = cmd!("journalctl", "--field", "_SYSTEMD_UNIT")
        .run()
        .unwrap_or_default();
    let mut units: BTreeSet<String> = hotspare_units(&known)
        .chain(UNITS.map(str::to_owned))
        .collect();
    if let Some(config) = crate::node::config() {
        let probes = config
            .groups
            .iter()
            .flat_map(|group| (0..group.probes.len()).map(|n| group.probe_unit(n)));
        units.extend(probes);
    }
    units
}

fn hotspare_units(known: &str) -> impl Iterator<Item = String> {
    known
        .lines()
        .filter(|unit| UNIT_PREFIXES.iter().any(|start| unit.starts_with(start)))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_alternative_checks_the_sender() {
        let units = hotspare_units(
            "cluster-probe-1.service\nuser@1000.service\nhotspare-arbiter.service\n",
        )
        .collect();
        let words = matches(Some(990), &units, Some("default"));
        let alternatives: Vec<&[String]> = words.split(|word| word == "+").collect();
        let starts = |alternative: &[String], field: &str| {
            alternative
                .iter()
                .filter(|word| word.starts_with(field))
                .cloned()
                .collect()
        };
        let (by_user, by_unit): (Vec<_>, Vec<_>) =
            (starts(alternatives[0], "_"), starts(alternatives[1], "_"));
        assert_eq!(by_user, ["_UID=0", "_UID=990"]);
        assert_eq!(
            by_unit,
            [
                "_SYSTEMD_UNIT=cluster-probe-1.service",
                "_SYSTEMD_UNIT=hotspare-arbiter.service"
            ]
        );
        for alternative in alternatives {
            let ids: Vec<String> = starts(alternative, "MESSAGE_ID=");
            assert_eq!(ids.len(), message_id::ALL.len());
            assert_eq!(alternative.last().unwrap(), "HOTSPARE_GROUP=default");
        }
    }
}
