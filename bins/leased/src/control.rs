//! The daemon's control socket.

use hotspare_ipc::calls::{self, CallQueue};
use hotspare_ipc::{ControlReply, ControlRequest};
use hotspare_os::paths;
use std::path::Path;
use tokio::sync::mpsc::Sender;

/// Identifies a control connection.
pub type Caller = u64;

/// A request or a disconnect.
pub type Call = calls::Call<ControlRequest>;

/// Listens on a socket that every user may query for status.
pub fn listen() -> std::io::Result<CallQueue<ControlRequest>> {
    calls::listen(Path::new(paths::LEASED), 0o666)
}

/// A control connection that can receive replies. None of the methods waits for it.
#[derive(Clone)]
pub struct Client {
    pub id: Caller,
    pub replies: Sender<ControlReply>,
}

impl Client {
    /// Returns whether the reply has been queued.
    pub fn try_send(&self, reply: ControlReply) -> bool {
        self.replies.try_send(reply).is_ok()
    }

    pub fn send(&self, reply: ControlReply) {
        self.try_send(reply);
    }

    pub fn done(&self, text: impl Into<String>) {
        self.send(ControlReply::Done { text: text.into() });
    }
}

/// Returns the reply to a request that is not valid.
pub fn invalid(reason: impl Into<String>) -> ControlReply {
    ControlReply::Error {
        reason: reason.into(),
        denied: false,
    }
}

/// Returns the reply to a request that should not be retried.
pub fn refused(reason: impl Into<String>) -> ControlReply {
    ControlReply::Refused {
        reason: reason.into(),
        retry: false,
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use tokio::sync::mpsc::{Receiver, channel};

    pub fn client(id: Caller) -> (Client, Receiver<ControlReply>) {
        let (replies, received) = channel(8);
        (Client { id, replies }, received)
    }
}
