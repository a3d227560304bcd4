//! Detects services that keep crashing, hang or lose their processes, none of which systemd treats as a failure.
//!
//! ```text
//!  systemd --> follower --> supervisor --> reasons, a failover, or requests to restart and kill
//!                            |      ^
//!                            v      |
//!  sockets and cgroups -->   scanner
//! ```
//!
//! No safety rule depends on this module. A failover takes the same path as that for a failed unit.

mod crashes;
pub mod follower;
mod progress;
mod queue;
pub mod requests;
pub mod scanner;
pub mod state;
pub mod supervisor;
#[cfg(test)]
mod tests;
