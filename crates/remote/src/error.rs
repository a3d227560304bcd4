//! The error type of requests to nodes.

use hotspare_daemon::{Exit, Failure};

/// The reason why a request to a node failed.
pub struct RemoteError {
    pub reason: String,
    /// The node could not be reached at all.
    pub unreachable: bool,
    /// The kind of error. [`Exit::Usage`] means that the node's release does not know the request.
    pub exit: Exit,
}

impl RemoteError {
    pub fn new(exit: Exit, reason: String) -> RemoteError {
        RemoteError {
            reason,
            unreachable: exit == Exit::Unavailable,
            exit,
        }
    }

    /// Builds the error for a request that the node rejected.
    pub fn refused(reason: String) -> RemoteError {
        RemoteError::new(Exit::No, reason)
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
