//! Detects CPU, memory and I/O pressure, and problems with the wall clock.

use super::graded;
use hotspare_core::Timestamp;
use hotspare_daemon::clock;
use hotspare_ipc::health::Finding;
use hotspare_os::files;
use std::time::Duration;

/// The warning threshold for CPU pressure ("some"), in percent.
const PROCESSORS: f64 = 80.0;
/// The warning and critical thresholds for memory pressure ("full"), in percent.
const MEMORY: f64 = 10.0;
const MEMORY_CRITICAL: f64 = 40.0;
/// The warning threshold for I/O pressure ("full"), in percent. One large copy on an idle machine reaches it, so it is
/// never critical.
const DISKS: f64 = 80.0;
/// The warning and critical thresholds for available memory, in percent.
const AVAILABLE: u64 = 5;
const AVAILABLE_CRITICAL: u64 = 2;
const FREE_MEMORY: &str = "find the largest processes with `top -o %MEM`, or add memory";
/// How long after boot the clock should be synchronised.
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);
/// The smallest clock step that is reported, and for how long.
const STEP_MIN: Duration = Duration::from_secs(1);
const REPORT_FOR: Duration = Duration::from_secs(600);

/// Checks pressure and memory. Statistics that the kernel does not provide are skipped.
pub fn sample() -> Vec<Finding> {
    let read = |file| files::read_or_empty(format!("/proc/{file}"));
    let mut found = pressure(
        &read("pressure/cpu"),
        &read("pressure/memory"),
        &read("pressure/io"),
    );
    found.extend(available_memory(
        &read("meminfo"),
        &read("spl/kstat/zfs/arcstats"),
    ));
    found
}

/// The average of one line of /proc/pressure, in percent.
fn share(text: &str, line: &str, average: &str) -> Option<f64> {
    let mut words = text
        .lines()
        .find_map(|found| found.strip_prefix(line)?.strip_prefix(' '))?
        .split(' ');
    words.find_map(|word| word.strip_prefix(average)?.strip_prefix('=')?.parse().ok())
}

fn pressure(cpu: &str, memory: &str, io: &str) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(waits) = share(cpu, "some", "avg300").filter(|waits| *waits >= PROCESSORS) {
        found.push(Finding::warn(
            "processors",
            format!("tasks waited for a CPU for {waits:.0} % of the last 5 minutes"),
            "find the busy processes with `top`",
        ));
    }
    if let Some(waits) = share(memory, "full", "avg60").filter(|waits| *waits >= MEMORY) {
        let text = format!("all tasks stalled on memory for {waits:.0} % of the last minute");
        found.push(graded(
            waits >= MEMORY_CRITICAL,
            "memory",
            text,
            FREE_MEMORY,
        ));
    }
    if let Some(waits) = share(io, "full", "avg300").filter(|waits| *waits >= DISKS) {
        let text = format!("all tasks stalled on I/O for {waits:.0} % of the last 5 minutes");
        found.push(Finding::warn(
            "disks",
            text,
            "find the busy processes with `pidstat -d 5` (package sysstat)",
        ));
    }
    found
}

/// Grades the available memory. Huge pages are excluded, because they are reserved, usually for a database.
fn available_memory(meminfo: &str, arcstats: &str) -> Option<Finding> {
    let kib = |key: &str| {
        let line = meminfo
            .lines()
            .find_map(|line| line.strip_prefix(key)?.strip_prefix(':'))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let all = kib("MemTotal")?.saturating_sub(kib("Hugetlb").unwrap_or_default());
    let left =
        kib("MemAvailable")?.saturating_add(reclaimable_arc(arcstats).unwrap_or_default() >> 10);

    let under = |percent| left.saturating_mul(100) < all.saturating_mul(percent);
    let text = format!("{} of {} MiB available", left >> 10, all >> 10);
    under(AVAILABLE).then(|| graded(under(AVAILABLE_CRITICAL), "memory", text, FREE_MEMORY))
}

/// Returns the bytes by which the ZFS cache can shrink. `MemAvailable` does not include them.
fn reclaimable_arc(arcstats: &str) -> Option<u64> {
    let bytes = |key: &str| {
        let line = arcstats
            .lines()
            .find(|line| line.split(' ').next() == Some(key))?;
        line.split_whitespace().last()?.parse::<u64>().ok()
    };
    bytes("size")?.checked_sub(bytes("c_min")?)
}

/// Monitors the wall clock. Leases do not use it, but certificates, logs and databases do.
#[derive(Default)]
pub struct ClockMonitor {
    /// The wall-clock time of boot at the previous sample, and whether the clock was synchronised then.
    before: Option<(Duration, bool)>,
    last_step: Option<(Timestamp, String)>,
}

impl ClockMonitor {
    pub fn sample(&mut self) -> Option<Finding> {
        let now = clock::now();
        let set = clock::is_synchronized();
        self.evaluate(now, clock::epoch(), set)
    }

    /// `set` is whether the clock is synchronised, if known. The step that first synchronises it is not reported.
    fn evaluate(&mut self, now: Timestamp, epoch: Duration, set: Option<bool>) -> Option<Finding> {
        if let Some((before, true)) = self.before.replace((epoch, set != Some(false)))
            && epoch.abs_diff(before) > STEP_MIN
        {
            let direction = if epoch > before { "forward" } else { "back" };
            self.last_step = Some((
                now,
                format!(
                    "stepped {direction} by {} s",
                    epoch.abs_diff(before).as_secs()
                ),
            ));
        }

        self.last_step
            .take_if(|(at, _)| now.longest_since(*at) > REPORT_FOR);
        if let Some((_, text)) = &self.last_step {
            return Some(Finding::warn(
                "clock",
                text,
                "check with `timedatectl` that only one program sets the clock",
            ));
        }

        let unset = set == Some(false) && Duration::from_nanos(now.boot) > SYNC_TIMEOUT;
        unset.then(|| {
            Finding::warn(
                "clock",
                "not synchronised",
                "run `timedatectl set-ntp true` or install chrony",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::health::Grade;

    fn grades(found: impl IntoIterator<Item = Finding>) -> Vec<(String, Grade)> {
        found
            .into_iter()
            .map(|finding| (finding.what, finding.grade))
            .collect()
    }

    #[test]
    fn pressure_is_read_and_graded() {
        let line = |kind: &str, share: f64| {
            format!("{kind} avg10=0.00 avg60={share:.2} avg300={share:.2} total=1\n")
        };
        let both = |some, full| line("some", some) + &line("full", full);
        assert_eq!(
            grades(pressure(
                &both(79.9, 0.0),
                &both(99.0, 9.9),
                &both(99.0, 79.0)
            )),
            []
        );
        let found = grades(pressure(
            &both(80.0, 0.0),
            &both(99.0, 10.0),
            &both(99.0, 80.0),
        ));
        assert_eq!(
            found,
            ["processors", "memory", "disks"].map(|what| (what.to_owned(), Grade::Warn))
        );
        assert_eq!(
            grades(pressure("", &both(99.0, 40.0), "")),
            [("memory".into(), Grade::Bad)]
        );
        // Kernels before 5.13 have no "full" line for CPUs, and others may omit or add lines.
        for malformed in [
            "",
            "full\n",
            "full avg60=\n",
            "full avg60=x avg300\n",
            "fuller avg60=99\n",
            "some avg60=99\n",
            "\0\u{fffd}",
        ] {
            assert_eq!(
                grades(pressure(malformed, malformed, malformed)),
                [],
                "{malformed:?}"
            );
        }
    }

    #[test]
    fn the_zfs_cache_above_its_minimum_is_available() {
        let meminfo = "MemTotal: 1000000 kB\nMemAvailable: 1000 kB\n";
        assert!(available_memory(meminfo, "c_min  4  100000000\nsize  4  500000000\n").is_none());
        assert!(available_memory(meminfo, "c_min  4  500000000\nsize  4  500000000\n").is_some());
    }

    #[test]
    fn grades_available_memory() {
        let of = |left: u64, huge: &str| {
            left_of(&format!(
                "MemTotal:  1000000 kB\nMemFree: 1 kB\nMemAvailable: {left} kB\n{huge}"
            ))
        };
        fn left_of(text: &str) -> Option<Grade> {
            available_memory(text, "").map(|finding| finding.grade)
        }
        assert_eq!(
            [of(50_000, ""), of(49_999, ""), of(19_999, "")],
            [None, Some(Grade::Warn), Some(Grade::Bad)]
        );
        assert_eq!(
            of(19_999, "Hugetlb:  900000 kB\n"),
            None,
            "a fifth of the unreserved memory"
        );
        for malformed in [
            "",
            "MemTotal:\nMemAvailable:\n",
            "MemTotal: 5 kB\n",
            "MemTotal: -5 kB\nMemAvailable: 0 kB\n",
        ] {
            assert_eq!(left_of(malformed), None, "{malformed:?}");
        }
    }

    #[test]
    fn reports_clock_steps_except_the_initial_one() {
        let at = |seconds: u64| Timestamp::default().plus(Duration::from_secs(seconds));
        let epoch = Duration::from_secs;
        let mut clock = ClockMonitor::default();
        assert_eq!(clock.evaluate(at(10), epoch(5), Some(false)), None);
        assert_eq!(
            clock.evaluate(at(20), epoch(1_000_000), Some(true)),
            None,
            "that was its setting"
        );
        assert_eq!(
            clock.evaluate(at(30), epoch(1_000_000) + STEP_MIN, Some(true)),
            None
        );
        let text = clock
            .evaluate(at(40), epoch(999_000), Some(true))
            .unwrap()
            .text;
        assert_eq!(text, "stepped back by 1001 s");
        assert!(
            clock
                .evaluate(at(640), epoch(999_000), Some(true))
                .is_some()
        );
        assert_eq!(clock.evaluate(at(641), epoch(999_000), Some(true)), None);
        assert!(
            clock
                .evaluate(at(700), epoch(999_000), Some(false))
                .is_some(),
            "nobody sets it"
        );
        assert_eq!(
            clock.evaluate(at(710), epoch(999_000), None),
            None,
            "it is not known"
        );
    }
}
