//! The write-back state of the bitmap pages on disk.
//!
//! The state machine consults it after every input, so no operation may depend on the size of the volume.

use std::collections::BTreeSet;

/// Deferred pages wait while this many are scheduled, so that they cannot saturate the disk.
const SCHEDULED_MAX: usize = 64;

/// The state of one page index, across the bitmaps of all peers.
#[derive(Clone, Copy, Debug, Default)]
struct Page {
    /// The version in memory.
    version: u64,
    durable: u64,
    writing: bool,
}

/// Tracks which pages must be written, and which of their versions are durable.
#[derive(Clone, Debug)]
pub(crate) struct Pages {
    all: Vec<Page>,
    /// Pages whose latest version is not durable.
    scheduled: BTreeSet<usize>,
    /// Pages that mark more blocks on disk than necessary, which can be corrected later.
    deferred: BTreeSet<usize>,
}

impl Pages {
    pub fn new(count: usize) -> Pages {
        Pages {
            all: vec![Page::default(); count],
            scheduled: BTreeSet::new(),
            deferred: BTreeSet::new(),
        }
    }

    pub fn version(&self, page: usize) -> u64 {
        self.all[page].version
    }

    pub fn is_durable(&self, page: usize, version: u64) -> bool {
        self.all[page].durable >= version
    }

    /// Returns whether every scheduled version is durable.
    pub fn are_written(&self) -> bool {
        self.scheduled.is_empty()
    }

    /// Schedules a write of `page` and returns the new version.
    pub fn schedule(&mut self, page: usize) -> u64 {
        self.scheduled.insert(page);
        self.all[page].version += 1;
        self.all[page].version
    }

    /// Notes that `page` should be written when convenient.
    pub fn defer(&mut self, page: usize) {
        self.deferred.insert(page);
    }

    /// Schedules the deferred pages. Those with a write pending are left for later, unless this is `urgent`.
    pub fn schedule_deferred(&mut self, urgent: bool) {
        let pages = self
            .deferred
            .iter()
            .filter(|page| urgent || !self.scheduled.contains(page));
        let most = if urgent {
            usize::MAX
        } else {
            SCHEDULED_MAX.saturating_sub(self.scheduled.len())
        };
        for page in pages.take(most).copied().collect::<Vec<_>>() {
            self.schedule(page);
        }
    }

    /// Returns the scheduled pages that are not being written, with their versions, and marks them as being written.
    pub fn begin_writes(&mut self) -> Vec<(usize, u64)> {
        let mut writes = Vec::new();
        for &page in &self.scheduled {
            if !std::mem::replace(&mut self.all[page].writing, true) {
                self.deferred.remove(&page);
                writes.push((page, self.all[page].version));
            }
        }
        writes
    }

    /// Ends a write that made `version` durable, or failed.
    pub fn finish_write(&mut self, page: usize, version: Option<u64>) {
        let state = &mut self.all[page];
        (state.writing, state.durable) = (false, state.durable.max(version.unwrap_or(0)));
        if state.durable == state.version {
            self.scheduled.remove(&page);
        }
    }
}
