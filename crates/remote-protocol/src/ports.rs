//! The test of the cluster's ports.

use serde::{Deserialize, Serialize};

/// One port of another node to test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub id: u32,
    /// An address, or a name that the sender resolves.
    pub host: String,
    pub port: u16,
    pub tcp: bool,
}
