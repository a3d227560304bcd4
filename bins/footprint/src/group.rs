//! Monitors one group. A primary sends its manifest, and each standby compares its own files with it.

use super::manifest::{Assembler, Manifest};
use super::repairs::RepairWatch;
use super::sync::{FileSync, channel::MARK, copy_command};
use hotspare_bus::jobs::Job;
use hotspare_checks::containers::find_escape;
use hotspare_config::Group;
use hotspare_daemon::say_error;
use hotspare_daemon::strip_controls;
use hotspare_footprint::accesses::Accesses;
use hotspare_footprint::databases::DatabaseWatch;
use hotspare_footprint::files::{self, Survey};
use hotspare_footprint::learned::Learned;
use hotspare_footprint::{
    START_CHECK, UNIT, can_rehearse_on, is_replicated, load, places, save, state_file, versions,
};
use hotspare_ipc::health::runs_here;
use hotspare_ipc::{ControlReply, ControlRequest, gate_files, moves};
use hotspare_local_node::control;
use hotspare_os::paths;
use hotspare_remote_protocol::footprint::{Entries, Footprint};
use hotspare_volume_steps::scope::LocalScope;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// A standby sends one page at a time, so that many standbys cannot fill the queue of a lease client.
const PAGES_PER_EXCHANGE: usize = 4;
/// A candidate's monitor counts as stopped after this time without a message.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The room that the lease client's report to the other nodes usually has for findings, in bytes.
const FINDINGS_TEXT_MAX: usize = 480;

/// The observations that all groups share in one round.
pub struct Round {
    pub scope: LocalScope,
    pub survey: Survey,
    pub limitation: Option<String>,
    pub accesses: BTreeMap<String, Accesses>,
}

struct Peer {
    heard: Instant,
    assembler: Assembler,
    /// Unset while the peer cannot describe its files.
    manifest: Option<Manifest>,
}

#[derive(Default)]
pub struct GroupMonitor {
    peers: BTreeMap<String, Peer>,
    is_primary: bool,
    /// The accesses that no round has saved yet. A service may not repeat them before its next start.
    pub unsaved: Accesses,
    /// The pages of the latest manifest. Without one, an empty page shows that the monitor runs.
    pages: Vec<Vec<u8>>,
    /// The rest of the current transmission.
    unsent: Vec<Vec<u8>>,
    /// The paths that the last round has found. Only those that the next one confirms are reported.
    suspects: BTreeSet<String>,
    findings: Findings,
    sync: Option<FileSync>,
    /// The local files at the time of the last start check.
    checked: Entries,
    repairs: RepairWatch,
    databases: DatabaseWatch,
    known_databases: BTreeMap<String, String>,
    /// It degrades the group even without `footprint "enforce"`.
    database_fault: Option<String>,
    /// The workload that the last round has found outside the gate.
    escape: Option<String>,
    /// The service is faulty on the primary.
    awaits_repair: bool,
    /// The next round is due early, because it may confirm or clear a finding.
    pub is_unsettled: bool,
}

#[derive(Default)]
struct Findings {
    /// These degrade a group with `footprint "enforce"`.
    faults: Vec<String>,
    notices: Vec<String>,
    escape: Option<String>,
}

/// Returns whether only a NixOS deployment can create `path`. The nodes may be deployed a day apart.
fn is_deployed(path: &Path) -> bool {
    let mut existing = path.ancestors().filter_map(|it| it.canonicalize().ok());
    existing
        .next()
        .is_some_and(|it| it.starts_with("/nix/store"))
}

impl GroupMonitor {
    pub fn check(&mut self, group: &Group, me: &str, round: &Round) {
        self.sync.take_if(|it| it.group != *group);
        if !group.sync_paths.is_empty() {
            self.sync
                .get_or_insert_with(|| FileSync::new(group, me))
                .refresh();
        }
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
            escape: None,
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
        let database = self.database_fault.clone();
        findings
            .faults
            .extend(database.filter(|it| !findings.faults.contains(it)));
        let escape = self.is_primary.then(|| find_escape(group)).flatten();
        // A short-lived container or session is harmless.
        let earlier = std::mem::replace(&mut self.escape, escape.clone());
        self.is_unsettled |= escape.is_some();
        findings.escape = escape.filter(|_| earlier == self.escape);
        let kept = gate_files::unreplicated_directory(&group.name);
        if hotspare_os::files::list(&kept).next().is_some() {
            let kept = kept.display();
            let text = format!(
                "files that a failover may have lost are kept in {kept} (copy them back, and delete it)"
            );
            findings.notices.insert(0, text);
        }
        self.is_unsettled |= !findings.faults.is_empty() || std::mem::take(&mut self.awaits_repair);

        for text in findings.faults.iter_mut().chain(&mut findings.notices) {
            *text = strip_controls(text);
            if !self.findings.faults.contains(text) && !self.findings.notices.contains(text) {
                say_error!("{}: {text}", group.name);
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
        if let Some(config) = hotspare_local_node::node::config().filter(|_| self.is_primary) {
            self.databases.refresh(&config, group)?;
            self.databases.sample(&group.name)?;
        }
        let databases = self.databases.used.clone();
        let footprint = self.learn(round.accesses.get(&group.name), |accesses| {
            let before: Learned = load(group, "learned")?;
            let mut learned = before.clone();
            learned.limitation.clone_from(&round.limitation);
            learned.databases.extend(databases);
            let footprint = learned.describe(group, accesses, &round.scope, &round.survey)?;
            if learned != before {
                save(group, "learned", &learned)?;
            }
            Ok(footprint)
        })?;
        self.databases.used.clear();
        self.known_databases = footprint.databases.clone();
        let mut unaccepted = footprint.databases.clone();
        unaccepted.retain(|directory, _| footprint.data.contains_key(directory));
        self.database_fault = summarise(&unaccepted.into_values().collect())
            .map(|unit| format!("it uses the database {unit}, which does not fail over with it"));
        let mut findings = self.compare(group, &footprint, &round.scope)?;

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
            manifest.versions = versions::of_group(group, &round.scope)?;
            self.pages = manifest.pages();
            findings
                .notices
                .extend(footprint.limitation.filter(|_| gives_advice(group)));
            return Ok(findings);
        }

        self.pages = Manifest::of_standby(roots).pages();
        if gives_advice(group)
            && can_rehearse_on(group, me)
            && !moves::read(Path::new(paths::MOVES))?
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
            .filter(|it| !footprint.databases.contains_key(*it))
            .cloned()
            .partition(|path| is_replicated(group, path));
        faults.extend(confirm(local).map(|paths| format!("the data in {paths} is not replicated")));
        faults.extend(
            confirm(named)
                .map(|paths| format!("{paths} is named after one host, so others may not use it")),
        );
        if footprint.failed_rehearsal.is_some() {
            faults.push("the last rehearsal failed".into());
        }

        let mut notices = Vec::new();
        for (name, peer) in &self.peers {
            if peer.heard.elapsed() > SILENCE_MAX {
                // Status already reports a node that is down.
                let is_down = !gives_advice(group) && unreachable(group).contains(name);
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
                if group.enforces_footprint && !state_file(&group.name, "accepted").exists() {
                    save(group, "accepted", &manifest.accepted)?;
                }

                let entries = files::scan(&manifest.roots(), scope)?;
                if entries != self.checked && Job::Start.queue(&[START_CHECK]).is_ok() {
                    self.checked.clone_from(&entries);
                }
                let copied_at = self.sync.as_ref().and_then(FileSync::installed_at);
                self.awaits_repair = self.repairs.check(group, name, &entries, copied_at, scope);
                let other_versions = versions::differences(&manifest.versions, scope)?;
                notices.extend(
                    confirm(other_versions.into_iter().collect())
                        .map(|it| format!("differs from {name}: {it}")),
                );

                let is_lacking = |path: &String| {
                    group.enforces_footprint
                        && !entries.contains_key(path)
                        && manifest.needs(path)
                        && !is_deployed(Path::new(path))
                };
                let (lacking, other) = manifest
                    .differences(&entries, &footprint.accepted)
                    .into_iter()
                    .filter(|path| !group.syncs(path) || places::is_ignored(Path::new(path)))
                    .partition::<BTreeSet<_>, _>(is_lacking);
                let is_new = |path: &String| !group.sync_paths.is_empty() && !group.syncs(path);
                let follow = if lacking.iter().all(is_new) {
                    " --follow"
                } else {
                    ""
                };
                let fix = copy_command(group, name, &BTreeSet::new());
                faults.extend(
                    confirm(lacking)
                        .map(|paths| format!("lacks {paths}, which {name} has ({fix}{follow})")),
                );
                notices.extend(
                    confirm(other)
                        .map(|paths| format!("differs from {name} in {paths} (hotspare drift)")),
                );
            }
        }
        Ok(Findings {
            faults,
            notices,
            escape: None,
        })
    }

    /// Passes findings and pages to the lease client, and takes the peers' pages from it.
    pub fn exchange(&mut self, group: &str, scope: &LocalScope) {
        if let Some(sync) = &mut self.sync {
            self.is_unsettled |= sync.turn(scope);
        }
        // A connection may last only for one request.
        if self.is_primary && self.databases.sample(group).is_ok() {
            let mut used = self.databases.used.keys();
            self.is_unsettled |= used.any(|it| !self.known_databases.contains_key(it));
        }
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
        self.relay(group, send);
        if self.sync.is_some() {
            self.relay(group, Vec::new()); // answers the requests that have just arrived
        }
    }

    pub fn is_busy(&self) -> bool {
        self.sync.as_ref().is_some_and(FileSync::is_busy)
    }

    /// Sends the pages `send` and the messages about copied files, and handles those that have arrived.
    pub fn relay(&mut self, group: &str, mut send: Vec<Vec<u8>>) {
        let mut faults = self.findings.faults.clone();
        let mut notices = self.findings.notices.clone();
        if let Some(sync) = &mut self.sync {
            send.extend(sync.messages());
            faults.splice(..0, sync.faults().map(|it| strip_controls(it)));
            // A command that was cut off would do something else, so the later findings wait their turn.
            let mut length = 0;
            for texts in [&mut faults, &mut notices] {
                texts.retain(|text| {
                    length += text.len();
                    length <= FINDINGS_TEXT_MAX || length == text.len()
                });
            }
        }
        let request = ControlRequest::Footprint {
            group: group.into(),
            notices,
            faults,
            escape: self.findings.escape.as_deref().map(strip_controls),
            send,
        };

        self.is_unsettled |= self.is_primary != runs_here(group);
        // If this keeps failing, the peers report that this monitor does not answer.
        let Ok(ControlReply::Footprint { received }) = control::call(&request) else {
            return;
        };

        for (name, page) in received {
            if page.starts_with(&MARK) {
                self.sync.iter_mut().for_each(|it| it.receive(&name, &page));
                continue;
            }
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

/// Returns whether the monitor only warns about `group`. Any other group, including one without units, stays quiet while
/// all is well, and `hotspare drift` shows the limitation.
fn gives_advice(group: &Group) -> bool {
    !group.enforces_footprint && !group.units.is_empty()
}

/// Lists the candidates that the lease client does not reach.
pub fn unreachable(group: &Group) -> Vec<String> {
    let candidates = control::group_status(&group.name)
        .into_iter()
        .flat_map(|status| status.candidates);
    candidates
        .filter(|it| it.reasons.is_none())
        .map(|it| it.name)
        .collect()
}

/// Names the first path and counts the others, because all findings of a node share one datagram.
pub fn summarise(paths: &BTreeSet<String>) -> Option<String> {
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
}
