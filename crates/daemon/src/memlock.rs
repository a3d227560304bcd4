//! Keeps a daemon that has deadlines in memory. Reading its pages back from a busy disk can take longer than a lease.

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, getrlimit};

/// Locks this process's memory if its unit has `LimitMEMLOCK=infinity`. Under a limit, later allocations could fail.
pub fn lock() {
    if getrlimit(Resource::Memlock).current.is_some() {
        return;
    }
    // All code is loaded now. Later mappings, such as thread stacks, occupy only the pages that are used.
    let result = mlockall(MlockAllFlags::CURRENT)
        .and_then(|()| mlockall(MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT));
    if let Err(error) = result {
        say_error!("cannot lock memory, so memory pressure may cause a failover: {error}");
    }
}
