//! Keeps bulk writes out of the queue of a busy disk. A commit then overtakes them, and adjacent ones become one
//! request, which a disk with few operations per second needs.

use hotspare_volume::Range;
use std::collections::VecDeque;

/// A write of at least this length is a bulk write, unless it must be durable.
pub const BULK_MIN: u64 = 64 << 10;
/// Further bulk writes wait while the disk has this many bytes of them.
const ISSUED_MAX: u64 = 2 << 20;
/// Adjacent writes are merged up to this length.
const MERGED_MAX: u64 = 1 << 20;

/// Adjacent writes, in order.
#[derive(Debug, PartialEq, Eq)]
pub struct Batch {
    pub jobs: Vec<u64>,
    pub range: Range,
}

/// The bulk writes that the disk does not have yet, oldest first.
#[derive(Default)]
pub struct Backlog {
    waiting: VecDeque<Batch>,
    issued: u64,
}

impl Backlog {
    pub fn add(&mut self, job: u64, range: Range) {
        match self.waiting.back_mut() {
            Some(last)
                if last.range.end() == range.at && last.range.len + range.len <= MERGED_MAX =>
            {
                last.jobs.push(job);
                last.range.len += range.len;
            }
            _ => self.waiting.push_back(Batch {
                jobs: vec![job],
                range,
            }),
        }
    }

    /// Returns the next request for the disk, if it has room for one.
    pub fn issue(&mut self) -> Option<Batch> {
        if self.issued >= ISSUED_MAX {
            return None;
        }
        let batch = self.waiting.pop_front()?;
        self.issued += batch.range.len;
        Some(batch)
    }

    pub fn complete(&mut self, batch: &Batch) {
        self.issued -= batch.range.len;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_writes_are_merged_and_wait_for_room() {
        let (mut backlog, len) = (Backlog::default(), MERGED_MAX / 2);
        for job in [0, 1, 2, 4, 5, 6, 7] {
            backlog.add(job, Range { at: job * len, len });
        }
        let issued = Vec::from_iter(std::iter::from_fn(|| backlog.issue()));
        let jobs = Vec::from_iter(issued.iter().map(|batch| batch.jobs.as_slice()));
        assert_eq!(jobs, [&[0, 1][..], &[2], &[4, 5]]);

        backlog.complete(&issued[1]);
        assert_eq!(backlog.issue(), None);
        backlog.complete(&issued[2]);
        let range = Range {
            at: 6 * len,
            len: MERGED_MAX,
        };
        assert_eq!(
            backlog.issue(),
            Some(Batch {
                jobs: vec![6, 7],
                range
            })
        );
    }
}
