//! Decides from successive samples of a port whether its server makes progress.

use std::collections::{BTreeMap, BTreeSet};

/// The clients of one port at one time.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    /// The number of waiting connections, or of unread bytes.
    pub length: usize,
    /// The waiting connections. One that its client has reset is missing here, but still counts in the length.
    pub waiting: BTreeSet<u64>,
    /// The bytes that the server has transferred on each accepted connection.
    pub accepted: BTreeMap<u64, u64>,
}

impl Queue {
    /// Returns whether the server has taken anything from the queue since `earlier`.
    pub fn has_advanced(&self, earlier: &Self) -> bool {
        let arrivals = self.waiting.difference(&earlier.waiting).count();
        let was_replaced =
            !earlier.waiting.is_subset(&self.waiting) && self.length < earlier.length + arrivals;
        let has_new_client = self
            .accepted
            .keys()
            .any(|id| !earlier.accepted.contains_key(id));
        self.length < earlier.length || was_replaced || has_new_client
    }

    /// Returns whether the server has read or written on a connection that it had already accepted.
    pub fn has_transferred(&self, earlier: &Self) -> bool {
        self.accepted.iter().any(|(id, bytes)| {
            earlier
                .accepted
                .get(id)
                .is_some_and(|before| bytes > before)
        })
    }
}
