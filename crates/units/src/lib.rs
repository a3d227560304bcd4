//! The units that belong to a group, and the units that are generated for it.

mod addresses;
mod builder;
mod cleanup;
#[cfg(test)]
mod escaping_tests;
pub mod former;
pub mod group;
pub mod held_back;
pub mod hostname;
pub mod membership;
pub mod mounts;
pub mod names;
pub mod network;
pub mod node;
mod probes;
mod replica;
mod roles;
mod shutdown;
mod stack;
mod storage;
pub mod suspension;
mod synced_files;
pub mod takeover;
pub mod text;
mod timers;
pub mod unit_files;

pub use addresses::CLAIMERS_MAX;
pub use builder::{Files, UnitFile};
pub use shutdown::put_early_units_first;
