//! Replaces a uid or gid in a file tree, without following symbolic links.

use super::scope::LocalScope;
use super::tree;
use hotspare_os::files;
use hotspare_os::prelude::*;
use rustix::fs::{Access, Mode, OFlags, XattrFlags, access, getxattr, setxattr};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

const CAPABILITIES: &str = "security.capability";
pub const ACLS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];

/// The discriminant is the tag of an ACL entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdKind {
    User = 2,
    Group = 8,
}

/// A uid or a gid.
pub type Id = (IdKind, u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdChange {
    pub kind: IdKind,
    pub from: u32,
    pub to: u32,
}

/// Returns the outermost paths that have each of the `wanted` ids, in one pass. Fails if such a file could not be changed.
pub fn find(
    root: &Path,
    scope: &LocalScope,
    wanted: &BTreeSet<Id>,
) -> Result<BTreeMap<Id, Vec<PathBuf>>> {
    let mut found: BTreeMap<Id, Vec<PathBuf>> = wanted.iter().map(|id| (*id, Vec::new())).collect();
    if !wanted.is_empty() {
        visit(root, root, scope, wanted, &mut |id, _, path, _| {
            let paths = found.entry(id).or_default();
            if !paths.last().is_some_and(|outer| path.starts_with(outer)) {
                paths.push(path.into());
            }
            Ok(())
        })?;
    }
    Ok(found)
}

/// Calls `action` for each `wanted` id that a file has. `handle` reaches `path` through an open directory, so that a
/// concurrent rename cannot redirect the change.
fn visit(
    handle: &Path,
    path: &Path,
    scope: &LocalScope,
    wanted: &BTreeSet<Id>,
    action: &mut impl FnMut(Id, &Path, &Path, &Metadata) -> io::Result<()>,
) -> Result {
    if !scope.contains(path) {
        return Ok(());
    }

    let failed = |error: io::Error| {
        failure!(
            IoErr,
            "cannot change the owner of {}: {error}",
            path.display()
        )
    };
    let file = match rustix::fs::open(
        handle,
        OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    ) {
        Err(Errno::NOENT) => return Ok(()),
        result => File::from(result.map_err(|errno| failed(errno.into()))?),
    };
    let handle = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    let metadata = file.metadata().map_err(failed)?;

    // A directory with its own accounts is a container, a chroot or a snapshot.
    let is_other_system =
        || handle.join("etc/passwd").exists() && handle.join("usr/lib/os-release").exists();
    if metadata.is_dir() && path != Path::new("/") && is_other_system() {
        return Ok(());
    }
    let writable = access(&handle, Access::WRITE_OK);
    if writable == Err(Errno::ROFS) && path != Path::new("/") {
        return Ok(());
    }

    let mut ids = BTreeSet::from(owners(&metadata));
    ids.extend(named_ids(&handle).map_err(failed)?);
    for id in ids.intersection(wanted) {
        writable
            .map_err(io::Error::from)
            .and_then(|()| action(*id, &handle, path, &metadata))
            .map_err(failed)?;
    }

    if metadata.is_dir() {
        for entry in fs::read_dir(&handle).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            visit(
                &entry.path(),
                &path.join(entry.file_name()),
                scope,
                wanted,
                action,
            )?;
        }
    }
    Ok(())
}

impl IdChange {
    /// Changes `root` and everything below it. Repeating this finishes an interrupted run.
    pub fn apply(self, root: &Path, scope: &LocalScope) -> Result {
        let wanted = BTreeSet::from([(self.kind, self.from)]);
        visit(root, root, scope, &wanted, &mut |_, handle, _, metadata| {
            self.change(handle, metadata)
        })
    }

    fn change(self, file: &Path, metadata: &Metadata) -> io::Result<()> {
        if owners(metadata).contains(&(self.kind, self.from)) {
            let [uid, gid] =
                [IdKind::User, IdKind::Group].map(|kind| (kind == self.kind).then_some(self.to));
            // chown clears capabilities and the set-user-ID and set-group-ID bits.
            let capabilities = attribute(file, CAPABILITIES)?;
            chown(file, uid, gid)?;
            if !metadata.is_symlink() {
                fs::set_permissions(file, metadata.permissions())?;
            }
            capabilities
                .iter()
                .try_for_each(|value| setxattr(file, CAPABILITIES, value, XattrFlags::empty()))?;
        }
        for (name, acl) in self.changed_acls(file)? {
            setxattr(file, name, &acl, XattrFlags::empty())?;
        }
        Ok(())
    }

    /// Returns the new value of each ACL that has the id.
    fn changed_acls(self, file: &Path) -> io::Result<Vec<(&'static str, Vec<u8>)>> {
        let mut changed = Vec::new();
        for name in ACLS {
            let Some(before) = attribute(file, name)? else {
                continue;
            };
            let mut acl = before.clone();
            // A version precedes the entries, each of which has a tag, permissions and an id.
            for entry in acl
                .rchunks_exact_mut(8)
                .filter(|it| it[0] == self.kind as u8 && it[4..] == self.from.to_le_bytes())
            {
                entry[4..].copy_from_slice(&self.to.to_le_bytes());
            }
            if acl != before {
                changed.push((name, acl));
            }
        }
        Ok(changed)
    }
}

/// Returns the users and groups that own `root` or anything below it, or that their ACLs name.
pub fn ids_in(root: &str) -> Result<BTreeSet<Id>> {
    let mut ids = BTreeSet::new();
    let mut result = Ok(());
    tree::walk(root, |relative, metadata| {
        let path = Path::new(root).join(relative);
        ids.extend(owners(metadata));
        if !metadata.is_symlink() {
            match files::if_exists(named_ids(&path)).cannot(Exit::IoErr, "read the ACL of", &path) {
                Ok(named) => ids.extend(named.unwrap_or_default()),
                Err(failure) => result = Err(failure),
            }
        }
    })?;
    result.map(|()| ids)
}

/// Returns the users and groups that the ACLs of `file` name.
fn named_ids(file: &Path) -> io::Result<Vec<Id>> {
    let mut ids = Vec::new();
    for name in ACLS {
        ids.extend(
            attribute(file, name)?
                .unwrap_or_default()
                .rchunks_exact(8)
                .filter_map(named_id),
        );
    }
    Ok(ids)
}

fn owners(metadata: &Metadata) -> [Id; 2] {
    [
        (IdKind::User, metadata.uid()),
        (IdKind::Group, metadata.gid()),
    ]
}

/// Decodes an ACL entry that names a user or a group.
fn named_id(entry: &[u8]) -> Option<Id> {
    let kind = [IdKind::User, IdKind::Group]
        .into_iter()
        .find(|kind| entry[0] == *kind as u8)?;
    Some((kind, u32::from_le_bytes(*entry.last_chunk()?)))
}

fn attribute(file: &Path, name: &str) -> io::Result<Option<Vec<u8>>> {
    let mut value = [0; 8192];
    match getxattr(file, name, &mut value[..]) {
        Ok(length) => Ok(Some(value[..length].to_vec())),
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_daemon::say_error;
    use std::os::unix::fs::{PermissionsExt, lchown, symlink};

    #[test]
    fn modes_and_acls_follow_but_links_and_volumes_do_not() {
        if !nix::unistd::geteuid().is_root() {
            return say_error!("skipped: changing an owner requires root");
        }
        let root = tempfile::tempdir().unwrap();
        let [program, volume, link, shared] =
            ["program", "volume", "link", "shared"].map(|name| root.path().join(name));
        [&program, &volume, &shared]
            .iter()
            .for_each(|path| fs::write(path, "").unwrap());
        symlink(&volume, &link).unwrap();
        [&program, &volume, &link]
            .iter()
            .for_each(|path| lchown(path, Some(70), Some(70)).unwrap());
        fs::set_permissions(&program, fs::Permissions::from_mode(0o2755)).unwrap();
        let acl = |gid| {
            let entries = [
                (1, u32::MAX),
                (2, 70),
                (4, u32::MAX),
                (8, gid),
                (16, u32::MAX),
                (32, u32::MAX),
            ];
            let entries = entries
                .into_iter()
                .flat_map(|(tag, id)| [[tag, 0, 4, 0], id.to_le_bytes()].concat());
            [2, 0, 0, 0].into_iter().chain(entries).collect::<Vec<u8>>()
        };
        setxattr(&shared, ACLS[0], &acl(70), XattrFlags::empty()).unwrap();
        let scope = LocalScope {
            excluded: vec![volume.clone()],
        };
        let change = IdChange {
            kind: IdKind::Group,
            from: 70,
            to: 71,
        };
        let wanted = BTreeSet::from([(IdKind::User, 70), (IdKind::User, 71), (IdKind::Group, 70)]);
        let found = find(root.path(), &scope, &wanted).unwrap();
        assert_eq!(found.values().map(Vec::len).collect::<Vec<_>>(), [3, 0, 3]);
        change.apply(root.path(), &scope).unwrap();
        let ids = [&program, &volume, &link].map(|path| {
            path.symlink_metadata()
                .map(|it| (it.uid(), it.gid()))
                .unwrap()
        });
        assert_eq!(ids, [(70, 71), (70, 70), (70, 71)]);
        assert_eq!(program.metadata().unwrap().mode() & 0o7777, 0o2755);
        assert_eq!(attribute(&shared, ACLS[0]).unwrap(), Some(acl(71)));
        for path in [program, volume, link] {
            fs::remove_file(path).unwrap();
        }
        let used = ids_in(root.path().to_str().unwrap()).unwrap();
        let expected = [
            (IdKind::User, 0),
            (IdKind::User, 70),
            (IdKind::Group, 0),
            (IdKind::Group, 71),
        ];
        assert_eq!(used, BTreeSet::from(expected));
    }
}
