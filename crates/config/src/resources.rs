//! Names what only one node may use at a time, and finds what a new configuration moves between groups.

use crate::addresses::is_link_local;
use crate::parts::can_wait;
use crate::{Config, Group};
use hotspare_core::resources::{ResourceId, ResourceSet};
use std::collections::BTreeMap;

/// A resource that belongs to different groups in two configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovedResource {
    pub name: String,
    pub from: String,
    pub to: String,
    /// Both groups need a new lease term, because they cannot drop or add it while they run.
    pub restarts_groups: bool,
}

impl std::fmt::Display for MovedResource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} moves from group {} to group {}",
            self.name, self.from, self.to
        )
    }
}

impl Group {
    /// Returns the names of the group's resources, which validation keeps distinct from those of other groups. Their
    /// hashes are stored and sent to other nodes, so the spelling must not change.
    pub fn resource_names(&self) -> impl Iterator<Item = String> {
        let addresses = self.addresses.iter().map(|address| match address.net.ip() {
            ip if is_link_local(ip) => format!("{ip}%{}", address.interface),
            ip => ip.to_string(),
        });
        let disks = self
            .shared
            .iter()
            .map(|disk| disk.device.display().to_string());
        self.units
            .iter()
            .cloned()
            .chain(addresses)
            .chain(disks)
            .chain(self.replicated_resource_names())
    }

    /// Returns the names of the resources that the group's in-sync set describes.
    pub fn replicated_resource_names(&self) -> impl Iterator<Item = String> {
        let volumes = self
            .volumes
            .iter()
            .map(|volume| format!("volume {}", volume.name));
        volumes.chain(self.replica.iter().map(|replica| replica.unit.clone()))
    }

    /// Returns the resources that the group's lease protects.
    #[must_use]
    pub fn resources(&self) -> ResourceSet {
        self.resource_names()
            .map(|name| ResourceId::from_name(&name))
            .collect()
    }
}

impl Config {
    /// Returns the resources that have another group in `after`.
    #[must_use]
    pub fn moved_resources(&self, after: &Config) -> Vec<MovedResource> {
        let before: BTreeMap<String, &String> = self.resource_groups().collect();
        let moved = after.resource_groups().filter_map(|(name, to)| {
            let from = before.get(&name).copied().filter(|from| *from != to)?;
            let source = self.group(from)?;
            let is_unit = source.units.contains(&name) && can_wait(&name);
            let mut addresses = source.addresses.iter();
            let is_address = addresses.any(|it| it.net.ip().to_string() == name);
            Some(MovedResource {
                restarts_groups: !is_unit && !is_address,
                name,
                from: from.clone(),
                to: to.clone(),
            })
        });
        moved.collect()
    }

    fn resource_groups(&self) -> impl Iterator<Item = (String, &String)> {
        self.groups
            .iter()
            .flat_map(|group| group.resource_names().map(move |name| (name, &group.name)))
    }
}
