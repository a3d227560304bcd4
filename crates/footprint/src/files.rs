//! Reads the properties by which configuration files are compared.

use super::places;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::footprint::{Content, Entries, Entry, FootprintAction, Roots};
use hotspare_volume_steps::ownership::ACLS;
use hotspare_volume_steps::scope::LocalScope;
use nix::unistd::{Group, User};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub const FILES_MAX: usize = 4096;
/// Only this many bytes of a file are compared.
pub const CONTENT_MAX: u64 = 4 << 20;
/// Above these, NixOS has its build users, and the IDs that the module derives for services.
const LOGIN_UIDS: std::ops::Range<u32> = 1000..30000;
/// The fingerprint of a path that does not exist.
pub const MISSING: u64 = 0;

pub fn digest(bytes: &[u8]) -> u64 {
    let hash = ring::digest::digest(&ring::digest::SHA256, bytes);
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

/// Condenses an entry. The result is stored and sent to other nodes, so its definition must not change.
pub fn fingerprint(entry: Option<&Entry>) -> u64 {
    entry.map_or(MISSING, |it| {
        let fields = (&it.content, &it.user, &it.group, it.mode, it.has_acl);
        digest(&serde_json::to_vec(&fields).expect("plain data"))
    })
}

pub fn add_root(roots: &mut Roots, path: String, depth: u8) {
    let known = roots.entry(path).or_default();
    *known = depth.max(*known);
}

pub fn add_roots(roots: &mut Roots, more: Roots) {
    for (path, depth) in more {
        add_root(roots, path, depth);
    }
}

/// Returns the compared part of a regular file.
pub fn content(path: &Path) -> io::Result<Vec<u8>> {
    Ok(read(path)?.ok_or(ErrorKind::NotFound)?.1)
}

/// System accounts depend on the order in which packages were installed.
fn login_accounts(passwd: &str) -> String {
    let account = |line: &str| {
        let [name, _, uid, ..] = line.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        LOGIN_UIDS
            .contains(&uid.parse().ok()?)
            .then(|| format!("{name}:{uid}\n"))
    };
    passwd
        .lines()
        .filter_map(account)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}

/// A file, link or directory that the owner of a parent directory can no longer swap for another.
pub(crate) struct Pinned(pub File);

impl Pinned {
    /// Fails if a link leads to the directory of `path`.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        match rustix::fs::openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
            Err(Errno::LOOP) => Err(io::Error::new(
                ErrorKind::NotADirectory,
                "its directory is a symbolic link on this node",
            )),
            result => Ok(Self(result?.into())),
        }
    }

    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// Describes a file, link or directory. Returns `None` for anything else, and for a path behind a link.
pub fn entry(path: &Path) -> io::Result<Option<Entry>> {
    Ok(read(path)?.map(|(entry, _)| entry))
}

/// Like [`entry`], with the compared part of a regular file.
pub fn read(path: &Path) -> io::Result<Option<(Entry, Vec<u8>)>> {
    let file = match Pinned::open(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        result => result?,
    };
    let metadata = file.0.metadata()?;
    let mut bytes = Vec::new();
    if metadata.is_file() {
        let mut compared = File::open(file.path())?.take(CONTENT_MAX);
        compared.read_to_end(&mut bytes)?;
    }
    if path == Path::new(places::PASSWD) {
        bytes = login_accounts(&String::from_utf8_lossy(&bytes)).into();
    }
    let content = match metadata.file_type() {
        _ if path.starts_with("/nix/store") => Content::Store(path.display().to_string()),
        kind if kind.is_symlink() => {
            let target = rustix::fs::readlinkat(&file.0, "", Vec::new())?;
            Content::Link(target.to_string_lossy().into())
        }
        kind if kind.is_dir() => Content::Directory,
        kind if kind.is_file() => Content::File(digest(&bytes)),
        _ => return Ok(None),
    };

    let has_acl = |name| rustix::fs::getxattr(file.path(), name, &mut [0_u8; 0][..]).is_ok();
    let entry = Entry {
        content,
        user: User::from_uid(metadata.uid().into())?
            .map_or_else(|| metadata.uid().to_string(), |user| user.name),
        group: Group::from_gid(metadata.gid().into())?
            .map_or_else(|| metadata.gid().to_string(), |group| group.name),
        mode: metadata.mode() & 0o7777,
        has_acl: ACLS.into_iter().any(has_acl),
    };
    Ok(Some((entry, bytes)))
}

/// Describes the files at `roots`, and the links and directories that lead to them.
pub fn scan(roots: &Roots, scope: &LocalScope) -> io::Result<Entries> {
    scan_matching(roots, scope, &places::is_compared)
}

/// Scans `roots` on every candidate.
pub fn scan_nodes<'a>(
    group: &'a hotspare_config::Group,
    draft: Option<&str>,
    mut roots: Roots,
) -> Result<BTreeMap<&'a str, Entries>> {
    let mut entries: BTreeMap<&str, Entries> = BTreeMap::new();
    // Links can lead to different files on each node. A file counts as missing only if its node has looked for it.
    loop {
        for node in &group.candidates {
            let scan = FootprintAction::Scan {
                roots: roots.clone(),
            };
            entries.insert(
                node,
                hotspare_remote::Node::ssh(node).footprint(&group.name, scan, draft)?,
            );
        }

        let known = roots.len();
        let paths = entries.values().flat_map(Entries::keys);
        paths
            .filter(|path| !entries.values().all(|it| it.contains_key(*path)))
            .for_each(|path| add_root(&mut roots, path.clone(), 0));
        if roots.len() == known {
            return Ok(entries);
        }
    }
}

fn scan_matching(
    roots: &Roots,
    scope: &LocalScope,
    is_compared: &dyn Fn(&Path) -> bool,
) -> io::Result<Entries> {
    let mut entries = Entries::new();
    let mut pending: Vec<(PathBuf, u8)> = roots
        .iter()
        .map(|(path, depth)| (path.into(), *depth))
        .collect();
    let mut listed = BTreeSet::new();

    while let Some((path, depth)) = pending.pop() {
        let name = path.display().to_string();
        let mut steps = Vec::new();
        let real = scope.resolve(&path, &mut steps);
        if let Some(real) = real
            .as_ref()
            .filter(|real| real.starts_with("/nix/store") && is_compared(&path))
        {
            entries.extend(entry(real)?.map(|entry| (name, entry)));
            continue;
        }

        if real.is_none() && is_compared(&path) && !steps.contains(&path) {
            entries.insert(name.clone(), Entry::unread(Content::Mounted));
        }
        if depth == 0
            && !is_compared(&path)
            && places::is_content(&path)
            && real.as_ref().is_none_or(|it| it.exists())
        {
            entries.insert(name.clone(), Entry::unread(Content::Present));
        }

        steps.extend(real.clone());
        for step in steps
            .iter()
            .flat_map(|step| step.ancestors())
            .filter(|step| is_compared(step))
        {
            let name = step.display().to_string();
            if !entries.contains_key(&name) {
                entries.extend(entry(step).reading(step)?.map(|entry| (name, entry)));
            }
        }
        if entries.len() > FILES_MAX {
            return Err(io::Error::other(format!(
                "the services have more than {FILES_MAX} configuration files"
            )));
        }

        if let Some(directory) = real.filter(|real| depth > 0 && is_compared(real) && real.is_dir())
            && listed.insert((directory.clone(), depth))
        {
            for child in fs::read_dir(&directory).cannot(Exit::IoErr, "list", &directory)? {
                let child = child?.path();
                if !places::is_ignored(&child) {
                    pending.push((child, depth - 1));
                }
            }
        }
    }
    Ok(entries)
}

/// The directories and symbolic links that hold this node's configuration.
#[derive(Default)]
pub struct Survey {
    pub directories: Vec<PathBuf>,
    pub links: Vec<PathBuf>,
}

impl Survey {
    pub fn take(scope: &LocalScope) -> Survey {
        let mut survey = Survey::default();
        let mut pending: Vec<PathBuf> = places::CONFIGURATION
            .iter()
            .map(PathBuf::from)
            .filter(|it| scope.is_direct(it))
            .collect();

        while let Some(directory) = pending.pop() {
            for child in fs::read_dir(&directory)
                .into_iter()
                .flatten()
                .flatten()
                .filter(|it| scope.contains(&it.path()))
            {
                match child.file_type() {
                    Ok(kind) if kind.is_dir() && child.file_name() != ".git" => {
                        pending.push(child.path())
                    }
                    Ok(kind) if kind.is_symlink() => survey.links.push(child.path()),
                    _ => {}
                }
            }
            survey.directories.push(directory);
        }
        survey
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn a_scan_follows_links_but_not_into_volumes_or_loops() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        for name in ["live", "archive", "volume"] {
            fs::create_dir(root.join(name)).unwrap();
            fs::write(root.join(name).join("1"), "").unwrap();
        }
        for (target, link) in [
            ("../archive/1", "cert"),
            ("../volume/1", "data"),
            ("loop", "loop"),
            (".", "self"),
        ] {
            symlink(target, root.join("live").join(link)).unwrap();
        }
        let scope = LocalScope {
            excluded: vec![root.join("volume")],
        };
        let roots = Roots::from([(format!("{}/live", root.display()), 6)]);
        let scan = || {
            scan_matching(&roots, &scope, &|path| {
                path.starts_with(root) && path != root
            })
            .unwrap()
        };
        let before = scan();
        let names: Vec<&str> = before
            .keys()
            .map(|path| &path[root.as_os_str().len() + 1..])
            .collect();
        assert_eq!(
            names,
            [
                "archive",
                "archive/1",
                "live",
                "live/1",
                "live/cert",
                "live/data",
                "live/loop",
                "live/self"
            ]
        );
        fs::write(root.join("archive/1"), "renewed").unwrap();
        fs::set_permissions(root.join("live/1"), fs::Permissions::from_mode(0o400)).unwrap();
        let after = scan();
        assert_eq!(
            before
                .keys()
                .filter(|path| fingerprint(before.get(*path)) != fingerprint(after.get(*path)))
                .count(),
            2
        );
    }

    #[test]
    fn only_login_accounts_are_compared() {
        assert_eq!(
            login_accounts(
                "db:x:101:1\nzoe:x:1000:1\n+\nanna:x:1001:1\napp:x:40000:1\nnobody:x:65534:1"
            ),
            "anna:1001\nzoe:1000\n"
        );
    }

    #[test]
    fn a_file_on_a_network_mount_is_not_missing() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        symlink("mount", root.join("link")).unwrap();
        let scope = LocalScope {
            excluded: vec![root.join("mount")],
        };
        let paths =
            ["mount/a", "link/a", "absent"].map(|name| root.join(name).display().to_string());
        let roots: Roots = paths.iter().map(|path| (path.clone(), 1)).collect();
        let entries = scan_matching(&roots, &scope, &|path| path.starts_with(root)).unwrap();
        let found = paths.map(|path| entries.get(&path).map(|entry| entry.content.clone()));
        assert_eq!(
            found,
            [Some(Content::Mounted), Some(Content::Mounted), None]
        );
    }
}
