//! File systems that are full, or that the kernel has made read-only.

use hotspare_config::Volume;
use hotspare_daemon::shell_quote;
use hotspare_ipc::health::{Code, Finding, Grade};
use hotspare_os::mounts::MountEntry;
use nix::sys::statvfs::statvfs;
use std::collections::{BTreeMap, BTreeSet};

/// The warning and critical thresholds for free space and inodes. Space must be below both, as 4 % of a large disk is plenty.
const PERCENT: (u64, u64) = (5, 3);
const BYTES: (u64, u64) = (20 << 30, 2 << 30);
/// The directories that services write to.
const MONITORED: [&str; 4] = ["/run", "/srv", "/tmp", "/var"];
/// Per-user and removable file systems, which are ignored.
const IGNORED: [&str; 2] = ["/run/media", "/run/user"];
/// These are never critical, because any user could fill them and so cause a failover.
const WORLD_WRITABLE: [&str; 3] = ["/run/lock", "/tmp", "/var/tmp"];
/// Local file systems, on which statvfs(3) cannot block on the network.
const LOCAL: [&str; 10] = [
    "bcachefs", "btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "tmpfs", "xfs", "zfs",
];

/// A monitored file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    pub place: String,
    /// The major and minor device number.
    pub device: (u32, u32),
    pub source: String,
    /// The file system itself is read-only or shut down.
    read_only: bool,
    /// The group that owns the mount, if any.
    pub group: Option<String>,
}

/// Returns the mounts to monitor. `groups` maps mount points to their groups.
pub fn mounts(groups: &BTreeMap<String, String>) -> Vec<Mount> {
    select(hotspare_os::mounts::read().unwrap_or_default(), groups)
}

fn select(table: Vec<MountEntry>, groups: &BTreeMap<String, String>) -> Vec<Mount> {
    // A later mount hides an earlier one at the same path.
    let visible: BTreeMap<_, _> = table
        .into_iter()
        .map(|it| (it.target.display().to_string(), it))
        .collect();

    let mut mounts = Vec::new();
    for (place, entry) in visible {
        let is_below =
            |directories: &[&str]| directories.iter().any(|it| entry.target.starts_with(it));
        let is_overlay = entry.kind == "overlay";
        let group = groups.get(&place).cloned();
        let is_used = place == "/" || group.is_some() || (is_below(&MONITORED) && !is_overlay);
        let read_only = !is_overlay
            && entry
                .options
                .iter()
                .any(|it| matches!(it.as_str(), "ro" | "emergency_ro" | "shutdown"));
        // A tmpfs has no disk that could fail. It was sealed on purpose, as systemd does with credentials.
        let is_writable = entry.writable && !(read_only && entry.kind == "tmpfs");

        if is_used && is_writable && !is_below(&IGNORED) && LOCAL.contains(&entry.kind.as_str()) {
            mounts.push(Mount {
                place,
                device: super::numbers(entry.device),
                source: entry.source,
                read_only,
                group,
            });
        }
    }
    mounts
}

/// Checks the mounts. The bind mounts of a group's file system count as one.
pub fn sample(mounts: &[Mount], volumes: &[&Volume]) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    mounts
        .iter()
        .filter(|mount| mount.group.is_none() || seen.insert(mount.device))
        .filter_map(|mount| {
            let has_it =
                |volume: &&&Volume| volume.mounts().any(|it| it.mount_point == mount.place);
            Some(Finding {
                group: mount.group.clone(),
                ..evaluate(mount, volumes.iter().find(has_it).copied())?
            })
        })
        .collect()
}

/// Says how to double a volume whose file system has `size` bytes.
fn growth_advice(volume: &Volume, size: u64) -> String {
    let name = &volume.name;
    if volume.size.is_some() {
        format!("free some space, or raise the size of volume {name} in the configuration")
    } else {
        let size = (size * 2).div_ceil(1 << 30);
        format!("free some space, or run: hotspare volume grow {name} --size {size}G")
    }
}

fn evaluate(mount: &Mount, volume: Option<&Volume>) -> Option<Finding> {
    let place = mount.place.as_str();
    if mount.read_only {
        let next = format!(
            "check `journalctl -k -g 'error|remount'`, then unmount it and run `fsck {}`",
            shell_quote(&mount.source)
        );
        return Some(Finding::bad(
            place,
            "remounted read-only by the kernel",
            next,
        ));
    }

    let found = statvfs(place).ok()?;
    let used = found.blocks().saturating_sub(found.blocks_free());
    let space = [found.blocks_available(), used].map(|it| it.saturating_mul(found.fragment_size()));
    let files = (
        found.files_available(),
        found.files().saturating_sub(found.files_free()),
    );
    let mut finding = fullness(place, space.into(), files)?;
    finding.code = Code::LacksSpace;
    if let Some(volume) = volume {
        finding.next = growth_advice(volume, found.blocks().saturating_mul(found.fragment_size()));
    }
    Some(finding)
}

/// Grades usage. `space` and `files` are the free and used bytes and inodes.
fn fullness(place: &str, space: (u64, u64), files: (u64, u64)) -> Option<Finding> {
    // Rounded up, as df does.
    let full = |(left, used): (u64, u64)| {
        let all = u128::from(left) + u128::from(used);
        (all > 0).then(|| u64::try_from((u128::from(used) * 100).div_ceil(all)).unwrap_or(100))
    };
    let grade = |full: u64, left: u64| match 100 - full {
        percent if percent < PERCENT.1 && left < BYTES.1 && !WORLD_WRITABLE.contains(&place) => {
            Some(Grade::Bad)
        }
        percent if percent < PERCENT.0 && left < BYTES.0 => Some(Grade::Warn),
        _ => None,
    };

    let word = shell_quote(place);
    let next =
        format!("free some space or grow the file system; see `du -xh {word} | sort -h | tail`");
    let of_space = full(space).and_then(|full| {
        let text = format!("{full} % full, {} MiB free", space.0 >> 20);
        Some(Finding::new(grade(full, space.0)?, place, text, &next))
    });

    let next = format!("remove some files; see `du -x --inodes {word} | sort -n | tail`");
    let of_files = full(files).and_then(|full| {
        let text = format!("{full} % of inodes in use");
        Some(Finding::new(grade(full, 0)?, place, text, &next))
    });

    of_space
        .into_iter()
        .chain(of_files)
        .max_by_key(|finding| finding.grade)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTINFO: &str = r"22 1 254:1 / / rw,relatime shared:1 - ext4 /dev/vda1 rw,errors=remount-ro
23 22 0:21 / /proc rw,nosuid - proc proc rw
24 22 254:2 / /var/lib/my\040shop rw shared:7 master:1 - xfs /dev/mapper/a\134b ro,attr2
25 22 254:3 / /backup rw - ext4 /dev/vdb1 rw
26 22 254:4 / /data/shop rw - ext4 /dev/hotspare/data rw,emergency_ro
27 22 0:40 / /var/lib/far rw - nfs4 server:/far rw
28 22 0:41 / /run/credentials/x ro,nosuid - tmpfs tmpfs ro,size=1024k
29 22 0:42 / /tmp rw - tmpfs tmpfs rw
30 22 0:43 / /tmp rw - tmpfs again rw
31 22 0:44 / /variety rw - tmpfs tmpfs rw
32 22 0:45 / /var/lib/docker/overlay2/1/merged rw - overlay overlay rw
33 22 0:46 / /run/user/1000 rw - tmpfs tmpfs rw
34 22 0:47 / /run/credentials/shop.service rw,nosuid - tmpfs none ro,size=1024k
";

    fn parse_mountinfo(text: &str, groups: &BTreeMap<String, String>) -> Vec<Mount> {
        select(hotspare_os::mounts::parse(text.as_bytes()), groups)
    }

    fn unescaped(text: &str) -> String {
        hotspare_os::mounts::unescape(text.as_bytes())
            .display()
            .to_string()
    }

    #[test]
    fn selects_writable_local_mounts() {
        let groups = BTreeMap::from([("/data/shop".to_owned(), "shop".to_owned())]);
        let all = parse_mountinfo(MOUNTINFO, &groups);
        let seen: Vec<_> = all
            .iter()
            .map(|mount| (mount.place.as_str(), mount.read_only))
            .collect();
        assert_eq!(
            seen,
            [
                ("/", false),
                ("/data/shop", true),
                ("/tmp", false),
                ("/var/lib/my shop", true)
            ]
        );
        assert_eq!(
            (all[1].group.as_deref(), all[0].device),
            (Some("shop"), (254, 1))
        );
        assert_eq!(
            (all[2].source.as_str(), all[3].source.as_str()),
            ("again", r"/dev/mapper/a\b")
        );
        assert_eq!(sample(&all[3..], &[])[0].grade, Grade::Bad);
    }

    #[test]
    fn skips_malformed_lines() {
        for malformed in [
            "",
            " - ",
            "1 2 3 - ext4",
            "22 1 x:1 / / rw - ext4 /dev/vda1 rw",
            "22 1 254:1 / /\n - ext4 a b",
            "22 1 254:1 / / rw",
        ] {
            assert_eq!(
                parse_mountinfo(malformed, &BTreeMap::new()),
                [],
                "{malformed:?}"
            );
        }
        assert_eq!(unescaped(r"a\0\04\777\x\040é\"), r"a\0\04\777\x é\");
    }

    #[test]
    fn grades_by_percentage_and_size() {
        let grade = |left: u64, used: u64| {
            fullness("/", (left << 20, used << 20), (0, 0)).map(|finding| finding.grade)
        };
        assert_eq!(
            [
                grade(5, 95),
                grade(4, 96),
                grade(3, 97),
                grade(2, 98),
                grade(0, 100)
            ],
            [
                None,
                Some(Grade::Warn),
                Some(Grade::Warn),
                Some(Grade::Bad),
                Some(Grade::Bad)
            ]
        );
        assert_eq!(grade(40_000, 2_000_000), None, "a large one");
        assert_eq!(grade(4000, 2_000_000), Some(Grade::Warn));
        assert_eq!(
            fullness("/tmp", (0, 100), (0, 100)).unwrap().grade,
            Grade::Warn
        );
        assert_eq!(grade(0, 0), None, "one without a size");
        let files = fullness("/", (1 << 40, 0), (1, 99)).unwrap();
        assert!(
            files.grade == Grade::Bad && files.text.contains("inodes"),
            "{files:?}"
        );
        assert_eq!(fullness("/", (u64::MAX, u64::MAX), (u64::MAX, 0)), None);
    }
}
