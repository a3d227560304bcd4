//! Remote access to nodes. `hotspare node` runs there over ssh, reads one JSON request and prints one JSON reply.
//! Private keys never leave their node.

mod facts;
pub mod firewall;
mod protocol;
mod ssh;
pub mod volume;

pub use facts::{Facts, interface_for};
pub use protocol::{DrillAction, NodeReply, NodeRequest};
pub use ssh::{PendingCall, RemoteError, call, spawn};
