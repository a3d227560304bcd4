//! The volume that a step operates on, and the persistent markers of unfinished commands.

use crate::directories::data_directories;
use hotspare_checks::locations::resolve;
use hotspare_config::{BackingConfig, Config, Group, Mount, Volume};
use hotspare_core::NodeId;
use hotspare_daemon::identity;
use hotspare_local_node::edit::parse;
use hotspare_local_node::node;
use hotspare_os::paths::{VOLUMES, VOLUMES_RUNTIME};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files};
use hotspare_remote_protocol::volume::{DiskIdentity, MigrationRole};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// A volume with its group, as configured for this node.
pub struct LocalVolume {
    pub group: Group,
    pub volume: Volume,
    /// The disk that the plan found.
    pub planned: Option<DiskIdentity>,
    config: Config,
    pub node: String,
    text: String,
}

/// A directory of the service that moves to or from the volume.
pub struct DataDirectory<'a> {
    pub path: &'a str,
    /// Its path from the root of the volume. It is empty for the root itself.
    pub on_volume: &'a str,
    index: usize,
}

impl DataDirectory<'_> {
    /// Returns the name under which a fact about this directory is remembered.
    pub fn key(&self, fact: &str) -> String {
        if self.index == 0 {
            fact.into()
        } else {
            format!("{fact}-{}", self.index)
        }
    }
}

/// Records an unfinished migration of `directory`, which has one line for each data directory.
#[derive(Serialize, Deserialize)]
pub struct MigrationMarker {
    pub role: MigrationRole,
    directory: String,
    backing: String,
    /// The UUID of the file system that was created for the copy. Only this, and not the path, permits its reuse.
    #[serde(default)]
    pub uuids: Vec<String>,
    /// The digest of that file system's superblock, which changes if anything else mounts it and writes to it.
    pub head: Option<u64>,
    /// The digest of the directory at the last pass.
    pub digest: Option<u64>,
    /// The same for the directories after the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_digests: Vec<u64>,
}

impl LocalVolume {
    pub fn new(text: &str, name: &str, planned: Option<DiskIdentity>) -> Result<LocalVolume> {
        let config = parse(text)?;
        let node = identity::this_node(&config, None)?.name.clone();
        let (group, volume) = config
            .volume(name)
            .ok_or_else(|| failure!(No, "there is no volume \"{name}\""))?;
        Ok(LocalVolume {
            group: group.clone(),
            volume: volume.clone(),
            planned,
            config,
            node,
            text: text.into(),
        })
    }

    pub fn node_id(&self) -> NodeId {
        NodeId::from_name(&self.node)
    }

    pub fn place(&self) -> Result<&BackingConfig> {
        let place = self.volume.backings.get(&self.node);
        place.ok_or_else(|| failure!(No, "this node has no replica of {}", self.volume.name))
    }

    pub fn backing(&self) -> Result<&str> {
        Ok(self
            .place()?
            .path
            .to_str()
            .expect("the configuration is UTF-8"))
    }

    pub fn mount_points(&self) -> Vec<&str> {
        hotspare_units::mounts::all(&self.group)
            .map(|mount| mount.mount_point.as_str())
            .collect()
    }

    /// Returns the mount point of the group that `path` is below, following symbolic links.
    pub fn mount_containing(&self, path: &str) -> Option<&str> {
        let real = resolve(Path::new(path))?;
        self.mount_points()
            .into_iter()
            .find(|mount| real.starts_with(mount))
    }

    /// Returns the name of the volume with this id, unless it is this volume.
    pub fn other_volume(&self, id: u64) -> Option<&str> {
        let found = self
            .config
            .volumes()
            .find(|(_, volume)| volume.id == id && id != self.volume.id);
        found.map(|(_, volume)| volume.name.as_str())
    }

    /// Returns the file system that is directly on the volume.
    pub fn mount(&self) -> Result<&Mount> {
        self.volume
            .direct_mount()
            .ok_or_else(|| failure!(No, "volume {} is not a plain file system", self.volume.name))
    }

    pub fn directories(&self) -> Result<Vec<DataDirectory<'_>>> {
        let root = &self.mount()?.mount_point;
        let paths = data_directories(&self.volume).into_iter().enumerate();
        Ok(paths
            .map(|(index, path)| DataDirectory {
                path,
                on_volume: if path == root { "" } else { path },
                index,
            })
            .collect())
    }

    /// Checks whether this node's own configuration has the volume.
    pub fn is_configured(&self) -> bool {
        node::config().is_some_and(|config| config.volume(&self.volume.name).is_some())
    }

    /// Returns the backing in this node's own configuration.
    pub fn active_backing(&self) -> Option<String> {
        let config = node::config()?;
        let (_, volume) = config.volume(&self.volume.name)?;
        Some(volume.backings.get(&self.node)?.path.display().to_string())
    }

    pub fn runtime_path(&self, extension: &str) -> String {
        format!("{VOLUMES_RUNTIME}/{}.{extension}", self.volume.name)
    }

    /// Stores a fact for a later step, until the next boot.
    pub fn remember(&self, name: &str, value: &impl Serialize) -> Result {
        let path = self.runtime_path(name);
        let bytes = serde_json::to_vec(value).expect("serialization cannot fail");
        fs::write(&path, bytes).writing(&path)
    }

    pub fn recall<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        files::read_json(self.runtime_path(name)).ok()
    }

    /// Excludes other steps on this volume, such as one left over from an interrupted command.
    pub fn lock(&self) -> Result<File> {
        let path = self.runtime_path("lock");
        let file = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(VOLUMES_RUNTIME)
            .and_then(|()| File::create(&path))
            .cannot(Exit::CantCreate, "create", &path)?;
        file.try_lock().map_err(|_| {
            failure!(
                No,
                "another command is working on volume {}",
                self.volume.name
            )
        })?;
        Ok(file)
    }

    /// Makes a replica daemon that starts from now on wait until the returned file is closed.
    pub fn hold_replica(&self) -> Result<File> {
        let path = hotspare_ipc::data_change::replica_hold(&self.volume.name);
        File::create(&path)
            .and_then(|file| file.lock().map(|()| file))
            .writing(&path)
    }

    /// Runs `hotspare-replicate create` with the request's configuration.
    pub fn create_replica(&self, flags: &[&str]) -> Result {
        let draft = self.runtime_path("kdl");
        fs::write(&draft, &self.text).writing(&draft)?;
        cmd!(
            "hotspare-replicate",
            "--config",
            draft,
            "--node",
            &self.node,
            "create",
            &self.volume.name
        )
        .args(flags)
        .run()
        .map(drop)
    }

    fn marker_path(&self, kind: &str) -> String {
        format!("{VOLUMES}/{}.{kind}", self.volume.name)
    }

    /// Writes or removes a marker durably.
    fn store(&self, kind: &str, content: Option<&str>) -> Result {
        let path = self.marker_path(kind);
        atomic_file::store(Path::new(&path), content, 0o600).cannot(
            Exit::CantCreate,
            "update",
            &path,
        )
    }

    /// Returns the marker of an unfinished migration of the same directory.
    pub fn marker(&self) -> Option<MigrationMarker> {
        let marker: MigrationMarker = files::read_json(self.marker_path("migration")).ok()?;
        (self.mount().is_ok() && marker.directory.lines().eq(data_directories(&self.volume)))
            .then_some(marker)
    }

    pub fn mark_migration(
        &self,
        role: MigrationRole,
        uuids: Vec<String>,
        head: u64,
        digests: &[u64],
    ) -> Result {
        let directory = data_directories(&self.volume).join("\n");
        let marker = MigrationMarker {
            role,
            directory,
            backing: self.backing()?.into(),
            uuids,
            head: Some(head),
            digest: digests.first().copied(),
            further_digests: digests.iter().skip(1).copied().collect(),
        };
        self.store(
            "migration",
            Some(&serde_json::to_string(&marker).expect("serialization cannot fail")),
        )
    }

    pub fn clear_migration(&self) -> Result {
        self.store("migration", None)
    }

    /// Returns the id of the image that an unfinished restore has written.
    pub fn restoring(&self) -> Option<String> {
        fs::read_to_string(self.marker_path("restore")).ok()
    }

    pub fn set_restoring(&self, image: Option<&str>) -> Result {
        self.store("restore", image)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_of_release_0_3_0_opens_and_vouches_for_no_disk() {
        let text = r#"{"role":"source","directory":"/srv/data","backing":"/dev/sdb"}"#;
        let marker: MigrationMarker = serde_json::from_str(text).unwrap();
        assert!(
            marker.role == MigrationRole::Source
                && marker.uuids.is_empty()
                && marker.digest.is_none()
        );
        assert!(
            serde_json::to_string(&marker)
                .unwrap()
                .starts_with(text.trim_end_matches('}'))
        );
    }
}
