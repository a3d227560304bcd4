//! Finds the user accounts that a group's services run as, so that nodes can compare their uids.
//!
//! Accounts are taken from running processes, because many services drop privileges themselves and have no `User=`.
//! Only /etc/passwd is consulted: directory services assign the same ids everywhere, and systemd adjusts file ownership
//! for dynamic users.

use crate::events::{Accounts, GroupEvent, Uids};
use hotspare_config::Config;
use hotspare_core::GroupId;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::cgroup;
use std::collections::BTreeSet;
use std::fs::{read_dir, read_to_string};
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc::Sender;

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
        let fix = || {
            volume.map(|name| {
                format!(
                    " (hotspare volume add {name} --group {group} --data DIRECTORY --align-ids)"
                )
            })
        };
        let compare = |(name, uid): (&String, &u32)| match self.local.get(name) {
            Some(local) if local != uid => Some(format!(
                "user {name} has uid {local}, but uid {uid} on {primary}{}",
                fix().unwrap_or_default()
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

/// Starts a thread that polls the accounts of each group with storage. Without shared files, uids do not matter.
pub fn watch(config: &Config, me: &str, events: Sender<(GroupId, GroupEvent)>) {
    let groups: Vec<_> = config
        .groups_of(me)
        .filter(|group| !group.storage_units().is_empty())
        .map(|group| {
            (
                group.id,
                cgroup::slice_directory(&format!("cluster-{}.slice", group.name)),
            )
        })
        .collect();
    if groups.is_empty() {
        return;
    }
    let poll = move || {
        loop {
            let local = parse_passwd(&String::from_utf8_lossy(
                &std::fs::read("/etc/passwd").unwrap_or_default(),
            ));
            for (group, slice) in &groups {
                let running = service_uids(slice);
                let mut accounts = Accounts {
                    local: local.clone(),
                    in_use: local.clone(),
                };
                accounts
                    .in_use
                    .retain(|name, uid| *uid != 0 && name != "hotspare" && running.contains(uid));
                if events
                    .blocking_send((*group, GroupEvent::Accounts(accounts)))
                    .is_err()
                {
                    return;
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    };
    if let Err(error) = std::thread::Builder::new()
        .name("accounts".into())
        .spawn(poll)
    {
        tracing::warn!("cannot start the thread that compares uids: {error}");
    }
}

fn parse_passwd(text: &str) -> Uids {
    let entry = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    // The first entry for a name wins.
    text.lines().rev().filter_map(entry).collect()
}

/// Returns the uids of the services in `slice`. Scopes and nested cgroups hold containers, which have their own users.
fn service_uids(slice: &Path) -> BTreeSet<u32> {
    let uid = |pid: &str| {
        let status = read_to_string(format!("/proc/{pid}/status")).ok()?;
        status
            .lines()
            .find_map(|line| line.strip_prefix("Uid:"))?
            .split_whitespace()
            .next()?
            .parse::<u32>()
            .ok()
    };
    let mut uids = BTreeSet::new();
    for unit in read_dir(slice)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
    {
        if unit.extension().is_some_and(|kind| kind == "service") {
            let pids = read_to_string(unit.join("cgroup.procs")).unwrap_or_default();
            uids.extend(pids.lines().take(PROCESSES_MAX).filter_map(uid));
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
        let expected = parse_passwd("db:x:101:1\nmail:x:8:8\nweb:x:33:33");
        let accounts = Accounts {
            local: parse_passwd("+\ndb:x:102:1\ndb:x:101:1\nweb:x:33:33"),
            in_use: Uids::new(),
        };
        assert_eq!(
            describe(&accounts.mismatches("alpha", &expected, "db", None)),
            "user db has uid 102, but uid 101 on alpha; user mail does not exist, but has uid 8 on alpha"
        );
        let reasons = accounts.mismatches("alpha", &expected, "db", Some("data"));
        assert!(reasons[0].text.ends_with(
            "on alpha (hotspare volume add data --group db --data DIRECTORY --align-ids)"
        ));
        assert_eq!(
            Accounts::default().mismatches("alpha", &expected, "db", None),
            []
        );
    }
}
