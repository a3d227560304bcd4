//! `org.hotspare.Config1`: the configuration of this node, read-only.

use crate::publisher::Object;
use zbus::interface;
use zbus::object_server::SignalEmitter;

pub const NAME: &str = "org.hotspare.Config1";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config1 {
    pub generation: String,
    pub state: String,
    pub pending: String,
}

#[interface(name = "org.hotspare.Config1")]
impl Config1 {
    /// The digest of the active configuration.
    #[zbus(property)]
    fn generation(&self) -> &str {
        &self.generation
    }

    /// "in-effect", "applying", "awaits-node", "deferred", "failed" or "undone".
    #[zbus(property)]
    fn state(&self) -> &str {
        &self.state
    }

    /// What the change waits for, or why it has failed.
    #[zbus(property)]
    fn pending(&self) -> &str {
        &self.pending
    }
}

impl Object for Config1 {
    fn path(_: &str) -> String {
        "/org/hotspare/Config1".into()
    }

    async fn signal(&self, old: &Self, emitter: &SignalEmitter<'_>) -> zbus::Result<()> {
        if old.generation != self.generation {
            self.generation_changed(emitter).await?;
        }
        if old.pending != self.pending {
            self.pending_changed(emitter).await?;
        }
        if old.state != self.state {
            self.state_changed(emitter).await?;
        }
        Ok(())
    }
}
