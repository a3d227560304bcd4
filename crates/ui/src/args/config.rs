//! The arguments of `hotspare config`.

use super::Confirmation;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// List this node's revisions and the nodes on which they are active.
    List,
    /// Show the differences between two revisions.
    Diff {
        /// The older revision [default: the previous one].
        from: Option<u64>,
        /// The newer revision [default: the active one].
        to: Option<u64>,
    },
    /// Apply an earlier revision on all nodes.
    ///
    /// The result is recorded as a new revision. Nodes keep their current keys.
    Rollback {
        /// The revision to restore [default: the previous one].
        revision: Option<u64>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Apply the newest revision on the nodes that have missed it.
    Sync {
        #[command(flatten)]
        confirmation: Confirmation,
    },
}
