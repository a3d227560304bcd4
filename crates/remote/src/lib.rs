//! Remote access to nodes. `hotspare node` runs there over ssh, reads one JSON request and prints one JSON reply.
//! Private keys never leave their node.

#[macro_use]
extern crate hotspare_daemon;

mod credentials;
mod error;
pub mod exchange;
mod facts;
pub mod firewall;
pub mod footprint;
pub mod login;
pub mod ports;
mod protocol;
pub mod quorum_disk;
pub mod recipient;
pub mod session;
mod ssh;
pub mod volume;

pub use error::RemoteError;
pub use facts::{Facts, interface_for};
pub use protocol::{DrillAction, Envelope, NodeReply, NodeRequest, READY};
pub use ssh::{PendingCall, call, hold, identify, spawn, witness_facts};
