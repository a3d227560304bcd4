//! The blocks that remain to be resynced (R5).
//!
//! Blocks are taken in order. Whole extents are first taken in runs, which are skipped if they are holes on both disks.
//! The run length grows while that succeeds, so an empty volume takes few steps. While it fails, the attempts become
//! rarer, because each search for a hole stalls all writers of a file on ZFS.

use crate::geometry::EXTENT_BLOCKS;
use std::ops::Range;

/// The maximum length of a run in extents.
const RUN_MAX: usize = 4096;
/// The maximum number of extents between two searches for a hole.
const BACKOFF_MAX: usize = 256;

/// The blocks that remain to be resynced.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResyncQueue {
    words: Vec<u64>,
    /// All earlier extents are done.
    from: usize,
    /// The number of remaining blocks.
    left: u64,
    /// The length of the next run.
    run_length: usize,
    /// Earlier extents are treated as data.
    data_until: usize,
    /// The number of such extents since the last hole.
    data_length: usize,
    /// The run that is being checked. Nothing else is taken meanwhile.
    run: Option<Range<usize>>,
}

impl ResyncQueue {
    /// Creates a queue of the blocks that are set in `words`.
    pub fn new(words: Vec<u64>) -> ResyncQueue {
        let left = words.iter().map(|word| u64::from(word.count_ones())).sum();
        ResyncQueue {
            words,
            left,
            run_length: 1,
            ..ResyncQueue::default()
        }
    }

    /// Advances to the first extent with queued blocks.
    fn first(&mut self) -> Option<usize> {
        if self.run.is_some() || self.left == 0 {
            return None;
        }
        self.from += self.words[self.from..].iter().position(|word| *word != 0)?;
        Some(self.from)
    }

    /// Removes the next block and returns its extent and its index in that extent.
    fn take(&mut self) -> Option<(usize, u32)> {
        let extent = self.first()?;
        let block = self.words[extent].trailing_zeros();
        self.words[extent] &= self.words[extent] - 1;
        self.left -= 1;
        Some((extent, block))
    }

    /// Removes up to `length` adjacent blocks of one extent. Returns the extent, and the first and the last of them.
    pub fn take_adjacent(&mut self, length: u64) -> Option<(usize, u32, u32)> {
        let (extent, first) = self.take()?;
        let mut last = first;
        while u64::from(last - first + 1) < length
            && self.words[extent] != 0
            && self.words[extent].trailing_zeros() == last + 1
        {
            (_, last) = self.take()?;
        }
        Some((extent, first, last))
    }

    /// Removes the next extents if they are queued whole and may be holes. Finish with [`ResyncQueue::end_run`].
    pub fn take_run(&mut self) -> Option<Range<usize>> {
        let first = self.first().filter(|first| *first >= self.data_until)?;
        let length = self.words[first..]
            .iter()
            .take(self.run_length)
            .take_while(|word| **word == u64::MAX)
            .count();
        self.words[first..first + length].fill(0);
        self.left -= length as u64 * EXTENT_BLOCKS;
        self.run = (length > 0).then_some(first..first + length);
        self.run.clone()
    }

    /// Ends the current run, and queues its extents again unless it is a hole on both disks.
    pub fn end_run(&mut self, is_hole: bool) {
        let Some(run) = self.run.take() else { return };
        if is_hole {
            self.run_length = RUN_MAX.min(2 * self.run_length);
            self.data_length = 0;
            return;
        }
        self.left += run.len() as u64 * EXTENT_BLOCKS;
        self.run_length = run.len().div_ceil(4);
        if run.len() == 1 {
            let length = (self.data_length / 4).clamp(1, BACKOFF_MAX);
            self.data_until = run.start + length;
            self.data_length += length;
        }
        self.words[run].fill(u64::MAX);
    }

    /// Removes blocks, given as extents and masks. Returns whether any of them was queued.
    pub fn remove(&mut self, blocks: impl Iterator<Item = (usize, u64)>) -> bool {
        let before = self.left;
        for (extent, mask) in blocks {
            let Some(word) = self.words.get_mut(extent) else {
                break;
            };
            self.left -= u64::from((*word & mask).count_ones());
            *word &= !mask;
        }
        self.left < before
    }

    /// Whether all blocks of `mask` are still queued.
    pub fn has(&self, extent: usize, mask: u64) -> bool {
        self.words
            .get(extent)
            .is_some_and(|word| word & mask == mask)
    }

    pub fn left(&self) -> u64 {
        self.left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_block_is_taken_once_in_order() {
        let mut queue = ResyncQueue::new(vec![0, 0b101, 0, 1 << 63]);
        assert_eq!((queue.left(), queue.take_run()), (3, None));
        assert!(queue.has(1, 0b101) && !queue.has(1, 0b111) && !queue.has(9, 1));
        assert_eq!(queue.take(), Some((1, 0)));
        assert!(!queue.has(1, 1) && queue.has(1, 0b100));
        assert_eq!(
            [queue.take(), queue.take(), queue.take(), queue.take()],
            [Some((1, 2)), Some((3, 63)), None, None]
        );
        assert_eq!((queue.left(), ResyncQueue::default().take()), (0, None));
    }

    #[test]
    fn adjacent_blocks_end_at_a_gap_and_at_the_end_of_their_extent() {
        let mut queue = ResyncQueue::new(vec![0b1011_1110 | 3 << 62, 1]);
        let taken = Vec::from_iter(std::iter::from_fn(|| queue.take_adjacent(4)));
        assert_eq!(
            taken,
            [(0, 1, 4), (0, 5, 5), (0, 7, 7), (0, 62, 63), (1, 0, 0)]
        );
    }

    #[test]
    fn removed_blocks_are_not_taken() {
        let mut queue = ResyncQueue::new(vec![0b110, 0b1]);
        assert!(
            queue.remove([(0, 0b11), (1, 0b1), (2, 0b1)].into_iter())
                && !queue.remove([(0, 0b11)].into_iter())
        );
        assert_eq!(
            (queue.left(), queue.take(), queue.take()),
            (1, Some((0, 2)), None)
        );
    }

    #[test]
    fn searches_back_off_in_data_and_still_find_the_hole_after_it() {
        let data = 25_600;
        let mut queue = ResyncQueue::new(vec![u64::MAX; 2 * data]);
        let mut searches = 0;
        let mut blocks = 0;
        while queue.left() > 0 {
            if let Some(run) = queue.take_run() {
                queue.end_run(run.start >= data);
                searches += 1;
            } else {
                assert_eq!(queue.take().unwrap().0, blocks / 64);
                blocks += 1;
            }
        }
        assert!(searches < 200, "{searches} searches");
        assert!((data..data + BACKOFF_MAX).contains(&(blocks / 64)));
    }

    #[test]
    fn holes_are_skipped_in_few_steps_and_all_data_is_taken() {
        let data = [0, 1, 777, 500_000, 999_999];
        let (mut queue, mut runs, mut taken) =
            (ResyncQueue::new(vec![u64::MAX; 1_000_000]), 0, Vec::new());
        while queue.left() > 0 {
            match queue.take_run() {
                Some(run) => {
                    assert!(
                        queue.take().is_none() && !queue.has(run.start, 1),
                        "writes to a run are replicated"
                    );
                    queue.end_run(!data.iter().any(|extent| run.contains(extent)));
                    runs += 1;
                }
                None => taken.push(queue.take().unwrap()),
            }
        }
        let expected = data
            .into_iter()
            .flat_map(|extent| (0..64).map(move |block| (extent, block)));
        assert_eq!(taken, expected.collect::<Vec<_>>());
        assert!(runs < 400, "{runs} runs");
    }
}
