//! Checksums of recently written data. With external metadata, they reveal a backing device that was restored on its
//! own.
//!
//! ```text
//!  create      write completes -> flush covers it -> range stays idle -> checksum is stored in the bitmap page
//!  invalidate  write arrives -> page without the checksum is durable -> write is issued
//! ```
//! A stored checksum therefore never covers data that may have changed, and a mismatch proves that the disk does not
//! belong to the metadata (R11). Samples share the page with the write intent (R4).

use crate::fault::{VolumeFault, is_disabled};
use crate::geometry::{EXTENT_BLOCKS, Geometry, Range, SECTOR};
use crate::verify::Digest;
use crate::volume::{PendingIo, Volume};
use crate::{layout, message::DiskTask, quiesce::QuiesceState};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The maximum length of a sample in bytes.
const LENGTH: u64 = 8 * SECTOR;
/// The maximum number of samples. All are read at start-up, while peers wait.
const SAMPLES_MAX: usize = 16;
/// The number of frequently written ranges that are remembered.
const BUSY_MAX: usize = 64;

/// A range of the disk and its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    pub range: Range,
    pub sum: u32,
}

fn sum(digest: &Digest) -> u32 {
    u32::from_be_bytes(digest[..4].try_into().expect("4 bytes"))
}

/// Returns the first byte offset that a page covers.
fn beginning(shape: &Geometry, page: usize) -> u64 {
    (page * shape.page_extents) as u64 * EXTENT_BLOCKS * shape.block
}

impl Sample {
    /// Whether the current `digest` of the range matches the sample.
    #[must_use]
    pub fn fits(&self, digest: &Digest) -> bool {
        sum(digest) == self.sum || is_disabled(VolumeFault::SamplesUnread)
    }

    /// Packs the offset, length and checksum into a word. Zero means no sample.
    #[must_use]
    pub fn word(&self, shape: &Geometry, page: usize) -> u64 {
        let sectors = (self.range.at - beginning(shape, page)) / SECTOR;
        let place = u32::try_from(sectors * 8 + self.range.len / SECTOR).unwrap_or(0);
        if place == 0 {
            0
        } else {
            u64::from(place) << 32 | u64::from(self.sum)
        }
    }

    #[must_use]
    pub fn of_word(word: u64, shape: &Geometry, page: usize) -> Option<Sample> {
        let (place, sum) = ((word >> 32).checked_sub(1)?, word & u64::from(u32::MAX));
        let range = Range {
            at: beginning(shape, page) + place / 8 * SECTOR,
            len: (place % 8 + 1) * SECTOR,
        };
        shape.holds(range).then(|| Sample {
            range,
            sum: u32::try_from(sum).expect("four bytes"),
        })
    }
}

/// A range that is about to be sampled.
#[derive(Clone, Copy, Debug)]
struct PendingSample {
    range: Range,
    written_at: Duration,
    /// The range is written frequently, so any other range replaces it.
    busy: bool,
    step: SampleStage,
}

/// How far a written range has progressed towards being checksummed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SampleStage {
    Landed,
    /// The flush with this ID covers it.
    Flushing(u64),
    Flushed,
    /// The disk task with this ID is hashing it.
    Reading(u64),
}

/// Checksums of recently written ranges, which reveal a disk that was restored without its metadata.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    /// Sampling is enabled.
    on: bool,
    pending: Option<PendingSample>,
    /// Ranges that were overwritten before they could be sampled, newest first. Without this list, they would be picked
    /// forever.
    busy: VecDeque<Range>,
    /// The current samples with their pages, oldest first.
    all: Vec<(usize, Sample)>,
    /// The samples that each page may contain on disk, with one entry per unconfirmed write, newest last.
    on_disk: BTreeMap<usize, Vec<Vec<Sample>>>,
}

impl Samples {
    /// Enables sampling, starting with the samples found on disk.
    pub fn begin(&mut self, found: Vec<(usize, Sample)>) {
        (self.on, self.all) = (true, found);
        let pages: BTreeSet<usize> = self.all.iter().map(|(page, _)| *page).collect();
        self.on_disk = pages
            .into_iter()
            .map(|page| (page, vec![self.for_page(page)]))
            .collect();
    }

    /// Drops the pending sample if a write to `range` overlaps it.
    pub fn cancel_pending(&mut self, range: Range) {
        if let Some(spoilt) = self
            .pending
            .take_if(|pending| pending.range.overlaps(&range))
            .filter(|spoilt| !spoilt.busy)
        {
            self.busy.push_front(spoilt.range);
            self.busy.truncate(BUSY_MAX);
        }
    }

    /// Removes a page's samples that overlap `range`. Returns whether the page changed, and whether its version on disk
    /// may still have such a sample.
    pub fn forget(&mut self, page: usize, range: Range) -> (bool, bool) {
        if is_disabled(VolumeFault::SamplesStay) {
            return (false, false);
        }
        let before = self.all.len();
        self.all
            .retain(|(of, sample)| *of != page || !sample.range.overlaps(&range));
        let on_disk = self
            .on_disk
            .get(&page)
            .into_iter()
            .flatten()
            .flatten()
            .any(|sample| sample.range.overlaps(&range));
        (self.all.len() < before, on_disk)
    }

    /// Considers a completed write for the next sample.
    pub fn write_completed(&mut self, range: Range, now: Duration, shape: &Geometry) {
        if self.on && self.pending.is_none_or(|pending| pending.busy) {
            let block = shape.block - range.at % shape.block; // Stay within one extent and page.
            let range = Range {
                at: range.at,
                len: range.len.min(LENGTH).min(block),
            };
            let step = if is_disabled(VolumeFault::SampledUnflushed) {
                SampleStage::Flushed
            } else {
                SampleStage::Landed
            };
            let busy = self.busy.iter().any(|busy| busy.overlaps(&range));
            self.pending = self.pending.filter(|_| busy).or(Some(PendingSample {
                range,
                written_at: now,
                busy,
                step,
            }));
        }
    }

    pub fn flush_begins(&mut self, id: u64) {
        if let Some(pending) = self
            .pending
            .as_mut()
            .filter(|pending| pending.step == SampleStage::Landed)
        {
            pending.step = SampleStage::Flushing(id);
        }
    }

    /// Handles the completion of a disk task.
    pub fn ended(&mut self, id: u64, ok: bool) {
        match &mut self.pending {
            Some(pending) if pending.step == SampleStage::Flushing(id) && ok => {
                pending.step = SampleStage::Flushed
            }
            Some(pending)
                if [SampleStage::Flushing(id), SampleStage::Reading(id)]
                    .contains(&pending.step) =>
            {
                self.pending = None
            }
            _ => {}
        }
    }

    /// Returns the next task for a pending sample that has been idle since `before`. It flushes first if nothing else
    /// has.
    fn due(&self, before: Duration) -> Option<DiskTask> {
        let pending = self
            .pending
            .filter(|pending| pending.written_at <= before)?;
        match pending.step {
            SampleStage::Landed => Some(DiskTask::Flush),
            SampleStage::Flushed => Some(DiskTask::Digest {
                range: pending.range,
            }),
            SampleStage::Flushing(_) | SampleStage::Reading(_) => None,
        }
    }

    /// Records that disk task `id` hashes the pending sample.
    pub fn read(&mut self, id: u64) {
        self.pending
            .iter_mut()
            .for_each(|pending| pending.step = SampleStage::Reading(id));
    }

    /// Stores the pending sample and returns the pages that changed.
    pub fn take(&mut self, id: u64, digest: &Digest, shape: &Geometry) -> Vec<usize> {
        let Some(pending) = self
            .pending
            .take_if(|pending| pending.step == SampleStage::Reading(id))
        else {
            return Vec::new();
        };
        let (extent, _) = shape
            .touched(pending.range)
            .next()
            .expect("the range is not empty");
        let page = extent / shape.page_extents;
        self.all.push((
            page,
            Sample {
                range: pending.range,
                sum: sum(digest),
            },
        ));
        let mut changed = vec![page];
        if self.for_page(page).len() > layout::spare_words(shape, page) {
            let oldest = self
                .all
                .iter()
                .position(|(of, _)| *of == page)
                .expect("the page has samples");
            self.all.remove(oldest);
        }
        if self.all.len() > SAMPLES_MAX {
            changed.push(self.all.remove(0).0);
        }
        changed
    }

    /// Records that a page write is starting.
    pub fn writing(&mut self, page: usize) {
        if self.on {
            let says = self.for_page(page);
            self.on_disk.entry(page).or_default().push(says);
        }
    }

    /// Records that the latest page write is durable.
    pub fn written(&mut self, page: usize) {
        if let Some(on_disk) = self.on_disk.get_mut(&page) {
            on_disk.drain(..on_disk.len().saturating_sub(1));
        }
    }

    /// Returns the samples of a page.
    #[must_use]
    pub fn for_page(&self, page: usize) -> Vec<Sample> {
        self.all
            .iter()
            .filter(|(of, _)| *of == page)
            .map(|(_, sample)| *sample)
            .collect()
    }

    /// Whether a sample is pending.
    #[must_use]
    pub fn is_sampling(&self) -> bool {
        self.pending.is_some()
    }
}

impl Volume {
    /// Advances the pending sample when it is due, or immediately when quiescing.
    pub(crate) fn take_sample(&mut self) {
        let quiet = if self.quiesce == QuiesceState::Cooled {
            Duration::ZERO
        } else {
            self.config.cool_after
        };
        let Some(before) = self.now.checked_sub(quiet) else {
            return;
        };
        if let Some(task) = self.bits.samples.due(before) {
            self.start(PendingIo::Sample, task);
        }
    }
}
