//! Timers on `CLOCK_BOOTTIME`. Unlike tokio's timers, they have microsecond precision and count suspended time. tokio
//! also wakes twice for each sleep over 64 ms, which would be a third of an idle daemon's CPU time.

use nix::sys::time::{TimeSpec, TimeValLike};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Registers a descriptor with tokio for readability only, which avoids useless wake-ups.
pub(crate) fn register_readable<T: AsFd + AsRawFd + 'static>(owner: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: `AsFd` with no borrowed lifetime: the owner keeps its descriptor open for as long as it lives, and
    // both traits of the standard library's types name the same one.
    #[allow(unsafe_code)]
    let register_readable = unsafe { AsyncFd::register_with_interest(owner, Interest::READABLE) };
    Ok(register_readable?)
}

/// A timerfd for programs without an async runtime. It becomes readable at its deadline, or on resume if the deadline
/// passed during a suspend.
pub struct Timer(TimerFd);

impl Timer {
    pub fn new() -> io::Result<Timer> {
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        Ok(Timer(TimerFd::new(ClockId::CLOCK_BOOTTIME, flags)?))
    }

    /// Sets the deadline in nanoseconds of the boot clock, replacing the previous one.
    pub fn set(&self, boot: u64) -> io::Result<()> {
        // A time of zero would disarm it.
        let at = TimeSpec::nanoseconds(i64::try_from(boot.max(1)).unwrap_or(i64::MAX));
        Ok(self.0.set(
            Expiration::OneShot(at),
            TimerSetTimeFlags::TFD_TIMER_ABSTIME,
        )?)
    }
}

impl AsFd for Timer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// An async [`Timer`].
pub struct AsyncTimer {
    timer: Timer,
    expired: AsyncFd<OwnedFd>,
    /// The current deadline.
    set: u64,
}

impl AsyncTimer {
    pub fn new() -> io::Result<AsyncTimer> {
        let timer = Timer::new()?;
        let expired = register_readable(timer.as_fd().try_clone_to_owned()?)?;
        Ok(AsyncTimer {
            timer,
            expired,
            set: 0,
        })
    }

    /// Waits until `boot`, in nanoseconds of the boot clock. Safe to cancel.
    pub async fn until(&mut self, boot: u64) -> io::Result<()> {
        if self.set != boot {
            self.timer.set(boot)?;
            self.set = boot;
        }
        loop {
            // Setting the timer resets it, so it is never read. An earlier deadline may have left it ready.
            self.expired.readable().await?.clear_ready();
            if crate::clock::now().boot >= boot {
                self.set = 0;
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    /// A test cannot suspend the machine, so it reads the timer's settings from fdinfo (timerfd.c, `show_fdinfo`).
    #[test]
    fn the_timer_is_absolute_and_uses_the_boot_clock() {
        let timer = Timer::new().unwrap();
        timer.set(clock::now().boot + 3_600_000_000_000).unwrap();
        let fdinfo =
            std::fs::read_to_string(format!("/proc/self/fdinfo/{}", timer.as_fd().as_raw_fd()))
                .unwrap();
        assert!(
            fdinfo.contains("clockid: 7\n"),
            "not CLOCK_BOOTTIME: {fdinfo}"
        );
        assert!(
            fdinfo.contains("settime flags: 01\n"),
            "not TFD_TIMER_ABSTIME: {fdinfo}"
        );
    }

    #[test]
    fn the_alarm_never_fires_early_and_can_be_reset() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()
            .unwrap();
        runtime.block_on(async {
            let mut alarm = AsyncTimer::new().unwrap();
            for wait in [30_000_000, 0, 1_000_000] {
                let at = clock::now().boot + wait;
                alarm.until(at).await.unwrap();
                assert!(clock::now().boot >= at);
            }
            // Cancel a wait, then set an earlier deadline, then one in the past.
            let far = clock::now().boot + 3_600_000_000_000;
            tokio::select! {
                biased;
                _ = alarm.until(far) => panic!("an hour has not passed"),
                () = std::future::ready(()) => {}
            }
            alarm.until(clock::now().boot + 1_000_000).await.unwrap();
            alarm.until(1).await.unwrap();
        });
    }
}
