//! Says on which disk a path is stored.

use crate::host::Host;
use crate::tree::{self, without_private};
use hotspare_config::{Config, Group, Mount};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

/// A directory on a disk, written as `DISK:PATH`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// `VOLUME`, `VOLUME/LOGICAL-VOLUME`, or the device of a shared disk.
    pub disk: String,
    /// The path within its file system, which is empty for the root.
    pub path: String,
}

impl Location {
    pub fn parse(text: &str) -> Option<Location> {
        // The device of a shared disk can contain colons.
        let (disk, path) = match text.find(":/") {
            Some(end) => (&text[..end], &text[end + 1..]),
            None => (text.strip_suffix(':')?, ""),
        };
        Some(Location {
            disk: disk.to_owned(),
            path: path.to_owned(),
        })
    }

    /// Returns the volume or shared disk, without any logical volume.
    pub fn volume(&self) -> &str {
        match self.disk.split_once('/') {
            Some((volume, _)) if !volume.is_empty() => volume,
            _ => &self.disk,
        }
    }

    pub fn is_same(&self, other: &Location) -> bool {
        self.disk == other.disk && without_private(&self.path) == without_private(&other.path)
    }

    pub fn describe(&self) -> String {
        let path = if self.path.is_empty() {
            "/"
        } else {
            &self.path
        };
        format!("{path} on the volume {}", self.disk)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.disk, self.path)
    }
}

/// The part of a group that provides a directory.
#[derive(Clone, Debug)]
pub struct Part {
    pub group: String,
    pub name: String,
}

impl Part {
    fn new(group: &Group, name: String) -> Part {
        let group = group.name.clone();
        Part { group, name }
    }

    pub fn is_established(&self, host: &dyn Host) -> bool {
        host.established(&self.group).contains(&self.name)
    }
}

/// A mount point or state directory.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    pub path: String,
    pub location: Location,
    /// The services that use it.
    pub units: Vec<String>,
    /// The backing device on this node, which identifies a renamed volume.
    pub device: String,
    /// What must be established before the data is there.
    pub part: Option<Part>,
}

/// The entries by path. /var/lib/NAME and /var/lib/private/NAME are one directory.
#[derive(Clone, Debug, Default)]
pub struct Table {
    entries: BTreeMap<String, Entry>,
}

impl Table {
    /// Returns the mounts that `config` gives to `node`.
    pub fn of(config: &Config, node: &str) -> Table {
        let mut table = Table::default();
        for group in config.groups_of(node) {
            table.insert_file_systems(group, node);
            for bind in group.binds() {
                let Some(source) = table.locate(&normalize(&bind.source)) else {
                    continue;
                };
                table.insert(Entry {
                    path: normalize(&bind.mount.mount_point),
                    part: Some(Part::new(group, bind.part())),
                    ..source
                });
            }
        }
        table
    }

    fn insert_file_systems(&mut self, group: &Group, node: &str) {
        let mut insert = |mount: &Mount, disk: String, device: &Path, part: Option<Part>| {
            self.insert(Entry {
                path: normalize(&mount.mount_point),
                location: Location {
                    disk,
                    path: String::new(),
                },
                units: Vec::new(),
                device: device.display().to_string(),
                part,
            });
        };
        for volume in &group.volumes {
            let device = volume
                .backings
                .get(node)
                .map_or(Path::new(""), |it| &it.path);
            if let Some(mount) = &volume.mount {
                insert(
                    mount,
                    volume.name.clone(),
                    device,
                    Some(Part::new(group, volume.part())),
                );
            }
            for logical in &volume.stack.logical_volumes {
                let disk = format!("{}/{}", volume.name, logical.name);
                insert(
                    &logical.mount,
                    disk,
                    device,
                    Some(Part::new(group, volume.part())),
                );
            }
        }
        for disk in &group.shared {
            if let Some(mount) = &disk.mount {
                insert(mount, disk.device.display().to_string(), &disk.device, None);
            }
        }
    }

    pub fn insert(&mut self, entry: Entry) {
        self.entries.insert(without_private(&entry.path), entry);
    }

    pub fn get(&self, path: &str) -> Option<&Entry> {
        self.entries.get(&without_private(path))
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    pub fn entries_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.entries.values_mut()
    }

    /// Returns an entry for `path`, unless it is on the local disk.
    pub fn locate(&self, path: &str) -> Option<Entry> {
        let key = without_private(path);
        let mut prefixes = Path::new(&key).ancestors().filter_map(Path::to_str);
        let (prefix, entry) = prefixes.find_map(|prefix| self.entries.get_key_value(prefix))?;
        // The rest keeps the name that the caller uses.
        let rest = path
            .strip_prefix(&entry.path)
            .unwrap_or(&key[prefix.len()..]);
        let mut entry = entry.clone();
        entry.location.path += rest;
        entry.path = path.to_owned();
        Some(entry)
    }
}

pub fn is_within(path: &str, tree: &str) -> bool {
    tree::is_within(&without_private(path), &without_private(tree))
}

fn normalize(path: &str) -> String {
    tree::normalize(Path::new(path)).display().to_string()
}

/// Returns the device of each volume and shared disk that `config` gives to `node`.
pub fn devices(config: &Config, node: &str) -> BTreeMap<String, String> {
    let mut devices = BTreeMap::new();
    for group in config.groups_of(node) {
        for volume in &group.volumes {
            let backing = volume.backings.get(node);
            devices.extend(backing.map(|it| (volume.name.clone(), it.path.display().to_string())));
        }
        for disk in &group.shared {
            let device = disk.device.display().to_string();
            devices.insert(device.clone(), device);
        }
    }
    devices
}
