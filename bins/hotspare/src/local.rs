//! Access to this host: its daemons, configuration, key and journal.

pub mod active;
pub mod control;
pub mod file;
pub mod hook;
pub mod journal;
pub mod key;
pub mod manual;
pub mod node;
pub mod process;
pub mod revisions;
pub mod slice;
pub mod units;
