//! What a generation declares about the state of one group. nixos-module/state.nix writes it.

use crate::host::Host;
use crate::tree::{is_within, with_alias, without_private};
use hotspare_daemon::id_map::{IdMap, Ids, SPECS};
use hotspare_os::{files, prelude::*};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The configured ID of each account, unless each machine allocates one.
pub type Declared = BTreeMap<String, Option<u32>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// Its path in the Nix store, which identifies the generation.
    #[serde(skip)]
    pub(crate) file: String,
    pub(crate) group: String,
    pub(crate) host: String,
    pub(crate) import_from: Option<String>,
    /// The name of the state volume, or an empty string.
    pub(crate) volume: String,
    /// Its mount point, or an empty string.
    pub(crate) root: String,
    /// The mount points that the user has configured, including `root`.
    pub(crate) explicit_mounts: Vec<String>,
    /// The derived directories. Each is stored at its own path below `root`.
    pub(crate) directories: Vec<String>,
    /// The directories on the state volume that the user has bound elsewhere.
    pub(crate) bind_sources: Vec<String>,
    /// All state directories, including nested ones such as that of PostgreSQL's major version.
    pub(crate) layout: Vec<String>,
    pub(crate) state_version: String,
    /// Further trees that a symbolic link in a state directory may lead to.
    pub(crate) link_targets: Vec<String>,
    /// The paths that tmpfiles rules create, each with the original in the Nix store.
    pub(crate) tmpfiles_copies: Vec<(String, String)>,
    pub(crate) services: Vec<String>,
    /// The services that use each state directory.
    pub(crate) users: BTreeMap<String, Vec<String>>,
    pub(crate) uids: Ids,
    pub(crate) gids: Ids,
    pub(crate) system_users: Declared,
    pub(crate) system_groups: Declared,
    /// The derived directories whose owners are the accounts of a container.
    pub(crate) guest_directories: Vec<String>,
    /// The version of each module that has state.
    pub(crate) versions: BTreeMap<String, String>,
    /// `root` is itself a data directory, where a program such as initdb refuses a hidden file.
    pub(crate) is_root_data: bool,
    /// The `versions` are those of a distribution's packages, and nothing else is declared.
    #[serde(skip)]
    pub(crate) has_packages: bool,
}

impl Spec {
    /// Returns the specification of the active generation. Only a NixOS candidate of `group` has one.
    #[must_use]
    pub fn installed(group: &str) -> Option<Spec> {
        Spec::read(&Path::new(SPECS).join(format!("{group}.json"))).ok()
    }

    /// Describes a candidate of another distribution.
    #[must_use]
    pub fn of_packages(group: &str, host: &str, versions: BTreeMap<String, String>) -> Spec {
        Spec {
            group: group.into(),
            host: host.into(),
            versions,
            has_packages: true,
            ..Spec::default()
        }
    }

    pub(crate) fn read(path: &Path) -> Result<Spec> {
        let file = path.canonicalize().reading(path)?;
        let spec = files::read_json(&file).reading(path)?;
        let file = file.display().to_string();
        Ok(Spec { file, ..spec })
    }

    /// Returns the services that use a state directory, or all of the group's if that is unknown.
    #[must_use]
    pub fn users(&self, directory: &str) -> Vec<String> {
        let directory = without_private(directory);
        let overlaps = |path: &str| is_within(path, &directory) || is_within(&directory, path);
        let claims = self.users.iter();
        let known: BTreeSet<&String> = claims
            .filter(|(path, _)| overlaps(&without_private(path)))
            .flat_map(|(_, users)| users)
            .collect();
        if known.is_empty() {
            return self.services.clone();
        }
        known.into_iter().cloned().collect()
    }

    /// Returns how the group's bind mounts translate the IDs of this machine.
    #[must_use]
    pub fn id_map(&self) -> IdMap {
        IdMap::of(&self.group)
    }

    /// Returns the name of the group's NixOS options.
    pub(crate) fn option(&self) -> String {
        format!("services.hotspare.groups.{}", self.group)
    }

    pub(crate) fn imports_from_here(&self) -> bool {
        self.import_from.as_ref() == Some(&self.host)
    }

    pub(crate) fn imports_from_elsewhere(&self) -> bool {
        self.import_from.is_some() && !self.imports_from_here()
    }

    /// Returns where the volume stores a derived directory.
    pub(crate) fn on_volume(&self, directory: &str) -> PathBuf {
        format!("{}{directory}", self.root.trim_end_matches('/')).into()
    }

    pub(crate) fn is_on_volume(&self, directory: &str) -> bool {
        let names = with_alias(directory);
        names.iter().any(|name| self.on_volume(name).exists())
    }

    /// Returns the path of one of hotspare's files on the volume.
    pub(crate) fn volume_file(&self, name: &str) -> PathBuf {
        self.on_volume(&format!("/.hotspare-{name}"))
    }

    /// Returns the file that names the specification that `switch` or `test` last checked in this boot.
    pub(crate) fn checked_marker(&self, host: &dyn Host) -> PathBuf {
        host.path(&format!("/run/hotspare-checked-{}", self.group))
    }

    pub(crate) fn was_switched_to(&self, host: &dyn Host) -> bool {
        files::value::<String>(self.checked_marker(host)).is_some_and(|file| file == self.file)
    }
}
