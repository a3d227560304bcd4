//! The volume that a step operates on, and the persistent markers of unfinished commands.

use crate::directories::data_directories;
use hotspare_checks::locations::resolve;
use hotspare_config::{BackingConfig, Config, Group, Mount, Volume};
use hotspare_core::NodeId;
use hotspare_daemon::{Exit, Failure, identity};
use hotspare_host::atomic_file;
use hotspare_node::edit::{parse, refusal};
use hotspare_node::{node, process};
use hotspare_remote::volume::{DiskIdentity, MigrationRole};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

const RUNTIME_DIR: &str = "/run/hotspare-volumes";
const MARKER_DIR: &str = "/var/lib/hotspare-volumes";

/// Checks whether this node still has the marker of a migration to `volume`.
pub fn is_migrating(volume: &str) -> bool {
    let path = format!("{MARKER_DIR}/{volume}.migration");
    let is_abandoned = || {
        let config = node::config()?;
        let (_, configured) = config.volume(volume)?;
        Some(is_for_other_directories(
            &fs::read(&path).ok()?,
            &data_directories(configured),
        ))
    };
    Path::new(&path).exists() && is_abandoned() != Some(true)
}

/// Recognises the marker of an abandoned attempt with the same volume name. No command resumes or removes it.
fn is_for_other_directories(marker: &[u8], directories: &[&str]) -> bool {
    serde_json::from_slice::<MigrationMarker>(marker)
        .is_ok_and(|it| it.directory.lines().ne(directories.iter().copied()))
}

/// A volume with its group, as configured for this node.
pub struct LocalVolume {
    pub group: Group,
    pub volume: Volume,
    /// The disk that the plan found. Release 0.3.0 does not send it.
    pub planned: Option<DiskIdentity>,
    config: Config,
    node: String,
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
    pub fn new(
        text: &str,
        name: &str,
        planned: Option<DiskIdentity>,
    ) -> Result<LocalVolume, Failure> {
        let config = parse(text)?;
        let node = identity::this_node(&config, None)?.name.clone();
        let (group, volume) = config
            .volume(name)
            .ok_or_else(|| refusal(format!("there is no volume \"{name}\"")))?;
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

    pub fn place(&self) -> Result<&BackingConfig, Failure> {
        let place = self.volume.backings.get(&self.node);
        place.ok_or_else(|| refusal(format!("this node has no replica of {}", self.volume.name)))
    }

    pub fn backing(&self) -> Result<&str, Failure> {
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
    pub fn mount(&self) -> Result<&Mount, Failure> {
        self.volume
            .mount
            .as_ref()
            .filter(|_| !self.volume.stack.has_devices())
            .ok_or_else(|| {
                refusal(format!(
                    "volume {} is not a plain file system",
                    self.volume.name
                ))
            })
    }

    pub fn directories(&self) -> Result<Vec<DataDirectory<'_>>, Failure> {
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
        Some(
            node::config()?
                .volume(&self.volume.name)?
                .1
                .backings
                .get(&self.node)?
                .path
                .display()
                .to_string(),
        )
    }

    pub fn runtime_path(&self, extension: &str) -> String {
        format!("{RUNTIME_DIR}/{}.{extension}", self.volume.name)
    }

    /// Stores a fact for a later step, until the next boot.
    pub fn remember(&self, name: &str, value: &impl Serialize) -> Result<(), Failure> {
        let path = self.runtime_path(name);
        let bytes = serde_json::to_vec(value).expect("serialization cannot fail");
        fs::write(&path, bytes).map_err(Exit::CantCreate.context(format!("cannot write {path}")))
    }

    pub fn recall<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_slice(&fs::read(self.runtime_path(name)).ok()?).ok()
    }

    /// Excludes other steps on this volume, such as one left over from an interrupted command.
    pub fn lock(&self) -> Result<File, Failure> {
        let path = self.runtime_path("lock");
        let file = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(RUNTIME_DIR)
            .and_then(|()| File::create(&path));
        let file = file.map_err(Exit::CantCreate.context(format!("cannot create {path}")))?;
        file.try_lock().map_err(|_| {
            refusal(format!(
                "another command is working on volume {}",
                self.volume.name
            ))
        })?;
        Ok(file)
    }

    /// Runs `hotspare-replicate create` with the request's configuration.
    pub fn create_replica(&self, flags: &[&str]) -> Result<(), Failure> {
        let draft = self.runtime_path("kdl");
        fs::write(&draft, &self.text)
            .map_err(Exit::CantCreate.context(format!("cannot write {draft}")))?;
        let arguments = [
            "--config",
            &draft,
            "--node",
            &self.node,
            "create",
            &self.volume.name,
        ];
        process::run("hotspare-replicate", &[&arguments, flags].concat()).map(drop)
    }

    fn marker_path(&self, kind: &str) -> String {
        format!("{MARKER_DIR}/{}.{kind}", self.volume.name)
    }

    /// Writes or removes a marker durably.
    fn store(&self, kind: &str, content: Option<&str>) -> Result<(), Failure> {
        let path = self.marker_path(kind);
        let result = fs::create_dir_all(MARKER_DIR).and_then(|()| match content {
            Some(content) => atomic_file::write(Path::new(&path), content.as_bytes(), 0o600),
            None if Path::new(&path).exists() => {
                fs::remove_file(&path).and_then(|()| File::open(MARKER_DIR)?.sync_all())
            }
            None => Ok(()),
        });
        result.map_err(Exit::CantCreate.context(format!("cannot update {path}")))
    }

    /// Returns the marker of an unfinished migration of the same directory.
    pub fn marker(&self) -> Option<MigrationMarker> {
        let marker: MigrationMarker =
            serde_json::from_slice(&fs::read(self.marker_path("migration")).ok()?).ok()?;
        (self.mount().is_ok() && marker.directory.lines().eq(data_directories(&self.volume)))
            .then_some(marker)
    }

    pub fn mark_migration(
        &self,
        role: MigrationRole,
        uuids: Vec<String>,
        head: u64,
        digests: &[u64],
    ) -> Result<(), Failure> {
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

    pub fn clear_migration(&self) -> Result<(), Failure> {
        self.store("migration", None)
    }

    /// Returns the id of the image that an unfinished restore has written.
    pub fn restoring(&self) -> Option<String> {
        fs::read_to_string(self.marker_path("restore")).ok()
    }

    pub fn set_restoring(&self, image: Option<&str>) -> Result<(), Failure> {
        self.store("restore", image)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_marker_that_names_other_directories_is_abandoned() {
        let marker = br#"{"role":"source","directory":"/srv/data","backing":"/dev/sdb"}"#;
        assert!(!is_for_other_directories(marker, &["/srv/data"]));
        assert!(is_for_other_directories(marker, &["/srv/other"]));
        assert!(is_for_other_directories(marker, &[]));
        assert!(!is_for_other_directories(b"{", &["/srv/other"]));
    }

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
