//! Changes to the cluster: edit the configuration, predict the impact, distribute and apply it.

#[macro_use]
extern crate hotspare_daemon;

pub mod apply;
pub mod distribute;
pub mod impact;
pub mod migration;
pub mod network;
pub mod observation;
pub mod procedure;
pub mod quorum_disk;
pub mod readmission;
pub mod regrouping;
pub mod retire;
pub mod reversal;
pub mod safeguards;
pub mod secret;
pub mod switchover;
pub mod volume;
pub mod volume_add;
pub mod volume_config;
pub mod voters;
