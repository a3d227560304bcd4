//! Reads the files below a group's `sync-path` lines, without following any link.

use super::files::{FILES_MAX, describe, digest};
use super::{copy, versions};
use hotspare_daemon::shell_quote;
use hotspare_node::file::is_by_product;
use hotspare_os::files::if_exists;
use hotspare_os::prelude::*;
use hotspare_protocol::footprint::{Content, Entry, Tree};
use hotspare_protocol::volume::Account;
use hotspare_volume_steps::ownership::ACLS;
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::resolve_id;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Error, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const BYTES_MAX: u64 = 4 << 20;

/// The inode, size and change time of each path.
type Stamps = BTreeMap<String, (u64, u64, [i64; 2])>;

/// It changes with any file, and is cheap to read.
#[derive(Clone, Default, PartialEq)]
pub struct Listing {
    pub files: Stamps,
    roots: Vec<String>,
    pub refused: Vec<String>,
}

impl Listing {
    pub fn bytes(&self) -> u64 {
        self.files.values().map(|it| it.1).sum()
    }
}

/// Lists the files. A root that cannot be copied does not hold up the others.
pub fn list(roots: &[String], scope: &LocalScope) -> Listing {
    let mut listing = Listing::default();
    for root in roots {
        match list_root(Path::new(root), &listing, scope) {
            Ok(files) => {
                listing.files.extend(files);
                listing.roots.push(root.clone());
            }
            Err(error) => listing
                .refused
                .push(format!("{root} is not copied: {error}")),
        }
    }
    listing
}

fn list_root(root: &Path, earlier: &Listing, scope: &LocalScope) -> io::Result<Stamps> {
    if !scope.contains(root) || !scope.is_direct(&root.with_file_name("")) {
        return Err(Error::other(
            "it is behind a link or is not local; correct its `sync-path`",
        ));
    }

    let mut pending = vec![root.to_path_buf()];
    let mut listing = Stamps::new();
    let mut bytes = earlier.bytes();
    while let Some(path) = pending.pop() {
        let Some(file) = if_exists(path.symlink_metadata()).reading(&path)? else {
            continue;
        };
        let name = path
            .to_str()
            .context(Exit::No, format!("{} has an invalid name", path.display()))?;
        let size = if file.is_file() { file.len() } else { 0 };
        // A directory also changes with the files that are ignored.
        let change = if file.is_dir() {
            [
                file.mode().into(),
                i64::from(file.uid()) << 32 | i64::from(file.gid()),
            ]
        } else {
            [file.ctime(), file.ctime_nsec()]
        };
        listing.insert(name.into(), (file.ino(), size, change));
        bytes += size;
        if size > copy::SIZE_MAX as u64
            || bytes > BYTES_MAX
            || earlier.files.len() + listing.len() > FILES_MAX
        {
            return Err(Error::other(format!(
                "{name} exceeds the limits (1 MiB for a file, 4 MiB and {FILES_MAX} files in all); keep it on a volume"
            )));
        }
        if file.is_dir() {
            for child in if_exists(fs::read_dir(&path))
                .reading(&path)?
                .into_iter()
                .flatten()
            {
                pending.extend(
                    Some(child?.path()).filter(|it| scope.contains(it) && !is_by_product(it)),
                );
            }
        }
    }
    Ok(listing)
}

/// Returns the listed files, and the content of each entry in their order.
pub fn read(listing: &Listing) -> io::Result<(Tree, Vec<Vec<u8>>)> {
    let roots = &listing.roots;
    let mut tree = Tree {
        roots: roots.clone(),
        refused: listing.refused.clone(),
        ..Tree::default()
    };
    let mut contents = Vec::new();
    let read = |path: &Path| {
        if_exists(Pinned::open(path).and_then(|it| it.read()))
            .map(Option::flatten)
            .reading(path)
    };
    for path in listing.files.keys() {
        if let Some((entry, content)) = read(Path::new(path))? {
            tree.entries.insert(path.clone(), entry);
            contents.push(content);
        }
    }
    for parent in BTreeSet::from_iter(
        roots
            .iter()
            .flat_map(|it| Path::new(it).ancestors().skip(1)),
    ) {
        tree.parents
            .extend(read(parent)?.map(|(entry, _)| (parent.display().to_string(), entry)));
    }
    Ok((tree, contents))
}

/// Lists why this node cannot take the files of `tree`, each with its fix.
pub fn obstacles(tree: &Tree, scope: &LocalScope) -> BTreeSet<String> {
    let mut found = BTreeSet::from_iter(versions::differences(&tree.versions, scope));
    let owners = tree.entries.values().flat_map(|it| {
        [
            Account::User(it.user.clone()),
            Account::Group(it.group.clone()),
        ]
    });
    for account in BTreeSet::from_iter(owners)
        .into_iter()
        .filter(|it| resolve_id(it).is_none())
    {
        found.insert(match account {
            Account::User(name) => format!(
                "user {name} does not exist (useradd --system -N {})",
                shell_quote(&name)
            ),
            Account::Group(name) => format!(
                "group {name} does not exist (groupadd --system {})",
                shell_quote(&name)
            ),
        });
    }
    // A readable file can be secret because of a directory above it.
    for (path, entry) in tree.parents.iter().filter(|(_, it)| it.mode & 1 == 0) {
        if scope.is_direct(Path::new(path)) && fs::metadata(path).is_ok_and(|it| it.mode() & 1 != 0)
        {
            found.insert(format!(
                "{path} is open to all users (chmod {:o} {})",
                entry.mode,
                shell_quote(path)
            ));
        }
    }
    found
}

/// A file, link or directory that the owner of a parent directory can no longer swap for another.
pub(crate) struct Pinned(pub File);

impl Pinned {
    /// Fails if a link leads to the directory of `path`.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(
            rustix::fs::openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?.into(),
        ))
    }

    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    /// Returns `None` for a special file, and for one that NixOS manages.
    pub fn read(&self) -> io::Result<Option<(Entry, Vec<u8>)>> {
        let metadata = self.0.metadata()?;
        let mut bytes = Vec::new();
        let content = if metadata.is_symlink() {
            let target = rustix::fs::readlinkat(&self.0, "", Vec::new())?
                .into_string()
                .map_err(Error::other)?;
            if target.starts_with("/nix/") || target.starts_with("/etc/static/") {
                return Ok(None);
            }
            Content::Link(target)
        } else if metadata.is_file() {
            File::open(self.path())?
                .take(BYTES_MAX)
                .read_to_end(&mut bytes)?;
            Content::File(digest(&bytes))
        } else if metadata.is_dir() {
            Content::Directory
        } else {
            return Ok(None);
        };
        let has_acl = ACLS
            .into_iter()
            .any(|name| rustix::fs::getxattr(self.path(), name, &mut [0_u8; 0][..]).is_ok());
        Ok(Some((describe(&metadata, content, has_acl)?, bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn links_are_not_followed_and_large_files_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let roots = [path("root").display().to_string()];
        let scope = &LocalScope::default();
        for name in ["root/sub", "secret"] {
            fs::create_dir_all(path(name)).unwrap();
            fs::write(path(name).join("key"), name).unwrap();
        }
        symlink(path("secret"), path("root/link")).unwrap();
        let listing = list(&roots, scope);
        assert_eq!(read(&listing).unwrap().1.concat(), b"root/sub");

        fs::remove_dir_all(path("root/sub")).unwrap();
        symlink(path("secret"), path("root/sub")).unwrap();
        assert!(read(&listing).is_err());
        assert!(
            list(&[format!("{}/link/key", roots[0])], scope)
                .files
                .is_empty()
        );

        File::create(path("root/large"))
            .unwrap()
            .set_len(1 << 40)
            .unwrap();
        let both = list(
            &[roots[0].clone(), path("secret").display().to_string()],
            scope,
        );
        assert!(both.refused[0].contains("volume"));
        assert_eq!(read(&both).unwrap().1.concat(), b"secret");
    }
}
