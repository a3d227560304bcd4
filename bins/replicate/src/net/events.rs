//! Events that other threads send to the engine's loop.

use crate::control::EngineRequest;
use crate::net::nbd::Mode;
use crate::net::peer::PeerConnection;
use hotspare_backing::buffer::Shared;
use hotspare_core::{Checkpoint, Epoch, NodeId, NodeSet};
use hotspare_ipc::calls::Call;
use std::os::unix::net::UnixStream;

/// An input to the engine's loop.
pub enum EngineEvent {
    Client {
        stream: UnixStream,
        mode: Mode,
    },
    Done {
        id: u64,
        ok: bool,
        bytes: Option<Shared>,
    },
    Digested {
        id: u64,
        digest: hotspare_volume::Digest,
    },
    Connected {
        peer: NodeId,
        session: u64,
        accepts_intents: bool,
        connection: Box<PeerConnection>,
    },
    /// The connection to `peer` is about to move to another link, for this reason if the old one is bad.
    ChangingLink {
        peer: NodeId,
        reason: Option<String>,
    },
    InSyncSet(InSyncSet),
    Call(Call<EngineRequest>),
    Terminate,
}

/// The in-sync set that the voters last reported.
pub struct InSyncSet {
    pub epoch: Epoch,
    pub set_request: u64,
    pub generation: u64,
    pub acks: NodeSet,
    pub chosen: NodeSet,
    /// `None` if the lease client is too old to support checkpoints.
    pub noted: Option<Checkpoint>,
    /// `None` if the lease client is too old to be asked.
    pub may_fail_over: Option<bool>,
}
