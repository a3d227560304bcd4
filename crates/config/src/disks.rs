//! Validation of shared disks, the heartbeat disk and mounts.

use crate::fields::{Spanned, reject_in_lock, report};
use crate::problem::{Problem, suggest};
use crate::schema::{RawConfig, RawGroup, RawMount};
use crate::{Group, SharedDisk};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A file system that is mounted on the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    pub mount_point: String,
    pub kind: String,
    pub options: Option<String>,
}

impl Mount {
    /// Returns the name of the mount unit.
    #[must_use]
    pub fn unit(&self) -> String {
        unit_of_path(&self.mount_point, "mount")
    }
}

/// Returns the unit name for `path`, escaped like `systemd-escape --path`.
#[must_use]
pub fn unit_of_path(path: &str, kind: &str) -> String {
    let escape = |(n, byte): (usize, u8)| match byte {
        b'/' => "-".to_owned(),
        b'.' if n == 0 => "\\x2e".to_owned(),
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'.' | b':' => {
            char::from(byte).to_string()
        }
        other => format!("\\x{other:02x}"),
    };
    let escaped: String = path
        .trim_start_matches('/')
        .bytes()
        .enumerate()
        .map(escape)
        .collect();
    format!("{escaped}.{kind}")
}

pub fn shared(raw: &[RawGroup], groups: &mut [Group], problems: &mut Vec<Problem>) {
    let backings = raw
        .iter()
        .flat_map(|group| &group.volumes)
        .flat_map(|volume| &volume.backings);
    let mut taken: Vec<&str> = backings
        .map(|backing| backing.path.value.as_str())
        .collect();

    for (raw, group) in raw.iter().zip(groups) {
        for disk in &raw.shared {
            let (path, span) = (disk.device.value.as_str(), disk.device.span);
            let device = path.starts_with("/dev/")
                && !path.contains(|c: char| c.is_whitespace() || c.is_control());
            if !device {
                let help = "use the persistent name of a whole disk that all candidates see: \"/dev/disk/by-id/wwn-0x600140500000001\"";
                report(
                    problems,
                    span,
                    format!("\"{path}\" is not a valid disk path"),
                    help,
                );
            }
            if taken.contains(&path) {
                let help = "a shared disk belongs to one group and cannot also back a volume";
                report(
                    problems,
                    span,
                    format!("\"{path}\" is already in use"),
                    help,
                );
            }
            if group.is_lock() {
                reject_in_lock(problems, span, &group.name, "a shared disk");
            }
            taken.push(path);

            let mount = mount(&disk.mounts, &format!("disk \"{path}\""), problems);
            group.shared.push(SharedDisk {
                device: PathBuf::from(path),
                mount,
            });
        }
    }
}

/// Validates the optional heartbeat disk.
pub fn heartbeat_disk(raw: &RawConfig, problems: &mut Vec<Problem>) -> Option<PathBuf> {
    let disk = raw.heartbeat.disks.first()?;
    if let [_, second, ..] = raw.heartbeat.disks.as_slice() {
        report(
            problems,
            second.span,
            "more than one heartbeat disk",
            "keep only one `disk` line",
        );
    }

    let path = disk.value.as_str();
    if !path.starts_with('/') || path.contains(|c: char| c.is_whitespace() || c.is_control()) {
        let help = "use the persistent name of a disk of at least 1 MiB that all nodes see: \"/dev/disk/by-id/wwn-0x600140500000001\"";
        report(
            problems,
            disk.span,
            format!("\"{path}\" is not a valid disk path"),
            help,
        );
    }

    let unit = crate::unit_of_path(path, "device");
    if unit.len() > crate::limits::UNIT {
        let message = format!(
            "the device unit name for this disk is too long ({} characters)",
            unit.len()
        );
        report(
            problems,
            disk.span,
            message,
            "use another of its names under /dev/disk, with fewer dashes",
        );
    }

    let data = raw.groups.iter().flat_map(|group| {
        let backings = group
            .volumes
            .iter()
            .flat_map(|volume| &volume.backings)
            .map(|backing| &backing.path);
        backings.chain(group.shared.iter().map(|disk| &disk.device))
    });
    if data.into_iter().any(|other| other.value == path) {
        report(
            problems,
            disk.span,
            format!("\"{path}\" is already used for data"),
            "use a dedicated disk for heartbeats",
        );
    }
    Some(PathBuf::from(path))
}

/// Rejects two file systems with the same mount point on one node.
pub fn check_mount_points(groups: &[RawGroup], problems: &mut Vec<Problem>) {
    fn place(of: &Spanned<String>) -> &str {
        of.value.trim_end_matches('/')
    }
    let share_a_node = |one: &RawGroup, other: &RawGroup| {
        let mut nodes = one.candidates.iter();
        nodes.any(|node| {
            other
                .candidates
                .iter()
                .any(|candidate| candidate.value == node.value)
        })
    };
    let mut seen: BTreeMap<&str, Vec<&RawGroup>> = BTreeMap::new();
    for group in groups {
        // Additional mounts of the same volume or disk have already been reported.
        let of_volumes = group
            .volumes
            .iter()
            .flat_map(|volume| volume.mount_points());
        for mount in of_volumes.chain(
            group
                .shared
                .iter()
                .filter_map(|disk| disk.mounts.first())
                .map(|mount| &mount.place),
        ) {
            let users = seen.entry(place(mount)).or_default();
            if users.iter().any(|other| share_a_node(group, other)) {
                let message = format!("mount point \"{}\" is already in use", mount.value);
                report(
                    problems,
                    mount.span,
                    message,
                    "give each file system its own mount point",
                );
            }
            users.push(group);
        }
    }
}

/// Single-host file systems that are known to recover after a power failure.
const FILE_SYSTEMS: [&str; 3] = ["ext4", "xfs", "btrfs"];

/// Validates and normalises the path of a mount point.
pub fn mount_point(raw: &Spanned<String>, problems: &mut Vec<Problem>) -> String {
    let place = raw.value.trim_end_matches('/').to_owned();
    let mut parts = place.split('/').skip(1);
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let plain = |part: &str| !matches!(part, "" | "." | "..") && part.chars().all(fits);
    let first = parts.next().unwrap_or_default();
    if !place.starts_with('/') || !plain(first) || !parts.all(plain) {
        let help = "use an absolute path made of letters, digits and - _ . such as \"/srv/data\"";
        report(
            problems,
            raw.span,
            format!("\"{}\" is not a valid mount point", raw.value),
            help,
        );
    } else if crate::locations::is_system_directory(place.as_ref()) {
        let help = "use a data directory such as \"/srv/data\" or \"/var/lib/postgresql\"";
        report(
            problems,
            raw.span,
            format!("cannot mount on the system directory \"{place}\""),
            help,
        );
    }
    let unit = crate::unit_of_path(&place, "mount");
    if unit.len() > crate::limits::UNIT {
        let help = "use a shorter path or fewer dashes; systemd escapes each dash as \\x2d";
        let message = format!(
            "the mount unit name for this directory is too long ({} characters)",
            unit.len()
        );
        report(problems, raw.span, message, help);
    }
    place
}

/// Validates the `mount` of a volume or shared disk. `owner` names it in errors.
pub fn mount(mounts: &[RawMount], owner: &str, problems: &mut Vec<Problem>) -> Option<Mount> {
    let raw = mounts.first()?;
    if let [_, second, ..] = mounts {
        let message = format!("{owner} is mounted twice");
        report(
            problems,
            second.place.span,
            message,
            "keep one `mount`, and use bind mounts for other locations",
        );
    }

    let place = mount_point(&raw.place, problems);
    let kind = raw.kind.as_ref();
    match kind {
        None => {
            let help = "add the type: type=\"ext4\"";
            report(
                problems,
                raw.place.span,
                "`mount` has no file system type",
                help,
            );
        }
        Some(kind) if !FILE_SYSTEMS.contains(&kind.value.as_str()) => {
            let message = format!("unsupported file system \"{}\"", kind.value);
            report(
                problems,
                kind.span,
                message,
                suggest(&kind.value, &FILE_SYSTEMS),
            );
        }
        Some(_) => {}
    }

    let options = raw.options.as_ref().filter(|options| {
        let odd = options.value.is_empty()
            || options
                .value
                .contains(|c: char| c.is_whitespace() || c.is_control());
        if odd {
            report(
                problems,
                options.span,
                "invalid mount options",
                "use a comma-separated list as in mount(8): \"noatime,discard\"",
            );
        }
        !odd
    });
    let options = options.map(|options| options.value.clone());
    Some(Mount {
        mount_point: place,
        kind: kind.map_or_else(|| "ext4".into(), |kind| kind.value.clone()),
        options,
    })
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn groups_on_different_nodes_can_use_the_same_mount_point() {
        let text = include_str!("../../../kdl-examples/shared-disk.kdl");
        let more = r#"group "other" { candidates "CANDIDATE"; shared "/dev/sdx" { mount "/srv/files" type="ext4"; }; unit "other.service"; }"#;
        let with = |candidate| {
            Config::parse(
                "two.kdl",
                &format!("{text}\n{}", more.replace("CANDIDATE", candidate)),
            )
        };
        assert!(with("witness").is_ok());
        assert_eq!(with("beta").unwrap_err().problems.len(), 1);
    }
}
