//! Operations on a whole cluster: setup, membership, volumes and emergency overrides.

pub mod drift;
#[cfg(test)]
mod escaping_tests;
mod file_copy;
pub mod force;
pub mod groups;
#[cfg(test)]
mod interruption_tests;
pub mod maintenance;
pub mod members;
pub mod pause;
pub mod rehearse;
pub mod rotate_key;
pub mod setup;
pub mod storage_maintenance;
pub mod volume;
pub mod voters;
