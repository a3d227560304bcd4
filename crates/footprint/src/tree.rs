//! Reads the files below a group's `sync-path` lines, without following any link.

use super::copy::{Contents, SIZE_MAX};
use super::files::{self, FILES_MAX};
use super::places::is_ignored;
use hotspare_config::sync_paths::controls_logins;
use hotspare_os::files::if_exists;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::footprint::{Content, Tree};
use hotspare_volume_steps::scope::LocalScope;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Error};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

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

/// Lists the files. A file or a root that cannot be copied does not hold up the others.
pub fn list(roots: &[String], scope: &LocalScope) -> Listing {
    let mut listing = Listing::default();
    for root in roots {
        match list_root(root, &listing, scope) {
            Ok(found) => {
                listing.files.extend(found.files);
                listing.refused.extend(found.refused);
                listing.roots.push(root.clone());
            }
            Err(error) => listing
                .refused
                .push(format!("{root} is not copied: {error}")),
        }
    }
    listing
}

fn list_root(root: &str, earlier: &Listing, scope: &LocalScope) -> io::Result<Listing> {
    if controls_logins(root) {
        return Err(Error::other("it controls logins; remove its `sync-path`"));
    }
    let root = Path::new(root);
    if !scope.contains(root) || !scope.is_direct(&root.with_file_name("")) {
        return Err(Error::other(
            "it is behind a link or is not local; correct its `sync-path`",
        ));
    }

    let mut pending = vec![root.to_path_buf()];
    let mut found = Listing::default();
    let mut bytes = earlier.bytes();
    while let Some(path) = pending.pop() {
        let Some(file) = if_exists(path.symlink_metadata()).reading(&path)? else {
            continue;
        };
        let mut refuse = |cause| {
            let path = path.display();
            found.refused.push(format!("{path} is not copied: {cause}"));
        };
        let Some(name) = path.to_str() else {
            refuse("its name is not UTF-8; rename it");
            continue;
        };
        let (size, change) = if file.is_dir() {
            // Its time also changes with the files that are ignored.
            let owner = i64::from(file.uid()) << 32 | i64::from(file.gid());
            (0, [file.mode().into(), owner])
        } else if file.len() > SIZE_MAX as u64 {
            if !is_as_packaged(name, &file) {
                refuse("it is larger than 1 MiB; keep it on a volume");
            }
            (0, [0, 0])
        } else {
            let size = if file.is_file() { file.len() } else { 0 };
            (size, [file.ctime(), file.ctime_nsec()])
        };
        found.files.insert(name.into(), (file.ino(), size, change));
        bytes += size;
        if bytes > BYTES_MAX || earlier.files.len() + found.files.len() > FILES_MAX {
            return Err(Error::other(format!(
                "{name} exceeds the limits (4 MiB and {FILES_MAX} files in all); keep it on a volume"
            )));
        }
        if file.is_dir()
            && let Some(children) = if_exists(fs::read_dir(&path)).reading(&path)?
        {
            for child in children {
                let child = child?.path();
                if scope.contains(&child) && !is_ignored(&child) {
                    pending.push(child);
                }
            }
        }
    }
    Ok(found)
}

/// Checks whether a package has installed the file, which then has an earlier date than its creation until it is edited.
fn is_as_packaged(path: &str, file: &fs::Metadata) -> bool {
    let is_unedited = matches!((file.modified(), file.created()), (Ok(at), Ok(born)) if at < born);
    is_unedited && super::versions::owners([path]).is_ok_and(|it| !it.is_empty())
}

/// Returns the listed files and their contents. The links that NixOS manages are left out.
pub fn read(listing: &Listing) -> io::Result<(Tree, Contents)> {
    let mut tree = Tree {
        roots: listing.roots.clone(),
        refused: listing.refused.clone(),
        ..Tree::default()
    };
    let mut contents = Contents::new();
    for path in listing.files.keys() {
        let Some((mut entry, content)) = files::read(Path::new(path)).reading(path)? else {
            continue;
        };
        match &entry.content {
            Content::Link(to) if to.starts_with("/nix/") || to.starts_with("/etc/static/") => {
                continue;
            }
            Content::File(_) if content.len() > SIZE_MAX => entry.content = Content::Present,
            Content::File(digest) => drop(contents.insert(*digest, content)),
            _ => {}
        }
        tree.entries.insert(path.clone(), entry);
    }

    let roots = listing.roots.iter();
    for parent in BTreeSet::from_iter(roots.flat_map(|it| Path::new(it).ancestors().skip(1))) {
        if let Some(entry) = files::entry(parent).reading(parent)? {
            tree.parents.insert(parent.display().to_string(), entry);
        }
    }
    Ok((tree, contents))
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
        let contents = |listing: &Listing| Vec::from_iter(read(listing).unwrap().1.into_values());
        let listing = list(&roots, scope);
        assert_eq!(contents(&listing), [b"root/sub"]);

        fs::remove_dir_all(path("root/sub")).unwrap();
        symlink(path("secret"), path("root/sub")).unwrap();
        assert!(contents(&listing).is_empty());
        assert!(
            list(&[format!("{}/link/key", roots[0])], scope)
                .files
                .is_empty()
        );

        let large = fs::File::create(path("root/large")).unwrap();
        large.set_len(1 << 40).unwrap();
        fs::write(path("root/small"), "small").unwrap();
        let listing = list(&[roots[0].clone(), "/etc/pam.d".into()], scope);
        assert!(listing.refused[0].contains("volume") && listing.refused[1].contains("logins"));
        assert_eq!(contents(&listing), [b"small"]);
    }
}
