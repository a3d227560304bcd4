//! Names the parts of a group that an edit can add. A node holds an addition back until it is safe.

use crate::{Address, BindMount, Config, Group, Probe, ProbeKind, Volume, digest};
use std::collections::BTreeSet;

/// The names of parts, which nodes store. A unit has its own name, and every other name contains a space.
pub type Parts = BTreeSet<String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartKind {
    Unit,
    Probe,
    /// A volume, a bind mount or an address.
    Resource,
}

impl PartKind {
    #[must_use]
    pub fn of(part: &str) -> Self {
        match part.split_once(' ') {
            None => Self::Unit,
            Some(("probe", _)) => Self::Probe,
            Some(_) => Self::Resource,
        }
    }
}

/// Returns the units among `parts`.
pub fn units(parts: &Parts) -> impl Iterator<Item = &String> {
    parts.iter().filter(|it| PartKind::of(it) == PartKind::Unit)
}

const PUBLIC_STATE: &str = "/var/lib/";
const PRIVATE_STATE: &str = "/var/lib/private/";

/// Returns the path that a state directory gets when `DynamicUser=` is turned on or off. `path` may be below the root
/// of a volume.
#[must_use]
pub fn other_state_directory(path: &str) -> Option<String> {
    if let Some((root, name)) = path.rsplit_once(PRIVATE_STATE) {
        return Some(format!("{root}{PUBLIC_STATE}{name}"));
    }
    let (root, name) = path.rsplit_once(PUBLIC_STATE)?;
    Some(format!("{root}{PRIVATE_STATE}{name}"))
}

impl Volume {
    #[must_use]
    pub fn part(&self) -> String {
        format!("volume {}", self.name)
    }
}

impl BindMount {
    /// Returns its name, which does not depend on `DynamicUser=`.
    #[must_use]
    pub fn part(&self) -> String {
        let path = &self.mount.mount_point;
        format!("bind {}", path.replacen(PRIVATE_STATE, PUBLIC_STATE, 1))
    }
}

impl Address {
    #[must_use]
    pub fn part(&self) -> String {
        format!("address {}", self.net.ip())
    }
}

impl Probe {
    #[must_use]
    pub fn part(&self) -> String {
        // Nodes have stored the digests of this spelling.
        let spelling = match &self.kind {
            ProbeKind::Ping(address) => format!("Ping({address})"),
            ProbeKind::Http(url) => format!("Http({url:?})"),
            ProbeKind::Tcp(address) => format!("Tcp({address})"),
            ProbeKind::Exec(words) => format!("Exec({words:?})"),
        };
        format!("probe {:x}", digest(spelling.as_bytes()))
    }
}

/// Returns whether `part` can be held back. A target cannot, because it may have members that already run.
#[must_use]
pub fn can_wait(part: &str) -> bool {
    !part.ends_with(".target")
}

impl Config {
    /// Returns the units and addresses among `parts` that another group than `group` has.
    #[must_use]
    pub fn owned_elsewhere(&self, group: &str, parts: &Parts) -> Parts {
        let others = self.groups.iter().filter(|it| it.name != group);
        let owned = others.flat_map(|it| {
            let addresses = it.addresses.iter().map(Address::part);
            addresses.chain(it.units.iter().cloned())
        });
        owned.filter(|it| parts.contains(it)).collect()
    }
}

impl Group {
    /// Returns the volumes that `after` no longer has.
    pub fn volumes_missing_in<'a>(&'a self, after: &'a Group) -> impl Iterator<Item = &'a Volume> {
        let is_missing = |old: &&Volume| after.volumes.iter().all(|new| new.name != old.name);
        self.volumes.iter().filter(is_missing)
    }

    pub fn binds(&self) -> impl Iterator<Item = &BindMount> {
        self.volumes.iter().flat_map(|it| &it.stack.binds)
    }

    /// Returns its volumes and bind mounts.
    #[must_use]
    pub fn storage_parts(&self) -> Parts {
        let volumes = self.volumes.iter().map(Volume::part);
        volumes.chain(self.binds().map(BindMount::part)).collect()
    }

    /// Returns its storage, listed units, addresses and probes.
    #[must_use]
    pub fn parts(&self) -> Parts {
        let mut parts = self.storage_parts();
        parts.extend(self.units.iter().filter(|it| can_wait(it)).cloned());
        parts.extend(self.addresses.iter().map(Address::part));
        parts.extend(self.probes.iter().map(Probe::part));
        parts
    }

    /// Returns the group as it runs while the parts in `held_back` wait, which may include implicit members.
    #[must_use]
    pub fn without(&self, held_back: &Parts) -> Group {
        let mut group = self.clone();
        group.volumes.retain(|it| !held_back.contains(&it.part()));
        for volume in &mut group.volumes {
            let binds = &mut volume.stack.binds;
            binds.retain(|it| !held_back.contains(&it.part()));
        }
        group.units.retain(|it| !held_back.contains(it));
        group.addresses.retain(|it| !held_back.contains(&it.part()));
        group.probes.retain(|it| !held_back.contains(&it.part()));
        group.held_back.extend(held_back.iter().cloned());
        group
    }
}
