//! `org.hotspare.Replicate1`: one read-only object per volume. Each volume has its own daemon and bus name.

use crate::publisher::Object;
use zbus::interface;
use zbus::object_server::SignalEmitter;

/// The name that all volume daemons queue for. The bus policy refers to it, because not every bus supports prefix
/// rules.
pub const ALL: &str = "org.hotspare.Replicate1";

pub const NAME: &str = "org.hotspare.Replicate1";

/// Returns the bus name of the daemon for `volume`.
#[must_use]
pub fn name(volume: &str) -> String {
    format!("{NAME}.{volume}")
}

/// A peer replica: node, connected, up to date, out-of-sync bytes, resync rate in bytes per second.
pub type PeerReplica = (String, bool, bool, u64, u64);

/// The published state of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicate1 {
    pub role: String,
    pub state: String,
    pub epoch: u64,
    pub whole: bool,
    pub copies: Vec<PeerReplica>,
}

#[interface(name = "org.hotspare.Replicate1")]
impl Replicate1 {
    /// "primary" or "replica".
    #[zbus(property)]
    fn role(&self) -> &str {
        &self.role
    }

    /// The last action, or what blocks the volume.
    #[zbus(property)]
    fn state(&self) -> &str {
        &self.state
    }

    /// The epoch of the last write.
    #[zbus(property)]
    fn epoch(&self) -> u64 {
        self.epoch
    }

    /// False while the local replica is inconsistent.
    #[zbus(property)]
    fn whole(&self) -> bool {
        self.whole
    }

    /// The peer replicas: node, connected, up to date, out-of-sync bytes, resync rate in bytes per second.
    #[zbus(property)]
    fn copies(&self) -> Vec<PeerReplica> {
        self.copies.clone()
    }
}

impl Object for Replicate1 {
    fn path(volume: &str) -> String {
        format!("/org/hotspare/Replicate1/volume/{volume}")
    }

    async fn signal(&self, old: &Self, emitter: &SignalEmitter<'_>) -> zbus::Result<()> {
        if old.role != self.role {
            self.role_changed(emitter).await?;
        }
        if old.state != self.state {
            self.state_changed(emitter).await?;
        }
        if old.epoch != self.epoch {
            self.epoch_changed(emitter).await?;
        }
        if old.whole != self.whole {
            self.whole_changed(emitter).await?;
        }
        if old.copies != self.copies {
            self.copies_changed(emitter).await?;
        }
        Ok(())
    }
}
