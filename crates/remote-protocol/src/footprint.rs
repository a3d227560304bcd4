//! The requests of `hotspare drift` and `hotspare rehearse`, and their results.

use super::volume::{Account, Accounts};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The paths to compare, each with the number of directory levels below it that are included.
pub type Roots = BTreeMap<String, u8>;
/// The files that exist on a node, by path.
pub type Entries = BTreeMap<String, Entry>;
/// The version of each package by its name, and the digest of each other program by its path.
pub type Versions = BTreeMap<String, String>;
/// For each peer, the fingerprints that the files had when they were last equal on both nodes.
pub type Agreed = BTreeMap<String, BTreeMap<String, u64>>;

/// One step for one group on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum FootprintAction {
    /// Returns the [`Footprint`]. Read-only.
    Describe,
    /// Waits until the monitor, if it runs, has saved what it has seen so far.
    Refresh,
    /// Repeats the start check, and returns its findings as text.
    CheckStart,
    /// Returns the [`Entries`]. Read-only.
    Scan {
        roots: Roots,
    },
    /// Returns the content of a file in base64. Read-only.
    Read {
        path: String,
    },
    /// Like `Read`, for several files.
    ReadAll {
        paths: Vec<String>,
    },
    /// Makes a change completely or not at all, and returns the paths of the backups.
    Install {
        steps: Vec<Replacement>,
    },
    Accept {
        accepted: Accepted,
    },
    /// Returns the [`Tree`]. Read-only.
    List,
    /// Returns why this node cannot take the files of another. Read-only.
    Obstacles {
        tree: Tree,
    },
    /// Returns these [`Accounts`], and the others that the group uses. Read-only.
    Accounts {
        owners: BTreeSet<Account>,
    },
    /// Creates the accounts that are missing, and returns them.
    CreateAccounts {
        accounts: Accounts,
        dry_run: bool,
    },
    /// Returns when each path was modified, in seconds since 1970. Read-only.
    Modified {
        paths: Vec<String>,
    },
    /// Stores the key and the files that these nodes share. Returns the key, which is generated if there is none.
    Pair {
        key: Option<String>,
        agreed: Agreed,
    },
    /// Returns the [`Activity`] of the running group. Read-only.
    Observe,
    /// Returns the [`Preview`] of a planned group. Read-only.
    Preview,
    /// Returns the timers in no group whose jobs change these paths, each with the path. Read-only.
    Timers {
        paths: Vec<String>,
    },
    /// Records why the last rehearsal on this node has failed, or clears that.
    Rehearsed {
        failure: Option<String>,
    },
}

/// One step of a change of files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    pub path: String,
    pub old: Option<Entry>,
    pub new: Option<Entry>,
    /// In base64.
    pub content: String,
}

impl Replacement {
    /// Returns the digest of the content that the step needs.
    pub fn digest(&self) -> Option<u64> {
        self.new.as_ref()?.digest()
    }
}

/// The files below a group's `sync-path` lines on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tree {
    pub roots: Vec<String>,
    /// Why the other configured paths are left out.
    pub refused: Vec<String>,
    pub entries: Entries,
    /// The directories above the roots.
    pub parents: Entries,
    pub versions: Versions,
}

impl Tree {
    /// Returns the root that `path` is, or lies in.
    pub fn root_of(&self, path: &str) -> Option<&String> {
        self.roots.iter().find(|root| is_within(path, root))
    }

    /// Returns the entries at and below `root`.
    pub fn below<'a>(&'a self, root: &'a str) -> impl Iterator<Item = (&'a String, &'a Entry)> {
        let entries = self.entries.iter();
        entries.filter(move |(path, _)| is_within(path, root))
    }

    /// Returns the directories that `other` lacks above the files of this tree.
    pub fn missing_parents(&self, other: &Tree) -> Entries {
        let mut parents = self.parents.clone();
        parents.retain(|path, _| !other.parents.contains_key(path));
        parents
    }
}

fn is_within(path: &str, directory: &str) -> bool {
    let rest = path.strip_prefix(directory);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// What one node knows about the files of a group's services.
#[derive(Debug, Serialize, Deserialize)]
pub struct Footprint {
    pub roots: Roots,
    /// The local directories with lasting data, each with one of its files. Accepted ones are left out.
    pub data: BTreeMap<String, String>,
    /// The units of the local databases that the group uses, by their directories.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub databases: BTreeMap<String, String>,
    pub accepted: Accepted,
    /// Why the observations are incomplete, and what follows from that.
    pub limitation: Option<String>,
    /// Why the last rehearsal on this node has failed.
    pub failed_rehearsal: Option<String>,
}

/// What one node knows about a group that does not exist yet.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Preview {
    pub roots: Roots,
    /// The local directories with lasting data, each with its unit.
    pub data: BTreeMap<String, String>,
    /// The local directories that are declared writable, each with its unit.
    pub writable: BTreeMap<String, String>,
    pub warnings: BTreeSet<String>,
    /// What `doctor` would report.
    #[serde(default)]
    pub findings: Vec<hotspare_ipc::health::Finding>,
    /// What a standby should copy from this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sync_paths: Vec<String>,
    /// The cause of each new check that fails, by its target.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_checks: BTreeMap<String, String>,
}

/// The units of an application in start order, and its unreplicated directories.
#[derive(Debug, Serialize, Deserialize)]
pub struct Application {
    pub units: Vec<Part>,
    pub data: Vec<Part>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    pub name: String,
    /// Why it belongs to the application, unless the user has named it.
    pub reason: Option<String>,
    /// The unit that uses a directory.
    pub user: Option<String>,
    /// Nothing shows that the application uses this database.
    pub is_guess: bool,
    /// The directory has files that a failover would leave behind.
    #[serde(default)]
    pub has_data: bool,
}

impl Part {
    pub fn new(name: &str, reason: Option<String>) -> Part {
        Part {
            name: name.into(),
            reason,
            user: None,
            is_guess: false,
            has_data: false,
        }
    }
}

/// The findings that an operator has declared to be intended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Accepted {
    /// The fingerprints that a path had on the candidates.
    pub files: BTreeMap<String, BTreeSet<u64>>,
    pub data: BTreeSet<String>,
    /// A replicated directory that is named after a node. It is accepted only while the group runs there.
    pub named_after_host: Option<String>,
}

impl Accepted {
    /// Checks whether these fingerprints of `path` are all the same or all accepted.
    pub fn allows(&self, path: &str, fingerprints: &BTreeSet<u64>) -> bool {
        fingerprints.len() == 1
            || self
                .files
                .get(path)
                .is_some_and(|known| known.is_superset(fingerprints))
    }
}

/// The compared properties of a file. Owners are compared by name, because their ids may differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub content: Content,
    pub user: String,
    pub group: String,
    pub mode: u32,
    /// With an ACL, the mode does not say who has access.
    pub has_acl: bool,
}

impl Entry {
    pub fn is_directory(&self) -> bool {
        self.content == Content::Directory
    }

    /// Returns the digest of a regular file.
    pub fn digest(&self) -> Option<u64> {
        match self.content {
            Content::File(digest) => Some(digest),
            _ => None,
        }
    }

    /// Describes a path whose owner and mode are not compared.
    pub fn unread(content: Content) -> Entry {
        Entry {
            content,
            user: String::new(),
            group: String::new(),
            mode: 0,
            has_acl: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Content {
    /// The digest of a regular file.
    File(u64),
    Link(String),
    Directory,
    /// The path in the Nix store, which identifies the content.
    Store(String),
    /// The path is on a volume or a network file system, which is never accessed.
    Mounted,
    /// Only its existence is compared, because it is outside the configuration directories or too large to be copied.
    Present,
}

/// The visible effects of a running group.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    pub listeners: BTreeSet<String>,
    /// The top-level directories of its file systems, and those on the next level that are named after a candidate
    /// or after its `hostname`.
    pub directories: BTreeSet<String>,
}
