//! Runtime support shared by all programs: start-up, identity, clocks, logging and systemd notifications.

#[macro_use]
mod print;

pub mod alarm;
pub mod block;
pub mod cgroup;
pub mod child;
pub mod clock;
pub mod datagrams;
pub mod disk;
pub mod ended;
pub mod exit;
pub mod identity;
pub mod in_force;
pub mod journal;
pub mod message_id;
pub mod modes;
pub mod notify;
pub mod reset;
pub mod watchdog;
pub mod whole;

pub use exit::{Exit, Failure, run, set_version};
pub use journal::{Priority, record};
pub use print::{complain, plain, print, shell_word, try_print, typed};
