//! Events that other threads send to the engine's loop.

use crate::buffer::Shared;
use crate::control::{EngineReply, EngineRequest};
use crate::net::peer::Line;
use hotspare_core::NodeId;
use std::os::unix::net::UnixStream;
use tokio::sync::mpsc::Sender as Answers;

/// An input to the engine's loop.
pub enum EngineEvent {
    Client { stream: UnixStream },
    Done { id: u64, ok: bool, bytes: Option<Shared> },
    Digested { id: u64, digest: hotspare_volume::Digest },
    Connected { peer: NodeId, session: u64, counts: bool, line: Box<Line> },
    Copies { epoch: u64, wish: u64, generation: u64, acks: Vec<String>, chosen: Vec<String>, noted: Option<u64> },
    Call { caller: u64, ask: EngineRequest, answer: Answers<EngineReply> },
    HungUp { caller: u64 },
    Terminate,
}
