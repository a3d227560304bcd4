//! Kills or freezes the groups whose gates have missed their deadline (hotspare-backstop.service).
//!
//! One process covers all groups of a node. It reads the lease pages itself, so a slow gate or a busy systemd cannot
//! make it kill a group whose lease is valid. The stop proof follows when systemd sees the gate die.

use crate::addresses::Addresses;
use crate::slice::Slice;
use crate::suspension::POLL_INTERVAL;
use crate::systemd::unit_name;
use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Timestamp, Timetable};
use hotspare_daemon::alarm::Timer;
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, cgroup, clock, message_id};
use hotspare_ipc::gate_files::{external_cgroups, file, is_suspendable, open_file};
use hotspare_ipc::page::PageReader;
use hotspare_os::{files, paths};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use nix::sys::signal::{SigSet, Signal};
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::time::Duration;

/// How long a gate that has just opened may go unnoticed.
const SCAN_INTERVAL: Duration = Duration::from_millis(400);

#[derive(Default)]
struct OpenGate {
    page: Option<PageReader>,
    term: Option<LeaseTerm>,
    grace: Option<Timestamp>,
    /// This process has frozen the slice, so it also thaws it.
    has_frozen: bool,
}

impl OpenGate {
    /// Kills the group if that is due. Otherwise returns when it may be, if the page is readable.
    fn enforce(&mut self, group: &str, now: Timestamp) -> Option<u64> {
        self.term = self.page.as_ref().and_then(PageReader::read).or(self.term);
        let term = self.term?;

        let table = Timetable::new(term.lease);
        if self.has_frozen && !now.any_past(term.sent.plus(table.begin_stop())) {
            self.has_frozen = !slice_of(group).freezer.thaw();
        }

        let is_suspended = term.is_suspended(now) && is_suspendable(group);
        if is_suspended
            && self.has_frozen
            && slice_of(group).freezer.is_frozen()
            && remove_addresses(&files::read_or_empty(open_file(group)))
        {
            return Some(now.plus(POLL_INTERVAL).boot);
        }

        // The gate gets half a step to act first, also if the whole machine has been frozen.
        let deadline = term.halt_at();
        self.grace = now
            .any_past(deadline)
            .then(|| self.grace.unwrap_or(now.plus(table.step() / 2)));
        if self.grace.take_if(|end| now.any_past(*end)).is_none() {
            return Some(now.wake_before(self.grace.unwrap_or(deadline)));
        }

        let freezer = slice_of(group).freezer;
        if is_suspended && !self.has_frozen && (freezer.is_frozen() || freezer.freeze()) {
            self.has_frozen = true;
            if !open_file(group).exists() {
                slice_of(group).kill(); // the gate has just closed, and may have thawed the slice already
            }
            return Some(now.boot);
        }
        kill_group(group, &term);
        None
    }
}

fn slice_of(group: &str) -> Slice {
    Slice::new(&format!("cluster-{group}.slice"))
}

/// Removes the addresses that a gate file lists, and returns whether all are gone.
fn remove_addresses(listed: &str) -> bool {
    let listed: Vec<_> = listed.lines().flat_map(str::parse).collect();
    Addresses::new(&listed)
        .and_then(|mut addresses| addresses.sweep())
        .inspect_err(|failure| say_error!("{failure}"))
        .is_ok_and(|left| left.is_empty())
}

pub fn run() -> ! {
    crate::lock_memory();

    // Without these, the directory is scanned all the time.
    let sources = Inotify::init(InitFlags::IN_NONBLOCK)
        .ok()
        .zip(Timer::new().ok());
    let events = AddWatchFlags::IN_CREATE | AddWatchFlags::IN_DELETE | AddWatchFlags::IN_MODIFY;
    let mut watch = None;
    let mut gates = BTreeMap::<String, OpenGate>::new();
    loop {
        let mut is_unchanged = false;
        if let Some((inotify, _)) = &sources {
            // A directory that has been replaced gets a new watch.
            let current = inotify.add_watch(paths::GATES, events).ok();
            let has_events = inotify.read_events().is_ok();
            is_unchanged = !has_events && current.is_some() && current == watch;
            watch = current;
        }
        if !is_unchanged || gates.values().any(|gate| gate.page.is_none()) {
            let open = files::names(paths::GATES).filter_map(|name| {
                let group = name.strip_suffix(".open")?;
                let mut gate = gates.remove(group).unwrap_or_default();
                gate.page = crate::open_page(group).ok();
                Some((group.into(), gate))
            });
            gates = open.collect();
        }

        let now = clock::now();
        let next_scan = now.plus(SCAN_INTERVAL).boot;
        let wake = gates
            .iter_mut()
            .map(|(group, gate)| gate.enforce(group, now).unwrap_or(next_scan))
            .min()
            .unwrap_or(next_scan);

        // systemd stops this service when the last gate has died, and can then block on a slice that is still frozen.
        let stop = SigSet::from(Signal::SIGTERM);
        let _ = if gates.values().any(|gate| gate.has_frozen) {
            stop.thread_block()
        } else {
            stop.thread_unblock()
        };

        match &sources {
            Some((inotify, timer)) if is_unchanged && timer.set(wake).is_ok() => {
                let mut ready =
                    [inotify.as_fd(), timer.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
                let _ = poll(&mut ready, PollTimeout::NONE);
            }
            _ => clock::sleep_until(wake.min(next_scan)),
        }
    }
}

fn kill_group(group: &str, term: &LeaseTerm) {
    let listed = files::read_or_empty(open_file(group));
    if std::fs::remove_file(open_file(group)).is_err() {
        return; // The gate has just closed.
    }

    slice_of(group)
        .with_external_cgroups(external_cgroups(group))
        .with_external_cgroups(file(group, "replica"))
        .kill();
    let gate = cgroup::slice_directory("hotspare.slice").join(unit_name(
        group,
        "cluster-lease",
        "service",
    ));
    let _ = std::fs::write(gate.join("cgroup.kill"), "1");

    remove_addresses(&listed);
    let text = "the lease expired and the gate did not act; killed it and the group";
    crate::guard::log(group, term, message_id::GATE_KILL, Priority::Error, text);
}
