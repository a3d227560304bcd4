//! The dirty bitmaps: which blocks may differ between this replica and each peer.
//!
//! Before a write reaches the disk or the network, its extent becomes *hot*: all of its blocks are marked dirty on disk
//! (write intent, R4), while the bitmap in memory stays exact. An idle extent cools, and its exact bits are written
//! lazily. One structure thus serves as both the write-intent log and the record of what a disconnected peer has missed
//! (R2). Writes that are spread over many extents of one bitmap page make all of its extents hot at once.
//!
//! Invariant: every block that a write may have reached and that is dirty in memory is also dirty on disk.

use crate::fault::{VolumeFault, is_disabled};
use crate::geometry::{Geometry, Range};
use crate::layout;
use crate::pages::Pages;
use crate::samples::{Sample, Samples};
use crate::verify::Digest;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The maximum number of hot extents. At 4 MiB each, they add at most 128 GiB to the resync after a crash.
pub const HOT_MAX: usize = 32 * 1024;
/// A page with this many hot extents, an eighth of them, becomes hot as a whole.
const BUSY_PAGE: usize = 64;
/// A quarter as many suffice if they were all written within this time, because each has cost a write of the page.
const BURST: Duration = Duration::from_secs(1);
/// A write that follows this many hot extents is sequential, and makes [`EXTENTS_AHEAD`] more of them hot.
const SEQUENCE_MIN: usize = 4;
const EXTENTS_AHEAD: usize = 16;
/// The number of idle extents among which the least recently used one is evicted.
const EVICTION_CANDIDATES: usize = 32;

/// The sequence number of a write from another session. It sorts after all numbers of this session.
const UNKNOWN: u64 = u64::MAX;

/// An extent with a write intent.
#[derive(Clone, Copy, Debug)]
struct HotExtent {
    /// The page version that contains the intent.
    version: u64,
    /// Once that version is durable, the sequence number of the first superblock that is written after it.
    superblock: Option<u64>,
    /// The number of writes in flight.
    users: u32,
    /// The time of the latest write.
    used: Duration,
}

/// The dirty bitmaps of all peers.
#[derive(Clone, Debug)]
pub struct DirtyBitmaps {
    shape: Geometry,
    hot_max: usize,
    busy_page: usize,
    /// One word per peer and extent.
    words: Vec<Vec<u64>>,
    /// The number of dirty blocks of each peer.
    dirty: Vec<u64>,
    /// Pages that may be dirty for any peer. There are few unless a peer is disconnected.
    marked: BTreeSet<usize>,
    /// The sequence number of each extent's latest write in this session, or zero for an earlier write.
    last: Vec<u64>,
    hot: BTreeMap<usize, HotExtent>,
    /// The argument of the latest [`DirtyBitmaps::cool_idle`].
    cooled_before: Duration,
    pages: Pages,
    /// Blocks that are clean but stay dirty on disk until the superblock with the peer's history mark is durable. Maps
    /// (page, peer, superblock sequence) to the words of that page.
    deferred_clears: BTreeMap<(usize, usize, u64), Vec<u64>>,
    /// Data checksums, used with external metadata.
    pub samples: Samples,
}

impl DirtyBitmaps {
    /// Loads the bitmaps. If `read` returns `None` for a page, all of its blocks are dirty.
    #[must_use]
    pub fn new(
        shape: Geometry,
        peers: usize,
        mut read: impl FnMut(usize, usize) -> Option<Vec<u64>>,
    ) -> DirtyBitmaps {
        let mut words = Vec::with_capacity(peers);
        for peer in 0..peers {
            let mut all = Vec::with_capacity(shape.extents());
            for page in 0..shape.pages() {
                let found = read(peer, page);
                for place in 0..shape
                    .page_extents
                    .min(shape.extents() - page * shape.page_extents)
                {
                    let word = found
                        .as_ref()
                        .and_then(|words| words.get(place).copied())
                        .unwrap_or(u64::MAX);
                    all.push(word & shape.existing(page * shape.page_extents + place));
                }
            }
            words.push(all);
        }
        let is_dirty = |page: &usize| {
            words
                .iter()
                .any(|all| all[shape.extents_of(*page)].iter().any(|word| *word != 0))
        };
        DirtyBitmaps {
            shape,
            hot_max: HOT_MAX,
            busy_page: BUSY_PAGE,
            dirty: words
                .iter()
                .map(|all| all.iter().map(|word| u64::from(word.count_ones())).sum())
                .collect(),
            marked: (0..shape.pages()).filter(is_dirty).collect(),
            words,
            last: vec![0; shape.extents()],
            hot: BTreeMap::new(),
            cooled_before: Duration::ZERO,
            pages: Pages::new(shape.pages()),
            deferred_clears: BTreeMap::new(),
            samples: Samples::default(),
        }
    }

    /// Enables sampling for external metadata, starting with the samples found on disk.
    #[must_use]
    pub fn with_samples(mut self, found: Vec<(usize, Sample)>) -> DirtyBitmaps {
        if !self.words.is_empty() {
            self.samples.begin(found); // Without peers, there are no pages to hold samples.
        }
        self
    }

    /// Records the digest that was read for a new sample.
    pub fn sampled(&mut self, id: u64, digest: &Digest) {
        for page in self.samples.take(id, digest, &self.shape) {
            self.pages.schedule(page);
        }
    }

    /// Overrides the maximum number of hot extents, and the number at which a page becomes hot as a whole.
    #[must_use]
    pub fn with_hot_limits(self, hot_max: usize, busy_page: usize) -> DirtyBitmaps {
        DirtyBitmaps {
            hot_max,
            busy_page,
            ..self
        }
    }

    #[must_use]
    pub fn for_peer(&self, peer: usize) -> &[u64] {
        &self.words[peer]
    }

    #[must_use]
    pub fn shape(&self) -> Geometry {
        self.shape
    }

    /// Returns the number of dirty blocks of `peer`.
    #[must_use]
    pub fn count(&self, peer: usize) -> u64 {
        self.dirty[peer]
    }

    /// Returns the number of dirty blocks of `peer` within `exposed`.
    #[must_use]
    pub fn count_within(&self, peer: usize, exposed: &Geometry) -> u64 {
        let last = exposed.extents().saturating_sub(1);
        let beyond = |extent: usize| {
            u64::from((self.words[peer][extent] & !exposed.existing(extent)).count_ones())
        };
        let pages = self.marked.range(last / self.shape.page_extents..);
        let extents = pages
            .flat_map(|page| self.shape.extents_of(*page))
            .filter(|extent| *extent >= last);
        self.dirty[peer] - extents.map(beyond).sum::<u64>()
    }

    /// Returns the bitmap of `peer`, truncated to the size of `exposed`.
    #[must_use]
    pub fn within(&self, peer: usize, exposed: &Geometry) -> Vec<u64> {
        let words = self.words[peer].iter().take(exposed.extents()).enumerate();
        words
            .map(|(extent, word)| word & exposed.existing(extent))
            .collect()
    }

    /// Marks `range` dirty for all peers, for the write with sequence `number`.
    pub fn mark(&mut self, range: Range, number: u64) {
        if self.words.is_empty() {
            return; // There are no peers.
        }
        for (extent, mask) in self.shape.touched(range) {
            (0..self.words.len()).for_each(|peer| self.set(peer, extent, mask));
            self.last[extent] = self.last[extent].max(number); // `UNKNOWN` is preserved.
        }
    }

    /// Marks the blocks of `mask` dirty.
    fn set(&mut self, peer: usize, extent: usize, mask: u64) {
        let added = mask & !self.words[peer][extent];
        if added != 0 {
            self.words[peer][extent] |= added;
            self.dirty[peer] += u64::from(added.count_ones());
            self.marked.insert(extent / self.shape.page_extents);
        }
    }

    /// Marks `range` dirty for one peer after a verification mismatch. `number` is the latest write.
    pub fn mark_one(&mut self, peer: usize, range: Range, number: u64) {
        for (extent, mask) in self.shape.touched(range) {
            self.set(peer, extent, mask);
            self.last[extent] = self.last[extent].max(number);
            self.pages.defer(extent / self.shape.page_extents); // This suffices, since verification can find it again.
        }
    }

    /// Merges the bitmap that `peer` sent.
    pub fn join(&mut self, peer: usize, words: &[u64]) {
        for (extent, word) in words.iter().enumerate().take(self.shape.extents()) {
            self.set(peer, extent, word & self.shape.existing(extent));
        }
    }

    /// Starts a lease term or a session with a primary. Existing marks have no valid sequence number. On the primary
    /// they are assigned `at`. On a standby (`None`), nothing is cleared until [`DirtyBitmaps::date_unknown_marks`].
    pub fn begin_session(&mut self, at: Option<u64>) {
        self.last.fill(at.unwrap_or(UNKNOWN));
        self.hot.values_mut().for_each(|hot| hot.users = 0);
    }

    /// Assigns sequence `number` to all marks of unknown age.
    pub fn date_unknown_marks(&mut self, number: u64) {
        self.last
            .iter_mut()
            .filter(|last| **last == UNKNOWN)
            .for_each(|last| *last = number);
    }

    /// Clears the marks of writes up to `number` in the first `size` bytes, which are durable both here and on `peer`.
    /// They stay on disk until superblock `counted` is durable.
    pub fn clear_up_to(&mut self, peer: usize, number: u64, size: u64, counted: u64) {
        let known = Geometry {
            size: size.min(self.shape.size),
            ..self.shape
        };
        let pages: Vec<usize> = self.marked.range(..known.pages()).copied().collect();
        for page in pages {
            let extents = self.shape.extents_of(page);
            for (place, (extent, word)) in extents
                .clone()
                .zip(&mut self.words[peer][extents.clone()])
                .enumerate()
            {
                if *word == 0 || self.last[extent] > number {
                    continue;
                }
                let cleared = *word & known.existing(extent);
                if cleared != 0 {
                    *word &= !cleared;
                    self.dirty[peer] -= u64::from(cleared.count_ones());
                    let deferred = self.deferred_clears.entry((page, peer, counted));
                    deferred.or_insert_with(|| vec![0; extents.len()])[place] |= cleared;
                }
            }
            if self
                .words
                .iter()
                .all(|all| all[extents.clone()].iter().fold(0, |any, word| any | word) == 0)
            {
                self.marked.remove(&page);
            }
        }
    }

    /// Allows the clears that waited for superblock `number` to be written. A hot extent is written when it cools.
    pub fn on_superblock_durable(&mut self, number: u64) {
        for ((page, ..), cleared) in self
            .deferred_clears
            .extract_if(.., |(.., counted), _| *counted <= number)
        {
            let mut extents = self.shape.extents_of(page).zip(cleared);
            if extents.any(|(extent, cleared)| cleared != 0 && !self.hot.contains_key(&extent)) {
                self.pages.defer(page);
            }
        }
    }

    /// Whether any clear is waiting for a superblock.
    #[must_use]
    pub fn has_deferred_clears(&self) -> bool {
        !self.deferred_clears.is_empty()
    }

    /// Whether any extent is hot.
    #[must_use]
    pub fn has_hot_extents(&self) -> bool {
        !self.hot.is_empty()
    }

    /// Marks every block dirty, because this replica or its resync source was rolled back. Returns the page versions
    /// that must become durable first.
    pub fn mark_all_dirty(&mut self) -> Vec<(usize, u64)> {
        for extent in 0..self.shape.extents() {
            let existing = self.shape.existing(extent);
            (0..self.words.len()).for_each(|peer| self.set(peer, extent, existing));
            self.last[extent] = UNKNOWN;
        }
        (0..self.shape.pages())
            .map(|page| (page, self.pages.schedule(page)))
            .collect()
    }

    /// Sets the write intent for `range`. Returns the page versions that must be durable before the write is issued.
    /// Call [`DirtyBitmaps::leave`] when it completes.
    pub fn enter(&mut self, range: Range, now: Duration) -> Vec<(usize, u64)> {
        let mut needs = Vec::new();
        if self.words.is_empty() {
            return needs; // Without peers, no intent is needed.
        }
        self.samples.cancel_pending(range);
        for (extent, _) in self.shape.touched(range) {
            let page = extent / self.shape.page_extents;
            let (anew, reported) = self.samples.forget(page, range);
            let cold = !self.hot.contains_key(&extent);
            if cold {
                self.evict_extent(extent);
            }
            let version = if anew || cold {
                self.pages.schedule(page)
            } else {
                self.pages.version(page)
            };
            let intent = HotExtent {
                version,
                superblock: None,
                users: 0,
                used: now,
            };
            if cold {
                self.widen_intent(extent, intent);
            }
            let hot = self.hot.entry(extent).or_insert(intent);
            if reported {
                hot.version = version;
            }
            hot.users += 1;
            hot.used = now;
            if !self.pages.is_durable(page, hot.version) && !is_disabled(VolumeFault::NoIntent) {
                needs.push((page, hot.version));
            }
        }
        needs
    }

    /// Makes the extents hot that will probably be written after `extent`: all of a busy page, or the next ones of a
    /// sequence. The page is being written anyway, and would be again for each of them.
    fn widen_intent(&mut self, extent: usize, intent: HotExtent) {
        let page = self.shape.extents_of(extent / self.shape.page_extents);
        let count_hot = |extents| self.hot.range::<usize, _>(extents).count();
        let is_recent = |(_, hot): &(&usize, &HotExtent)| hot.used + BURST > intent.used;
        let recent = self.hot.range(page.clone()).filter(is_recent).count();
        let extents = if count_hot(page.clone()).max(4 * recent) >= self.busy_page {
            page
        } else if count_hot(extent.saturating_sub(SEQUENCE_MIN)..extent) == SEQUENCE_MIN {
            extent..page.end.min(extent + 1 + EXTENTS_AHEAD)
        } else {
            return;
        };
        if self.hot.len() + extents.len() - count_hot(extents.clone()) <= self.hot_max {
            extents.for_each(|extent| _ = self.hot.entry(extent).or_insert(intent));
        }
    }

    /// Records that a write to `range` has completed locally.
    pub fn leave(&mut self, range: Range) {
        for (extent, _) in self.shape.touched(range) {
            if let Some(hot) = self.hot.get_mut(&extent) {
                hot.users = hot.users.saturating_sub(1);
            }
        }
    }

    /// Cools extents that have been idle since `before` and schedules lazy pages, which shortens the resync after a
    /// crash.
    pub fn cool_idle(&mut self, before: Duration) {
        if std::mem::replace(&mut self.cooled_before, before) != before {
            for (extent, _) in self
                .hot
                .extract_if(.., |_, hot| hot.users == 0 && hot.used < before)
            {
                self.pages.defer(extent / self.shape.page_extents);
            }
        }
        self.pages.schedule_deferred(false);
    }

    /// Returns the number of blocks within `exposed` that a power failure now would cause to be resynced: hot extents and
    /// dirty blocks.
    #[must_use]
    pub fn after_a_crash(&self, peer: usize, exposed: &Geometry) -> u64 {
        let Some(words) = self.words.get(peer) else {
            return 0;
        }; // There are no peers.
        let clean = |(&extent, _): (&usize, _)| {
            u64::from((!words[extent] & exposed.existing(extent)).count_ones())
        };
        self.count_within(peer, exposed)
            + self.hot.range(..exposed.extents()).map(clean).sum::<u64>()
    }

    /// Evicts an idle extent if the hot set is full. One that is `near` the new extent often shares its page write.
    fn evict_extent(&mut self, near: usize) {
        if self.hot.len() < self.hot_max {
            return;
        }
        let idle = self
            .hot
            .range(near..)
            .chain(self.hot.range(..near))
            .filter(|(_, hot)| hot.users == 0);
        let oldest = idle
            .take(EVICTION_CANDIDATES)
            .min_by_key(|(_, hot)| hot.used);
        if let Some(extent) = oldest.map(|(extent, _)| *extent) {
            self.hot.remove(&extent);
            self.pages.defer(extent / self.shape.page_extents);
        }
    }

    /// Cools all extents for a clean shutdown. The bitmaps on disk are exact once [`DirtyBitmaps::settled`] is true.
    pub fn cool_all(&mut self) {
        for (extent, _) in std::mem::take(&mut self.hot) {
            self.pages.defer(extent / self.shape.page_extents);
        }
        self.pages.schedule_deferred(true);
    }

    /// Whether the given page versions are durable.
    #[must_use]
    pub fn are_durable(&self, needs: &[(usize, u64)]) -> bool {
        needs
            .iter()
            .all(|(page, version)| self.pages.is_durable(*page, *version))
    }

    /// Returns the sequence number of a superblock that follows the durable intent of `range`. It is at most `next`.
    #[must_use]
    pub fn superblock_after_intent(&self, range: Range, next: u64) -> u64 {
        let intents = self
            .shape
            .touched(range)
            .filter_map(|(extent, _)| self.hot.get(&extent));
        intents
            .map(|hot| hot.superblock.unwrap_or(next))
            .max()
            .unwrap_or(0)
    }

    /// Whether all pages are written.
    #[must_use]
    pub fn settled(&self) -> bool {
        self.deferred_clears.is_empty() && self.pages.are_written()
    }

    /// Returns the pages to write now, with their versions. Finish each with [`DirtyBitmaps::written`] or [`DirtyBitmaps::failed`].
    pub fn due(&mut self) -> Vec<(usize, u64)> {
        let due = self.pages.begin_writes();
        due.iter().for_each(|(page, _)| self.samples.writing(*page));
        due
    }

    /// Records that a page version is durable. `next` is the sequence number of a superblock that has not been started.
    pub fn written(&mut self, page: usize, version: u64, next: u64) {
        for (_, hot) in self.hot.range_mut(self.shape.extents_of(page)) {
            if hot.version <= version {
                hot.superblock.get_or_insert(next);
            }
        }
        self.pages.finish_write(page, Some(version));
        self.samples.written(page);
    }

    /// Makes a page due again after a failed write.
    pub fn failed(&mut self, page: usize) {
        self.pages.finish_write(page, None);
    }

    /// Encodes one page of the bitmap of `peer`.
    #[must_use]
    pub fn page(&self, volume: u64, peer: usize, page: usize) -> Vec<u8> {
        let extents = self.shape.extents_of(page);
        let mut words = self.words[peer][extents.clone()].to_vec();
        for (_, cleared) in self
            .deferred_clears
            .range((page, peer, 0)..=(page, peer, u64::MAX))
        {
            words
                .iter_mut()
                .zip(cleared)
                .for_each(|(word, cleared)| *word |= cleared);
        }
        self.hot
            .range(extents.clone())
            .for_each(|(extent, _)| words[extent - extents.start] = u64::MAX);
        let sheet = layout::page(volume, peer, page, words.into_iter());
        match self.samples.for_page(page) {
            samples if peer == 0 && !samples.is_empty() => {
                layout::with_samples(sheet, &self.shape, page, &samples)
            }
            _ => sheet,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Geometry = Geometry {
        size: 64 * 512 * 4,
        block: 512,
        page_extents: 2,
    };

    fn extent(at: u64) -> Range {
        Range {
            at: at * 64 * 512,
            len: 512,
        }
    }

    fn clean() -> DirtyBitmaps {
        DirtyBitmaps::new(SHAPE, 1, |_, _| Some(vec![0; 2]))
    }

    fn write_pages(bits: &mut DirtyBitmaps) -> usize {
        let due = bits.due();
        due.iter()
            .for_each(|(page, version)| bits.written(*page, *version, 1));
        due.len()
    }

    #[test]
    fn an_unreadable_page_is_fully_dirty() {
        let bits = DirtyBitmaps::new(SHAPE, 2, |peer, page| {
            (peer == 0 || page == 1).then(|| vec![0; 2])
        });
        assert_eq!((bits.count(0), bits.count(1)), (0, 128));
    }

    #[test]
    fn the_intent_precedes_the_write_and_the_extent_stays_hot() {
        let mut bits = clean();
        let needs = bits.enter(extent(1), Duration::from_secs(1));
        assert_eq!(needs, [(0, 1)]);
        assert!(!bits.are_durable(&needs));
        let due = bits.due();
        assert_eq!(due, [(0, 1)]);
        assert_eq!(
            bits.enter(extent(0), Duration::from_secs(2)),
            [(0, 2)],
            "the page write in flight lacks this intent"
        );
        assert!(bits.due().is_empty(), "one write of a page at a time");
        bits.written(0, 1, 1);
        assert!(bits.are_durable(&needs) && !bits.settled());
        assert_eq!(write_pages(&mut bits), 1);
        bits.leave(extent(1));
        assert!(
            bits.enter(extent(1), Duration::from_secs(3)).is_empty(),
            "a hot extent needs no page write"
        );
        let words = layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap();
        assert_eq!(
            words[..2],
            [u64::MAX; 2],
            "the intent covers the whole extent"
        );
    }

    #[test]
    fn only_idle_extents_are_evicted_and_written_exactly() {
        let mut bits = clean().with_hot_limits(1, BUSY_PAGE);
        bits.enter(extent(0), Duration::from_secs(4));
        bits.mark(extent(0), 1);
        bits.enter(extent(2), Duration::from_secs(5));
        assert_eq!(bits.hot.len(), 2, "both are in use");
        bits.leave(extent(0));
        bits.leave(extent(2));
        bits.enter(extent(3), Duration::from_secs(6));
        assert!(
            !bits.hot.contains_key(&0),
            "the least recently used extent is evicted"
        );
        bits.leave(extent(3));
        bits.cool_all();
        write_pages(&mut bits);
        assert!(bits.settled());
        let words = layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap();
        assert_eq!(words[..2], [1, 0]);
    }

    #[test]
    fn cooling_shortens_the_resync_after_a_crash() {
        let mut bits = clean();
        bits.enter(extent(0), Duration::from_secs(1));
        bits.mark(extent(0), 1);
        bits.enter(extent(1), Duration::from_secs(5));
        bits.enter(extent(2), Duration::from_secs(1));
        bits.leave(extent(0));
        bits.leave(extent(1));
        write_pages(&mut bits);
        assert_eq!((bits.count(0), bits.after_a_crash(0, &SHAPE)), (1, 192));
        bits.cool_idle(Duration::from_secs(3));
        assert_eq!(
            bits.hot.keys().copied().collect::<Vec<_>>(),
            [1, 2],
            "one is recent and one has a write in flight"
        );
        assert_eq!(bits.after_a_crash(0, &SHAPE), 129);
        assert_eq!(
            bits.after_a_crash(
                0,
                &Geometry {
                    size: 64 * 512,
                    ..SHAPE
                }
            ),
            1
        );
        assert_eq!(write_pages(&mut bits), 1);
        let words = layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap();
        assert_eq!(words[..2], [1, u64::MAX]);
        bits.cool_idle(Duration::from_secs(3));
        assert!(bits.due().is_empty(), "nothing is written twice");
    }

    #[test]
    fn a_busy_page_becomes_hot_as_a_whole_within_the_limit() {
        let shape = Geometry {
            size: 64 * 512 * 24,
            block: 512,
            page_extents: 8,
        };
        let mut bits = DirtyBitmaps::new(shape, 1, |_, _| Some(vec![0; 8])).with_hot_limits(12, 8);
        let write = |bits: &mut DirtyBitmaps, at, now| {
            let needs = bits.enter(extent(at), Duration::from_secs(now));
            bits.leave(extent(at));
            write_pages(bits);
            needs.len()
        };
        assert_eq!(
            [0, 1, 2, 3, 7].map(|at| write(&mut bits, at, 1)),
            [1, 1, 1, 0, 0]
        );
        assert_eq!(
            layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap()[..8],
            [u64::MAX; 8]
        );
        assert_eq!(
            [8, 9, 10, 11, 12, 13].map(|at| write(&mut bits, at, 2)),
            [1; 6],
            "a second page does not fit"
        );
        assert_eq!(bits.after_a_crash(0, &shape), 12 * 64);
        bits.cool_idle(Duration::from_secs(2));
        assert_eq!(
            bits.after_a_crash(0, &shape),
            6 * 64,
            "unused extents cool like any other"
        );
    }

    #[test]
    fn a_burst_makes_a_page_hot_sooner_than_occasional_writes() {
        let shape = Geometry {
            size: 64 * 512 * 512,
            block: 512,
            page_extents: 512,
        };
        for (interval, page_writes) in [(BURST / 100, 17), (BURST / 10, 65)] {
            let mut bits = DirtyBitmaps::new(shape, 1, |_, _| Some(vec![0; 512]));
            let write = |number: u32| {
                bits.enter(extent(2 * u64::from(number)), interval * number);
                write_pages(&mut bits)
            };
            assert_eq!((0..256).map(write).sum::<usize>(), page_writes);
        }
    }

    #[test]
    fn clears_in_a_hot_extent_write_no_page() {
        let mut bits = clean();
        bits.enter(extent(0), Duration::from_secs(1));
        bits.mark(extent(0), 1);
        write_pages(&mut bits);
        bits.clear_up_to(0, 1, SHAPE.size, 5);
        bits.on_superblock_durable(5);
        bits.cool_idle(Duration::ZERO);
        assert_eq!(write_pages(&mut bits), 0);
    }

    #[test]
    fn bits_are_cleared_when_the_extent_is_durable_on_both_replicas() {
        let mut bits = clean();
        bits.mark(extent(0), 7);
        bits.mark(extent(1), 9);
        bits.clear_up_to(0, 8, SHAPE.size, 0);
        assert_eq!(bits.for_peer(0)[..2], [0, 1]);
        bits.begin_session(None);
        bits.mark(extent(2), 3);
        bits.clear_up_to(0, 1000, SHAPE.size, 0);
        assert_eq!(
            bits.for_peer(0)[1..3],
            [1, 1],
            "marks of unknown age are kept"
        );
        bits.date_unknown_marks(12);
        bits.clear_up_to(0, 11, SHAPE.size, 0);
        assert_eq!(bits.count(0), 2);
        bits.clear_up_to(0, 12, SHAPE.size, 0);
        assert_eq!(bits.count(0), 0);
        bits.join(0, &[u64::MAX, 0, 0, u64::MAX]);
        assert_eq!(bits.count(0), 128);
        bits.clear_up_to(0, 12, SHAPE.size, 0);
        assert_eq!(
            (bits.count(0), bits.marked.len()),
            (0, 0),
            "merged marks are cleared too"
        );
    }

    #[test]
    fn clears_wait_for_the_superblock() {
        let mut bits = clean();
        bits.mark(extent(0), 7);
        bits.clear_up_to(0, 7, SHAPE.size, 5);
        let on_disk =
            |bits: &DirtyBitmaps| layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap()[0];
        assert_eq!(
            (bits.count(0), on_disk(&bits), bits.settled()),
            (0, 1, false)
        );
        bits.on_superblock_durable(4);
        assert!(bits.has_deferred_clears() && on_disk(&bits) == 1);
        bits.on_superblock_durable(5);
        bits.cool_all();
        assert_eq!(
            (write_pages(&mut bits), on_disk(&bits), bits.settled()),
            (1, 0, true)
        );
    }

    #[test]
    fn bits_beyond_the_synced_size_are_kept() {
        let mut bits = clean();
        bits.mark(
            Range {
                at: 0,
                len: SHAPE.size,
            },
            7,
        );
        bits.clear_up_to(0, 7, 65 * 512 + 1, 0);
        assert_eq!(
            bits.for_peer(0),
            [0, u64::MAX << 2, u64::MAX, u64::MAX],
            "the last partial block was copied whole"
        );
        bits.clear_up_to(0, 7, u64::MAX, 0);
        assert_eq!((bits.count(0), bits.marked.len()), (0, 0));
    }
}
