//! Copies files between the candidates of a group.
//!
//! The monitor and the commands both [`plan`] a change as a list of steps, and pass it to [`sandbox::install`].

pub mod backup;
pub mod fallback;
pub mod history;
pub mod installer;
pub mod merge;
pub mod sandbox;
#[cfg(test)]
mod tests;

use super::{files, places};
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_config::Group;
use hotspare_daemon::shell_quote;
use hotspare_remote_protocol::footprint::{Content, Entries, Entry, Replacement, Tree};
use hotspare_volume_steps::scope::LocalScope;
use nix::unistd::{self, Gid, Uid, User};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Error};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The largest file that is copied.
pub const SIZE_MAX: usize = 2 * hotspare_config::limits::FILE;

/// The contents of regular files, by their digests.
pub type Contents = BTreeMap<u64, Vec<u8>>;

/// Returns the content of a file in base64.
pub fn read(group: &Group, name: &str, scope: &LocalScope) -> io::Result<String> {
    let path = Path::new(name);
    if !(places::is_compared(path) || group.syncs(name)) || !scope.contains(path) {
        return Err(Error::other("it is not a configuration file"));
    }
    let (_, content) = files::read(path)?.ok_or(io::ErrorKind::NotFound)?;
    if content.len() > SIZE_MAX {
        return Err(Error::other(format!(
            "it is larger than {} KiB; compare and copy it manually",
            SIZE_MAX >> 10
        )));
    }
    Ok(BASE64_STANDARD.encode(content))
}

/// Returns the steps that turn the `found` entries at `paths` into the `wanted` ones, and create the directories above
/// them. The steps have no content yet.
pub fn plan<'a>(
    found: &Entries,
    wanted: &Entries,
    paths: impl IntoIterator<Item = &'a String>,
) -> Vec<Replacement> {
    let mut all = BTreeSet::new();
    for path in paths {
        all.insert(path.as_str());
        if wanted.contains_key(path) {
            all.extend(ancestors(path).filter(|parent| !found.contains_key(*parent)));
        }
    }
    let mut steps = Vec::new();
    for path in all {
        if found.get(path) != wanted.get(path) {
            steps.push(Replacement {
                path: path.into(),
                old: found.get(path).cloned(),
                new: wanted.get(path).cloned(),
                content: String::new(),
            });
        }
    }
    sort(&mut steps);
    steps
}

/// Puts removals first, from the inside out, then directories before their files, and links after their targets.
fn sort(steps: &mut [Replacement]) {
    steps.sort_by_key(|step| match step.new.as_ref().map(|new| &new.content) {
        None => (0, usize::MAX - step.path.len()),
        Some(Content::Link(_)) => (2, 0),
        Some(_) => (1, step.path.len()),
    });
}

/// Returns `path` and the directories above it.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    Path::new(path).ancestors().filter_map(Path::to_str)
}

/// Gives the steps their content. The installer refuses a step whose content is missing.
pub fn fill(steps: &mut [Replacement], contents: &Contents) {
    for step in steps {
        if let Some(content) = step.digest().and_then(|digest| contents.get(&digest)) {
            step.content = BASE64_STANDARD.encode(content);
        }
    }
}

/// Returns whether an entry is described well enough to be copied and restored.
pub fn is_copyable(entry: &Entry) -> bool {
    let is_read = matches!(
        entry.content,
        Content::File(_) | Content::Link(_) | Content::Directory
    );
    is_read && !entry.has_acl
}

/// Returns the local ids of an entry's owner and group, or else the cause and its fix. An owner without a name keeps
/// its number, unless that belongs to an account here.
fn owner(entry: &Entry) -> io::Result<(u32, u32)> {
    let Entry { user, group, .. } = entry;
    let taken = |kind: &str, id: u32, name: String| {
        Error::other(format!(
            "{kind} {id} has no name on the source, but is {name} here (give the files a named {kind})"
        ))
    };
    let missing = |kind: &str, name: &str, command: &str| {
        let quoted = shell_quote(name);
        Error::other(format!("{kind} {name} does not exist ({command} {quoted})"))
    };

    let uid = match (User::from_name(user)?, user.parse()) {
        (Some(account), _) => account.uid.as_raw(),
        (None, Ok(id)) => match User::from_uid(Uid::from_raw(id))? {
            Some(other) => return Err(taken("user", id, other.name)),
            None => id,
        },
        (None, Err(_)) => return Err(missing("user", user, "useradd --system -N")),
    };
    let gid = match (unistd::Group::from_name(group)?, group.parse()) {
        (Some(account), _) => account.gid.as_raw(),
        (None, Ok(id)) => match unistd::Group::from_gid(Gid::from_raw(id))? {
            Some(other) => return Err(taken("group", id, other.name)),
            None => id,
        },
        (None, Err(_)) => return Err(missing("group", group, "groupadd --system")),
    };
    Ok((uid, gid))
}

/// Lists the paths of another node's `tree` that this node cannot take, each with the causes and their fixes. An
/// obstacle also concerns everything below its path.
pub fn obstacles(tree: &Tree, scope: &LocalScope) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut owners = BTreeMap::new();
    for (path, entry) in &tree.entries {
        let causes = owners
            .entry((&entry.user, &entry.group))
            .or_insert_with(|| {
                // One message names both accounts, so that a single attempt shows everything.
                let group_only = Entry {
                    user: "root".into(),
                    ..entry.clone()
                };
                let errors = [owner(entry), owner(&group_only)].map(Result::err);
                BTreeSet::from_iter(errors.iter().flatten().map(Error::to_string))
            });
        found.extend(causes.iter().map(|cause| (path.clone(), cause.clone())));
    }

    // A readable file can be secret because of a directory above it.
    let is_open = |mode: u32| mode & 1 != 0;
    for (path, entry) in &tree.parents {
        if !is_open(entry.mode)
            && scope.is_direct(Path::new(path))
            && std::fs::metadata(path).is_ok_and(|own| is_open(own.mode()))
        {
            let fix = format!("chmod {:o} {}", entry.mode, shell_quote(path));
            found.push((path.clone(), format!("{path} is open to all users ({fix})")));
        }
    }
    found
}

/// Checks that a command may make a change. Besides the `sync-path` files, it can replace a service's configuration.
pub fn admit(group: &Group, steps: &[Replacement], scope: &LocalScope) -> io::Result<()> {
    let is_created = |real: &Path| {
        steps.iter().any(|step| match &step.new {
            Some(new) if matches!(new.content, Content::Link(_)) => real.starts_with(&step.path),
            Some(_) => real == Path::new(&step.path),
            None => false,
        })
    };
    let is_dangling = |path: &Path| {
        let real = scope.resolve(path, &mut Vec::new());
        real.is_some_and(|real| !real.exists() && !is_created(&real))
    };

    for step in steps {
        let path = Path::new(&step.path);
        let refuse = |cause: &str| Error::other(format!("cannot replace {}: {cause}", step.path));
        let is_synced = group.syncs(&step.path);
        let is_parent = step.old.is_none() && group.syncs_below(&step.path);
        let is_plain = path.is_absolute() && !path.iter().any(|part| part == "..");
        if !(is_synced || is_parent || places::can_copy(path)) || !is_plain || !scope.contains(path)
        {
            return Err(refuse("it is not a configuration file"));
        }
        if let Some(Content::Link(link)) = step.new.as_ref().map(|new| &new.content)
            && !is_synced
            && is_dangling(&path.with_file_name(link))
            && (step.old.is_none() || path.exists())
        {
            return Err(refuse(&format!(
                "it would become a link to {link}, which does not exist on this node"
            )));
        }
    }
    Ok(())
}
