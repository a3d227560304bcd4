//! Publishes the replica's status on D-Bus, on a best-effort basis and without blocking the engine.

use crate::control::Status;
use hotspare_bus::Publisher;
use hotspare_bus::replicate1::{self, Replicate1};

/// Converts `status` to D-Bus properties.
pub fn properties(status: &Status) -> Replicate1 {
    let copies = status.copies.iter().map(|copy| {
        let rate = copy.resync.map_or(0, |resync| resync.bytes_per_second);
        (
            copy.node.clone(),
            copy.connected,
            copy.joined,
            copy.differs,
            rate,
        )
    });
    Replicate1 {
        role: status.role.clone(),
        state: status.state.clone(),
        epoch: status.epoch,
        whole: status.whole,
        copies: copies.collect(),
    }
}

/// Starts the D-Bus thread.
pub fn start(volume: &str) -> std::io::Result<Publisher<Replicate1>> {
    let names = vec![replicate1::name(volume), replicate1::ALL.into()];
    let publisher = Publisher::on_thread(names)?;
    publisher.set([(volume.into(), Replicate1::default())]);
    Ok(publisher)
}
