//! Access to the local machine: errors, subprocesses, systemd jobs, mounts, files and state paths.
//!
//! Nothing here uses D-Bus, so the gate and the generator can depend on it.
#![forbid(unsafe_code)]

#[macro_use]
mod failure;

pub mod atomic_file;
pub mod child;
pub mod files;
pub mod invocation;
pub mod known_services;
pub mod mounts;
pub mod network;
pub mod parallel;
pub mod paths;
pub mod process;
pub mod procfs;
pub mod systemctl;
pub mod unit_block;
pub mod wait;

pub use failure::{Annotate, Context, Exit, Failure, Result};
pub use process::{Run, is_root};

/// The error types, macros and extension traits that most modules need.
pub mod prelude {
    pub use crate::{Annotate as _, Context as _, Exit, Failure, Result, Run as _};
    pub use crate::{cmd, ensure, fail, failure};
}
