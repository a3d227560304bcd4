//! Whether the other nodes can reach a group's addresses, as reported in status replies.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The combined observations of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// The primary that the observations refer to.
    pub primary: String,
    pub addresses: Vec<AddressReachability>,
    /// Candidates that have lost a service network that other nodes still have.
    pub isolated: Vec<String>,
    /// For how long clients have been unable to reach the service, or `None` if there is no such outage.
    pub outage_ms: Option<u64>,
}

/// The combined observations of one address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressReachability {
    pub address: IpAddr,
    /// `None` if no other node is on that network, or none has ever had a reply.
    pub reachable: Option<bool>,
    pub reachable_from: Vec<String>,
    pub unreachable_from: Vec<String>,
}
