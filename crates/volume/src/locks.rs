//! Range locks, which serialise overlapping requests in arrival order (R8).

use crate::geometry::Range;
use std::collections::VecDeque;

/// The locked ranges and the requests that wait for them.
#[derive(Clone, Debug)]
pub struct RangeLocks<K> {
    held: Vec<(K, Range)>,
    waiting: VecDeque<(K, Range)>,
}

impl<K> Default for RangeLocks<K> {
    fn default() -> RangeLocks<K> {
        RangeLocks {
            held: Vec::new(),
            waiting: VecDeque::new(),
        }
    }
}

impl<K: Copy + PartialEq> RangeLocks<K> {
    /// Requests a lock and returns whether it was granted. If not, a later [`RangeLocks::release`] returns `key`.
    pub fn take(&mut self, key: K, range: Range) -> bool {
        let taken = |(_, other): &(K, Range)| other.overlaps(&range);
        let free = !self.held.iter().any(taken) && !self.waiting.iter().any(taken);
        if free {
            self.held.push((key, range));
        } else {
            self.waiting.push_back((key, range));
        }
        free
    }

    /// Releases or cancels the lock of `key`, and returns the keys that are granted as a result.
    pub fn release(&mut self, key: K) -> Vec<K> {
        self.release_all(|other| *other == key)
    }

    /// Like [`RangeLocks::release`], for all keys that match.
    pub fn release_all(&mut self, meant: impl Fn(&K) -> bool) -> Vec<K> {
        self.held.retain(|(key, _)| !meant(key));
        self.waiting.retain(|(key, _)| !meant(key));
        let (mut granted, mut still) = (Vec::new(), VecDeque::new());
        for (key, range) in std::mem::take(&mut self.waiting) {
            let taken = |(_, other): &(K, Range)| other.overlaps(&range);
            if self.held.iter().any(taken) || still.iter().any(taken) {
                still.push_back((key, range));
            } else {
                self.held.push((key, range));
                granted.push(key);
            }
        }
        self.waiting = still;
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_locks_are_granted_in_arrival_order() {
        let mut locks = RangeLocks::default();
        let range = |at, len| Range { at, len };
        assert!(locks.take(1, range(0, 10)));
        assert!(!locks.take(2, range(5, 10)));
        assert!(
            !locks.take(3, range(12, 10)),
            "it queues behind the second request"
        );
        assert!(locks.take(4, range(30, 1)));
        assert_eq!(locks.release(1), [2]);
        assert_eq!(locks.release(2), [3]);
        assert!(!locks.take(5, range(12, 1)) && !locks.take(6, range(12, 1)));
        assert_eq!(
            locks.release(6),
            [0; 0],
            "cancelling a request grants nothing"
        );
        assert_eq!(locks.release(3), [5]);
    }
}
