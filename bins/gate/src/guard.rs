//! Enforces the lease deadline, from the moment the gate opens until the group has stopped.
//!
//! ```text
//!  0 -- renewals move it --> 28/48 addresses off   33/48 kill or freeze   38/48 reboot(2) if needed
//! ```
//! Until it has halted the group, the guard depends only on the lease page, the cgroup's files and a netlink
//! socket. It sleeps until the next step and rereads the page before acting. The lease client may wake it earlier.

use crate::addresses::Addresses;
use crate::lease_client::LeaseClient;
use crate::remnants::Remnants;
use crate::slice::Slice;
use crate::suspension::{POLL_INTERVAL, Suspension};
use hotspare_address::InterfaceAddress;
use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Incarnation, Timestamp, Timetable};
use hotspare_daemon::alarm::Timer;
use hotspare_daemon::reset::reboot;
use hotspare_daemon::{Priority, clock, message_id, notify, record};
use hotspare_ipc::page::PageReader;
use hotspare_os::paths::LEASED;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use nix::sys::signalfd::{SignalFd, siginfo};
use std::io::Write;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

/// How long killed processes may take to exit if the lease had already expired when the gate woke up.
const EXIT_TIMEOUT_AFTER_FREEZE: Duration = Duration::from_secs(5);

const EXPIRED: &str = "the lease expired";

/// The action that is due at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The lease is valid; nothing is due before this time (boot clock, in nanoseconds).
    Wait(u64),
    /// Remove the addresses. They are restored if the lease is renewed before the kill.
    BeginStop,
    /// Also freeze the slice. It is thawed if the lease is renewed.
    Suspend,
    Kill,
    SelfFence,
}

/// Returns the step that is due at `now` for the given lease term.
#[must_use]
pub fn due(now: Timestamp, term: &LeaseTerm, incarnation: Incarnation) -> Step {
    let table = Timetable::new(term.lease);
    let past = |span| now.any_past(term.sent.plus(span));
    let over = !term.held || term.value.incarnation != incarnation;
    if !over && term.is_suspended(now) {
        Step::Suspend
    } else if past(table.self_fence()) {
        Step::SelfFence
    } else if over || past(table.kill()) {
        Step::Kill
    } else if past(table.begin_stop()) {
        Step::BeginStop
    } else {
        Step::Wait(now.wake_before(term.sent.plus(table.begin_stop())))
    }
}

/// Returns when killed processes must have exited, if the kill `began` after the lease had expired.
///
/// The machine was then frozen for the whole lease, so a reboot can no longer meet any deadline. Killed processes run no
/// more code, but need time to exit if they have much memory or wait for a volume.
pub fn deadline_after_freeze(lost: &LeaseTerm, began: Timestamp) -> Option<Timestamp> {
    began
        .both_past(lost.sent.plus(lost.lease))
        .then(|| began.plus(EXIT_TIMEOUT_AFTER_FREEZE))
}

/// Returns whether the node must reboot at `now` if something can still act after the kill that `began` earlier.
fn must_reboot(
    now: Timestamp,
    lost: &LeaseTerm,
    began: Timestamp,
    addresses_removed: bool,
) -> bool {
    let table = Timetable::new(lost.lease);
    if addresses_removed && let Some(deadline) = deadline_after_freeze(lost, began) {
        return now.any_past(deadline);
    }
    // A late gate still tries the kill first, because it takes milliseconds and a reboot takes many seconds. A lease that
    // was revoked early (a later epoch exists) gets one step, not the rest of its timetable.
    let is_due =
        now.any_past(lost.sent.plus(table.self_fence())) || now.any_past(began.plus(table.step()));
    is_due && now.any_past(began.plus(table.step() / 2))
}

/// Why the guard stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// systemd stopped it.
    Stopped,
    /// It received a signal outside a stop job, for example from `systemctl kill`, so systemd has no next role queued.
    Signalled { pid: u32 },
    /// The lease was lost. The slice is empty and the addresses are removed.
    Expired,
}

/// The signal of a stop job (`KillSignal=` in the gate's unit). It differs from the SIGTERM of `systemctl kill`.
const STOP_JOB: Signal = Signal::SIGINT;

/// Makes the gate read its addresses again.
pub const RELOAD: Signal = Signal::SIGUSR1;

impl StopReason {
    /// Reads and classifies the next pending signal, if any.
    #[must_use]
    pub fn next(signals: &SignalFd) -> Option<StopReason> {
        let signal = signals.read_signal().ok()??;
        Some(StopReason::from_signal(signal.ssi_pid, signal.ssi_signo))
    }

    fn from_signal(pid: u32, signal: u32) -> StopReason {
        if pid == 1 && signal == STOP_JOB as u32 {
            StopReason::Stopped
        } else {
            StopReason::Signalled { pid }
        }
    }
}

/// The file that must exist for systemd to start the group's units. The path is a C string, so closing does not allocate.
pub struct GateFile(std::ffi::CString);

impl GateFile {
    /// Opens the gate by creating the file, which lists the addresses for the backstop.
    pub fn open(
        path: &std::path::Path,
        addresses: &[InterfaceAddress],
    ) -> std::io::Result<GateFile> {
        let lines: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        std::fs::write(path, lines.join("\n"))?;
        Ok(GateFile(std::ffi::CString::new(
            path.as_os_str().as_encoded_bytes(),
        )?))
    }

    /// Lists other addresses. It never opens a gate that the backstop has closed.
    fn rewrite(&self, text: &str) -> std::io::Result<()> {
        let path = std::ffi::OsStr::from_bytes(self.0.as_bytes());
        let mut file = std::fs::File::options().write(true).open(path)?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    }

    fn close(&self) {
        let _ = nix::unistd::unlink(self.0.as_c_str());
    }
}

/// The events that interrupt the guard's sleep.
pub struct WakeSources {
    pub signals: SignalFd,
    pub timer: Timer,
    /// Any data from the lease client triggers a reread of the page. The deadline is enforced without it, too.
    pub lease_client: LeaseClient,
}

/// Enforces one lease term, with all resources opened in advance.
pub struct Guard {
    page: PageReader,
    slice: Slice,
    addresses: Addresses,
    incarnation: Incarnation,
    last: LeaseTerm,
    wake: WakeSources,
    gate_file: GateFile,
    addresses_removed: bool,
    suspension: Option<Suspension>,
}

/// Logs an action of the gate to the journal.
pub fn log(group: &str, term: &LeaseTerm, id: &str, priority: Priority, what: &str) {
    let fields = [
        ("GROUP", group.to_owned()),
        ("EPOCH", term.value.epoch.to_string()),
    ];
    record(id, priority, format!("{group}: gate: {what}"), &fields);
}

impl Guard {
    #[must_use]
    pub fn new(
        page: PageReader,
        slice: Slice,
        addresses: Addresses,
        term: LeaseTerm,
        wake: WakeSources,
        gate_file: GateFile,
    ) -> Guard {
        let incarnation = term.value.incarnation;
        Guard {
            page,
            slice,
            addresses,
            incarnation,
            last: term,
            wake,
            gate_file,
            addresses_removed: false,
            suspension: None,
        }
    }

    /// Enforces the lease until it expires or a signal arrives, then closes the gate.
    pub fn watch(&mut self, group: &str) -> StopReason {
        let mut end = self.enforce(group);
        // After a long freeze, the signal of systemd's watchdog arrives together with the expiry.
        let is_lost = matches!(
            due(clock::now(), &self.read_page(), self.incarnation),
            Step::Suspend | Step::Kill | Step::SelfFence
        );
        if is_lost && matches!(end, StopReason::Signalled { .. }) {
            end = self.kill_group(group, EXPIRED);
        }
        self.gate_file.close();
        end
    }

    fn enforce(&mut self, group: &str) -> StopReason {
        loop {
            notify::ping_watchdog();
            let step = due(clock::now(), &self.read_page(), self.incarnation);
            let until = match step {
                Step::Wait(_) if self.addresses_removed => {
                    let mut text = "the lease was renewed in time; restoring the addresses";
                    if let Some(suspension) = self.suspension.take() {
                        if !self.slice.freezer.thaw() {
                            return self.kill_group(group, "cannot thaw the group");
                        }
                        suspension.end();
                        text = "the lease was renewed; resumed the group";
                    }
                    self.addresses_removed = false; // vip-claim puts the addresses back and announces them
                    log(
                        group,
                        &self.last,
                        message_id::GATE_RESUMED,
                        Priority::Notice,
                        text,
                    );
                    continue;
                }
                Step::Wait(until) => until,
                Step::BeginStop | Step::Suspend => {
                    if let Err(why) = self.hold_back(group, step) {
                        return self.kill_group(group, why);
                    }
                    let tenth = Timetable::new(self.last.lease).step() / 10;
                    let pause = if step == Step::Suspend {
                        POLL_INTERVAL
                    } else {
                        tenth
                    };
                    clock::now().plus(pause).boot
                }
                Step::Kill | Step::SelfFence => return self.kill_group(group, EXPIRED),
            };

            let next_poll = self
                .wake
                .lease_client
                .maintain(LEASED.as_ref(), clock::now().boot);
            match self.sleep(until.min(next_poll)) {
                None => {}
                Some(signal) if signal.ssi_signo != RELOAD as u32 => {
                    return StopReason::from_signal(signal.ssi_pid, signal.ssi_signo);
                }
                Some(_) if matches!(step, Step::Wait(_)) => self.reload_addresses(group),
                Some(_) => {} // the sender repeats it
            }
        }
    }

    /// Guards the addresses in their file from now on, and confirms that in the gate file. This allocates, so the
    /// backstop may have to act in the meantime.
    fn reload_addresses(&mut self, group: &str) {
        let Some((text, listed)) = crate::addresses::read_list(group) else {
            return;
        };
        if self.addresses.replace(&listed).is_ok() {
            let _ = self.gate_file.rewrite(&text);
        }
    }

    /// Takes the reversible steps, again at each call. Fails with the reason if the group must be killed instead.
    fn hold_back(&mut self, group: &str, step: Step) -> Result<(), &'static str> {
        let are_gone = self.addresses.remove();
        let freezes = step == Step::Suspend || self.suspension.is_some();
        if freezes && !(are_gone && self.slice.freezer.freeze()) {
            return Err("the lease expired and the group cannot be suspended");
        }

        if !std::mem::replace(&mut self.addresses_removed, true) {
            let text = "the lease was not renewed in time; removed the addresses";
            log(
                group,
                &self.last,
                message_id::GATE_BEGIN_STOP,
                Priority::Warning,
                text,
            );
        }
        if !freezes {
            return Ok(());
        }

        let now = clock::now();
        let is_new = self.suspension.is_none();
        let suspension = self
            .suspension
            .get_or_insert_with(|| Suspension::begin(&self.slice, now));
        if let Some(why) = suspension.obstacle(group, self.wake.lease_client.is_attached(), now) {
            return Err(why);
        }
        if is_new {
            let text = "suspended the group until its lease is renewed";
            log(
                group,
                &self.last,
                message_id::GATE_SUSPENDED,
                Priority::Warning,
                text,
            );
        }
        suspension.unblock_systemd(&self.slice);
        Ok(())
    }

    /// Reads the lease page. If the writer died during an update, the previous deadline applies.
    fn read_page(&mut self) -> LeaseTerm {
        if let Some(term) = self.page.read() {
            self.last = term;
        }
        self.last
    }

    /// Kills the group's processes until none remain, and reboots if they can still act at the deadline.
    fn kill_group(&mut self, group: &str, why: &str) -> StopReason {
        // The lease is now lost, and later updates of the page are ignored.
        let lost = self.last;
        let began = clock::now();
        self.gate_file.close(); // systemd must not restart the killed units
        self.slice.kill(); // at once, because the backstop ignores a closed gate
        log(
            group,
            &lost,
            message_id::GATE_KILL,
            Priority::Error,
            &format!("{why}; killing all processes of the group"),
        );

        let mut remnants = Remnants::new(began);
        loop {
            let is_killed = self.slice.kill();
            let gone = self.addresses.remove();
            if !self.slice.populated() && gone {
                return StopReason::Expired;
            }
            let now = clock::now();
            if must_reboot(now, &lost, began, gone)
                && (!is_killed || !gone || remnants.need_reset(group, &self.slice, now))
            {
                log(
                    group,
                    &lost,
                    message_id::GATE_SELF_FENCE,
                    Priority::Emergency,
                    "cannot stop the group before the deadline; rebooting now",
                );
                reboot();
            }
            notify::ping_watchdog();
            remnants.pause(&self.slice);
        }
    }

    /// Sleeps until `until` on the boot clock, or until a signal arrives. It uses a timerfd because the timeout of poll(2)
    /// does not advance during a suspend.
    fn sleep(&mut self, until: u64) -> Option<siginfo> {
        let soon = clock::now().boot + 1_000_000;
        // If the timer cannot be set, poll every millisecond so that no deadline is missed.
        let timeout = self
            .wake
            .timer
            .set(until.max(soon))
            .map_or(PollTimeout::from(1u8), |()| PollTimeout::NONE);

        let lease_client = self
            .wake
            .lease_client
            .fd()
            .unwrap_or(self.wake.timer.as_fd());
        let mut ready = [
            self.wake.signals.as_fd(),
            self.wake.timer.as_fd(),
            lease_client,
        ]
        .map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        if poll(&mut ready, timeout) == Ok(1) && ready[1].any() == Some(true) {
            return None;
        }

        self.wake.lease_client.receive();
        self.wake.signals.read_signal().ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::{Epoch, LeaseRecord, NodeId};

    const INCARNATION: Incarnation = Incarnation { boot: 1, nonce: 1 };

    fn at(ms: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_millis(ms))
    }

    fn term() -> LeaseTerm {
        let value = LeaseRecord::lease_term(Epoch(1), NodeId(1), INCARNATION);
        LeaseTerm {
            value,
            sent: at(1000),
            lease: Duration::from_millis(1200),
            held: true,
            may_suspend: false,
        }
    }

    #[test]
    fn steps_follow_the_timetable() {
        let step = |ms: u64| due(at(1000 + ms), &term(), INCARNATION);
        assert!(matches!(step(0), Step::Wait(_)));
        assert_eq!(
            step(690),
            Step::Wait(at(1700).boot),
            "wakes exactly at 28/48"
        );
        assert_eq!(step(700), Step::BeginStop);
        assert_eq!(step(824), Step::BeginStop);
        assert_eq!(step(825), Step::Kill);
        assert_eq!(step(950), Step::SelfFence);
    }

    #[test]
    fn reboots_on_time_unless_the_lease_had_expired_before_the_kill() {
        let reboot_at = |began: u64, addresses_removed| {
            (began..)
                .find(|ms| must_reboot(at(1000 + ms), &term(), at(1000 + began), addresses_removed))
                .unwrap()
        };
        assert_eq!(
            [300, 825, 930, 1199].map(|began| reboot_at(began, true)),
            [425, 950, 993, 1262]
        );
        assert_eq!(
            (reboot_at(3000, true), reboot_at(3000, false)),
            (8000, 3063)
        );
    }

    #[test]
    fn suspends_only_its_own_held_term_and_for_a_limited_time() {
        let term = LeaseTerm {
            may_suspend: true,
            ..term()
        };
        let steps = [824, 825, 300_824, 300_825].map(|ms| due(at(1000 + ms), &term, INCARNATION));
        assert_eq!(
            steps,
            [
                Step::BeginStop,
                Step::Suspend,
                Step::Suspend,
                Step::SelfFence
            ]
        );

        let other = Incarnation { boot: 1, nonce: 2 };
        assert_eq!(due(at(1900), &term, other), Step::Kill);
        assert_eq!(
            due(
                at(1900),
                &LeaseTerm {
                    held: false,
                    ..term
                },
                INCARNATION
            ),
            Step::Kill
        );
    }

    #[test]
    fn wakes_by_the_faster_clock() {
        let slewed = Timestamp {
            boot: at(1500).boot,
            raw: at(1600).raw,
        };
        assert_eq!(due(slewed, &term(), INCARNATION), Step::Wait(at(1600).boot));
        let slewed = Timestamp {
            boot: at(1600).boot,
            raw: at(1500).raw,
        };
        assert_eq!(due(slewed, &term(), INCARNATION), Step::Wait(at(1700).boot));
    }

    #[test]
    fn distinguishes_stop_jobs_from_other_signals() {
        let meant = |pid, signal: Signal| StopReason::from_signal(pid, signal as u32);
        assert_eq!(meant(1, Signal::SIGINT), StopReason::Stopped);
        assert_eq!(
            meant(1, Signal::SIGTERM),
            StopReason::Signalled { pid: 1 },
            "systemctl kill"
        );
        assert_eq!(meant(77, Signal::SIGINT), StopReason::Signalled { pid: 77 });
    }

    #[test]
    fn time_in_suspend_expires_the_lease() {
        let woken = Timestamp {
            boot: at(60_000).boot,
            raw: at(1100).raw,
        };
        assert_eq!(due(woken, &term(), INCARNATION), Step::SelfFence);
    }

    #[test]
    fn kills_on_a_revoked_lease_or_another_incarnation() {
        assert_eq!(
            due(at(1000), &term(), Incarnation { boot: 1, nonce: 2 }),
            Step::Kill
        );
        assert_eq!(
            due(
                at(1000),
                &LeaseTerm {
                    held: false,
                    ..term()
                },
                INCARNATION
            ),
            Step::Kill
        );
    }
}
