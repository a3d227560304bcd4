//! Records failovers to this node on a separate thread, so that leases never wait for the disk.

use hotspare_host::atomic_file;
use hotspare_local::moves::{self, FailoverRecord};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

/// Queue length. While the disk hangs, further records appear only in the journal.
const WAITING: usize = 1024;

/// The persistent log of failovers to this node.
pub struct History {
    writer: SyncSender<FailoverRecord>,
    /// The last record of each group at startup, once the file has been read.
    former: Arc<OnceLock<BTreeMap<String, FailoverRecord>>>,
}

impl History {
    pub fn open() -> History {
        let (writer, records) = sync_channel(WAITING);
        let former = Arc::new(OnceLock::new());
        let recalled = former.clone();
        let run = move || match moves::read(Path::new(moves::FILE)) {
            Ok(all) => {
                let _ = recalled.set(
                    all.iter()
                        .map(|one| (one.group.clone(), one.clone()))
                        .collect(),
                );
                write(all, &records);
            }
            Err(error) => {
                tracing::warn!(
                    "cannot read {}: {error}; failovers are recorded only in the journal",
                    moves::FILE
                )
            }
        };
        if let Err(error) = std::thread::Builder::new()
            .name("history".into())
            .spawn(run)
        {
            tracing::warn!("cannot start the failover history thread: {error}");
        }
        History { writer, former }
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

/// Writes queued records. A failed write is retried with the next record.
fn write(mut all: Vec<FailoverRecord>, records: &Receiver<FailoverRecord>) {
    while let Ok(first) = records.recv() {
        std::iter::once(first)
            .chain(records.try_iter())
            .for_each(|new| moves::add(&mut all, new));
        if let Err(error) =
            atomic_file::write(Path::new(moves::FILE), moves::text(&all).as_bytes(), 0o644)
        {
            tracing::warn!(
                "cannot write {}: {error}; the last failover is recorded only in the journal",
                moves::FILE
            );
        }
    }
}
