//! Checks user and group IDs. NixOS neither renumbers an existing account nor notices that it has given the number to
//! another. An existing account may keep its ID if the bind mounts can translate it.

use crate::host::{Host, LocalHost};
use crate::spec::Declared;
use crate::{Refusals, Spec, tree};
use hotspare_daemon::id_map::{IdMap, Ids, SPECS, has_host_ids, read_ids};
use hotspare_daemon::shell_quote;
use hotspare_os::{files, prelude::*};
use hotspare_volume_steps::ownership::{Id, IdKind, ids_in};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// What differs between users and groups.
struct Kind {
    tag: IdKind,
    database: &'static str,
    id: &'static str,
    option: &'static str,
    renumber: &'static str,
    chown_prefix: &'static str,
    owner_of: fn(&Metadata) -> u32,
    ids_of: fn(&Spec) -> &Ids,
    declared: fn(&Spec) -> &Declared,
}

const USER: Kind = Kind {
    tag: IdKind::User,
    database: "/etc/passwd",
    id: "uid",
    option: "users.users",
    renumber: "usermod -u",
    chown_prefix: "",
    owner_of: Metadata::uid,
    ids_of: |spec| &spec.uids,
    declared: |spec| &spec.system_users,
};

const GROUP: Kind = Kind {
    tag: IdKind::Group,
    database: "/etc/group",
    id: "gid",
    option: "users.groups",
    renumber: "groupmod -g",
    chown_prefix: ":",
    owner_of: Metadata::gid,
    ids_of: |spec| &spec.gids,
    declared: |spec| &spec.system_groups,
};

impl Kind {
    fn existing(&self, host: &dyn Host) -> Result<Ids> {
        let path = host.path(self.database);
        read_ids(&path).reading(&path)
    }

    /// Returns whether the account `name` is outside the group, and may have another ID than `id` on some node.
    fn floats(&self, spec: &Spec, name: &str, id: u32) -> bool {
        let declared = (self.declared)(spec).get(name);
        !(self.ids_of)(spec).contains_key(name) && declared.is_some_and(|it| *it != Some(id))
    }
}

impl Spec {
    /// Fails if the files in the local `directory` would have another owner on another node.
    pub fn check_owners(&self, directory: &str) -> Result {
        let refusal = check_import(self, &LocalHost::default(), Path::new(directory))?;
        refusal.map_or(Ok(()), Err)
    }
}

pub fn check(spec: &Spec, host: &dyn Host) -> Result<Refusals> {
    let active = Spec::read(&host.path(&format!("{SPECS}/{}.json", spec.group)));
    let volume = Volume::new(spec, host, active.unwrap_or_default());
    let mut refusals = Refusals::new();
    let mut leaving = BTreeSet::new();
    for kind in [&USER, &GROUP] {
        let existing = kind.existing(host)?;
        for name in (kind.ids_of)(spec).keys() {
            refusals.extend(check_account(&volume, host, kind, &existing, name)?);
        }
        for (name, &id) in (kind.ids_of)(&volume.active) {
            let local = existing.get(name).copied().unwrap_or(id);
            let floats = kind.floats(spec, name, id) || kind.floats(spec, name, local);
            if floats && volume.has(kind, id)? {
                leaving.insert(name.clone());
            }
        }
    }
    refusals.extend(floating_owners(spec, "the volume", leaving));
    Ok(refusals)
}

/// Refuses to import files of an account whose ID is neither fixed nor translated.
pub fn check_import(spec: &Spec, host: &dyn Host, local: &Path) -> Result<Option<Failure>> {
    let local = local.to_string_lossy();
    if !has_host_ids(&local, &spec.guest_directories) || !tree::is_plain_directory(&*local) {
        return Ok(None);
    }
    let used = ids_in(&local)?;
    let mut owners = BTreeSet::new();
    for kind in [&USER, &GROUP] {
        for (name, id) in kind.existing(host)? {
            if used.contains(&(kind.tag, id)) && kind.floats(spec, &name, id) {
                owners.insert(name);
            }
        }
    }
    Ok(floating_owners(spec, &local, owners))
}

fn floating_owners(spec: &Spec, place: &str, owners: BTreeSet<String>) -> Option<Failure> {
    let owners = Vec::from_iter(owners);
    (!owners.is_empty()).then(|| {
        failure!(
            No,
            "{place} on {} has files of {}, whose IDs can differ between the nodes",
            spec.host,
            owners.join(", "),
            help = "Add on all candidates: {}.accounts = [ \"{}\" ];",
            spec.option(),
            owners.join("\" \"")
        )
    })
}

/// The owners that the state volume stores, if this node has mounted it.
struct Volume<'a> {
    spec: &'a Spec,
    active: Spec,
    /// Where it stores the directories that have the accounts of a host.
    directories: Vec<PathBuf>,
    ids: OnceCell<BTreeSet<Id>>,
}

impl<'a> Volume<'a> {
    fn new(spec: &'a Spec, host: &dyn Host, active: Spec) -> Self {
        let directories = spec.directories.iter();
        let directories = directories.filter(|it| has_host_ids(it, &spec.guest_directories));
        let stored = directories.map(|it| spec.on_volume(it));
        let stored = stored.filter(|it| host.is_mount_point(&spec.root) && it.is_dir());
        Volume {
            spec,
            active,
            directories: stored.collect(),
            ids: OnceCell::new(),
        }
    }

    /// Searches all files, so it is only for an account that joins or leaves the group.
    fn has(&self, kind: &Kind, id: u32) -> Result<bool> {
        if self.ids.get().is_none() {
            let mut ids = BTreeSet::new();
            for directory in &self.directories {
                ids.extend(ids_in(&directory.to_string_lossy())?);
            }
            let _ = self.ids.set(ids);
        }
        let ids = self.ids.get();
        Ok(ids.is_some_and(|it| it.contains(&(kind.tag, id))))
    }

    /// Returns an ID other than the configured one, under which the files of the account `name` are stored.
    fn stored_id(&self, kind: &Kind, name: &str, local: u32) -> Result<Option<u32>> {
        let wanted = (kind.ids_of)(self.spec)[name];
        let Some(&active) = (kind.ids_of)(&self.active).get(name) else {
            return Ok((local != wanted && self.has(kind, local)?).then_some(local));
        };
        let owns = |id: &u32| {
            let mut directories = self.directories.iter().flat_map(|it| it.metadata());
            directories.any(|it| (kind.owner_of)(&it) == *id)
        };
        // If the account has been renumbered, so may its files.
        let active = Some(active).filter(|id| *id != wanted && (local != wanted || owns(id)));
        Ok(active.or(Some(local).filter(|id| *id != wanted && owns(id))))
    }
}

/// Refuses a bind mount that does not translate as the accounts now require.
pub fn check_mounts(spec: &Spec, host: &dyn Host) -> Option<Failure> {
    let id_map = spec.id_map();
    let owner = |path: &Path| path.metadata().ok().map(|it| (it.uid(), it.gid()));
    let is_wrong = |directory: &&String| {
        let IdMap { users, groups, .. } = id_map.at(directory);
        let stored = owner(&spec.on_volume(directory));
        let expected = stored.map(|(uid, gid)| (users.apply(uid), groups.apply(gid)));
        host.is_mount_point(directory)
            && expected.is_some()
            && expected != owner(directory.as_ref())
    };
    let directory = spec.directories.iter().find(is_wrong)?;
    Some(failure!(
        No,
        "an account has changed its ID since {directory} was mounted on {}",
        spec.host,
        help = "Run: systemctl daemon-reload"
    ))
}

/// Returns whether all files of the group's accounts are reached through derived bind mounts. The kernel's NFS server
/// cannot export one that translates.
fn can_translate(spec: &Spec) -> bool {
    let default_root = format!("/srv/hotspare/{}", spec.volume);
    spec.explicit_mounts.iter().all(|it| *it == default_root)
        && spec.services.iter().all(|it| it != "nfs-server.service")
}

fn check_account(
    volume: &Volume,
    host: &dyn Host,
    kind: &Kind,
    existing: &Ids,
    name: &str,
) -> Result<Refusals> {
    let spec = volume.spec;
    let wanted = (kind.ids_of)(spec)[name];
    let Spec {
        host: node, group, ..
    } = spec;
    let setting = format!("{}.{name}.{}", kind.option, kind.id);
    let mut refusals = Refusals::new();
    for (other, _) in existing
        .iter()
        .filter(|(other, id)| *other != name && **id == wanted)
    {
        refusals.push(failure!(
            No,
            "the ID {wanted} of {name} belongs to {other} in {} on {node}",
            kind.database,
            help = "Set {setting} to a number that is unused on all candidates."
        ));
    }

    let local = existing.get(name).copied();
    let renumber = local
        .filter(|id| *id != wanted)
        .map(|_| format!("{} {wanted} {name}; ", kind.renumber));
    let current = match local {
        Some(id) if can_translate(spec) => volume.stored_id(kind, name, id)?,
        Some(id) => Some(id),
        None => former_id(spec, host, kind, name),
    };
    if let Some(current) = current.filter(|id| *id != wanted) {
        let renumber = renumber.unwrap_or_default();
        let prefix = kind.chown_prefix;
        let trees = Vec::from_iter(trees(spec).into_iter().map(shell_quote)).join(" ");
        refusals.push(failure!(
            No,
            "{name} has the {} {current} on {node}, but group {group} needs {wanted} on all candidates",
            kind.id,
            help = "To keep the ID, add on all candidates: {setting} = {current};\n\
                    To change it, stop the service and run: {renumber}chown -hR --from={prefix}{current} {prefix}{wanted} {trees}"
        ));
    }
    Ok(refusals)
}

/// Returns the directories in which the group's accounts can own files.
fn trees(spec: &Spec) -> Vec<String> {
    let names = spec.directories.iter().map(|it| tree::with_alias(it));
    let aliases = names.flat_map(|names| names.into_iter().skip(1));
    let mounts = spec
        .explicit_mounts
        .iter()
        .filter(|it| Path::new(it).is_dir());
    let mut trees = spec.directories.clone();
    trees.extend(aliases.filter(|it| tree::is_plain_directory(it)));
    trees.extend(mounts.cloned());
    trees
}

/// Returns the ID that NixOS remembers for a removed account, if it still owns files.
fn former_id(spec: &Spec, host: &dyn Host, kind: &Kind, name: &str) -> Option<u32> {
    let path = host.path(&format!("/var/lib/nixos/{}-map", kind.id));
    let map: serde_json::Value = files::read_json(path).ok()?;
    let id: u32 = map.get(name)?.to_string().trim_matches('"').parse().ok()?;
    let owns_files = |path: &String| {
        let found = tree::find(Path::new(path), &|_| false, &mut |_, it| {
            (kind.owner_of)(it) == id
        });
        found.unwrap_or(true)
    };
    trees(spec).iter().any(owns_files).then_some(id)
}
