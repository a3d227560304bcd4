//! Fault injection and outage measurement, run on the nodes that take part in a drill.

pub mod agent;
pub mod client;
pub mod inject;
