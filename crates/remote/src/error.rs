//! The error type of requests to nodes.

use hotspare_os::prelude::*;

/// The reason why a request to a node failed.
#[derive(Debug)]
pub struct RemoteError {
    node: String,
    pub reason: String,
    /// The node could not be reached at all.
    pub unreachable: bool,
    /// The kind of error. [`Exit::Usage`] means that the node's release does not know the request.
    pub exit: Exit,
}

impl RemoteError {
    pub fn new(exit: Exit, reason: String) -> RemoteError {
        RemoteError {
            node: String::new(),
            reason,
            unreachable: exit == Exit::Unavailable,
            exit,
        }
    }

    /// Builds the error for a request that the node rejected.
    pub fn refused(reason: String) -> RemoteError {
        RemoteError::new(Exit::No, reason)
    }

    /// Records the node that the request was sent to.
    pub(crate) fn on(mut self, node: &str) -> Self {
        self.node = node.into();
        self
    }

    pub fn into_failure(self, name: &str) -> Failure {
        let exit = if self.exit == Exit::Usage {
            Exit::No
        } else {
            self.exit
        };
        Failure::new(exit, format!("{name}: {}", self.reason))
    }
}

impl From<RemoteError> for Failure {
    fn from(error: RemoteError) -> Self {
        let node = error.node.clone();
        error.into_failure(&node)
    }
}
