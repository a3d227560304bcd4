//! The volume that a step operates on, and the persistent marker of an unfinished migration.

use crate::change::edit::{parse, refusal};
use crate::local::{node, process};
use crate::remote::volume::MigrationRole;
use hotspare_config::{Group, Mount, Volume};
use hotspare_daemon::{Exit, Failure, atomic_file, identity};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

const RUNTIME_DIR: &str = "/run/hotspare-volumes";
const MARKER_DIR: &str = "/var/lib/hotspare-volumes";

/// A volume with its group, as configured for this node.
pub struct LocalVolume {
    pub group: Group,
    pub volume: Volume,
    node: String,
    text: String,
}

/// Records that the replica on `backing` was created for a migration of `directory`, so that a rerun may reuse it.
#[derive(Serialize, Deserialize)]
struct MigrationMarker {
    role: MigrationRole,
    directory: String,
    backing: String,
}

impl LocalVolume {
    pub fn new(text: &str, name: &str) -> Result<LocalVolume, Failure> {
        let config = parse(text)?;
        let node = identity::this_node(&config, None)?.name.clone();
        let (group, volume) = config.volume(name).ok_or_else(|| refusal(format!("there is no volume \"{name}\"")))?;
        Ok(LocalVolume { group: group.clone(), volume: volume.clone(), node, text: text.into() })
    }

    pub fn backing(&self) -> Result<&str, Failure> {
        let path = self.volume.backings.get(&self.node).and_then(|backing| backing.path.to_str());
        path.ok_or_else(|| refusal(format!("this node has no replica of {}", self.volume.name)))
    }

    /// Returns the file system that is directly on the volume.
    pub fn mount(&self) -> Result<&Mount, Failure> {
        self.volume
            .mount
            .as_ref()
            .filter(|_| !self.volume.stack.has_devices())
            .ok_or_else(|| refusal(format!("volume {} is not a plain file system", self.volume.name)))
    }

    /// Checks whether this node's own configuration has the volume.
    pub fn is_configured(&self) -> bool {
        node::config().is_some_and(|config| config.volume(&self.volume.name).is_some())
    }

    pub fn runtime_path(&self, extension: &str) -> String {
        format!("{RUNTIME_DIR}/{}.{extension}", self.volume.name)
    }

    /// Excludes other steps on this volume, such as one left over from an interrupted command.
    pub fn lock(&self) -> Result<File, Failure> {
        let path = self.runtime_path("lock");
        let file =
            fs::DirBuilder::new().recursive(true).mode(0o700).create(RUNTIME_DIR).and_then(|()| File::create(&path));
        let file = file.map_err(Exit::CantCreate.context(format!("cannot create {path}")))?;
        file.try_lock().map_err(|_| refusal(format!("another command is working on volume {}", self.volume.name)))?;
        Ok(file)
    }

    /// Runs `hotspare-replicate create` with the request's configuration.
    pub fn create_replica(&self, flags: &[&str]) -> Result<(), Failure> {
        let draft = self.runtime_path("kdl");
        fs::write(&draft, &self.text).map_err(Exit::CantCreate.context(format!("cannot write {draft}")))?;
        let arguments = ["--config", &draft, "--node", &self.node, "create", &self.volume.name];
        process::run("hotspare-replicate", &[&arguments, flags].concat()).map(drop)
    }

    fn marker_path(&self) -> String {
        format!("{MARKER_DIR}/{}.migration", self.volume.name)
    }

    /// Returns this node's role in an unfinished migration of the same directory to the same backing.
    pub fn migration(&self) -> Option<MigrationRole> {
        let marker: MigrationMarker = serde_json::from_slice(&fs::read(self.marker_path()).ok()?).ok()?;
        (marker.directory == self.mount().ok()?.mount_point && marker.backing == self.backing().ok()?)
            .then_some(marker.role)
    }

    pub fn mark_migration(&self, role: MigrationRole) -> Result<(), Failure> {
        let marker =
            MigrationMarker { role, directory: self.mount()?.mount_point.clone(), backing: self.backing()?.into() };
        let (path, bytes) = (self.marker_path(), serde_json::to_vec(&marker).expect("serialization cannot fail"));
        let written = fs::create_dir_all(MARKER_DIR).and_then(|()| atomic_file::write(Path::new(&path), &bytes, 0o600));
        written.map_err(Exit::CantCreate.context(format!("cannot write {path}")))
    }

    pub fn clear_migration(&self) -> Result<(), Failure> {
        let removed = fs::remove_file(self.marker_path()).and_then(|()| File::open(MARKER_DIR)?.sync_all());
        removed.map_err(Exit::IoErr.context(format!("cannot remove {}", self.marker_path())))
    }
}
