//! File systems that are full, or that the kernel has made read-only.

use super::{bad, finding};
use hotspare_daemon::shell_quote;
use hotspare_local::health::{Finding, Grade};
use nix::sys::statvfs::statvfs;
use std::collections::BTreeMap;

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

/// A line of /proc/self/mountinfo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    pub place: String,
    /// The major and minor device number.
    pub device: (u32, u32),
    pub source: String,
    kind: String,
    /// The mount is read-write.
    writable: bool,
    /// The file system itself is read-only or shut down.
    read_only: bool,
    /// The group that owns the mount, if any.
    pub group: Option<String>,
}

/// Returns the mounts to monitor. `groups` maps mount points to their groups.
pub fn mounts(groups: &BTreeMap<String, String>) -> Vec<Mount> {
    let text = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    parse_mountinfo(&String::from_utf8_lossy(&text), groups)
}

fn parse_mountinfo(text: &str, groups: &BTreeMap<String, String>) -> Vec<Mount> {
    // A later mount hides an earlier one at the same path.
    let mut seen: BTreeMap<String, Mount> = BTreeMap::new();
    for mut mount in text.lines().filter_map(line) {
        mount.group = groups.get(&mount.place).cloned();
        seen.insert(mount.place.clone(), mount);
    }
    let below = |place: &str, directory: &str| {
        place
            .strip_prefix(directory)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let matters = |mount: &Mount| {
        let written = MONITORED
            .iter()
            .any(|directory| below(&mount.place, directory))
            && mount.kind != "overlay";
        mount.writable
            && !IGNORED
                .iter()
                .any(|directory| below(&mount.place, directory))
            && LOCAL.contains(&mount.kind.as_str())
            && (mount.place == "/" || written || mount.group.is_some())
    };
    seen.into_values().filter(matters).collect()
}

/// `36 35 98:0 /in/it /where rw,noatime master:1 - ext4 /dev/sda1 rw,errors=remount-ro`
fn line(line: &str) -> Option<Mount> {
    let (mount, system) = line.split_once(" - ")?;
    let (mount, system): (Vec<&str>, Vec<&str>) =
        (mount.split(' ').collect(), system.split(' ').collect());
    let (major, minor) = mount.get(2)?.split_once(':')?;
    let options = |text: &str, word: &str| text.split(',').any(|option| option == word);
    let state = system.get(2)?;
    Some(Mount {
        place: unescaped(mount.get(4)?),
        device: (major.parse().ok()?, minor.parse().ok()?),
        source: unescaped(system.get(1)?),
        kind: (*system.first()?).to_owned(),
        writable: options(mount.get(5)?, "rw"),
        read_only: options(state, "ro")
            || options(state, "emergency_ro")
            || options(state, "shutdown"),
        group: None,
    })
}

/// Decodes the octal escapes of mountinfo, such as `\040` for a space.
fn unescaped(text: &str) -> String {
    let mut parts = text.split('\\');
    let mut out = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part
            .get(..3)
            .and_then(|digits| u8::from_str_radix(digits, 8).ok())
        {
            Some(byte) => out.extend([&[byte], &part.as_bytes()[3..]].concat()),
            None => out.extend([b"\\", part.as_bytes()].concat()),
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

pub fn sample(mounts: &[Mount]) -> Vec<Finding> {
    let evaluate = |mount: &Mount| {
        let place = &mount.place;
        if mount.read_only && mount.kind != "overlay" {
            let next = format!(
                "check `journalctl -k -g 'error|remount'`, then unmount it and run `fsck {}`",
                shell_quote(&mount.source)
            );
            let text = "remounted read-only by the kernel".into();
            return Some(Finding {
                group: mount.group.clone(),
                ..bad(place, text, &next)
            });
        }
        let found = statvfs(place.as_str()).ok()?;
        let used = found.blocks().saturating_sub(found.blocks_free());
        let unit = found.fragment_size();
        let space = (
            found.blocks_available().saturating_mul(unit),
            used.saturating_mul(unit),
        );
        let files = (
            found.files_available(),
            found.files().saturating_sub(found.files_free()),
        );
        Some(Finding {
            group: mount.group.clone(),
            ..fullness(place, space, files)?
        })
    };
    mounts.iter().filter_map(evaluate).collect()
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
        Some(finding(grade(full, space.0)?, place, text, &next))
    });
    let next = format!("remove some files; see `du -x --inodes {word} | sort -n | tail`");
    let of_files = full(files).and_then(|full| {
        let text = format!("{full} % of inodes in use");
        Some(finding(grade(full, 0)?, place, text, &next))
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
";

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
        assert_eq!(sample(&all[3..])[0].grade, Grade::Bad);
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
