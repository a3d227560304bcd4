//! Runtime support shared by all programs: start-up, identity, clocks, logging and systemd notifications.

#[macro_use]
mod print;
pub mod foreign_mounts;

pub mod active_config;
pub mod admission;
pub mod alarm;
pub mod block;
pub mod cgroup;
pub mod clock;
pub mod clusters;
pub mod datagrams;
pub mod disk;
pub mod disk_socket;
pub mod exit;
pub mod freezer;
pub mod id_map;
pub mod identity;
pub mod journal;
pub mod machine;
pub mod memlock;
pub mod message_id;
pub mod notify;
pub mod overrides;
pub mod permissions;
pub mod registers;
pub mod reload;
pub mod renumbering;
pub mod reset;
pub mod resolver;
pub mod routes;
pub mod selinux;
pub mod voter_records;
pub mod watchdog;

pub use exit::{run, set_version};
pub use hotspare_os::{Annotate, Context, Exit, Failure, Result, cmd, ensure, fail, failure};
pub use journal::{Priority, record};
pub use print::{escape_controls, print, print_error, shell_quote, strip_controls, try_print};
