//! Finds the groups in which a former unit of this node may run.

use hotspare_config::{Config, Group};

/// Returns the groups, other than locks, of which `me` is not a candidate.
#[must_use]
pub fn foreign_groups<'a>(config: &'a Config, me: &str) -> Vec<&'a Group> {
    config
        .groups
        .iter()
        .filter(|group| !group.is_lock() && !group.candidates.iter().any(|name| name == me))
        .collect()
}
