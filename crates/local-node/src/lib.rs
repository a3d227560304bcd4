//! Access to this host: its daemons, configuration, key and journal.

pub mod active;
pub mod control;
pub mod edit;
pub mod file;
pub mod generations;
pub mod hook;
pub mod journal;
pub mod key;
pub mod manual;
pub mod nftables;
pub mod node;
pub mod revisions;
#[cfg(test)]
#[path = "../../../tests/words/mod.rs"]
mod samples;
pub mod slice;
pub mod units;
