//! Detects services that keep crashing, hang or lose their processes, none of which systemd treats as a failure.
//!
//! ```text
//!  systemd --> observers::services --> supervisor --> reasons, a failover, or requests to restart and kill
//!                                       |      ^
//!                                       v      |
//!  sockets and cgroups ----------> observers::stalls
//! ```
//!
//! The supervisor collects [`evidence`] of faults, and [`policy`] decides about each of them.
//! No safety rule depends on this module. A failover takes the same path as that for a failed unit.

mod crashes;
mod evidence;
pub mod policy;
pub mod progress;
pub mod queue;
pub mod requests;
pub mod state;
pub mod supervisor;
#[cfg(test)]
mod tests;
