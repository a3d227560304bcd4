//! The client of the node protocol: runs `hotspare node` as root, locally or over SSH.
//! Private keys never leave their node.

mod credentials;
mod error;
mod exchange;
mod hosts;
pub mod interrupts;
pub mod login;
mod node;
mod registry;
mod ssh;

pub use error::RemoteError;
pub use hosts::{Hosts, Ssh};
pub use hotspare_remote_protocol::{Facts, NodeReply, NodeRequest};
pub use node::Node;
pub use ssh::{PendingCall, call, hold, identify, spawn, witness_facts};
