//! Changes to the cluster: edit the configuration, predict the impact, distribute and apply it.

#[macro_use]
mod preflight;

pub mod apply;
pub mod distribute;
pub mod impact;
pub mod lines;
pub mod machine;
pub mod migration;
pub mod network;
pub mod observation;
pub mod outcome;
pub mod procedure;
pub mod quorum_disk;
pub mod readmission;
pub mod retire;
pub mod reversal;
mod secret;
pub mod switchover;
pub mod unfinished;
pub mod volume;
pub mod volume_add;
pub mod volume_config;
pub mod voters;

pub use preflight::{begin_changes, ensure_no_problems, preflight_error};
