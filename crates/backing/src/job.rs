//! The operations that the ring and the thread pool perform.

use crate::buffer::Shared;
use hotspare_volume::{Range, WriteKind};

/// A disk operation.
pub enum Job {
    Read(Range),
    /// Hashes a range.
    Digest(Range),
    /// Checks whether a range is unallocated.
    FindHole(Range),
    /// Adds a range to a saved version.
    Save {
        range: Range,
        version: u64,
    },
    Write {
        what: WriteKind,
        range: Range,
        durable: bool,
        /// Blocks of zeros are discarded instead of written.
        sparse: bool,
        bytes: Option<Shared>,
    },
    Flush,
    Meta {
        at: u64,
        bytes: Vec<u8>,
    },
}

impl Job {
    /// Returns the data range that the job writes.
    pub fn written(&self) -> Option<Range> {
        if let Job::Write { range, .. } = self {
            Some(*range)
        } else {
            None
        }
    }
}
