//! Other machines: this program runs there as well, over ssh, takes one request in JSON and answers with one line. A private key never leaves its machine.
//!
//! ```text
//!  hotspare setup, push, ...  --ssh-->  hotspare node  -->  files, units, firewall of that machine
//! ```

mod facts;
pub mod firewall;
mod protocol;
mod ssh;

pub use facts::{Facts, interface_for};
pub use protocol::{DrillAction, NodeReply, NodeRequest};
pub use ssh::{PendingCall, RemoteError, call, spawn};
