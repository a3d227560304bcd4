//! hotspare-footprint.service. A primary sends its manifest, and each standby compares its own files with it.

use super::files::{self, Survey};
use super::learned::Learned;
use super::manifest::{Assembler, Manifest};
use super::watch::{Accesses, Watcher};
use super::{
    STATE_DIRECTORY, UNIT, UNITS_ONLY, can_rehearse_on, is_replicated, load, save, state_file,
};
use hotspare_config::Group;
use hotspare_daemon::{Exit, Failure, strip_controls};
use hotspare_local::health::runs_here;
use hotspare_local::{ControlReply, ControlRequest, moves};
use hotspare_node::{control, node};
use hotspare_remote::footprint::Footprint;
use hotspare_storage::scope::{LocalScope, mount_points};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

const EXCHANGE_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while a finding or a change is unsettled.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A standby sends one page at a time, so that many standbys cannot fill the queue of a lease client.
const PAGES_PER_EXCHANGE: usize = 4;
/// A candidate's monitor counts as stopped after this time without a message.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// While this file exists in the state directory, somebody waits for a new round.
const REQUEST: &str = "request";
/// How long a requested round may take. It is shorter than the timeout of a remote request.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// Makes the monitor start a round now, and waits until it has saved the result.
pub(super) fn request_round(directory: &Path, timeout: Duration) -> io::Result<()> {
    let request = directory.join(REQUEST);
    std::fs::write(&request, "").map_err(super::context("write", &request))?;
    let started = Instant::now();
    while request.try_exists()? {
        if started.elapsed() > timeout {
            return Err(io::Error::other(format!(
                "{UNIT} does not answer\nSee: journalctl -u {UNIT}"
            )));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

pub fn run(every: Duration) -> Result<Exit, Failure> {
    let watcher = Watcher::start();
    let mut monitors: BTreeMap<String, GroupMonitor> = BTreeMap::new();
    let request = Path::new(STATE_DIRECTORY).join(REQUEST);
    loop {
        // A request that arrives during this round needs another one.
        let is_requested = request.exists();
        let here = node::config_and_name();
        let me = here.as_ref().map_or("", |(_, me)| me);
        let groups = here.iter().flat_map(|(config, _)| config.groups_of(me));
        let groups: Vec<&Group> = groups
            .filter(|group| !group.is_lock() && group.candidates.len() > 1)
            .collect();
        // The scope is read last, so that it excludes a volume that has just been mounted.
        let mounts = mount_points()?;
        let scope = LocalScope::read()?;
        let survey = Survey::take(&scope);
        let watching = watcher
            .clone()
            .and_then(|watcher| watcher.watch(&survey, &mounts, &scope));
        let limitation = match watching {
            Err(errno) => Some(format!("fanotify is unavailable ({}), {UNITS_ONLY}", errno.desc())),
            Ok(()) if watcher.as_ref().is_ok_and(|watcher| watcher.has_lost_events()) => {
                Some("too many files were accessed at once in the last hour, so some may have been missed".to_owned())
            }
            Ok(()) => None,
        };
        // While the configuration is invalid, the watcher keeps the accesses.
        if here.is_none() {
            watcher.iter().for_each(|it| it.suspend_muting());
        }
        let accesses = watcher
            .as_ref()
            .ok()
            .filter(|_| here.is_some())
            .map(|it| it.take())
            .unwrap_or_default();
        let round = Round {
            scope,
            survey,
            limitation,
            accesses,
        };
        monitors.retain(|name, _| groups.iter().any(|group| group.name == *name));
        groups.iter().for_each(|group| {
            monitors
                .entry(group.name.clone())
                .or_default()
                .check(group, me, &round)
        });
        let is_saved = monitors
            .values()
            .all(|monitor| monitor.unsaved == Accesses::default());
        if is_requested && is_saved {
            monitors
                .iter_mut()
                .for_each(|(name, monitor)| monitor.exchange(name));
            std::fs::remove_file(&request)
                .map_err(Exit::IoErr.context("cannot confirm the requested round"))?;
        }
        let started = Instant::now();
        while started.elapsed() < every && !(is_saved && request.exists()) {
            monitors
                .iter_mut()
                .for_each(|(name, monitor)| monitor.exchange(name));
            std::thread::sleep(EXCHANGE_INTERVAL.min(every));
            if started.elapsed() > RECHECK_INTERVAL
                && monitors.values().any(|monitor| monitor.is_unsettled)
            {
                break;
            }
        }
    }
}

/// The observations that all groups share in one round.
struct Round {
    scope: LocalScope,
    survey: Survey,
    limitation: Option<String>,
    accesses: BTreeMap<String, Accesses>,
}

struct Peer {
    heard: Instant,
    assembler: Assembler,
    /// Unset while the peer cannot describe its files.
    manifest: Option<Manifest>,
}

#[derive(Default)]
struct GroupMonitor {
    peers: BTreeMap<String, Peer>,
    is_primary: bool,
    /// The accesses that no round has saved yet. A service may not repeat them before its next start.
    unsaved: Accesses,
    /// The pages of the latest manifest. Without one, an empty page shows that the monitor runs.
    pages: Vec<Vec<u8>>,
    /// The rest of the current transmission.
    unsent: Vec<Vec<u8>>,
    /// The paths that the last round has found. Only those that the next one confirms are reported.
    suspects: BTreeSet<String>,
    findings: Findings,
    /// The next round is due early, because it may confirm or clear a finding.
    is_unsettled: bool,
}

#[derive(Default)]
struct Findings {
    /// These degrade a group with `footprint "enforce"`.
    faults: Vec<String>,
    notices: Vec<String>,
}

impl GroupMonitor {
    fn check(&mut self, group: &Group, me: &str, round: &Round) {
        self.peers.retain(|name, _| group.candidates.contains(name));
        for name in group.candidates.iter().filter(|name| *name != me) {
            let new = || Peer {
                heard: Instant::now(),
                assembler: Assembler::default(),
                manifest: None,
            };
            self.peers.entry(name.clone()).or_insert_with(new);
        }
        let was_primary = std::mem::replace(&mut self.is_primary, runs_here(&group.name));
        if was_primary != self.is_primary {
            self.unsent.clear();
        }
        self.pages = vec![Vec::new()];

        let earlier = self.suspects.clone();
        let result = self.find(group, me, round);
        self.is_unsettled = !self.suspects.is_subset(&earlier)
            || (result.is_err() && self.findings.notices.is_empty());
        let mut findings = result.unwrap_or_else(|error| Findings {
            faults: self.findings.faults.clone(),
            notices: vec![format!("files are not compared: {error}")],
        });
        if !group.enforces_footprint {
            findings.notices.splice(
                ..0,
                findings
                    .faults
                    .drain(..)
                    .map(|text| format!("{text} (hotspare drift)")),
            );
        }
        self.is_unsettled |= !findings.faults.is_empty();

        for text in findings.faults.iter_mut().chain(&mut findings.notices) {
            *text = strip_controls(text);
            if !self.findings.faults.contains(text) && !self.findings.notices.contains(text) {
                eprintln!("{}: {text}", group.name);
            }
        }
        self.findings = findings;
    }

    /// Passes the `new` accesses to `store`, together with those that it failed to store before.
    fn learn<T>(
        &mut self,
        new: Option<&Accesses>,
        store: impl FnOnce(&Accesses) -> io::Result<T>,
    ) -> io::Result<T> {
        if let Some(new) = new {
            self.unsaved.merge(new);
        }
        let result = store(&self.unsaved)?;
        self.unsaved = Accesses::default();
        Ok(result)
    }

    fn find(&mut self, group: &Group, me: &str, round: &Round) -> io::Result<Findings> {
        let footprint = self.learn(round.accesses.get(&group.name), |accesses| {
            let before: Learned = load(group, "learned")?;
            let mut learned = before.clone();
            learned.limitation.clone_from(&round.limitation);
            let footprint = learned.describe(group, accesses, &round.scope, &round.survey)?;
            if learned != before {
                save(group, "learned", &learned)?;
            }
            Ok(footprint)
        })?;
        let mut findings = self.compare(group, &footprint, &round.scope)?;

        // A group that is monitored by default stays quiet while all is well. `hotspare drift` shows the limitation.
        let gives_advice = !group.enforces_footprint;
        let mut roots = footprint.roots;
        if self.is_primary {
            self.peers
                .values()
                .filter(|peer| peer.heard.elapsed() <= SILENCE_MAX)
                .flat_map(|peer| &peer.manifest)
                .for_each(|it| it.add_standby_roots(&mut roots));
            let entries = files::scan(&roots, &round.scope)?;
            let mut manifest = Manifest::new(roots, &entries);
            manifest.accepted = footprint.accepted;
            self.pages = manifest.pages();
            findings
                .notices
                .extend(footprint.limitation.filter(|_| gives_advice));
            return Ok(findings);
        }

        self.pages = Manifest::of_standby(roots).pages();
        if gives_advice
            && can_rehearse_on(group, me)
            && !moves::read(Path::new(moves::FILE))?
                .iter()
                .any(|record| record.group == group.name)
        {
            findings.notices.push(format!(
                "has never run the group (hotspare rehearse {})",
                group.name
            ));
        }
        Ok(findings)
    }

    /// Reports this node's data and its differences from the primary, if the previous round has found them too.
    fn compare(
        &mut self,
        group: &Group,
        footprint: &Footprint,
        scope: &LocalScope,
    ) -> io::Result<Findings> {
        let earlier = std::mem::take(&mut self.suspects);
        let mut confirm = |paths: BTreeSet<String>| {
            self.suspects.extend(paths.iter().cloned());
            summarise(&(&paths & &earlier))
        };

        let mut faults = Vec::new();
        let (named, local) = footprint
            .data
            .keys()
            .cloned()
            .partition(|path| is_replicated(group, path));
        faults.extend(confirm(local).map(|paths| format!("the data in {paths} is not replicated")));
        faults.extend(
            confirm(named)
                .map(|paths| format!("{paths} is named after one host, so others may not use it")),
        );
        faults.extend(
            footprint
                .failed_rehearsal
                .as_ref()
                .map(|_| "the last rehearsal failed".to_owned()),
        );

        let mut notices = Vec::new();
        for (name, peer) in &self.peers {
            if peer.heard.elapsed() > SILENCE_MAX {
                // Status already reports a node that is down.
                let is_down = group.enforces_footprint && unreachable(group).contains(name);
                if !is_down && confirm([name.clone()].into()).is_some() {
                    notices.push(format!(
                        "files are not compared with {name}, whose {UNIT} does not answer"
                    ));
                }
            } else if let Some(manifest) = peer
                .manifest
                .as_ref()
                .filter(|it| it.is_primary && !self.is_primary)
            {
                if group.enforces_footprint && !state_file(group, "accepted").exists() {
                    save(group, "accepted", &manifest.accepted)?;
                }

                let entries = files::scan(&manifest.roots(), scope)?;
                let is_lacking = |path: &String| {
                    group.enforces_footprint && !entries.contains_key(path) && manifest.needs(path)
                };
                let (lacking, other) = manifest
                    .differences(&entries, &footprint.accepted)
                    .into_iter()
                    .partition(is_lacking);
                faults.extend(
                    confirm(lacking).map(|paths| format!("lacks {paths}, which {name} has")),
                );
                notices.extend(
                    confirm(other)
                        .map(|paths| format!("differs from {name} in {paths} (hotspare drift)")),
                );
            }
        }
        Ok(Findings { faults, notices })
    }

    /// Passes findings and pages to the lease client, and takes the peers' pages from it.
    fn exchange(&mut self, group: &str) {
        if self.unsent.is_empty() {
            self.unsent.clone_from(&self.pages);
        }
        let count = if self.is_primary {
            PAGES_PER_EXCHANGE
        } else {
            1
        };
        let send = self
            .unsent
            .split_off(self.unsent.len().saturating_sub(count));
        let request = ControlRequest::Footprint {
            group: group.into(),
            notices: self.findings.notices.clone(),
            faults: self.findings.faults.clone(),
            send,
        };
        self.is_unsettled |= self.is_primary != runs_here(group);
        // If this keeps failing, the peers report that this monitor does not answer.
        let Ok(ControlReply::Footprint { received }) = control::call(&request) else {
            return;
        };
        for (name, page) in received {
            let Some(peer) = self.peers.get_mut(&name) else {
                continue;
            };
            self.is_unsettled |= peer.heard.elapsed() > SILENCE_MAX;
            peer.heard = Instant::now();
            let manifest = peer.assembler.add(&page);
            if manifest.is_some() || page.is_empty() {
                self.is_unsettled |= peer.manifest != manifest;
                peer.manifest = manifest;
            }
        }
    }
}

/// Lists the candidates that the lease client does not reach.
fn unreachable(group: &Group) -> Vec<String> {
    let candidates = control::group_status(&group.name)
        .into_iter()
        .flat_map(|status| status.candidates);
    candidates
        .filter(|it| it.reasons.is_none())
        .map(|it| it.name)
        .collect()
}

/// Names the first path and counts the others, because all findings of a node share one datagram.
fn summarise(paths: &BTreeSet<String>) -> Option<String> {
    let first = paths.first()?;
    Some(if paths.len() == 1 {
        first.clone()
    } else {
        format!("{first} and {} more", paths.len() - 1)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accesses_outlast_a_failed_round() {
        let opened = |path: &str| Accesses {
            opened: [std::path::PathBuf::from(path)].into(),
            ..Accesses::default()
        };
        let count = |accesses: &Accesses| Ok::<_, io::Error>(accesses.opened.len());
        let mut monitor = GroupMonitor::default();
        assert!(
            monitor
                .learn::<()>(Some(&opened("/etc/a")), |_| Err(io::Error::other(
                    "the disk is full"
                )))
                .is_err()
        );
        assert_eq!(monitor.learn(Some(&opened("/etc/b")), count).unwrap(), 2);
        assert_eq!(monitor.learn(None, count).unwrap(), 0);
    }

    #[test]
    fn a_requested_round_must_be_confirmed() {
        let directory = tempfile::tempdir().unwrap();
        let request = directory.path().join(REQUEST);
        let error = request_round(directory.path(), Duration::ZERO).unwrap_err();
        assert!(error.to_string().contains("does not answer"));
        std::fs::remove_file(&request).unwrap();
        std::thread::scope(|threads| {
            let waiter = threads.spawn(|| request_round(directory.path(), ROUND_TIMEOUT));
            while !waiter.is_finished() {
                let _ = std::fs::remove_file(&request);
                std::thread::sleep(Duration::from_millis(10));
            }
            waiter.join().unwrap().unwrap();
        });
    }
}
