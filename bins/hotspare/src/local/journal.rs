//! `hotspare events`: journalctl, with a filter that lets through what hotspare's programs wrote, and nothing that a user did.

use hotspare_daemon::message_id;
use nix::unistd::User;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// The units of node and witness, whoever their user is.
const UNITS: [&str; 3] = ["hotspare-arbiter.service", "hotspare-heartbeat.service", "hotspare-leased.service"];
/// What the names of hotspare's units begin with. Only root makes units of the system.
const OURS: [&str; 2] = ["cluster-", "hotspare-"];

/// Matches for all that hotspare's programs wrote.
pub fn all_matches() -> Vec<String> {
    let user = User::from_name("hotspare").ok().flatten().map(|user| user.uid.as_raw());
    matches(user, &units(), None)
}

/// Who wrote a record is said by the kernel: root (the gate, the commands, the copies), the user of the daemons, or one of our units, of
/// which the arbiter and the probes have users that come and go.
pub fn matches(user: Option<u32>, units: &BTreeSet<String>, group: Option<&str>) -> Vec<String> {
    let what = message_id::ALL.iter().map(|(_, id)| format!("MESSAGE_ID={id}"));
    let what: Vec<String> = what.chain(group.map(|group| format!("HOTSPARE_GROUP={group}"))).collect();
    let users = [Some(0), user].into_iter().flatten().map(|uid| format!("_UID={uid}"));
    let units = units.iter().map(|unit| format!("_SYSTEMD_UNIT={unit}"));
    users.chain(what.clone()).chain(["+".to_owned()]).chain(units).chain(what).collect()
}

/// Those that have written something, and those of the configuration that may.
pub fn units() -> BTreeSet<String> {
    let known = Command::new("journalctl").args(["--field", "_SYSTEMD_UNIT"]).output();
    let known = known.map(|known| String::from_utf8_lossy(&known.stdout).into_owned()).unwrap_or_default();
    let mut units: BTreeSet<String> = ours(&known).chain(UNITS.map(str::to_owned)).collect();
    if let Ok(config) = hotspare_config::load(Path::new(hotspare_config::PATH)) {
        let probes = config.groups.iter().flat_map(|group| (0..group.probes.len()).map(|n| group.probe_unit(n)));
        units.extend(probes);
    }
    units
}

fn ours(known: &str) -> impl Iterator<Item = String> {
    known.lines().filter(|unit| OURS.iter().any(|start| unit.starts_with(start))).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_way_in_asks_who_wrote_it() {
        let units = ours("cluster-probe-1.service\nuser@1000.service\nhotspare-arbiter.service\n").collect();
        let words = matches(Some(990), &units, Some("default"));
        let ways: Vec<&[String]> = words.split(|word| word == "+").collect();
        let starts = |way: &[String], field: &str| way.iter().filter(|word| word.starts_with(field)).cloned().collect();
        let (by_user, by_unit): (Vec<_>, Vec<_>) = (starts(ways[0], "_"), starts(ways[1], "_"));
        assert_eq!(by_user, ["_UID=0", "_UID=990"]);
        assert_eq!(by_unit, ["_SYSTEMD_UNIT=cluster-probe-1.service", "_SYSTEMD_UNIT=hotspare-arbiter.service"]);
        for way in ways {
            let ids: Vec<String> = starts(way, "MESSAGE_ID=");
            assert_eq!(ids.len(), message_id::ALL.len());
            assert_eq!(way.last().unwrap(), "HOTSPARE_GROUP=default");
        }
    }
}
