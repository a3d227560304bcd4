//! Shares the use and the last backup of a group's volumes with the other candidates, and starts the backups that are due.

use crate::directories::is_mounted;
use crate::report::{Report, hash};
use hotspare_config::{Backup, Config, Volume};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::say_error;
use hotspare_ipc::GroupStatus;
use hotspare_ipc::volume_facts::{self, BackupRecord, VolumeFacts};
use hotspare_local_node::control;
use hotspare_local_node::units::is_running;
use hotspare_os::{prelude::*, process};
use jiff::{Timestamp, tz::TimeZone};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The longest wait between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_mins(5);

/// One volume's part of a report, which has little room. It has the hash of the name, the size and the use according to
/// the primary, the time of the sender's last backup, and whether it is making one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct VolumeReport(u32, Option<u64>, Option<u64>, Option<i64>, bool);

#[derive(Default)]
pub struct Backups {
    /// The last report of each candidate on each volume, including those of this node.
    heard: BTreeMap<(u32, String), VolumeReport>,
    /// The reports of this node, which it sends in turn.
    own: Vec<VolumeReport>,
    published: BTreeMap<String, VolumeFacts>,
    checked: Option<Instant>,
    /// When this service first saw each schedule, and when it last started a backup.
    known_since: BTreeMap<String, Instant>,
    attempts: BTreeMap<String, (Instant, Backup)>,
    pub reasons: Vec<Reason>,
}

/// The state of a schedule.
#[derive(Debug, PartialEq)]
enum Need {
    None,
    Due,
    /// A whole interval has passed since it was due.
    Overdue,
}

/// Compares local times in seconds. Without a `last` backup, it has been due for as long as the schedule is `known`.
fn need(settings: &Backup, last: Option<i64>, now: i64, known: Duration) -> Need {
    let (due, every) = (
        settings.last_due(now),
        settings.every.as_secs().cast_signed(),
    );
    // A clock that was far ahead must not stop the backups.
    match last.filter(|it| *it < now + every) {
        Some(last) if last >= due => Need::None,
        Some(last) if last < due - every && known > RETRY_INTERVAL => Need::Overdue,
        None if known > settings.every.max(RETRY_INTERVAL) => Need::Overdue,
        _ => Need::Due,
    }
}

/// Returns the node that makes the backups: the first standby that is in sync and reports, or else the primary.
fn choose_node(status: &GroupStatus, reports: impl Fn(&String) -> bool) -> Option<&String> {
    let primary = status.holder.as_ref().filter(|_| status.quorum)?;
    let mut nodes = status.candidates.iter().map(|it| &it.name);
    nodes
        .find(|it| *it != primary && status.copies.contains(it) && reports(it))
        .or(Some(primary))
}

fn unit(volume: &str) -> String {
    format!("hotspare-backup@{volume}.service")
}

impl Backups {
    /// Returns the report to send next.
    pub fn next_report(&mut self) -> Option<VolumeReport> {
        let report = *self.own.first()?;
        self.own.rotate_left(1);
        Some(report)
    }

    pub fn poll(
        &mut self,
        config: &Config,
        me: &str,
        status: &GroupStatus,
        reports: &BTreeMap<String, Report>,
    ) {
        for (node, report) in reports {
            self.heard
                .extend(report.volume.map(|it| ((it.0, node.clone()), it)));
        }
        if self.checked.is_some_and(|it| it.elapsed() < CHECK_INTERVAL) {
            return;
        }
        self.checked = Some(Instant::now());

        let volumes = config.group(&status.name).map_or(&[][..], |it| &it.volumes);
        let first = self.own.first().map(|it| it.0);
        let is_primary = status.holder.as_deref() == Some(me);
        self.own = Vec::from_iter(volumes.iter().map(|it| observe(config, it, is_primary)));
        let turn = self.own.iter().position(|it| Some(it.0) == first);
        self.own.rotate_left(turn.unwrap_or(0));
        self.heard
            .extend(self.own.iter().map(|it| ((it.0, me.into()), *it)));

        self.reasons.clear();
        self.known_since
            .retain(|it, _| status.holder.is_some() && config.backups.contains_key(it));
        let reports = |node: &String| node == me || reports.contains_key(node);
        let is_chosen = choose_node(status, reports).is_some_and(|it| it == me);
        let mut all = BTreeMap::new();
        for Volume { name, .. } in volumes {
            let (facts, is_busy) = self.merge(name, status, reports);
            if let Some(settings) = config.backups.get(name) {
                let last = facts.last_backup.as_ref().map(|it| it.0);
                let need = self.assess(name, settings, last, is_primary);
                // The others report on one volume in each second.
                let has_listened =
                    self.known_since[name].elapsed().as_secs() > 5 + volumes.len() as u64;
                if need != Need::None && is_chosen && has_listened && !is_busy {
                    self.start(name, settings);
                }
            }
            all.insert(name.clone(), facts);
        }
        if all != self.published && volume_facts::write(&status.name, &all).is_ok() {
            self.published = all;
        }
    }

    /// Returns what the candidates know about `volume`, and whether one of those that still report is making a backup.
    fn merge(
        &self,
        volume: &str,
        status: &GroupStatus,
        reports: impl Fn(&String) -> bool,
    ) -> (VolumeFacts, bool) {
        let (mut facts, mut is_busy) = (VolumeFacts::default(), false);
        for node in status.candidates.iter().map(|it| &it.name) {
            let report = self.heard.get(&(hash(volume), node.clone()));
            let VolumeReport(_, size, used, time, is_running) = report.copied().unwrap_or_default();
            if status.holder.as_ref() == Some(node) {
                (facts.size_bytes, facts.used_bytes) = (size, used);
            }
            facts.last_backup = facts.last_backup.max(time.map(|it| (it, node.clone())));
            is_busy |= is_running && reports(node);
        }
        (facts, is_busy)
    }

    /// Reports a backup that has failed here. The primary also reports one that is overdue.
    fn assess(
        &mut self,
        volume: &str,
        settings: &Backup,
        last: Option<i64>,
        is_primary: bool,
    ) -> Need {
        let known = self.known_since.entry(volume.into());
        let known = known.or_insert_with(Instant::now).elapsed();
        let now = Timestamp::now();
        let offset = i64::from(TimeZone::system().to_offset(now).seconds());
        let need = need(
            settings,
            last.map(|it| it + offset),
            now.as_second() + offset,
            known,
        );

        let failed = BackupRecord::read(volume, &settings.directory).failed;
        if let Some((_, why)) = failed.filter(|(time, _)| Some(*time) >= last) {
            self.reasons.push(Reason::new(Cause::Backup, why));
            return Need::Due;
        }
        if need == Need::Overdue && is_primary {
            let text = format!("the backup of volume {volume} is overdue");
            self.reasons.push(Reason::new(Cause::Backup, text));
        }
        need
    }

    fn start(&mut self, volume: &str, settings: &Backup) {
        let last = self.attempts.get(volume).filter(|it| it.1 == *settings);
        if last.is_some_and(|it| it.0.elapsed() < RETRY_INTERVAL.min(settings.every / 2)) {
            return;
        }
        self.attempts
            .insert(volume.into(), (Instant::now(), settings.clone()));
        let mut command = cmd!(
            "systemd-run",
            "--quiet",
            "--collect",
            "--setenv=PATH",
            "--nice=10"
        );
        command
            .arg(format!("--unit={}", unit(volume)))
            .arg(format!("--description=Back up volume {volume}"))
            .arg("--property=IgnoreOnIsolate=yes")
            .args(process::find_own("hotspare"))
            .args(["volume", "backup", volume]);
        if let Err(failure) = command.run() {
            say_error!("hotspare: cannot start the backup of volume {volume}: {failure}");
        }
    }
}

fn observe(config: &Config, volume: &Volume, is_primary: bool) -> VolumeReport {
    let name = &volume.name;
    let (mut size, mut used) = (None, None);
    let mounts = volume.file_systems().map(|it| it.mount_point.as_str());
    for stats in mounts
        .filter(|it| is_primary && is_mounted(it))
        .filter_map(|it| nix::sys::statvfs::statvfs(it).ok())
    {
        // As in df, the blocks that are reserved for root count for neither.
        let blocks = stats.blocks() - stats.blocks_free();
        *used.get_or_insert(0) += blocks * stats.fragment_size();
        *size.get_or_insert(0) += (blocks + stats.blocks_available()) * stats.fragment_size();
    }
    if is_primary && size.is_none() {
        size = control::volume_status(name).ok().map(|it| it.bytes);
    }
    let settings = config.backups.get(name);
    let is_busy = settings.is_some() && is_running(&unit(name));
    let completed = settings.and_then(|it| BackupRecord::read(name, &it.directory).completed);
    VolumeReport(hash(name), size, used, completed, is_busy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::CandidateSummary;

    const HOUR: i64 = 3600;

    #[test]
    fn a_backup_is_due_once_in_each_interval_and_overdue_after_a_missed_one() {
        let daily = Backup {
            directory: "/b".into(),
            every: Duration::from_hours(24),
            at: Duration::from_hours(3),
            keep: 1,
        };
        for (last, known, expected) in [
            (Some(99), 9, Need::None),
            (Some(98), 9, Need::Due),
            (Some(75), 9, Need::Due),
            (Some(74), 9, Need::Overdue),
            (Some(74), 0, Need::Due),
            (Some(9000), 9, Need::Due),
            (None, 9, Need::Due),
            (None, 25, Need::Overdue),
        ] {
            let known = Duration::from_hours(known);
            let found = need(&daily, last.map(|it| it * HOUR), 100 * HOUR, known);
            assert_eq!(found, expected, "{last:?} {known:?}");
        }
    }

    #[test]
    fn a_standby_makes_the_backup_if_it_is_in_sync_and_reports() {
        let node = |name: &str| CandidateSummary {
            name: name.into(),
            ..CandidateSummary::default()
        };
        let mut status = GroupStatus {
            holder: Some("alpha".into()),
            quorum: true,
            candidates: ["alpha", "beta", "gamma"].map(node).into(),
            copies: vec!["alpha".into(), "gamma".into()],
            ..GroupStatus::default()
        };
        assert_eq!(choose_node(&status, |_| true).unwrap(), "gamma");
        assert_eq!(choose_node(&status, |it| it != "gamma").unwrap(), "alpha");
        status.holder = None;
        assert_eq!(choose_node(&status, |_| true), None);
    }
}
