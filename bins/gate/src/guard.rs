//! Enforces the lease deadline, from the moment the gate opens until the group has stopped.
//!
//! ```text
//!  0 -- renewals move it --> 8/12 addresses off   9/12 kill the slice   10/12 reboot(2)
//! ```
//! After [`Guard::new`] the guard does not allocate and depends only on the lease page, two cgroup files and a netlink
//! socket. It sleeps until the next step and rereads the page before acting. The lease client may wake it earlier.

use crate::effects::Addresses;
use crate::slice::Slice;
use hotspare_core::lease::Tenure;
use hotspare_core::{Incarnation, Stamp, Timetable};
use hotspare_daemon::alarm::Timer;
use hotspare_daemon::reset::reboot;
use hotspare_daemon::{clock, notify};
use hotspare_local::page::PageReader;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// How often the page is polled between steps, mainly to feed the watchdog. The steps themselves have exact timers.
const LOOK: Duration = Duration::from_secs(1);
/// The poll interval after the lease client has restarted and can no longer notify the gate of an early release.
const LOOK_ALONE: Duration = Duration::from_millis(250);

/// The action that is due at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The lease is valid; nothing is due before this time (boot clock, in nanoseconds).
    Wait(u64),
    /// Remove the addresses. They are restored if the lease is renewed before the kill.
    BeginStop,
    Kill,
    SelfFence,
}

/// Returns the step that is due at `now` for the given lease term.
#[must_use]
pub fn due(now: Stamp, tenure: &Tenure, mine: Incarnation) -> Step {
    let table = Timetable::new(tenure.lease);
    let past = |span| now.any_past(tenure.sent.plus(span));
    let over = !tenure.held || tenure.value.incarnation != mine;
    if past(table.self_fence()) {
        Step::SelfFence
    } else if over || past(table.kill()) {
        Step::Kill
    } else if past(table.begin_stop()) {
        Step::BeginStop
    } else {
        Step::Wait(now.wake_before(tenure.sent.plus(table.begin_stop())))
    }
}

/// Why the guard stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// systemd stopped it.
    Stopped,
    /// It received a signal outside a stop job, for example from `systemctl kill`, so systemd has no next role queued.
    Told { pid: u32 },
    /// The lease was lost. The slice is empty and the addresses are removed.
    Expired,
}

/// The signal of a stop job (`KillSignal=` in the gate's unit). It differs from the SIGTERM of `systemctl kill`.
const STOP_JOB: Signal = Signal::SIGINT;

impl End {
    /// Reads and classifies the next pending signal, if any.
    #[must_use]
    pub fn next(signals: &SignalFd) -> Option<End> {
        signals.read_signal().ok().flatten().map(|signal| End::meant_by(signal.ssi_pid, signal.ssi_signo))
    }

    fn meant_by(pid: u32, signal: u32) -> End {
        if pid == 1 && signal == STOP_JOB as u32 { End::Stopped } else { End::Told { pid } }
    }
}

/// The file that must exist for systemd to start the group's units. The path is a C string, so closing does not allocate.
pub struct Door(std::ffi::CString);

impl Door {
    /// Opens the gate by creating the file.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn open(path: &std::path::Path) -> std::io::Result<Door> {
        std::fs::write(path, "")?;
        Ok(Door(std::ffi::CString::new(path.as_os_str().as_encoded_bytes())?))
    }

    fn shut(&self) {
        let _ = nix::unistd::unlink(self.0.as_c_str());
    }
}

/// The events that interrupt the guard's sleep.
pub struct WakeSources {
    pub signals: SignalFd,
    pub timer: Timer,
    /// Any data from the lease client triggers a reread of the page. The deadline is enforced without it, too.
    pub ear: Option<UnixStream>,
}

/// Enforces one lease term, with all resources opened in advance.
pub struct Guard {
    page: PageReader,
    slice: Slice,
    addresses: Addresses,
    mine: Incarnation,
    last: Tenure,
    wake: WakeSources,
    door: Door,
    off: bool,
}

/// Receives the guard's state changes, for logging.
pub trait Witness {
    fn begin_stop(&mut self, tenure: &Tenure);
    fn resumed(&mut self, tenure: &Tenure);
    fn kill(&mut self, tenure: &Tenure);
    fn self_fence(&mut self, tenure: &Tenure);
}

impl Guard {
    #[must_use]
    pub fn new(
        page: PageReader,
        slice: Slice, addresses: Addresses, tenure: Tenure, wake: WakeSources,
        door: Door,
    ) -> Guard {
        let mine = tenure.value.incarnation;
        Guard { page, slice, addresses, mine, last: tenure, wake, door, off: false }
    }

    /// Enforces the lease until it expires or a signal arrives, then closes the gate.
    pub fn watch(&mut self, witness: &mut impl Witness) -> End {
        let end = self.watch_on(witness);
        self.door.shut();
        end
    }

    fn watch_on(&mut self, witness: &mut impl Witness) -> End {
        loop {
            notify::alive();
            match due(clock::now(), &self.look(), self.mine) {
                Step::Wait(until) => {
                    if self.off {
                        self.off = false; // vip-claim puts the addresses back and announces them
                        witness.resumed(&self.last);
                    }
                    let interval = if self.wake.ear.is_some() { LOOK } else { LOOK_ALONE };
                    if let Some(end) = self.sleep(until.min(clock::now().boot + hotspare_core::time::nanos(interval))) {
                        return end;
                    }
                }
                Step::BeginStop => {
                    self.addresses.remove();
                    if !self.off {
                        self.off = true;
                        witness.begin_stop(&self.last);
                    }
                    let step = Timetable::new(self.last.lease).step() / 10;
                    if let Some(end) = self.sleep(clock::now().boot + hotspare_core::time::nanos(step)) {
                        return end;
                    }
                }
                Step::Kill | Step::SelfFence => return self.end(witness),
            }
        }
    }

    /// Reads the lease page. If the writer died during an update, the previous deadline applies.
    fn look(&mut self) -> Tenure {
        if let Some(tenure) = self.page.read() {
            self.last = tenure;
        }
        self.last
    }

    /// Kills the group's processes until none remain, and reboots if that takes too long.
    fn end(&mut self, witness: &mut impl Witness) -> End {
        // The lease is now lost, and later updates of the page are ignored.
        let lost = self.last;
        let reboot_at = lost.sent.plus(Timetable::new(lost.lease).self_fence());
        let (began, step) = (clock::now(), Timetable::new(lost.lease).step());
        // A lease that was revoked early (a later epoch exists) gets one step, not the rest of its timetable.
        let patience = began.plus(step);
        // A gate that slept past every deadline still tries the kill first, because it takes milliseconds and a reboot takes
        // many seconds. On schedule this changes nothing, since the kill comes a whole step before the reboot.
        let tried = began.plus(step / 2);
        self.door.shut(); // systemd must not restart the killed units
        witness.kill(&lost);
        loop {
            self.slice.kill();
            let gone = self.addresses.remove();
            if !self.slice.populated() && gone {
                return End::Expired;
            }
            let now = clock::now();
            if now.any_past(tried) && (now.any_past(reboot_at) || now.any_past(patience)) {
                witness.self_fence(&lost);
                reboot();
            }
            notify::alive();
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Sleeps until `until` on the boot clock, or until a signal arrives. It uses a timerfd because the timeout of poll(2)
    /// does not advance during a suspend.
    fn sleep(&mut self, until: u64) -> Option<End> {
        let soon = clock::now().boot + 1_000_000;
        // If the timer cannot be set, poll every millisecond so that no deadline is missed.
        let timeout = self.wake.timer.set(until.max(soon)).map_or(PollTimeout::from(1u8), |()| PollTimeout::NONE);
        let ear = self.wake.ear.as_ref().map_or(self.wake.timer.as_fd(), AsFd::as_fd);
        let ready = [self.wake.signals.as_fd(), self.wake.timer.as_fd(), ear].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        let _ = poll(&mut { ready }, timeout);
        self.wake.ear.take_if(|ear| !is_there(ear));
        End::next(&self.wake.signals)
    }
}

/// Discards pending notifications and returns whether the lease client is still connected.
fn is_there(ear: &mut UnixStream) -> bool {
    match ear.read(&mut [0; 256]) {
        Ok(length) => length > 0,
        Err(error) => error.kind() == std::io::ErrorKind::WouldBlock,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::{Epoch, NodeId, Value};

    const LIFE: Incarnation = Incarnation { boot: 1, nonce: 1 };

    fn at(ms: u64) -> Stamp {
        Stamp::default().plus(Duration::from_millis(ms))
    }

    fn tenure() -> Tenure {
        let value = Value::tenure(Epoch(1), NodeId(1), LIFE);
        Tenure { value, sent: at(1000), lease: Duration::from_millis(1200), held: true }
    }

    #[test]
    fn steps_follow_the_timetable() {
        let step = |ms: u64| due(at(1000 + ms), &tenure(), LIFE);
        assert!(matches!(step(0), Step::Wait(_)));
        assert_eq!(step(790), Step::Wait(at(1800).boot), "wakes exactly at 8/12");
        assert_eq!(step(800), Step::BeginStop);
        assert_eq!(step(899), Step::BeginStop);
        assert_eq!(step(900), Step::Kill);
        assert_eq!(step(1000), Step::SelfFence);
    }

    #[test]
    fn wakes_by_the_faster_clock() {
        let slewed = Stamp { boot: at(1600).boot, raw: at(1700).raw };
        assert_eq!(due(slewed, &tenure(), LIFE), Step::Wait(at(1700).boot));
        let slewed = Stamp { boot: at(1700).boot, raw: at(1600).raw };
        assert_eq!(due(slewed, &tenure(), LIFE), Step::Wait(at(1800).boot));
    }

    #[test]
    fn detects_a_disconnected_lease_client() {
        let (mut ear, mut client) = UnixStream::pair().unwrap();
        ear.set_nonblocking(true).unwrap();
        assert!(is_there(&mut ear), "an idle connection is still open");
        std::io::Write::write_all(&mut client, b"look").unwrap();
        assert!(is_there(&mut ear) && is_there(&mut ear));
        drop(client);
        assert!(!is_there(&mut ear));
    }

    #[test]
    fn distinguishes_stop_jobs_from_other_signals() {
        let meant = |pid, signal: Signal| End::meant_by(pid, signal as u32);
        assert_eq!(meant(1, Signal::SIGINT), End::Stopped);
        assert_eq!(meant(1, Signal::SIGTERM), End::Told { pid: 1 }, "systemctl kill");
        assert_eq!(meant(77, Signal::SIGINT), End::Told { pid: 77 });
    }

    #[test]
    fn time_in_suspend_expires_the_lease() {
        let woken = Stamp { boot: at(60_000).boot, raw: at(1100).raw };
        assert_eq!(due(woken, &tenure(), LIFE), Step::SelfFence);
    }

    #[test]
    fn kills_on_a_revoked_lease_or_another_incarnation() {
        assert_eq!(due(at(1000), &tenure(), Incarnation { boot: 1, nonce: 2 }), Step::Kill);
        assert_eq!(due(at(1000), &Tenure { held: false, ..tenure() }, LIFE), Step::Kill);
    }
}
