//! Checks user and group IDs. NixOS neither renumbers an existing account nor notices that it has given the number to
//! another. An existing account may keep its ID if the bind mounts can translate it.

use crate::host::Host;
use crate::{Refusals, Spec, tree};
use hotspare_daemon::id_map::{IdMap, Ids, SPECS, read_ids};
use hotspare_daemon::shell_quote;
use hotspare_os::{files, prelude::*};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// What differs between users and groups.
struct Kind {
    database: &'static str,
    id: &'static str,
    option: &'static str,
    renumber: &'static str,
    chown_prefix: &'static str,
    owner_of: fn(&Metadata) -> u32,
    ids_of: fn(&Spec) -> &Ids,
}

const USER: Kind = Kind {
    database: "/etc/passwd",
    id: "uid",
    option: "users.users",
    renumber: "usermod -u",
    chown_prefix: "",
    owner_of: Metadata::uid,
    ids_of: |spec| &spec.uids,
};

const GROUP: Kind = Kind {
    database: "/etc/group",
    id: "gid",
    option: "users.groups",
    renumber: "groupmod -g",
    chown_prefix: ":",
    owner_of: Metadata::gid,
    ids_of: |spec| &spec.gids,
};

pub fn check(spec: &Spec, host: &dyn Host) -> Result<Refusals> {
    let mut refusals = Refusals::new();
    for kind in [&USER, &GROUP] {
        let accounts = (kind.ids_of)(spec);
        if accounts.is_empty() {
            continue;
        }
        let path = host.path(kind.database);
        let existing = read_ids(&path).reading(&path)?;
        for (name, &wanted) in accounts {
            refusals.extend(check_account(spec, host, kind, &existing, name, wanted));
        }
    }
    Ok(refusals)
}

/// Refuses a bind mount that does not translate as the accounts now require.
pub fn check_mounts(spec: &Spec, host: &dyn Host) -> Option<Failure> {
    let id_map = spec.id_map();
    let owner = |path: &Path| path.metadata().ok().map(|it| (it.uid(), it.gid()));
    let is_wrong = |directory: &&String| {
        let IdMap { users, groups } = id_map.at(directory);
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

/// Returns an ID other than the configured one, under which the volume already stores the files of the account `name`.
fn stored_id(spec: &Spec, host: &dyn Host, kind: &Kind, name: &str, local: u32) -> Option<u32> {
    let wanted = (kind.ids_of)(spec)[name];
    let owns = |id: &u32| {
        let directories = spec.directories.iter();
        let translated = directories.filter(|it| tree::without_private(it) == **it);
        let mut stored = translated.map(|it| spec.on_volume(it));
        host.is_mount_point(&spec.root)
            && stored.any(|it| it.metadata().is_ok_and(|it| (kind.owner_of)(&it) == *id))
    };
    let active = Spec::read(&host.path(&format!("{SPECS}/{}.json", spec.group))).ok();
    let active = active.and_then(|it| (kind.ids_of)(&it).get(name).copied());
    // If the account has been renumbered, so may its files.
    let active = active.filter(|id| *id != wanted && (local != wanted || owns(id)));
    active.or(Some(local).filter(|id| *id != wanted && owns(id)))
}

fn check_account(
    spec: &Spec,
    host: &dyn Host,
    kind: &Kind,
    existing: &Ids,
    name: &str,
    wanted: u32,
) -> Refusals {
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
        Some(id) if can_translate(spec) => stored_id(spec, host, kind, name, id),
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
    refusals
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
