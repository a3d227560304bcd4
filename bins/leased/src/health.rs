//! Forwards the findings of hotspare-health.service to each group.

use crate::bus::GroupEvent;
use hotspare_core::GroupId;
use hotspare_local::health::{FINDINGS_FILE, bad_for, read};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc::Sender;

/// Polling interval. The file is on tmpfs.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Reports each group's worst finding whenever it changes.
pub async fn follow(groups: Vec<(GroupId, String)>, changes: Sender<(GroupId, GroupEvent)>) {
    let mut reported: BTreeMap<GroupId, String> = BTreeMap::new();
    loop {
        // Without the health service, the node counts as healthy.
        let found = read(Path::new(FINDINGS_FILE)).unwrap_or_default();
        for (id, name) in &groups {
            let bad = bad_for(name, &found);
            if reported.get(id).map_or("", String::as_str) != bad {
                reported.insert(*id, bad.clone());
                if changes.send((*id, GroupEvent::Unhealthy(bad))).await.is_err() {
                    return;
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
