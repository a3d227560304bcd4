//! Discovers what is stacked on a volume's device: partitions, device-mapper, MD and loop devices, and mounts.
//!
//! A removed ublk device disappears from sysfs while mappings and mounts still refer to it. The search therefore follows
//! the `slaves` links and mount sources, which keep its name.

use super::ioctl;
use nix::sys::stat::makedev;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A block device, which may no longer exist.
#[derive(Clone, Debug)]
pub struct BlockDevice {
    /// The kernel name, such as "dm-3".
    pub name: String,
    pub number: Option<u64>,
}

impl BlockDevice {
    pub fn new(name: &str) -> BlockDevice {
        let device = BlockDevice {
            name: name.to_owned(),
            number: None,
        };
        BlockDevice {
            number: device.attribute("dev").as_deref().and_then(parse_number),
            ..device
        }
    }

    pub fn node(&self) -> PathBuf {
        Path::new("/dev").join(&self.name)
    }

    pub fn sysfs(&self) -> PathBuf {
        Path::new("/sys/class/block").join(&self.name)
    }

    pub fn attribute(&self, name: &str) -> Option<String> {
        Some(
            fs::read_to_string(self.sysfs().join(name))
                .ok()?
                .trim()
                .to_owned(),
        )
    }

    /// Returns whether `name` is this device or one of its partitions.
    fn contains(&self, name: &str) -> bool {
        name.strip_prefix(&self.name)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('p'))
    }

    /// Returns whether `mount` is a file system on this device. Btrfs has anonymous device numbers, so the source is
    /// compared as well.
    pub fn backs(&self, mount: &MountEntry) -> bool {
        let Some(source) = mount.source.strip_prefix("/dev/") else {
            return self.number == Some(mount.number);
        };
        self.number == Some(mount.number)
            || self.contains(source)
            || fs::metadata(&mount.source).is_ok_and(|node| self.number == Some(node.rdev()))
    }
}

/// Parses "major:minor".
pub fn parse_number(text: &str) -> Option<u64> {
    let (major, minor) = text.trim().split_once(':')?;
    Some(makedev(major.parse().ok()?, minor.parse().ok()?))
}

/// Lists the names in a directory, or none if it is missing.
pub fn entries(directory: impl AsRef<Path>) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect()
}

/// A device and what it is built on.
struct Dependencies {
    device: BlockDevice,
    slaves: Vec<String>,
    /// For a loop device, the number of its backing device or of the file system with its backing file.
    loop_backing: Option<u64>,
}

/// Lists `root` and every device that depends on it, each before the devices that it is built on.
pub fn top_down(root: &BlockDevice) -> Vec<BlockDevice> {
    let read = |name: &String| {
        let device = BlockDevice::new(name);
        let file = device
            .sysfs()
            .join("loop")
            .exists()
            .then(|| File::open(device.node()).ok())
            .flatten();
        let loop_backing = file.and_then(|file| ioctl::loop_backing(&file).ok());
        Dependencies {
            slaves: entries(device.sysfs().join("slaves")),
            loop_backing,
            device,
        }
    };
    let all: Vec<Dependencies> = entries("/sys/class/block").iter().map(read).collect();
    let mut order = Vec::new();
    visit(root, &all, &mut BTreeSet::new(), &mut order);
    order
}

fn visit(
    lower: &BlockDevice,
    all: &[Dependencies],
    seen: &mut BTreeSet<String>,
    order: &mut Vec<BlockDevice>,
) {
    if !seen.insert(lower.name.clone()) {
        return;
    }
    for upper in all {
        let by_name = upper
            .slaves
            .iter()
            .chain([&upper.device.name])
            .any(|name| lower.contains(name));
        if by_name || (lower.number.is_some() && upper.loop_backing == lower.number) {
            visit(&upper.device, all, seen, order);
        }
    }
    order.push(lower.clone());
}

/// A line of /proc/PID/mountinfo.
pub struct MountEntry {
    pub id: String,
    pub number: u64,
    pub target: PathBuf,
    pub source: String,
}

/// Lists the mounts in the namespace of a process, newest first. `pid` may be "self".
pub fn mounts(pid: &str) -> Vec<MountEntry> {
    let table = fs::read(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
    table
        .rsplit(|byte| *byte == b'\n')
        .filter_map(parse_mount)
        .collect()
}

fn parse_mount(line: &[u8]) -> Option<MountEntry> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let text = |index: usize| {
        fields
            .get(index)
            .map(|field| String::from_utf8_lossy(field).into_owned())
    };
    let separator = fields.iter().position(|field| *field == b"-")?;
    // The kernel writes spaces, tabs, newlines and backslashes as octal escapes.
    let mut parts = fields.get(4)?.split(|byte| *byte == b'\\');
    let mut target = parts.next()?.to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(3)?;
        target.push(u8::from_str_radix(std::str::from_utf8(code).ok()?, 8).ok()?);
        target.extend(rest);
    }
    let target = OsString::from_vec(target).into();
    Some(MountEntry {
        id: text(0)?,
        number: parse_number(&text(2)?)?,
        target,
        source: text(separator + 2)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(name: &str, number: Option<u64>) -> BlockDevice {
        BlockDevice {
            name: name.into(),
            number,
        }
    }

    #[test]
    fn mounts_are_matched_by_number_or_source() {
        let mount =
            parse_mount(br"90 22 259:7 /sub /srv/my\040data rw shared:9 - ext4 /dev/ublkb10p1 rw")
                .unwrap();
        assert_eq!(mount.target, Path::new("/srv/my data"));
        assert!(
            device("ublkb10", None).backs(&mount)
                && device("dm-0", parse_number("259:7")).backs(&mount)
        );
        assert!(!device("ublkb1", None).backs(&mount));
    }

    #[test]
    fn upper_devices_come_first_and_unrelated_ones_are_left_out() {
        let upper = |name, number, slaves: &[&str], loop_backing| Dependencies {
            device: device(name, Some(number)),
            slaves: slaves.iter().map(ToString::to_string).collect(),
            loop_backing,
        };
        let all = [
            upper("dm-0", 1, &["nbd1p1"], None),
            upper("dm-1", 2, &["nbd1"], None),
            upper("dm-2", 3, &["dm-0", "dm-1"], None),
            upper("dm-3", 4, &["nbd10"], None),
            upper("loop0", 5, &[], Some(3)),
            upper("loop1", 6, &[], Some(4)),
        ];
        let mut order = Vec::new();
        visit(
            &device("nbd1", None),
            &all,
            &mut BTreeSet::new(),
            &mut order,
        );
        let names: Vec<&str> = order.iter().map(|device| device.name.as_str()).collect();
        assert_eq!(names, ["loop0", "dm-2", "dm-0", "dm-1", "nbd1"]);
    }
}
