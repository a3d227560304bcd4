//! Events that other threads send to the engine's loop.

use crate::control::{EngineReply, EngineRequest};
use crate::net::nbd::Mode;
use crate::net::peer::PeerConnection;
use hotspare_backing::buffer::Shared;
use hotspare_core::NodeId;
use std::os::unix::net::UnixStream;
use tokio::sync::mpsc::Sender as ReplySender;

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
        counts: bool,
        connection: Box<PeerConnection>,
    },
    /// The connection to `peer` is about to move to another link, for this reason if the old one is bad.
    ChangingLink {
        peer: NodeId,
        reason: Option<String>,
    },
    InSyncSet {
        epoch: u64,
        set_request: u64,
        generation: u64,
        acks: Vec<String>,
        chosen: Vec<String>,
        noted: Option<u64>,
    },
    Call {
        caller: u64,
        ask: EngineRequest,
        answer: ReplySender<EngineReply>,
    },
    CallerClosed {
        caller: u64,
    },
    Terminate,
}
