//! The steps on one node that prepare a quorum disk.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskAction {
    /// Returns the voter's `DiskState` as JSON. Read-only.
    Inspect,
    /// Runs `hotspare-arbiter --format-disk`, and returns its `quorum-disk` line.
    Format,
    /// Runs `hotspare-arbiter --test-disk`, and returns its `quorum-disk` line.
    Test,
}
