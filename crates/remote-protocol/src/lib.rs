//! The node protocol. A command runs `hotspare node` over SSH, which reads one JSON request and prints one JSON reply.
//!
//! The client, the agent and the standalone witness share these types. The witness is a small static program, so this
//! crate must not depend on D-Bus.

pub mod adoption;
mod facts;
pub mod footprint;
mod message;
pub mod ports;
pub mod quorum_disk;
pub mod recipient;
pub mod revisions;
pub mod session;
pub mod standalone;
pub mod transport;
pub mod volume;

pub use facts::{Facts, interface_for, local_networks};
pub use message::{CommandOutput, DrillAction, Envelope, NodeReply, NodeRequest, RELAYED};
