//! One module per subcommand. Commands use the shared layers and never import each other.

pub mod check;
pub mod control_bus;
pub mod doctor;
pub mod drill;
pub mod events;
pub mod explain;
pub mod force;
pub mod health;
pub mod install;
pub mod keep;
pub mod keygen;
pub mod maintenance;
pub mod members;
pub mod metrics;
pub mod node;
pub mod notify;
pub mod pause;
pub mod push;
pub mod reconcile;
pub mod replace_peer;
pub mod setup;
pub mod status;
pub mod storage_maintenance;
pub mod timeline;
pub mod volume;
pub mod what_if;
