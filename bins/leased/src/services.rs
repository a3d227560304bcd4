//! Detects services that keep crashing, hang or lose their processes, none of which systemd treats as a failure.
//!
//! ```text
//!  systemd --> observers::services --> supervisor --> reasons, a failover, or requests to restart and kill
//!                                       |      ^
//!                                       v      |
//!  sockets and cgroups ----------> observers::stalls
//! ```
//!
//! The supervisor collects [`evidence`] of faults, and [`policy`] decides about each of them. [`recovery`] connects it to the
//! lease and to the other candidates. All of them take the time as an argument, so that a simulator can run them.
//! No safety rule depends on this module. A failover takes the same path as that for a failed unit.

pub mod attempts;
mod crashes;
mod evidence;
mod excuses;
pub mod failure;
pub mod policy;
mod probes;
pub mod progress;
pub mod queue;
pub mod recovery;
pub mod requests;
mod rules;
pub mod state;
pub mod supervisor;
#[cfg(test)]
mod tests;
