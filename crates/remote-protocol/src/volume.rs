//! The steps of cluster-wide volume commands, and their results.

use hotspare_ipc::status::volume::VolumeStatus;
use hotspare_ipc::{GroupStatus, Role};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A step prints lines with this prefix and a percentage while it runs.
pub const PROGRESS: &str = "progress ";
/// The line that ends the progress reports and precedes the reply.
pub const PROGRESS_END: &str = "end";

/// Reports progress to the command, and returns whether it is still listening.
pub fn report_progress(percent: u64) -> bool {
    matches!(
        hotspare_daemon::try_print(format!("{PROGRESS}{percent}\n")),
        Ok(true)
    )
}

/// One step on one node. The request also carries the volume's name and a configuration, which may be a draft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum VolumeAction {
    /// Returns a [`VolumeState`]. Read-only.
    State,
    /// Returns the [`DiskFacts`] of the backing. Read-only.
    Survey,
    /// Returns the [`DataFacts`] of the directory on which the volume will be mounted. Read-only.
    InspectData {
        source: bool,
    },
    /// Returns one of another node's [`DataFacts::newest_files`] whose data this node lacks. Read-only.
    FindMissing {
        files: BTreeMap<String, u64>,
    },
    /// Returns the [`Account`]s that the running group and its mounted data use. Read-only.
    ListAccounts,
    /// Returns the numeric id of each account. Read-only.
    ResolveIds {
        accounts: BTreeSet<Account>,
    },
    /// Gives these accounts, and their local files, new ids. Returns a line for each account that changes.
    AlignIds {
        ids: Vec<(Account, u32)>,
        dry_run: bool,
    },
    /// Checks that a replica can be created, and returns its capacity. Read-only.
    CheckDisk {
        size: u64,
        overwrite: bool,
    },
    /// Creates an empty replica, with a file system on a migration's source. A missing backing file gets `size` bytes.
    Create {
        size: u64,
        overwrite: bool,
        migration: Option<MigrationRole>,
    },
    /// Copies the directory to the replica, and returns the time at which the pass started.
    Import(CopyPass),
    /// Follows the commit: activates the copy, renames the original directory, and returns its new name.
    SetAside,
    /// Copies the volume to a local directory, and returns the time at which the pass started.
    Export(CopyPass),
    /// Checks that `Export` has its programs and enough space. Read-only.
    CheckExport,
    /// Like the last pass of `Export`, but updates the original directory that `SetAside` has kept.
    Reclaim,
    /// Declares the data of a removed replica to be current again.
    Readopt,
    /// Sets aside and reports the local files that the volume's mounts would hide.
    ClearMountPoints,
    /// Fails if the exported directory has been written to, so that the volume is outdated. Read-only.
    CheckExportUnchanged,
    /// Moves an exported directory off the mount point, back to its previous name.
    CancelExport,
    /// Like the host actions of the same names, for the group of this volume.
    StopGroup,
    StartGroup,
    /// Stops the group's units on a host that is not yet in a cluster, and returns those that were running.
    StopUnits,
    StartUnits {
        units: Vec<String>,
    },
    StopReplicas {
        volumes: Vec<String>,
    },
    StartReplicas,
    /// Enlarges the backing to `size` and restarts the replica daemon.
    Extend {
        size: Option<u64>,
        dry_run: bool,
    },
    /// Grows the volume and its file system on the primary, and returns the new size.
    Resize,
    /// Discards the free space of the primary's file system, if the backing is a block device.
    Trim,
    /// Returns an unused path for `SaveImage` in a directory with enough space. Read-only.
    ChooseImagePath {
        directory: String,
    },
    /// Copies the stopped replica to a new file.
    SaveImage {
        image: String,
    },
    /// Returns the [`ImageFacts`] of a usable image. Read-only.
    CheckImage {
        image: String,
    },
    /// Overwrites the replica with an image, if that still has this `id`.
    WriteImage {
        image: String,
        dry_run: bool,
        id: Option<String>,
    },
    /// Undoes `WriteImage`, from the `saved` image if there is one.
    RevertImage {
        saved: Option<String>,
    },
    Drbd {
        step: super::adoption::DrbdStep,
    },
    /// Records that the restore is complete.
    EndRestore,
}

/// What distinguishes a disk from any other that may appear under its path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskIdentity {
    /// Derived from the device and inode numbers. Empty for a file that does not exist yet.
    pub device: String,
    /// The UUIDs of the file systems, partition tables and containers on it.
    pub uuids: Vec<String>,
}

/// The disk at a backing's path.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DiskFacts {
    pub identity: DiskIdentity,
    /// `None` for a file that does not exist yet.
    pub capacity: Option<u64>,
    /// A description of the data. `None` if the disk is blank.
    pub content: Option<String>,
    /// Set if it holds this node's replica of the volume.
    pub replica: Option<ReplicaFacts>,
    /// It holds the copy that an unfinished migration made, and no service has used that copy.
    pub is_staged: bool,
    /// Why this is a poor place for a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The metadata of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaFacts {
    /// Zero until the replica has been used.
    pub generation: u64,
    pub consistent: bool,
}

/// A backup image.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ImageFacts {
    /// Changes when the image is replaced or modified.
    pub id: String,
    pub content: String,
}

/// One rsync run of a data migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPass {
    /// Set unless this is the first pass of a command, which compares all files.
    pub since: Option<u64>,
    /// The service is stopped, and the copy must be exact.
    pub last: bool,
}

/// A node's role in an unfinished migration of a directory to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationRole {
    Source,
    Target,
}

/// The state of a volume and its group on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct VolumeState {
    /// The node's own configuration has the volume.
    pub configured: bool,
    pub migration: Option<MigrationRole>,
    /// The id of the image of an unfinished restore.
    pub restoring: Option<String>,
    pub group: Option<GroupStatus>,
    pub paused: bool,
    /// `volume repair` is in progress on the node.
    #[serde(default)]
    pub repairing: bool,
    /// The epoch and data generation that the node's arbiter has recorded.
    pub generation: Option<(u64, String)>,
    /// The size of the backing in bytes, if it exists.
    pub capacity: Option<u64>,
    /// `None` if the replica is not running.
    pub replica: Option<VolumeStatus>,
}

impl VolumeState {
    pub fn is_primary(&self) -> bool {
        self.group
            .as_ref()
            .is_some_and(|group| group.role == Role::Primary)
    }

    /// Returns the in-sync set as this node knows it.
    pub fn in_sync(&self) -> &[String] {
        self.group.as_ref().map_or(&[], |group| &group.copies)
    }
}

/// A user or group that owns files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Account {
    User(String),
    Group(String),
}

/// Local users, and the ids of local groups, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounts {
    pub users: BTreeMap<String, UserEntry>,
    pub groups: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserEntry {
    pub uid: u32,
    pub group: String,
    pub other_groups: Vec<String>,
    pub comment: String,
    pub home: String,
    pub shell: String,
    /// The modes of its home, log and cache directories.
    pub directories: BTreeMap<String, u32>,
}

/// A service's data and configuration on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DataFacts {
    /// The number of data directories that were inspected. Only a peer of the oldest supported release reads it.
    #[serde(default)]
    pub directories: usize,
    /// Their disk usage.
    pub bytes: u64,
    /// The number of files and directories in them.
    #[serde(default)]
    pub entries: u64,
    /// The space that is left for a backing file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free: Option<u64>,
    /// The owners of the data, and the accounts that the units run as.
    pub accounts: BTreeSet<Account>,
    /// A digest of each unit file and configuration file, by path.
    pub files: BTreeMap<String, u64>,
    /// The sizes of the newest files with lasting data, by path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub newest_files: BTreeMap<String, u64>,
    /// Describes the links to data that the volume would not contain.
    #[serde(default)]
    pub outside_links: Vec<String>,
    /// A directory in the data whose name contains the host name.
    pub named_after_host: Option<String>,
    /// The running units of the group, with their triggers and dependents.
    #[serde(default)]
    pub running: Vec<String>,
}
