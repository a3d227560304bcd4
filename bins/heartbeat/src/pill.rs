//! Handles a poison pill (`fence "pill"`). This daemon is unprivileged, so it creates a trigger file and systemd resets
//! the node (hotspare-pill.path, hotspare-pill.service).

use hotspare_config::Config;
use hotspare_daemon::journal::record_now;
use hotspare_daemon::{Priority, message_id};
use hotspare_os::paths::PILL;
use hotspare_wire::disk::PoisonPill;
use std::sync::Once;

/// Logs the poison pill and triggers the reset.
pub fn trigger_reset(config: &Config, pill: PoisonPill) {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        let by = config.node_name(pill.by).to_owned();
        let message = format!("resetting this node: {by} wrote a poison pill to the shared disk");
        record_now(
            message_id::PILL,
            Priority::Critical,
            message,
            &[("PEER", by)],
        );
    });
    if let Err(error) = std::fs::write(PILL, "") {
        tracing::error!("cannot reset this node: cannot write {PILL}: {error}");
    }
}
