//! Detects slow, hung or offline disks and degraded arrays.

use super::{graded, name};
use hotspare_ipc::health::Finding;
use hotspare_os::files;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The warning and critical thresholds for mean latency, in milliseconds.
const SLOW: u64 = 100;
const VERY_SLOW: u64 = 1000;
/// The minimum number of requests for a meaningful mean.
const REQUESTS: u64 = 10;
/// A disk is only busy, however long its queue is, if it completes this many requests or sectors in a second of work.
const BUSY_REQUESTS: u64 = 20;
const BUSY_SECTORS: u64 = 8192;

/// Compares each disk's counters with the previous sample.
pub struct DiskMonitor {
    /// /sys
    sys: PathBuf,
    before: BTreeMap<PathBuf, IoCounters>,
}

/// I/O counters since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct IoCounters {
    done: u64,
    ms: u64,
    sectors: u64,
    /// The time with at least one request in flight.
    working_ms: u64,
    /// Requests in flight.
    in_flight: u64,
    errors: u64,
}

/// The physical disks and intermediate devices below a block device.
#[derive(Default)]
struct DeviceStack {
    disks: BTreeSet<PathBuf>,
    arrays: BTreeSet<PathBuf>,
}

impl DiskMonitor {
    pub fn new(sys: &Path) -> DiskMonitor {
        DiskMonitor {
            sys: sys.into(),
            before: BTreeMap::new(),
        }
    }

    /// Checks the disks below `devices`, given as major and minor numbers.
    pub fn sample(&mut self, devices: &BTreeSet<(u32, u32)>) -> Vec<Finding> {
        let mut all = DeviceStack::default();
        let mut alone = BTreeSet::new();
        for (major, minor) in devices {
            let mut below = DeviceStack::default();
            below.add(&self.sys.join(format!("dev/block/{major}:{minor}")));
            if below.disks.len() == 1 {
                alone.extend(below.disks.clone());
            }
            all.disks.extend(below.disks);
            all.arrays.extend(below.arrays);
        }

        let mut found: Vec<Finding> = all
            .arrays
            .iter()
            .filter_map(|array| degraded(array))
            .collect();
        let mut counts = BTreeMap::new();
        for disk in all.disks {
            let read = |file| files::value::<String>(disk.join(file)).unwrap_or_default();
            let state = read("device/state");
            if !["", "running", "live"].contains(&state.as_str()) {
                found.push(graded(
                    alone.contains(&disk),
                    &name(&disk),
                    format!("the device state is {state}"),
                    "check `journalctl -k`, then replace the disk or its cable",
                ));
            }

            if let Some(now) = IoCounters::parse(&read("stat"), &read("device/ioerr_cnt")) {
                found.extend(
                    self.before
                        .get(&disk)
                        .and_then(|before| evaluate(&name(&disk), *before, now)),
                );
                counts.insert(disk, now);
            }
        }

        self.before = counts;
        found
    }
}

impl DeviceStack {
    /// Adds a device, resolving partitions, LVM, encryption and RAID down to the disks.
    fn add(&mut self, device: &Path) {
        let Ok(mut device) = std::fs::canonicalize(device) else {
            return;
        };
        if device.join("partition").exists() {
            device.pop();
        }
        if !device.join("stat").exists() || self.arrays.contains(&device) {
            return;
        }

        let slaves = Vec::from_iter(files::list(device.join("slaves")));
        if slaves.is_empty() {
            self.disks.insert(device);
        } else {
            self.arrays.insert(device);
            slaves.iter().for_each(|slave| self.add(slave));
        }
    }
}

fn degraded(array: &Path) -> Option<Finding> {
    let missing = files::value::<u32>(array.join("md/degraded")).filter(|missing| *missing > 0)?;
    let name = name(array);
    let next = format!("find the failed disk with `mdadm --detail /dev/{name}` and replace it");
    Some(Finding::warn(
        &name,
        format!("the array is degraded (missing disks: {missing})"),
        &next,
    ))
}

impl IoCounters {
    /// Parses the `stat` file (see the kernel's admin-guide/iostats) and the SCSI error counter.
    fn parse(stat: &str, errors: &str) -> Option<IoCounters> {
        let numbers: Vec<u64> = stat
            .split_whitespace()
            .map_while(|word| word.parse().ok())
            .collect();
        let (&[reads, _, read_sectors, read_ms], rest) = numbers.split_first_chunk()?;
        let &[writes, _, written_sectors, write_ms, in_flight, working_ms] = rest.first_chunk()?;
        let errors = errors
            .strip_prefix("0x")
            .and_then(|hex| u64::from_str_radix(hex, 16).ok());
        Some(IoCounters {
            done: reads.checked_add(writes)?,
            ms: read_ms.checked_add(write_ms)?,
            sectors: read_sectors.checked_add(written_sectors)?,
            working_ms,
            in_flight,
            errors: errors.unwrap_or_default(),
        })
    }
}

/// Grades the interval between two samples. Returns `None` if a counter was reset.
fn evaluate(disk: &str, before: IoCounters, now: IoCounters) -> Option<Finding> {
    let done = now.done.checked_sub(before.done)?;
    let ms = now.ms.checked_sub(before.ms)?;
    let next = "the disk may be failing; check `journalctl -k` and its SMART data";
    if done == 0 && before.in_flight > 0 && now.in_flight > 0 {
        return Some(Finding::bad(disk, "I/O requests are not completing", next));
    }

    let mean = ms
        .checked_div(done)
        .filter(|_| done >= REQUESTS)
        .unwrap_or_default();
    let working_ms = now.working_ms.checked_sub(before.working_ms)?;
    let per_second = |count: u64| count.saturating_mul(1000) / working_ms.max(1);
    let is_busy = per_second(done) >= BUSY_REQUESTS
        || per_second(now.sectors.checked_sub(before.sectors)?) >= BUSY_SECTORS;
    if mean >= SLOW && !is_busy {
        return Some(graded(
            mean >= VERY_SLOW,
            disk,
            format!("the mean I/O latency is {mean} ms"),
            next,
        ));
    }

    // Hysteresis filters out the occasional error from an unsupported command (smartd).
    (now.errors > before.errors).then(|| Finding::warn(disk, "repeated I/O errors", next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::health::Grade;
    use std::os::unix::fs::symlink;

    fn stat(reads: u64, ms: u64, in_flight: u64) -> String {
        format!("{reads:8} 0 0 {ms:8} 0 0 0 0 {in_flight:8} {ms} 5 0 0 0 0\n")
    }

    #[test]
    fn grades_slow_and_hung_disks() {
        let sample = |before: (u64, u64, u64), now: (u64, u64, u64)| {
            let of = |(reads, ms, in_flight)| {
                IoCounters::parse(&stat(reads, ms, in_flight), "").unwrap()
            };
            evaluate("sda", of(before), of(now)).map(|finding| finding.grade)
        };
        assert_eq!(sample((0, 0, 0), (100, 9999, 9)), None);
        assert_eq!(sample((0, 0, 0), (100, 10_000, 0)), Some(Grade::Warn));
        assert_eq!(sample((100, 10_000, 0), (110, 20_000, 0)), Some(Grade::Bad));
        assert_eq!(sample((0, 0, 0), (9, 90_000, 0)), None, "too few");
        assert_eq!(sample((5, 5, 1), (5, 5, 1)), Some(Grade::Bad), "it hangs");
        assert_eq!(sample((5, 5, 0), (5, 5, 1)), None, "just asked");
        assert_eq!(
            sample((5, 5, 0), (4, 5, 0)),
            None,
            "another disk of that name"
        );
        let errors = |count| IoCounters::parse(&stat(1, 1, 0), count).unwrap();
        assert_eq!(
            evaluate("sda", errors("0x9"), errors("0xa")).unwrap().grade,
            Grade::Warn
        );
        assert_eq!(evaluate("sda", errors("0xa"), errors("nothing")), None);
    }

    #[test]
    fn a_long_queue_is_not_a_failing_disk() {
        let grade = |writes: u64, sectors: u64| {
            let stat = format!("0 0 0 0 {writes} 0 {sectors} {} 128 10000 0", writes * 4000);
            let now = IoCounters::parse(&stat, "").unwrap();
            evaluate("sda", IoCounters::default(), now).map(|finding| finding.grade)
        };
        assert_eq!(grade(300, 2400), None, "random writes");
        assert_eq!(grade(100, 204_800), None, "large writes");
        assert_eq!(grade(100, 800), Some(Grade::Bad));
    }

    #[test]
    fn ignores_malformed_counters() {
        for malformed in [
            "",
            "1 2 3",
            "x 0 0 0 0 0 0 0 0",
            "-1 0 0 0 0 0 0 0 0",
            "18446744073709551615 0 0 0 1 0 0 0 0 0 0",
        ] {
            assert_eq!(IoCounters::parse(malformed, ""), None, "{malformed:?}");
        }
        // The format before Linux 4.18.
        assert!(IoCounters::parse("1 0 8 1 0 0 0 0 0 1 1", "0x").is_some());
    }

    #[test]
    fn reports_degraded_mirrors_and_their_disks() {
        let directory = tempfile::tempdir().unwrap();
        let sys = directory.path();
        let put = |path: &str, text: &str| {
            std::fs::create_dir_all(sys.join(path).parent().unwrap()).unwrap();
            std::fs::write(sys.join(path), text).unwrap();
        };
        for disk in ["sda", "sdb"] {
            put(&format!("block/{disk}/stat"), &stat(0, 0, 0));
            put(&format!("block/{disk}/{disk}1/stat"), "");
            put(&format!("block/{disk}/{disk}1/partition"), "1\n");
            put(&format!("block/{disk}/device/state"), "running\n");
        }
        put("block/md0/stat", "");
        put("block/md0/md/degraded", "1\n");
        std::fs::create_dir_all(sys.join("block/md0/slaves")).unwrap();
        std::fs::create_dir_all(sys.join("dev/block")).unwrap();
        ["sda", "sdb"].iter().for_each(|disk| {
            symlink(
                sys.join(format!("block/{disk}/{disk}1")),
                sys.join(format!("block/md0/slaves/{disk}1")),
            )
            .unwrap()
        });
        symlink(sys.join("block/md0"), sys.join("dev/block/9:0")).unwrap();
        symlink(sys.join("block/sda/sda1"), sys.join("dev/block/8:1")).unwrap();
        let mut disks = DiskMonitor::new(sys);
        let mut sample = |device| {
            let found = disks.sample(&BTreeSet::from([device, (0, 40)]));
            found
                .into_iter()
                .map(|finding| (finding.what, finding.grade))
                .collect::<Vec<_>>()
        };
        assert_eq!(sample((9, 0)), [("md0".to_owned(), Grade::Warn)]);
        put("block/sda/device/state", "offline\n");
        assert_eq!(
            sample((9, 0)),
            [
                ("md0".to_owned(), Grade::Warn),
                ("sda".to_owned(), Grade::Warn)
            ]
        );
        assert_eq!(
            sample((8, 1)),
            [("sda".to_owned(), Grade::Bad)],
            "there is no other"
        );
        put("block/sda/device/state", "running\n");
        put("block/sda/stat", &stat(10, 10_000, 0));
        assert_eq!(sample((8, 1)), [("sda".to_owned(), Grade::Bad)], "slow");
        assert_eq!(sample((8, 1)), []);
    }
}
