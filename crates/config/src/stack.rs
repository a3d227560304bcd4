//! The layers on top of a volume: `luks`, `lvm` and `bind`.

use crate::disks::{mount, mount_point};
use crate::fields::{Spanned, report};
use crate::problem::Problem;
use crate::schema::{RawGroup, RawVolume};
use crate::{Frontend, Mount, Volume, parse_bytes};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// What is stacked on a volume, from the bottom up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stack {
    /// The key of the LUKS container, if the volume is encrypted.
    pub key_file: Option<PathBuf>,
    pub volume_group: Option<String>,
    pub logical_volumes: Vec<LogicalVolume>,
    pub binds: Vec<BindMount>,
}

/// A logical volume with a file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogicalVolume {
    pub name: String,
    pub device: String,
    /// The size in bytes at creation. The default is an equal share of the remaining space.
    pub size: Option<u64>,
    pub mount: Mount,
}

/// A directory of a volume that is also mounted elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindMount {
    pub source: String,
    /// The file system that contains `source`.
    pub parent: Mount,
    pub mount: Mount,
}

impl Stack {
    /// Returns whether there are block devices to activate.
    #[must_use]
    pub fn has_devices(&self) -> bool {
        self.key_file.is_some() || self.volume_group.is_some()
    }
}

impl Volume {
    /// Returns the path of the replicated device on the primary.
    #[must_use]
    pub fn device(&self) -> String {
        format!("/dev/hotspare/{}", self.name)
    }

    /// Returns the device-mapper name of the open LUKS container.
    #[must_use]
    pub fn luks_name(&self) -> String {
        format!("hotspare_{}", self.name)
    }

    /// Returns the device that holds the file system or the LVM physical volume.
    #[must_use]
    pub fn content_device(&self) -> String {
        if self.stack.key_file.is_some() {
            format!("/dev/mapper/{}", self.luks_name())
        } else {
            self.device()
        }
    }

    /// Returns the unit that activates LUKS and LVM, if the volume uses either.
    #[must_use]
    pub fn stack_unit(&self) -> Option<String> {
        self.stack
            .has_devices()
            .then(|| format!("hotspare-volume-stack@{}.service", self.name))
    }

    /// Returns the unit that removes leftovers on a standby, if the volume has a block device.
    #[must_use]
    pub fn cleanup_unit(&self) -> Option<String> {
        (self.frontend != Frontend::Socket)
            .then(|| format!("hotspare-volume-cleanup@{}.service", self.name))
    }

    /// Returns the mount of a file system that is directly on the volume, without LUKS or LVM in between.
    #[must_use]
    pub fn direct_mount(&self) -> Option<&Mount> {
        if self.stack.has_devices() {
            return None;
        }
        self.mount.as_ref()
    }

    /// Returns the mounts of the volume's file systems, without bind mounts.
    pub fn file_systems(&self) -> impl Iterator<Item = &Mount> {
        self.mount.iter().chain(
            self.stack
                .logical_volumes
                .iter()
                .map(|logical| &logical.mount),
        )
    }

    /// Returns all mounts, with the bind mounts last.
    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.file_systems()
            .chain(self.stack.binds.iter().map(|bind| &bind.mount))
    }
}

/// Validates the layers of a volume. `direct` is its own `mount`.
pub fn stack(
    volume: &RawVolume,
    frontend: Frontend,
    direct: Option<&Mount>,
    problems: &mut Vec<Problem>,
) -> Stack {
    let (raw, mut stack) = (&volume.stack, Stack::default());
    if let (Frontend::Socket, Some(layer)) = (
        frontend,
        raw.key_file.as_ref().or(raw.volume_group.as_ref()),
    ) {
        report(
            problems,
            layer.span,
            "`luks` and `lvm` need a block device",
            "remove `frontend \"socket\"`",
        );
    }

    if let Some(group) = &raw.volume_group {
        check_lvm_name(group, problems);
        if let Some(direct) = volume.mounts.first() {
            let help = "move `mount` into the `lvm` block and add lv=\"...\"";
            report(
                problems,
                direct.place.span,
                "a volume with `lvm` cannot be mounted directly",
                help,
            );
        }
        for logical in &raw.logical_volumes {
            let name = logical.name.value.clone();
            check_lvm_name(&logical.name, problems);
            if stack.logical_volumes.iter().any(|other| other.name == name) {
                let help = "use `bind` for further locations";
                report(
                    problems,
                    logical.name.span,
                    format!("logical volume \"{name}\" is mounted twice"),
                    help,
                );
            }
            let size = logical
                .size
                .as_ref()
                .and_then(|size| parse_size(size, problems));
            let device = format!("/dev/{}/{name}", group.value);
            let mount = mount(std::slice::from_ref(&logical.mount), &name, problems);
            stack
                .logical_volumes
                .extend(mount.map(|mount| LogicalVolume {
                    name,
                    device,
                    size,
                    mount,
                }));
        }
        stack.volume_group = Some(group.value.clone());
    }

    let sources: BTreeSet<&Path> = raw
        .binds
        .iter()
        .map(|[source, _]| Path::new(&source.value))
        .collect();
    for [source, target] in &raw.binds {
        let (path, place) = (mount_point(source, problems), mount_point(target, problems));
        let mounts = direct
            .into_iter()
            .chain(stack.logical_volumes.iter().map(|logical| &logical.mount));
        let parent = mounts
            .filter(|mount| Path::new(&path).starts_with(&mount.mount_point))
            .max_by_key(|mount| mount.mount_point.len());
        let Some(parent) = parent.cloned() else {
            let help = "the first argument is a directory below one of the volume's mounts, the second its new location";
            report(
                problems,
                source.span,
                format!("\"{path}\" is not on this volume"),
                help,
            );
            continue;
        };
        // The paths below a directory sort directly after it.
        if sources
            .range(Path::new(&place)..)
            .next()
            .is_some_and(|source| source.starts_with(&place))
        {
            let message = format!("\"{place}\" would hide the source of a bind mount");
            report(
                problems,
                target.span,
                message,
                "choose a mount point outside the source directories",
            );
        }
        let mount = Mount {
            mount_point: place,
            kind: "none".into(),
            options: Some("bind".into()),
        };
        stack.binds.push(BindMount {
            source: path,
            parent,
            mount,
        });
    }

    if let Some(key) = &raw.key_file {
        let (path, help) = (
            Path::new(&key.value),
            "use a local file such as \"/etc/hotspare/data.key\"",
        );
        if !path.is_absolute()
            || !key
                .value
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "/-_.@".contains(c))
        {
            report(
                problems,
                key.span,
                "the key file must be an absolute path of letters, digits and - _ . @",
                help,
            );
        } else if volume
            .mount_points()
            .any(|place| path.starts_with(&place.value))
        {
            report(
                problems,
                key.span,
                "the key file is on the volume that it unlocks",
                help,
            );
        }
        stack.key_file = Some(path.to_owned());
    }
    stack
}

fn parse_size(size: &Spanned<String>, problems: &mut Vec<Problem>) -> Option<u64> {
    let bytes = parse_bytes(&size.value).filter(|bytes| (4 << 20..1 << 60).contains(bytes));
    if bytes.is_none() {
        report(
            problems,
            size.span,
            format!("invalid size \"{}\"", size.value),
            "use at least \"4MiB\", such as \"20GiB\"",
        );
    }
    bytes
}

fn check_lvm_name(name: &Spanned<String>, problems: &mut Vec<Problem>) {
    let text = &name.value;
    let valid = text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "+-_.".contains(c));
    if !valid || !text.starts_with(|c: char| c.is_ascii_alphanumeric()) || text.len() > 60 {
        let help = "use at most 60 letters, digits and + - _ . starting with a letter or digit";
        report(
            problems,
            name.span,
            format!("\"{text}\" is not a valid LVM name"),
            help,
        );
    }
}

/// Rejects volume groups whose directories in /dev would collide.
pub fn check_volume_groups(groups: &[RawGroup], problems: &mut Vec<Problem>) {
    let mut taken = vec!["hotspare", "mapper", "disk"];
    for name in groups
        .iter()
        .flat_map(|group| &group.volumes)
        .filter_map(|volume| volume.stack.volume_group.as_ref())
    {
        if taken.contains(&name.value.as_str()) {
            let message = format!("volume group name \"{}\" is already in use", name.value);
            report(
                problems,
                name.span,
                message,
                "give each volume group its own name",
            );
        }
        taken.push(&name.value);
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    const EXAMPLE: &str = include_str!("../tests/volume-stack.kdl");

    #[test]
    fn layers_start_from_the_bottom() {
        let config = Config::parse("stack.kdl", EXAMPLE).unwrap();
        let (group, volume) = config.volume("data").unwrap();
        let units = "hotspare-volume@data.service hotspare-volume-stack@data.service srv-db.mount srv-files.mount var-www.mount";
        assert_eq!(group.storage_units().join(" "), units);
        assert_eq!(volume.stack.logical_volumes[0].size, Some(20 << 30));
        assert_eq!(volume.stack.binds[0].parent.mount_point, "/srv/files");
    }

    #[test]
    fn invalid_stacks_are_rejected() {
        for (from, to, error) in [
            ("/etc/hotspare/data.key", "data.key", "absolute path"),
            ("/etc/hotspare/data.key", "/srv/db/key", "that it unlocks"),
            (
                " key-file=\"/etc/hotspare/data.key\"",
                "",
                "requires `key-file`",
            ),
            (
                "luks key",
                "frontend \"socket\"; luks key",
                "need a block device",
            ),
            (
                "luks key",
                "mount \"/srv/x\" type=\"ext4\"; luks key",
                "mounted directly",
            ),
            ("lvm \"shop\"", "lvm \"--all\"", "valid LVM name"),
            ("lvm \"shop\"", "lvm \"mapper\"", "already in use"),
            ("lv=\"files\"", "lv=\"db\"", "mounted twice"),
            (" lv=\"files\"", "", "requires `lv`"),
            ("20GiB", "large", "invalid size"),
            ("/srv/files/www", "/srv/files2", "not on this volume"),
            ("/srv/files/www", "/srv/files/../x", "not a valid"),
            ("/var/www", "/srv", "would hide"),
            ("/var/www", "/srv/db", "already in use"),
        ] {
            let problems = Config::parse("stack.kdl", &EXAMPLE.replace(from, to))
                .unwrap_err()
                .problems;
            assert!(
                format!("{problems:?}").contains(error),
                "{to}: {problems:?}"
            );
        }
    }
}
