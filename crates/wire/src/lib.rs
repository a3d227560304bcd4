//! Wire formats. [`codec`] encodes messages, and [`session`] encrypts them between two nodes.
//!
//! ```text
//!  Vec<Frame> --codec--> plaintext --session--> datagram            (one suite, no plaintext mode)
//!
//!  initiate  [1][1][cluster 8][service 1][index 4][noise message 1][mac 16]
//!  respond   [1][2][your index 4][my index 4][noise message 2]
//!  data      [1][3][your index 4][counter 8][ciphertext]
//! ```
//! The Noise messages of `initiate` and `respond` carry a small encrypted payload; see [`session`].
//!
//! The crate is sans-io: callers supply bytes and the current time.
#![forbid(unsafe_code)]

mod bulk;
mod candidate;
pub mod codec;
pub mod connections;
pub mod disk;
mod evidence;
pub mod footprint;
mod fragments;
pub mod quorum_disk;
pub mod reachability;
mod reason_details;
mod records;
pub mod register;
mod release;
pub mod replay;
mod report;
mod resources;
pub mod session;
pub mod start;
pub mod stream;

pub use bulk::encode;
pub use candidate::{CandidateReport, RecoveryReport};
pub use codec::{Frame, FrameBody, Heartbeat, decode, decode_beat, encode_beat};
pub use connections::{Connection, ConnectionRange};
pub use hotspare_core::bytes::Malformed;
pub use release::Release;
pub use report::{CandidateCondition, FailureReport, GroupReport, ResyncReport, TakeoverReport};
pub use resources::ResourceMessage;
pub use session::{Batch, Endpoint, HandshakeParameters, Key, PublicKey, Service};
pub use start::{StartMessage, StartProgress, StartState};

/// The wire format version. Messages with another version are rejected.
pub const VERSION: u8 = 1;

/// The maximum datagram size in bytes, which fits the minimum IPv6 MTU of 1280.
pub const DATAGRAM_MAX: usize = 1232;
/// The maximum size of the plaintext of a datagram.
pub const PLAINTEXT_MAX: usize = DATAGRAM_MAX - 64;
