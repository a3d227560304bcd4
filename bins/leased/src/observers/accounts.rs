//! Finds the user accounts that a group's services run as, so that nodes can compare their uids.
//!
//! Accounts are taken from running processes, because many services drop privileges themselves and have no `User=`.
//! Only /etc/passwd is consulted: directory services assign the same ids everywhere, and systemd adjusts file ownership
//! for dynamic users. A uid counts as the volume stores it.

use super::{Outcome, Watched};
use crate::events::{Accounts, GroupEvent, Uids};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::id_map::{IdMap, read_ids};
use hotspare_daemon::{active_config, cgroup};
use hotspare_os::{files, paths};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The number of processes inspected per service.
const PROCESSES_MAX: usize = 16;

impl Accounts {
    /// Compares the accounts that `primary` uses with the local ones. `volume` is one of `group`, if it has any.
    pub fn mismatches(
        &self,
        primary: &str,
        expected: &Uids,
        group: &str,
        volume: Option<&str>,
    ) -> Vec<Reason> {
        let fix = |name: &str, uid: u32| match volume {
            _ if self.are_declared => {
                format!(" (set users.users.{name}.uid = {uid}, and run: usermod -u {uid} {name})")
            }
            Some(volume) => format!(
                " (hotspare volume add {volume} --group {group} --data DIRECTORY --align-ids)"
            ),
            None => String::new(),
        };
        let compare = |(name, uid): (&String, &u32)| match self.local.get(name) {
            Some(local) if local != uid => Some(format!(
                "user {name} has uid {local}, but uid {uid} on {primary}{}",
                fix(name, *uid)
            )),
            None if !self.local.is_empty() => Some(format!(
                "user {name} does not exist, but has uid {uid} on {primary}"
            )),
            _ => None,
        };
        expected
            .iter()
            .filter_map(compare)
            .map(|text| Reason::new(Cause::UidDiffers, text))
            .collect()
    }
}

/// Polls the accounts of each group. It blocks.
pub async fn observe(groups: Vec<Watched>) -> Outcome {
    loop {
        let passwd = read_ids("/etc/passwd").unwrap_or_default();
        for group in &groups {
            let running = service_uids(&cgroup::slice_directory(&group.slice()));
            let users = IdMap::of(&group.config.name).users;
            let stored = |(name, uid): (&String, &u32)| (name.clone(), users.apply(*uid));
            let is_in_use = |(name, uid): &(&String, &u32)| {
                **uid != 0 && *name != "hotspare" && running.contains(*uid)
            };
            let accounts = Accounts {
                local: passwd.iter().map(stored).collect(),
                in_use: passwd.iter().filter(is_in_use).map(stored).collect(),
                are_declared: active_config::is_generated(Path::new(paths::CONFIG)),
            };
            group.report(GroupEvent::Accounts(accounts)).await?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the uids of the services in `slice`. Scopes and nested cgroups hold containers, which have their own users.
fn service_uids(slice: &Path) -> BTreeSet<u32> {
    let mut uids = BTreeSet::new();
    for unit in files::list(slice) {
        if unit.extension().is_some_and(|kind| kind == "service") {
            let pids = files::read_or_empty(unit.join("cgroup.procs"));
            uids.extend(
                pids.lines()
                    .take(PROCESSES_MAX)
                    .filter_map(hotspare_os::procfs::real_uid),
            );
        }
    }
    uids
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::eligibility::describe;

    #[test]
    fn reports_different_and_missing_users() {
        let parse_passwd = |text| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            read_ids(&file).unwrap()
        };
        let expected = parse_passwd("db:x:101:1\nmail:x:8:8\nweb:x:33:33");
        let accounts = Accounts {
            local: parse_passwd("+\ndb:x:102:1\ndb:x:101:1\nweb:x:33:33"),
            ..Accounts::default()
        };
        assert_eq!(
            describe(&accounts.mismatches("alpha", &expected, "db", None)),
            "user db has uid 102, but uid 101 on alpha; user mail does not exist, but has uid 8 on alpha"
        );
        let reasons = accounts.mismatches("alpha", &expected, "db", Some("data"));
        assert!(reasons[0].text.ends_with(
            "on alpha (hotspare volume add data --group db --data DIRECTORY --align-ids)"
        ));
        let on_nixos = Accounts {
            are_declared: true,
            ..accounts
        };
        let reasons = on_nixos.mismatches("alpha", &expected, "db", Some("data"));
        assert!(reasons[0].text.contains("(set users.users.db.uid = 101,"));
        assert_eq!(
            Accounts::default().mismatches("alpha", &expected, "db", None),
            []
        );
    }
}
