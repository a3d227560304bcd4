//! The steps of cluster-wide volume commands, and their results.

use hotspare_local::GroupStatus;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// A step prints lines with this prefix and a percentage while it runs.
pub const PROGRESS: &str = "progress ";
/// The line that ends the progress reports and precedes the reply.
pub const PROGRESS_END: &str = "end";

/// One step on one node. The request also carries the volume's name and a configuration, which may be a draft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum VolumeAction {
    /// Returns a [`VolumeState`]. Read-only.
    State,
    /// Returns the [`DataFacts`] of the directory on which the volume will be mounted. Read-only.
    InspectData {
        source: bool,
    },
    /// Returns the numeric id of each account. Read-only.
    ResolveIds {
        accounts: BTreeSet<Account>,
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
    /// Renames the original directory, ends the migration, and returns the new name.
    SetAside,
    /// Copies the volume to a local directory, and returns the time at which the pass started.
    Export(CopyPass),
    /// Stops the group and waits for it. The node does not become primary again before `StartGroup`.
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
    /// Overwrites the replica with an image.
    WriteImage {
        image: PathBuf,
        dry_run: bool,
    },
}

/// One rsync run of a data migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPass {
    /// The Unix time at which the previous pass started. Without it, existing files are compared by content.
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
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VolumeState {
    /// The node's own configuration has the volume.
    pub configured: bool,
    pub migration: Option<MigrationRole>,
    pub group: Option<GroupStatus>,
    pub paused: bool,
    /// The epoch and data generation that the node's arbiter has recorded.
    pub generation: Option<(u64, String)>,
    /// The size of the backing in bytes, if it exists.
    pub capacity: Option<u64>,
    /// The output of `hotspare-replicate status --json`, or null.
    pub replica: serde_json::Value,
}

impl VolumeState {
    pub fn is_primary(&self) -> bool {
        self.group.as_ref().is_some_and(|group| group.role == "primary")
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

/// A service's data and configuration on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DataFacts {
    /// The disk usage of the data directory.
    pub bytes: u64,
    /// The owners of the data, and the accounts that the units run as.
    pub accounts: BTreeSet<Account>,
    /// A digest of each unit file and configuration file, by path.
    pub files: BTreeMap<String, u64>,
}
