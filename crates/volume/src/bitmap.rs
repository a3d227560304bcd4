//! The dirty bitmaps: which blocks may differ between this replica and each peer.
//!
//! Before a write reaches the disk or the network, its extent becomes *hot*: all of its blocks are marked dirty on disk
//! (write intent, R4), while the bitmap in memory stays exact. An idle extent cools, and its exact bits are written
//! lazily. One structure thus serves as both the write-intent log and the record of what a disconnected peer has missed
//! (R2).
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

/// The maximum number of hot extents. At 4 MiB each, a working set of 4 GiB needs no further metadata writes.
pub const HOT_MAX: usize = 1024;

/// The sequence number of a write from another session. It sorts after all numbers of this session.
const UNKNOWN: u64 = u64::MAX;

/// An extent with a write intent.
#[derive(Clone, Copy, Debug)]
struct HotExtent {
    /// The page version that contains the intent.
    version: u64,
    /// The number of writes in flight.
    users: u32,
    /// The time of the latest write.
    used: Duration,
}

/// The blocks that remain to be resynced. They are taken in order and never added back.
#[derive(Clone, Debug, Default)]
pub struct ResyncQueue {
    words: Vec<u64>,
    /// All earlier extents are done.
    from: usize,
    /// The number of remaining blocks.
    left: u64,
}

impl ResyncQueue {
    /// Creates a queue of the blocks that are set in `words`.
    #[must_use]
    pub fn new(words: Vec<u64>) -> ResyncQueue {
        let left = words.iter().map(|word| u64::from(word.count_ones())).sum();
        ResyncQueue { words, from: 0, left }
    }

    /// Removes the next block and returns its extent and its index in that extent.
    pub fn take(&mut self) -> Option<(usize, u32)> {
        let extent = self.from + self.words[self.from.min(self.words.len())..].iter().position(|word| *word != 0)?;
        let block = self.words[extent].trailing_zeros();
        self.words[extent] &= self.words[extent] - 1;
        (self.from, self.left) = (extent, self.left - 1);
        Some((extent, block))
    }

    /// Whether all blocks of `mask` are still queued.
    #[must_use]
    pub fn has(&self, extent: usize, mask: u64) -> bool {
        self.words.get(extent).is_some_and(|word| word & mask == mask)
    }

    #[must_use]
    pub fn left(&self) -> u64 {
        self.left
    }
}

/// The dirty bitmaps of all peers.
#[derive(Clone, Debug)]
pub struct DirtyBitmaps {
    shape: Geometry,
    hot_max: usize,
    /// One word per peer and extent.
    words: Vec<Vec<u64>>,
    /// Extents that are dirty for any peer. There are few unless a peer is disconnected.
    marked: BTreeSet<usize>,
    /// The sequence number of each extent's latest write in this session, or zero for an earlier write.
    last: Vec<u64>,
    hot: BTreeMap<usize, HotExtent>,
    pages: Pages,
    /// Blocks that are clean but stay dirty on disk until the superblock with the peer's history mark is durable. Maps
    /// (peer, extent) to (superblock sequence, blocks).
    deferred_clears: BTreeMap<(usize, usize), (u64, u64)>,
    /// Data checksums, used with external metadata.
    pub samples: Samples,
}

impl DirtyBitmaps {
    /// Loads the bitmaps. If `read` returns `None` for a page, all of its blocks are dirty.
    #[must_use]
    pub fn new(shape: Geometry, peers: usize, mut read: impl FnMut(usize, usize) -> Option<Vec<u64>>) -> DirtyBitmaps {
        let mut words = Vec::with_capacity(peers);
        for peer in 0..peers {
            let mut all = Vec::with_capacity(shape.extents());
            for page in 0..shape.pages() {
                let found = read(peer, page);
                for place in 0..shape.page_extents.min(shape.extents() - page * shape.page_extents) {
                    let word = found.as_ref().and_then(|words| words.get(place).copied()).unwrap_or(u64::MAX);
                    all.push(word & shape.existing(page * shape.page_extents + place));
                }
            }
            words.push(all);
        }
        let pages = Pages::new(shape.pages());
        let last = vec![0; shape.extents()];
        let marked = (0..shape.extents()).filter(|extent| words.iter().any(|words| words[*extent] != 0)).collect();
        let (hot, deferred_clears, samples) = (BTreeMap::new(), BTreeMap::new(), Samples::default());
        DirtyBitmaps { shape, hot_max: HOT_MAX, words, marked, last, hot, pages, deferred_clears, samples }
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

    /// Overrides the maximum number of hot extents.
    #[must_use]
    pub fn with_hot_max(self, hot_max: usize) -> DirtyBitmaps {
        DirtyBitmaps { hot_max, ..self }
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
        self.count_within(peer, &self.shape)
    }

    /// Returns the number of dirty blocks of `peer` within `exposed`.
    #[must_use]
    pub fn count_within(&self, peer: usize, exposed: &Geometry) -> u64 {
        let dirty = |&extent: &usize| u64::from((self.words[peer][extent] & exposed.existing(extent)).count_ones());
        self.marked.range(..exposed.extents()).map(dirty).sum()
    }

    /// Returns the bitmap of `peer`, truncated to the size of `exposed`.
    #[must_use]
    pub fn within(&self, peer: usize, exposed: &Geometry) -> Vec<u64> {
        let words = self.words[peer].iter().take(exposed.extents()).enumerate();
        words.map(|(extent, word)| word & exposed.existing(extent)).collect()
    }

    /// Marks `range` dirty for all peers, for the write with sequence `number`.
    pub fn mark(&mut self, range: Range, number: u64) {
        if self.words.is_empty() {
            return; // There are no peers.
        }
        for (extent, mask) in self.shape.touched(range) {
            self.words.iter_mut().for_each(|words| words[extent] |= mask);
            self.marked.insert(extent);
            self.last[extent] = self.last[extent].max(number); // `UNKNOWN` is preserved.
        }
    }

    /// Marks `range` dirty for one peer after a verification mismatch. `number` is the latest write.
    pub fn mark_one(&mut self, peer: usize, range: Range, number: u64) {
        for (extent, mask) in self.shape.touched(range) {
            self.words[peer][extent] |= mask;
            self.last[extent] = self.last[extent].max(number);
            self.marked.insert(extent);
            self.pages.defer(extent / self.shape.page_extents); // This suffices, since verification can find it again.
        }
    }

    /// Merges the bitmap that `peer` sent.
    pub fn join(&mut self, peer: usize, words: &[u64]) {
        let existing = (0..).map(|extent| self.shape.existing(extent));
        for (extent, ((word, other), existing)) in self.words[peer].iter_mut().zip(words).zip(existing).enumerate() {
            *word |= other & existing;
            if *word != 0 {
                self.marked.insert(extent);
            }
        }
    }

    /// Starts a lease term or a session with a primary. Existing marks have no valid sequence number. On the primary
    /// they are assigned `at`. On a standby (`None`), nothing is cleared until [`DirtyBitmaps::know`].
    pub fn begin_session(&mut self, at: Option<u64>) {
        self.last.fill(at.unwrap_or(UNKNOWN));
        self.hot.values_mut().for_each(|hot| hot.users = 0);
    }

    /// Assigns sequence `number` to all marks of unknown age.
    pub fn date_unknown_marks(&mut self, number: u64) {
        self.last.iter_mut().filter(|last| **last == UNKNOWN).for_each(|last| *last = number);
    }

    /// Clears the marks of writes up to `number` in the first `size` bytes, which are durable both here and on `peer`.
    /// They stay on disk until superblock `counted` is durable.
    pub fn clear_up_to(&mut self, peer: usize, number: u64, size: u64, counted: u64) {
        let known = Geometry { size: size.min(self.shape.size), ..self.shape };
        let (last, words) = (&self.last, &mut self.words);
        let mut clean = Vec::new();
        for &extent in self.marked.range(..known.extents()) {
            let word = words[peer][extent];
            if word & known.existing(extent) != 0 && last[extent] <= number {
                words[peer][extent] = word & !known.existing(extent);
                let (last, deferred_clears) = self.deferred_clears.entry((peer, extent)).or_default();
                (*last, *deferred_clears) = ((*last).max(counted), *deferred_clears | word & known.existing(extent));
            }
            if words.iter().all(|words| words[extent] == 0) {
                clean.push(extent);
            }
        }
        clean.iter().for_each(|extent| _ = self.marked.remove(extent));
    }

    /// Allows the clears that waited for superblock `number` to be written.
    pub fn on_superblock_durable(&mut self, number: u64) {
        let pages = &mut self.pages;
        self.deferred_clears.retain(|(_, extent), (counted, _)| {
            let waits = *counted > number;
            if !waits {
                pages.defer(extent / self.shape.page_extents);
            }
            waits
        });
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
            self.words.iter_mut().for_each(|words| words[extent] = existing);
            self.marked.insert(extent);
            self.last[extent] = UNKNOWN;
        }
        (0..self.shape.pages()).map(|page| (page, self.pages.schedule(page))).collect()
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
                self.evict_extent();
            }
            let version = if anew || cold { self.pages.schedule(page) } else { self.pages.version(page) };
            let hot = self.hot.entry(extent).or_insert(HotExtent { version, users: 0, used: now });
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
        let idle: Vec<usize> =
            self.hot.iter().filter(|(_, hot)| hot.users == 0 && hot.used < before).map(|(extent, _)| *extent).collect();
        for extent in idle {
            self.hot.remove(&extent);
            self.pages.defer(extent / self.shape.page_extents);
        }
        self.pages.schedule_deferred(false);
    }

    /// Returns the number of blocks within `exposed` that a power failure now would cause to be resynced: hot extents and
    /// dirty blocks.
    #[must_use]
    pub fn after_a_crash(&self, peer: usize, exposed: &Geometry) -> u64 {
        let Some(words) = self.words.get(peer) else { return 0 }; // There are no peers.
        let clean = |(&extent, _): (&usize, _)| u64::from((!words[extent] & exposed.existing(extent)).count_ones());
        self.count_within(peer, exposed) + self.hot.range(..exposed.extents()).map(clean).sum::<u64>()
    }

    /// Evicts the least recently used idle extent if the hot set is full.
    fn evict_extent(&mut self) {
        if self.hot.len() < self.hot_max {
            return;
        }
        let oldest = self.hot.iter().filter(|(_, hot)| hot.users == 0).min_by_key(|(_, hot)| hot.used);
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
        needs.iter().all(|(page, version)| self.pages.is_durable(*page, *version))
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

    pub fn written(&mut self, page: usize, version: u64) {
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
        let first = page * self.shape.page_extents;
        let extents = first..(first + self.shape.page_extents).min(self.shape.extents());
        let hot = |extent: &usize| self.hot.contains_key(extent);
        let deferred_clears = |extent: usize| {
            self.deferred_clears.get(&(peer, extent)).map_or(0, |(_, deferred_clears)| *deferred_clears)
        };
        let words = extents
            .map(|extent| if hot(&extent) { u64::MAX } else { self.words[peer][extent] | deferred_clears(extent) });
        let sheet = layout::page(volume, peer, page, words);
        match self.samples.for_page(page) {
            samples if peer == 0 && !samples.is_empty() => layout::with_samples(sheet, &self.shape, page, &samples),
            _ => sheet,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Geometry = Geometry { size: 64 * 512 * 4, block: 512, page_extents: 2 };

    fn extent(at: u64) -> Range {
        Range { at: at * 64 * 512, len: 512 }
    }

    fn clean() -> DirtyBitmaps {
        DirtyBitmaps::new(SHAPE, 1, |_, _| Some(vec![0; 2]))
    }

    fn write_pages(bits: &mut DirtyBitmaps) -> usize {
        let due = bits.due();
        due.iter().for_each(|(page, version)| bits.written(*page, *version));
        due.len()
    }

    #[test]
    fn an_unreadable_page_is_fully_dirty() {
        let bits = DirtyBitmaps::new(SHAPE, 2, |peer, page| (peer == 0 || page == 1).then(|| vec![0; 2]));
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
        bits.written(0, 1);
        assert!(bits.are_durable(&needs) && !bits.settled());
        assert_eq!(write_pages(&mut bits), 1);
        bits.leave(extent(1));
        assert!(bits.enter(extent(1), Duration::from_secs(3)).is_empty(), "a hot extent needs no page write");
        let words = layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap();
        assert_eq!(words[..2], [u64::MAX; 2], "the intent covers the whole extent");
    }

    #[test]
    fn only_idle_extents_are_evicted_and_written_exactly() {
        let mut bits = clean().with_hot_max(1);
        bits.enter(extent(0), Duration::from_secs(4));
        bits.mark(extent(0), 1);
        bits.enter(extent(2), Duration::from_secs(5));
        assert_eq!(bits.hot.len(), 2, "both are in use");
        bits.leave(extent(0));
        bits.leave(extent(2));
        bits.enter(extent(3), Duration::from_secs(6));
        assert!(!bits.hot.contains_key(&0), "the least recently used extent is evicted");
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
        assert_eq!(bits.hot.keys().copied().collect::<Vec<_>>(), [1, 2], "one is recent and one has a write in flight");
        assert_eq!(bits.after_a_crash(0, &SHAPE), 129);
        assert_eq!(bits.after_a_crash(0, &Geometry { size: 64 * 512, ..SHAPE }), 1);
        assert_eq!(write_pages(&mut bits), 1);
        let words = layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap();
        assert_eq!(words[..2], [1, u64::MAX]);
        bits.cool_idle(Duration::from_secs(3));
        assert!(bits.due().is_empty(), "nothing is written twice");
    }

    #[test]
    fn the_resync_queue_yields_each_block_once_in_order() {
        let mut resync_queue = ResyncQueue::new(vec![0, 0b101, 0, 1 << 63]);
        assert_eq!(resync_queue.left(), 3);
        assert!(resync_queue.has(1, 0b101) && !resync_queue.has(1, 0b111) && !resync_queue.has(9, 1));
        assert_eq!(resync_queue.take(), Some((1, 0)));
        assert!(!resync_queue.has(1, 1) && resync_queue.has(1, 0b100));
        assert_eq!(
            [resync_queue.take(), resync_queue.take(), resync_queue.take(), resync_queue.take()],
            [Some((1, 2)), Some((3, 63)), None, None]
        );
        assert_eq!((resync_queue.left(), ResyncQueue::default().take()), (0, None));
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
        assert_eq!(bits.for_peer(0)[1..3], [1, 1], "marks of unknown age are kept");
        bits.date_unknown_marks(12);
        bits.clear_up_to(0, 11, SHAPE.size, 0);
        assert_eq!(bits.count(0), 2);
        bits.clear_up_to(0, 12, SHAPE.size, 0);
        assert_eq!(bits.count(0), 0);
        bits.join(0, &[u64::MAX, 0, 0, u64::MAX]);
        assert_eq!(bits.count(0), 128);
        bits.clear_up_to(0, 12, SHAPE.size, 0);
        assert_eq!((bits.count(0), bits.marked.len()), (0, 0), "merged marks are cleared too");
    }

    #[test]
    fn clears_wait_for_the_superblock() {
        let mut bits = clean();
        bits.mark(extent(0), 7);
        bits.clear_up_to(0, 7, SHAPE.size, 5);
        let on_disk = |bits: &DirtyBitmaps| layout::read_page(5, 0, 0, &bits.page(5, 0, 0)).unwrap()[0];
        assert_eq!((bits.count(0), on_disk(&bits), bits.settled()), (0, 1, false));
        bits.on_superblock_durable(4);
        assert!(bits.has_deferred_clears() && on_disk(&bits) == 1);
        bits.on_superblock_durable(5);
        bits.cool_all();
        assert_eq!((write_pages(&mut bits), on_disk(&bits), bits.settled()), (1, 0, true));
    }

    #[test]
    fn bits_beyond_the_synced_size_are_kept() {
        let mut bits = clean();
        bits.mark(Range { at: 0, len: SHAPE.size }, 7);
        bits.clear_up_to(0, 7, 65 * 512 + 1, 0);
        assert_eq!(bits.for_peer(0), [0, u64::MAX << 2, u64::MAX, u64::MAX], "the last partial block was copied whole");
        bits.clear_up_to(0, 7, u64::MAX, 0);
        assert_eq!((bits.count(0), bits.marked.len()), (0, 0));
    }
}
