//! Watches systemd and the node on behalf of the main loop.
//!
//! Each observer is an `async fn observe` that takes its groups and sends its findings with [`WatchedGroup::report`].
//! One that can block runs on its own thread. One that follows systemd waits on a [`subscription::Subscription`], and
//! [`bus`] starts it again for each connection. Only [`timers`] sends no events: its group reads the result when needed.
//!
//! A new configuration replaces all observers. Each reports its first result, which supersedes that of its predecessor.

mod accounts;
pub mod bus;
mod carrier;
pub mod connections;
mod failures;
mod health;
mod link_quality;
mod restarts;
mod services;
mod space;
pub mod stalls;
mod standby;
mod start_path;
mod stop_commands;
pub mod strays;
mod subscription;
pub mod timers;
mod unit_sources;
mod unix_sockets;
mod watched;

pub use watched::{Watched, WatchedGroup, required_units};

use crate::background;
use hotspare_config::Config;
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::clock;
use std::io;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// Fires at each whole second of the boot clock, so that all polls share one wake-up.
static TICK: Notify = Notify::const_new();

/// Why an observer has ended.
pub enum Stopped {
    /// The main loop has exited, or the connection to systemd has closed.
    Closed,
    Bus(zbus::Error),
}

impl From<zbus::Error> for Stopped {
    fn from(error: zbus::Error) -> Self {
        Self::Bus(error)
    }
}

pub type Outcome<T = ()> = Result<T, Stopped>;

async fn tick(mut alarm: AsyncTimer) -> io::Result<()> {
    loop {
        let next = clock::now().next_turn(Duration::from_secs(1));
        alarm.until(next.boot).await?;
        TICK.notify_waiters();
    }
}

/// Waits for as many ticks as `interval` has seconds.
async fn next_poll(interval: Duration) {
    for _ in 0..interval.as_secs() {
        TICK.notified().await;
    }
}

/// Runs an observer that blocks. It sleeps with its thread, because the runtime's timers end with the main loop.
fn spawn_thread(
    name: &str,
    observer: impl Future<Output = Outcome> + Send + 'static,
) -> io::Result<JoinHandle<Outcome>> {
    let runtime = Handle::current();
    background::spawn(name, move || runtime.block_on(observer))
}

/// Starts the tick that the observers poll by.
pub fn start_clock(runtime: &Handle) -> io::Result<()> {
    let _context = runtime.enter();
    tokio::spawn(tick(AsyncTimer::new()?));
    Ok(())
}

/// Starts the observers that need no input from the main loop.
pub fn start(config: &Config, mut groups: Vec<Watched>) -> JoinSet<Outcome> {
    let mut tasks = JoinSet::new();
    tasks.spawn(carrier::observe(groups.clone()));

    // Without shared files, uids do not matter.
    let mut with_storage = groups.clone();
    with_storage.retain(|group| !group.config.storage_units().is_empty());
    groups.retain(|group| !group.config.is_lock());

    tasks.spawn(unit_sources::observe(groups.clone(), config.digest));
    tasks.spawn(health::observe(groups.clone()));
    if let Err(error) = spawn_thread(
        "links",
        link_quality::observe(groups, config.voters.clone()),
    ) {
        tracing::warn!("cannot start a thread: {error}; lossy and slow links are not reported");
    }
    if !with_storage.is_empty()
        && let Err(error) = spawn_thread("accounts", accounts::observe(with_storage))
    {
        tracing::warn!("cannot start the thread that compares uids: {error}");
    }
    tasks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::GroupEvent;

    #[tokio::test]
    async fn an_observer_on_a_thread_reports_until_the_main_loop_exits() {
        let (group, mut events) = watched::tests::example();
        let id = group.config.id;
        let observer = async move {
            loop {
                group.report(GroupEvent::OutdatedUnits(true)).await?;
            }
        };
        let thread = spawn_thread("test", observer).unwrap();
        for _ in 0..300 {
            assert_eq!(events.recv().await.unwrap().0, id);
        }

        drop(events);
        assert!(matches!(thread.join().unwrap(), Err(Stopped::Closed)));
    }
}
