//! One module per subcommand. Commands use the shared layers and never import each other.

pub mod check;
pub mod config;
pub mod doctor;
pub mod events;
pub mod explain;
pub mod health;
pub mod install;
pub mod keygen;
pub mod push;
pub mod switchover;
pub mod timeline;
pub mod volume;
pub mod what_if;
