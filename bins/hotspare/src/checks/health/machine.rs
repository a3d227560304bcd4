//! Processors, memory, the clock: what the machine as a whole is short of.

use super::{bad, warn};
use hotspare_core::Stamp;
use hotspare_daemon::clock;
use hotspare_local::health::Finding;
use std::time::Duration;

/// Percent of the time in which something waits for a processor.
const PROCESSORS: f64 = 80.0;
/// Percent of the time in which everything waits for memory.
const MEMORY: (f64, f64) = (10.0, 40.0);
/// Percent of the time in which everything waits for disks. One program that copies a lot on a machine that has nothing else to do gets there, so
/// it is never bad by itself.
const DISKS: f64 = 80.0;
/// Percent of the memory that programs can still have.
const LEFT: (u64, u64) = (5, 2);
/// A clock that isn't set so long after the boot won't be.
const SET_BY: Duration = Duration::from_secs(600);
/// A step of the clock that programs notice, and for how long it is told.
const LEAP: Duration = Duration::from_secs(1);
const LATELY: Duration = Duration::from_secs(600);

/// A kernel may keep no such figures: then nothing is known to be wrong.
pub fn look() -> Vec<Finding> {
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    let [cpu, memory, io] = ["cpu", "memory", "io"].map(|what| read(&format!("/proc/pressure/{what}")));
    pressure(&cpu, &memory, &io).into_iter().chain(left(&read("/proc/meminfo"))).collect()
}

/// The average of one line of /proc/pressure, in percent.
fn share(text: &str, line: &str, average: &str) -> Option<f64> {
    let mut words = text.lines().find_map(|found| found.strip_prefix(line)?.strip_prefix(' '))?.split(' ');
    words.find_map(|word| word.strip_prefix(average)?.strip_prefix('=')?.parse().ok())
}

fn pressure(cpu: &str, memory: &str, io: &str) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(waits) = share(cpu, "some", "avg300").filter(|waits| *waits >= PROCESSORS) {
        found.push(warn(
            "processors",
            format!("for {waits:.0} % of the last 5 minutes something waited for one"),
            "top shows what needs them",
        ));
    }
    if let Some(waits) = share(memory, "full", "avg60").filter(|waits| *waits >= MEMORY.0) {
        let text = format!("everything stood still for it for {waits:.0} % of the last minute");
        let grade = if waits >= MEMORY.1 { bad } else { warn };
        found.push(grade("memory", text, "top -o %MEM shows what needs it: end some of that, or add memory"));
    }
    if let Some(waits) = share(io, "full", "avg300").filter(|waits| *waits >= DISKS) {
        let text = format!("everything waited for them for {waits:.0} % of the last 5 minutes");
        found.push(warn("disks", text, "pidstat -d 5 (package sysstat) shows what reads and writes"));
    }
    found
}

/// Huge pages are given away already, to a database as a rule.
fn left(meminfo: &str) -> Option<Finding> {
    let kib = |key: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let all = kib("MemTotal")?.saturating_sub(kib("Hugetlb").unwrap_or_default());
    let left = kib("MemAvailable")?;
    let under = |percent| left.saturating_mul(100) < all.saturating_mul(percent);
    let text = || format!("{} MiB of {} are left", left >> 10, all >> 10);
    let next = "top -o %MEM shows what needs it: end some of that, or add memory";
    match () {
        () if under(LEFT.1) => Some(bad("memory", text(), next)),
        () if under(LEFT.0) => Some(warn("memory", text(), next)),
        () => None,
    }
}

/// The clock on the wall. Leases don't go by it; certificates, logs and databases do.
#[derive(Default)]
pub struct Clock {
    /// What time it was at the boot, and whether somebody set the clock then.
    before: Option<(Duration, bool)>,
    leapt: Option<(Stamp, String)>,
}

impl Clock {
    pub fn look(&mut self) -> Option<Finding> {
        let (now, set) = (clock::now(), clock::is_set());
        self.judge(now, clock::epoch(), set)
    }

    /// `set`: whether somebody keeps it right, if that is known. The first step after a boot is how it is set.
    fn judge(&mut self, now: Stamp, epoch: Duration, set: Option<bool>) -> Option<Finding> {
        if let Some((before, true)) = self.before.replace((epoch, set != Some(false)))
            && epoch.abs_diff(before) > LEAP
        {
            let way = if epoch > before { "forward" } else { "back" };
            self.leapt = Some((now, format!("it leapt {way} by {} s", epoch.abs_diff(before).as_secs())));
        }
        self.leapt.take_if(|(at, _)| now.longest_since(*at) > LATELY);
        if let Some((_, text)) = &self.leapt {
            return Some(warn("clock", text.clone(), "timedatectl; only one program may set it"));
        }
        let unset = set == Some(false) && Duration::from_nanos(now.boot) > SET_BY;
        unset.then(|| warn("clock", "nobody keeps it right", "timedatectl set-ntp true, or install chrony"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_local::health::Grade;

    fn grades(found: impl IntoIterator<Item = Finding>) -> Vec<(String, Grade)> {
        found.into_iter().map(|finding| (finding.what, finding.grade)).collect()
    }

    #[test]
    fn pressure_is_read_and_graded() {
        let line = |kind: &str, share: f64| format!("{kind} avg10=0.00 avg60={share:.2} avg300={share:.2} total=1\n");
        let both = |some, full| line("some", some) + &line("full", full);
        assert_eq!(grades(pressure(&both(79.9, 0.0), &both(99.0, 9.9), &both(99.0, 79.0))), []);
        let found = grades(pressure(&both(80.0, 0.0), &both(99.0, 10.0), &both(99.0, 80.0)));
        assert_eq!(found, ["processors", "memory", "disks"].map(|what| (what.to_owned(), Grade::Warn)));
        assert_eq!(grades(pressure("", &both(99.0, 40.0), "")), [("memory".into(), Grade::Bad)]);
        // A kernel before 5.13 has no `full` of processors; one may have nothing, or something new.
        for awkward in [
            "",
            "full\n",
            "full avg60=\n",
            "full avg60=x avg300\n",
            "fuller avg60=99\n",
            "some avg60=99\n",
            "\0\u{fffd}",
        ] {
            assert_eq!(grades(pressure(awkward, awkward, awkward)), [], "{awkward:?}");
        }
    }

    #[test]
    fn memory_that_can_be_had_is_what_counts() {
        let of = |left: u64, huge: &str| {
            left_of(&format!("MemTotal:  1000000 kB\nMemFree: 1 kB\nMemAvailable: {left} kB\n{huge}"))
        };
        fn left_of(text: &str) -> Option<Grade> {
            left(text).map(|finding| finding.grade)
        }
        assert_eq!([of(50_000, ""), of(49_999, ""), of(19_999, "")], [None, Some(Grade::Warn), Some(Grade::Bad)]);
        assert_eq!(of(19_999, "Hugetlb:  900000 kB\n"), None, "a fifth of what is not given away");
        for awkward in ["", "MemTotal:\nMemAvailable:\n", "MemTotal: 5 kB\n", "MemTotal: -5 kB\nMemAvailable: 0 kB\n"] {
            assert_eq!(left_of(awkward), None, "{awkward:?}");
        }
    }

    #[test]
    fn a_clock_that_leaps_is_told_and_one_that_is_set_after_the_boot_is_not() {
        let at = |seconds: u64| Stamp::default().plus(Duration::from_secs(seconds));
        let epoch = Duration::from_secs;
        let mut clock = Clock::default();
        assert_eq!(clock.judge(at(10), epoch(5), Some(false)), None);
        assert_eq!(clock.judge(at(20), epoch(1_000_000), Some(true)), None, "that was its setting");
        assert_eq!(clock.judge(at(30), epoch(1_000_000) + LEAP, Some(true)), None);
        let text = clock.judge(at(40), epoch(999_000), Some(true)).unwrap().text;
        assert_eq!(text, "it leapt back by 1001 s");
        assert!(clock.judge(at(640), epoch(999_000), Some(true)).is_some());
        assert_eq!(clock.judge(at(641), epoch(999_000), Some(true)), None);
        assert!(clock.judge(at(700), epoch(999_000), Some(false)).is_some(), "nobody sets it");
        assert_eq!(clock.judge(at(710), epoch(999_000), None), None, "it is not known");
    }
}
