//! hotspare-leased: sockets, timers and callers around `hotspare_core::lease`, one per group.
//!
//! ```text
//!  datagram  caller  timer  standby target         one loop, nothing awaited between input and commands
//!      \        \      |      /
//!       '--------> GroupDriver::handle ---> datagrams out, page, path units, answers, journal
//! ```
//!
//! Each iteration waits for datagrams, or for one control request, timer, signal or observation of an observer,
//! and passes each to the group that it concerns. It then runs the timers that are due and sends all output in one
//! batch. The observers watch systemd and the node on other threads, so that the loop never waits for them.

mod args;
mod background;
mod control;
mod daemon;
mod directory_watch;
mod events;
mod evidence;
mod fence_config;
mod flush;
mod group;
mod history;
mod messages;
mod near_miss;
mod observers;
mod pause;
mod replicas;
mod round_trips;
mod services;
mod state_files;
mod time;
mod voter_budgets;

use args::Args;
use daemon::Daemon;
use daemon::main_loop::{Shutdown, serve};
use daemon::reconfigure::Loaded;
use hotspare_daemon::reload::{block_requests, reexec};
use hotspare_daemon::{identity, journal, run, say};
use hotspare_os::prelude::*;
use std::process::ExitCode;

/// Runs the daemon.
pub fn main() -> ExitCode {
    run(start)
}

fn start(args: Args) -> Result<Exit> {
    block_requests()?;
    let load = if args.check {
        hotspare_config::load
    } else {
        hotspare_daemon::active_config::load
    };
    let loaded = Loaded::new(load(&args.config)?, args.node.as_deref())?;
    let Loaded { config, me, .. } = &loaded;
    let key = identity::load_key(config, me)?;

    if args.check {
        say!(
            "{}: node {} of cluster {}",
            args.config.display(),
            me.name,
            config.cluster
        );
        return Ok(Exit::Done);
    }

    hotspare_daemon::memlock::lock();
    journal::init_nonblocking();
    let node = Daemon::open(loaded, &key)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context(Exit::OsErr, "cannot start")?;
    match runtime.block_on(serve(node, &args))? {
        Shutdown::Exit => Ok(Exit::Done),
        Shutdown::Reexec => Err(reexec()),
    }
}
