//! Access to the system clocks and the boot ID.

use hotspare_core::Timestamp;
use nix::libc;
use nix::sys::time::{TimeSpec, TimeValLike};
use nix::time::{ClockId, ClockNanosleepFlags, clock_gettime, clock_nanosleep};
use std::time::Duration;
use std::time::UNIX_EPOCH;

fn read(clock: ClockId) -> u64 {
    let time = clock_gettime(clock).expect("the kernel has this clock");
    hotspare_core::time::nanos(Duration::from(time))
}

/// Like [`now`], but keeps the raw clock of `before` within the same millisecond. Without a vDSO, each clock costs a
/// system call.
#[must_use]
pub fn advance(before: Timestamp) -> Timestamp {
    let boot = read(ClockId::CLOCK_BOOTTIME);
    let raw = if boot / 1_000_000 == before.boot / 1_000_000 {
        before.raw
    } else {
        read(ClockId::CLOCK_MONOTONIC_RAW)
    };
    Timestamp { boot, raw }
}

/// Reads both clocks that the lease protocol uses.
#[must_use]
pub fn now() -> Timestamp {
    Timestamp {
        boot: read(ClockId::CLOCK_BOOTTIME),
        raw: read(ClockId::CLOCK_MONOTONIC_RAW),
    }
}

/// Returns the CPU time used by this thread.
#[must_use]
pub fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)
        .expect("the kernel has this clock")
        .into()
}

/// Returns the wall-clock time at which the boot clock was zero.
#[must_use]
pub fn epoch() -> Duration {
    let day = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    day.saturating_sub(Duration::from_nanos(now().boot))
}

/// Whether the kernel considers the wall clock synchronised. Returns `None` if the query is denied, as in a container.
#[must_use]
pub fn is_synchronized() -> Option<bool> {
    // SAFETY: `timex` is valid when zeroed, and the call changes nothing when `modes` is zero.
    #[allow(unsafe_code)]
    let (answer, found) = unsafe {
        let mut found: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&raw mut found), found)
    };
    (answer >= 0).then_some(found.status & libc::STA_UNSYNC == 0)
}

/// Sleeps until `boot`, in nanoseconds of the boot clock. A suspend does not extend the sleep.
pub fn sleep_until(boot: u64) {
    let at = TimeSpec::nanoseconds(i64::try_from(boot).unwrap_or(i64::MAX));
    // A signal interrupts the sleep. Callers check the time again.
    let _ = clock_nanosleep(
        ClockId::CLOCK_BOOTTIME,
        ClockNanosleepFlags::TIMER_ABSTIME,
        &at,
    );
}

/// Returns a digest of the boot ID. A container has its own boot ID.
pub fn boot_digest() -> std::io::Result<u64> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    Ok(hotspare_core::id::fnv1a(id.trim().as_bytes()))
}

/// Returns the boot-clock time at which this machine or container started, if /proc provides it.
///
/// `CLOCK_BOOTTIME` counts from the start of the kernel, which a restarted container shares with its host. The start
/// time of PID 1 is correct in both cases.
#[must_use]
pub fn started() -> Option<Duration> {
    hotspare_os::procfs::start_time(1)
}

/// Returns a cryptographically random number.
#[must_use]
pub fn seed() -> u64 {
    let key = hotspare_wire::Key::generate().0;
    u64::from_ne_bytes(*key.first_chunk().expect("a key has 32 bytes"))
}

pub fn unix_time() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}
