//! An anti-replay window (RFC 6479). It accepts each packet counter once, in any order, unless it is too old.

/// Remembers the last [`ReplayWindow::WIDTH`] counters.
#[derive(Clone, Debug, Default)]
pub struct ReplayWindow {
    /// One above the highest accepted counter.
    next: u64,
    seen: [u64; 16],
}

impl ReplayWindow {
    /// How far behind the newest a packet may be.
    pub const WIDTH: u64 = 16 * 64;

    /// Records `counter` and returns true, unless it is a duplicate or too old.
    pub fn take(&mut self, counter: u64) -> bool {
        if counter == u64::MAX || counter + Self::WIDTH < self.next {
            return false;
        }
        while self.next <= counter {
            if counter - self.next >= Self::WIDTH {
                self.seen = [0; 16]; // The counter jumped past the whole window.
                self.next = counter;
            }
            self.clear(self.next);
            self.next += 1;
        }
        let (word, bit) = Self::place(counter);
        let fresh = self.seen[word] & bit == 0;
        self.seen[word] |= bit;
        fresh
    }

    fn clear(&mut self, counter: u64) {
        let (word, bit) = Self::place(counter);
        self.seen[word] &= !bit;
    }

    fn place(counter: u64) -> (usize, u64) {
        let slot = counter % Self::WIDTH;
        (
            usize::try_from(slot / 64).expect("below 16"),
            1 << (slot % 64),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_counter_is_accepted_at_most_once(counters in proptest::collection::vec(0..5000_u64, 1..400)) {
            let (mut window, mut taken) = (ReplayWindow::default(), std::collections::BTreeSet::new());
            let mut newest = 0;
            for counter in counters {
                let fresh = window.take(counter);
                let expected = !taken.contains(&counter) && counter + ReplayWindow::WIDTH > newest;
                prop_assert_eq!(fresh, expected, "counter {} newest {}", counter, newest);
                if fresh { taken.insert(counter); newest = newest.max(counter); }
            }
        }
    }
}
