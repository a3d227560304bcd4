//! The units that belong to a group, and the units that are generated for it.

pub mod cleanup;
#[cfg(test)]
mod escaping_tests;
pub mod former;
pub mod fragments;
pub mod group;
pub mod hostname;
pub mod membership;
pub mod mounts;
pub mod names;
pub mod node;
pub mod probes;
pub mod replica;
pub mod routing;
pub mod stack;
pub mod storage;
pub mod text;
pub mod timers;
pub mod unit_files;
