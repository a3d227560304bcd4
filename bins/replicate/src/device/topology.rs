//! Discovers what is stacked on a volume's device: partitions, device-mapper, MD and loop devices, and mounts.
//!
//! A removed ublk device disappears from sysfs while mappings and mounts still refer to it. The search therefore follows
//! the `slaves` links and mount sources, which keep its name.

use super::ioctl;
use hotspare_os::files;
use hotspare_os::mounts::{self, MountEntry};
use nix::sys::stat::makedev;
use std::collections::BTreeSet;
use std::fs::{self, File};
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
        files::value(self.sysfs().join(name))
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
            return self.number == Some(mount.device);
        };
        self.number == Some(mount.device)
            || self.contains(source)
            || fs::metadata(&mount.source).is_ok_and(|node| self.number == Some(node.rdev()))
    }
}

/// Parses "major:minor".
pub fn parse_number(text: &str) -> Option<u64> {
    let (major, minor) = text.trim().split_once(':')?;
    Some(makedev(major.parse().ok()?, minor.parse().ok()?))
}

/// A device and what it is built on.
struct Dependencies {
    device: BlockDevice,
    slaves: Vec<String>,
    /// For a loop device, the number of its backing device or of the file system with its backing file.
    loop_backing: Option<u64>,
}

fn dependencies(name: String) -> Dependencies {
    let device = BlockDevice::new(&name);
    let file = device
        .sysfs()
        .join("loop")
        .exists()
        .then(|| File::open(device.node()).ok())
        .flatten();
    let loop_backing = file.and_then(|file| ioctl::loop_backing(&file).ok());
    Dependencies {
        slaves: files::names(device.sysfs().join("slaves")).collect(),
        loop_backing,
        device,
    }
}

/// Lists `root` and every device that depends on it, each before the devices that it is built on.
pub fn top_down(root: &BlockDevice) -> Vec<BlockDevice> {
    let all: Vec<_> = files::names("/sys/class/block").map(dependencies).collect();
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

/// Lists the mounts in the namespace of a process, newest first. `pid` may be "self".
pub fn mounts(pid: &str) -> Vec<MountEntry> {
    let mut all = mounts::of_process(pid).unwrap_or_default();
    all.reverse();
    all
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
        let mount = mounts::parse(
            br"90 22 259:7 /sub /srv/my\040data rw shared:9 - ext4 /dev/ublkb10p1 rw",
        )
        .remove(0);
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
