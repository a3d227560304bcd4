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

/// The part of a converging group that provides a directory.
#[derive(Clone, Debug)]
pub struct Part {
    pub group: String,
    pub name: String,
}

impl Part {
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

#[derive(Clone, Debug, Default)]
pub struct Table {
    entries: BTreeMap<String, Entry>,
    /// /var/lib/NAME and /var/lib/private/NAME are one directory.
    merges_private: bool,
}

impl Table {
    pub fn new(merges_private: bool) -> Table {
        Table {
            merges_private,
            ..Table::default()
        }
    }

    /// Returns the mounts that `config` gives to `node`.
    pub fn of(config: &Config, node: &str, merges_private: bool) -> Table {
        let mut table = Table::new(merges_private);
        for group in config.groups_of(node) {
            table.insert_file_systems(group, node);
            for bind in group.binds() {
                let Some(source) = table.locate(&normalize(&bind.source)) else {
                    continue;
                };
                table.insert(Entry {
                    path: normalize(&bind.mount.mount_point),
                    part: part(group, bind.part()),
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
                    part(group, volume.part()),
                );
            }
            for logical in &volume.stack.logical_volumes {
                let disk = format!("{}/{}", volume.name, logical.name);
                insert(&logical.mount, disk, device, part(group, volume.part()));
            }
        }
        for disk in &group.shared {
            if let Some(mount) = &disk.mount {
                insert(mount, disk.device.display().to_string(), &disk.device, None);
            }
        }
    }

    /// Returns the form in which paths are compared.
    pub fn key(&self, path: &str) -> String {
        if self.merges_private {
            without_private(path)
        } else {
            path.to_owned()
        }
    }

    pub fn is_within(&self, path: &str, tree: &str) -> bool {
        tree::is_within(&self.key(path), &self.key(tree))
    }

    pub fn is_same(&self, first: &Location, second: &Location) -> bool {
        first.disk == second.disk && self.key(&first.path) == self.key(&second.path)
    }

    pub fn insert(&mut self, entry: Entry) {
        self.entries.insert(self.key(&entry.path), entry);
    }

    pub fn get(&self, path: &str) -> Option<&Entry> {
        self.entries.get(&self.key(path))
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    pub fn entries_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.entries.values_mut()
    }

    /// Returns an entry for `path`, unless it is on the local disk.
    pub fn locate(&self, path: &str) -> Option<Entry> {
        let key = self.key(path);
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

fn part(group: &Group, name: String) -> Option<Part> {
    Some(Part {
        group: group.name.clone(),
        name,
    })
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
