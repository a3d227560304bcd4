//! Checks user and group IDs. NixOS neither renumbers an existing account nor notices that it has given the number to
//! another.

use crate::host::Host;
use crate::{Refusals, Spec, tree};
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
}

const USER: Kind = Kind {
    database: "/etc/passwd",
    id: "uid",
    option: "users.users",
    renumber: "usermod -u",
    chown_prefix: "",
    owner_of: Metadata::uid,
};

const GROUP: Kind = Kind {
    database: "/etc/group",
    id: "gid",
    option: "users.groups",
    renumber: "groupmod -g",
    chown_prefix: ":",
    owner_of: Metadata::gid,
};

pub fn check(spec: &Spec, host: &dyn Host) -> Result<Refusals> {
    let mut refusals = Refusals::new();
    for (kind, accounts) in [(&USER, &spec.uids), (&GROUP, &spec.gids)] {
        if accounts.is_empty() {
            continue;
        }
        let path = host.path(kind.database);
        let text = hotspare_os::process::text(&std::fs::read(&path).reading(&path)?);
        let existing = Vec::from_iter(text.lines().filter_map(parse_account));
        for (name, &wanted) in accounts {
            refusals.extend(check_account(spec, host, kind, &existing, name, wanted));
        }
    }
    Ok(refusals)
}

fn parse_account(line: &str) -> Option<(&str, u32)> {
    let mut fields = line.split(':');
    Some((fields.next()?, fields.nth(1)?.parse().ok()?))
}

fn check_account(
    spec: &Spec,
    host: &dyn Host,
    kind: &Kind,
    existing: &[(&str, u32)],
    name: &str,
    wanted: u32,
) -> Refusals {
    let Spec {
        host: node, group, ..
    } = spec;
    let setting = format!("{}.{name}.{}", kind.option, kind.id);
    let mut refusals = Refusals::new();
    let mut current = None;
    for &(other, id) in existing {
        if other == name {
            current = Some(id);
        } else if id == wanted {
            refusals.push(failure!(
                No,
                "the ID {wanted} of {name} belongs to {other} in {} on {node}",
                kind.database,
                help = "Set {setting} to a number that is unused on all candidates."
            ));
        }
    }

    let renumber = current.map(|_| format!("{} {wanted} {name}; ", kind.renumber));
    let current = current.or_else(|| former_id(spec, host, kind, name));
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
