//! Decides whether processes that are killed or frozen can still affect another node.
//!
//! They run no more user code, however long they take to free their memory or wait for a disk. Their addresses are
//! gone, and replicas reject the writes of an earlier epoch. What remains is storage that other nodes use as well.

use crate::slice::Slice;
use crate::storage::Storage;
use crate::survey::{Access, Survey};
use crate::systemd::unit_name;
use crate::thread::Thread;
use hotspare_core::Timestamp;
use hotspare_ipc::gate_files::GENERATED;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Killed processes that outlast this are stuck. They block the stop proof until a reset.
const EXIT_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a blocked process may delay the stop commands that take down a tunnel or an NFS server.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns whether a halted thread may still write to storage that another node uses.
///
/// Closing a file flushes it to a network file system. A disk only gets the requests that a thread waits for, which can
/// come from syncing a read-only descriptor.
fn may_write(access: Access, is_blocked: bool) -> bool {
    match access.storage {
        Storage::Private => false,
        Storage::Disk => is_blocked,
        Storage::Shared => is_blocked || access.is_writable,
    }
}

/// The processes that have not exited since a kill.
pub struct Remnants {
    killed_at: Timestamp,
    can_act: bool,
    survey: Option<Survey>,
}

impl Remnants {
    pub fn new(killed_at: Timestamp) -> Self {
        Self {
            killed_at,
            can_act: true,
            survey: None,
        }
    }

    /// Returns whether they justify a reset. A killed process opens nothing, so one that is harmless stays so.
    pub fn need_reset(&mut self, group: &str, slice: &Slice, now: Timestamp) -> bool {
        self.can_act = self.can_act && can_act(slice, &mut self.survey);
        let waited = now.longest_since(self.killed_at);
        if self.can_act || waited >= EXIT_TIMEOUT {
            return true;
        }
        waited >= CLEANUP_TIMEOUT
            && has_cleanup(group)
            && threads(slice).is_none_or(|threads| threads.iter().any(Thread::is_blocked))
    }

    /// Waits until the next check is due. It first surveys the mounts, because the group's own are about to be detached.
    pub fn pause(&mut self, slice: &Slice) {
        self.survey
            .get_or_insert_with(|| Survey::new(&threads(slice).unwrap_or_default()));
        std::thread::sleep(Duration::from_millis(if self.can_act { 1 } else { 10 }));
    }
}

/// Returns whether a unit of the group stays in effect until its stop command has run.
fn has_cleanup(group: &str) -> bool {
    let unit = unit_name(group, "cluster-up", "service");
    Path::new(&format!("{GENERATED}/{unit}.d/50-cleanup.conf")).exists()
}

/// Returns one thread for each state in each process, because the threads of a process share its files.
fn threads(slice: &Slice) -> Option<Vec<Thread>> {
    let mut threads = Vec::from_iter(slice.threads()?.into_iter().filter_map(Thread::read));
    let mut seen = BTreeSet::new();
    threads.retain(|thread| {
        let process = thread.field("Tgid").to_owned();
        seen.insert((process, thread.is_blocked(), thread.has_files()))
    });
    Some(threads)
}

/// Returns whether a halted thread of the group may still write to shared storage, or cannot be inspected.
pub fn can_act(slice: &Slice, survey: &mut Option<Survey>) -> bool {
    let Some(mut threads) = threads(slice) else {
        return true;
    };
    let survey = survey.get_or_insert_with(|| Survey::new(&threads));
    if !survey.has_shared_mount() {
        threads.retain(Thread::is_blocked);
    }
    threads.iter().any(|thread| {
        let mut accesses = survey.accesses(thread).into_iter();
        accesses.any(|access| may_write(access, thread.is_blocked()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_storage_in_use_by_others_can_get_a_late_write() {
        // The thread is idle and reads, is idle and writes, is blocked and reads, is blocked and writes.
        let states = [(false, false), (false, true), (true, false), (true, true)];
        for (storage, expected) in [
            (Storage::Private, [false, false, false, false]),
            (Storage::Disk, [false, false, true, true]),
            (Storage::Shared, [false, true, true, true]),
        ] {
            let verdicts = states.map(|(is_blocked, is_writable)| {
                may_write(
                    Access {
                        storage,
                        is_writable,
                    },
                    is_blocked,
                )
            });
            assert_eq!(verdicts, expected, "{storage:?}");
        }
    }
}
