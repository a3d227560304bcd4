//! A replica's storage: the backing disk, the metadata, and their creation.

mod activity;
mod adopt;
pub mod crash_record;
pub mod create;
pub mod disk;
pub mod latency;
pub mod open;
pub mod saved;
pub mod snapshot;
pub mod udev;

use hotspare_config::{BackingConfig, Group, Node, Volume};
use hotspare_os::prelude::*;

/// Returns the location of this node's replica.
pub fn local_backing<'a>(
    group: &Group,
    volume: &'a Volume,
    me: &Node,
) -> Result<&'a BackingConfig> {
    volume.backings.get(&me.name).ok_or_else(|| {
        failure!(
            Config,
            "{} is not a candidate of group {} and has no replica of \"{}\"",
            me.name,
            group.name,
            volume.name
        )
    })
}
