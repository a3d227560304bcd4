//! Finds a full file system among those that move with a group.

use hotspare_config::Group;
use nix::sys::statvfs::statvfs;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};

/// A service can free this much when it fails, by removing the file that it could not finish.
const RESERVE: u64 = 32 << 20;
const TIMEOUT: Duration = Duration::from_millis(200);

/// Checks on another thread, because a stalled volume can block the call.
#[derive(Default)]
pub struct SpaceCheck {
    running: Option<JoinHandle<Option<String>>>,
}

impl SpaceCheck {
    /// Returns a mount point that is known to be full. A volume that does not answer must not prevent a failover.
    pub async fn find_full(&mut self, group: &Group) -> Option<String> {
        let running = self.running.get_or_insert_with(|| {
            let places = Vec::from_iter(group.mounts().map(|it| it.mount_point.clone()));
            spawn_blocking(|| places.into_iter().find(|place| is_full(place)))
        });
        let found = tokio::time::timeout(TIMEOUT, running).await.ok()?;
        self.running = None;
        found.ok()?
    }
}

fn is_full(place: &str) -> bool {
    statvfs(place).is_ok_and(|space| {
        let free = space.blocks_available();
        let lacks_blocks = free < space.blocks() / 32 && free * space.fragment_size() < RESERVE;
        lacks_blocks || space.files() > 0 && space.files_available() == 0
    })
}
