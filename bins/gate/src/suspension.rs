//! Watches over a frozen group, and decides when it must be killed after all.

use crate::remnants;
use crate::slice::Slice;
use crate::thread::Thread;
use hotspare_core::Timestamp;
use hotspare_core::lease::SUSPENSION_MAX;
use hotspare_daemon::say_error;
use hotspare_ipc::gate_files;
use hotspare_os::files;
use hotspare_os::invocation::LastInvocation;
use hotspare_os::systemctl::value;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the page is read while the lease is overdue.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The polls for which the lease client may be absent, which is enough for a restart. Unlike the clock, they do not
/// advance while the machine is frozen.
const DETACHED_POLLS_MAX: u32 = 500;
/// The polls for which systemd may wait for a frozen child.
const BLOCKED_POLLS_MAX: u32 = 100;

pub struct Suspension {
    began: Timestamp,
    uses_shared_storage: bool,
    detached_polls: u32,
    blocked_polls: u32,
    /// The units whose commands could not start.
    postponed: BTreeSet<String>,
}

impl Suspension {
    /// Inspects a slice that has just been frozen.
    pub fn begin(slice: &Slice, now: Timestamp) -> Self {
        Self {
            began: now,
            uses_shared_storage: remnants::can_act(slice, &mut None),
            detached_polls: 0,
            blocked_polls: 0,
            postponed: BTreeSet::new(),
        }
    }

    /// Returns why the group cannot stay frozen.
    pub fn obstacle(
        &mut self,
        group: &str,
        has_lease_client: bool,
        now: Timestamp,
    ) -> Option<&'static str> {
        self.detached_polls = if has_lease_client {
            0
        } else {
            self.detached_polls + 1
        };
        if self.uses_shared_storage {
            Some("the lease expired while files were open for writing on shared storage")
        } else if !gate_files::is_suspendable(group) {
            Some("the suspended group has to stop")
        } else if self.detached_polls > DETACHED_POLLS_MAX {
            Some("the lease expired and hotspare-leased is not running")
        } else if now.any_past(self.began.plus(SUSPENSION_MAX)) {
            Some("the group has been suspended for five minutes")
        } else {
            None
        }
    }

    /// Fails a command that systemd tries to start in the frozen slice, for example for a timer. Recent versions
    /// create the process there with vfork(2), and do nothing else until it has run.
    pub fn unblock_systemd(&mut self, slice: &Slice) {
        let Some(systemd) = Thread::read(1).filter(Thread::is_blocked) else {
            self.blocked_polls = 0;
            return;
        };
        self.blocked_polls += 1;
        if !self.blocked_polls.is_multiple_of(BLOCKED_POLLS_MAX) {
            return;
        }
        for thread in slice
            .threads()
            .into_iter()
            .flatten()
            .filter_map(Thread::read)
        {
            if thread.field("PPid") == "1" && thread.field("Name") == systemd.field("Name") {
                let cgroups = files::read_or_empty(format!("/proc/{}/cgroup", thread.id));
                let unit = cgroups
                    .split(['/', '\n'])
                    .find(|it| it.ends_with(".service"));
                let _ = kill(Pid::from_raw(thread.id), Signal::SIGKILL);
                if let Some(unit) = unit
                    && self.postponed.insert(unit.into())
                {
                    say_error!(
                        "killed a command of {unit}, which cannot start while the group is suspended"
                    );
                }
            }
        }
    }

    /// Repeats the starts and reloads that had to fail, without waiting for systemd.
    pub fn end(self) {
        if self.postponed.is_empty() {
            return;
        }
        let _ = std::thread::Builder::new()
            .stack_size(256 << 10)
            .spawn(move || {
                for unit in &self.postponed {
                    let keys = format!("ReloadResult,{}", LastInvocation::PROPERTIES);
                    let shown = crate::systemd::show(&keys, &[unit]).unwrap_or_default();
                    let verb = match value(&shown, "ReloadResult") {
                        _ if value(&shown, "ActiveState") != "active"
                            && LastInvocation::read(&shown).was_stopped() =>
                        {
                            continue;
                        }
                        "" | "success" => "start",
                        _ => "reload",
                    };
                    // The job mode keeps this from replacing a stop.
                    if let Err(failure) =
                        crate::systemd::run(&format!("{verb} --no-block --job-mode=fail"), &[unit])
                    {
                        say_error!("{failure}");
                    }
                }
            });
    }
}
