//! Records failovers to this node on a separate thread, so that leases never wait for the disk.

use crate::background;
use hotspare_ipc::moves::{self, FailoverRecord};
use hotspare_os::prelude::*;
use hotspare_os::{files, paths};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

/// Queue length. While the disk hangs, further records appear only in the journal.
const WAITING: usize = 1024;

type LastRecords = OnceLock<BTreeMap<String, FailoverRecord>>;

/// The persistent log of failovers to this node.
pub struct History {
    writer: SyncSender<FailoverRecord>,
    /// The last record of each group at startup, once the file has been read.
    former: Arc<LastRecords>,
}

impl History {
    pub fn open() -> Self {
        let (writer, records) = sync_channel(WAITING);
        let former = Arc::new(OnceLock::new());
        let recalled = former.clone();
        if let Err(error) = background::spawn("history", move || run(&recalled, &records)) {
            tracing::warn!("cannot start the failover history thread: {error}");
        }
        Self { writer, former }
    }

    pub fn keep(&self, new: FailoverRecord) {
        let _ = self.writer.try_send(new);
    }

    /// Returns the failover that began `epoch`, if a previous instance of this daemon recorded it.
    pub fn recall(&self, group: &str, epoch: u64) -> Option<&FailoverRecord> {
        self.former
            .get()?
            .get(group)
            .filter(|last| last.epoch == epoch)
    }
}

/// Returns the time since the Unix epoch.
pub fn now() -> Duration {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

/// Reads the file, and then writes queued records. A failed write is retried with the next record.
fn run(former: &LastRecords, records: &Receiver<FailoverRecord>) {
    let mut all = match moves::read(Path::new(paths::MOVES)).reading(paths::MOVES) {
        Ok(all) => all,
        Err(failure) => {
            return tracing::warn!("{failure}; failovers are recorded only in the journal");
        }
    };
    let _ = former.set(
        all.iter()
            .map(|one| (one.group.clone(), one.clone()))
            .collect(),
    );

    for first in records {
        for new in std::iter::once(first).chain(records.try_iter()) {
            add_or_correct(&mut all, new);
        }
        if let Err(failure) = files::write(paths::MOVES, moves::text(&all), 0o644) {
            tracing::warn!("{failure}; the last failover is recorded only in the journal");
        }
    }
}

/// Appends `new`, in place of its group's last record if that describes the same failover.
fn add_or_correct(all: &mut Vec<FailoverRecord>, new: FailoverRecord) {
    match all.iter_mut().rfind(|old| old.group == new.group) {
        Some(last) if last.epoch == new.epoch => *last = new,
        _ => moves::add(all, new),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrected_outage_replaces_the_first_figure() {
        let record = |(group, epoch, out_ms): (&str, u64, u64)| FailoverRecord {
            group: group.into(),
            epoch,
            at_ms: 0,
            from: Some("alpha".into()),
            out_ms: Some(out_ms),
            to: "beta".into(),
        };
        let mut all = Vec::new();
        for new in [
            ("db", 2, 100),
            ("web", 2, 200),
            ("db", 2, 9000),
            ("db", 4, 300),
        ] {
            add_or_correct(&mut all, record(new));
        }
        assert_eq!(
            all,
            [("db", 2, 9000), ("web", 2, 200), ("db", 4, 300)].map(record)
        );
    }
}
