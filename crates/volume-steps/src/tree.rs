//! Walks a directory, and finds what a copy of it would not contain.

use hotspare_os::prelude::*;
use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

/// Links into these directories lead to configuration, logs and temporary files, which every node has itself.
const NOT_DATA: [&str; 9] = [
    "/dev",
    "/etc",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/var/cache",
    "/var/log",
    "/var/tmp",
];
const JOURNALS: [&str; 6] = ["binlog", "commitlog", "journal", "redo", "wal", "xlog"];
/// These hold installed software, unless the target belongs to a service.
const SYSTEM: [&str; 6] = [
    "/nix/store",
    "/usr/bin",
    "/usr/lib",
    "/usr/libexec",
    "/usr/sbin",
    "/usr/share",
];

/// Calls `visit` with the relative path of `root` and of everything below it. Files that vanish meanwhile are skipped.
pub fn walk(root: &str, mut visit: impl FnMut(&Path, &Metadata)) -> Result {
    let mut pending = vec![PathBuf::new()];
    while let Some(relative) = pending.pop() {
        let path = Path::new(root).join(&relative);
        let result = fs::symlink_metadata(&path).and_then(|metadata| {
            visit(&relative, &metadata);
            if metadata.is_dir() {
                for entry in fs::read_dir(&path)? {
                    pending.push(relative.join(entry?.file_name()));
                }
            }
            Ok(())
        });
        match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound && relative != Path::new("") => {}
            result => result.reading(&path)?,
        }
    }
    Ok(())
}

/// Runs find(1) on a directory that may be changing. Spaces separate the words of `expression`.
pub fn find(root: &str, expression: &str) -> Result<String> {
    cmd!("find", root, "-ignore_readdir_race")
        .args(expression.split(' '))
        .run()
}

pub fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns a number that changes with any write below `root`, but not when `root` is renamed or write-protected.
pub fn digest(root: &str) -> Result<u64> {
    let mut digest = 0;
    walk(root, |path, file| {
        digest ^= hash((
            path,
            file.ino(),
            file.len(),
            file.mtime(),
            file.mtime_nsec(),
        ))
    })?;
    Ok(digest)
}

/// Describes the links in `root` to data that is neither in it nor in one of the `replicated` directories.
pub fn outside_links(root: &str, replicated: &[&str]) -> Result<Vec<String>> {
    let is_replicated = |path: &Path| path.starts_with(root) || is_below(path, replicated);
    let mut found = Vec::new();
    let mut unseen_names: HashMap<(u64, u64), (u64, PathBuf)> = HashMap::new();
    walk(root, |relative, file| {
        let path = Path::new(root).join(relative);
        if file.is_symlink() {
            let target = link_target(&path, is_replicated);
            if is_other_data(relative, &target, is_replicated(&target)) {
                found.push(format!(
                    "{} is a link to {}",
                    path.display(),
                    target.display()
                ));
            }
        } else if file.is_file() && file.nlink() > 1 {
            let (count, _) = unseen_names
                .entry((file.dev(), file.ino()))
                .or_insert((file.nlink(), path));
            *count = count.saturating_sub(1);
        }
    })?;

    let shared = unseen_names.into_values().filter(|(count, _)| *count > 0);
    found.extend(
        shared.map(|(_, path)| format!("{} has a hard link outside {root}", path.display())),
    );
    found.sort();
    Ok(found)
}

fn is_below(path: &Path, directories: &[&str]) -> bool {
    directories.iter().any(|dir| path.starts_with(dir))
}

/// Returns whether `link` leads to data that another node would not have.
fn is_other_data(link: &Path, target: &Path, is_replicated: bool) -> bool {
    let file = target.metadata().ok();
    let is_system = is_below(target, &SYSTEM)
        && file
            .as_ref()
            .is_some_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0);
    let is_device = file.map_or(target.starts_with("/dev"), |it| {
        it.file_type().is_block_device()
    });
    let is_disk = is_device || target.starts_with("/run/media");

    // A database cannot recover without its write-ahead log, wherever that is.
    let name = link.file_name().unwrap_or_default().to_string_lossy();
    let is_journal = target.starts_with("/var/log")
        && name.split(['_', '-', '.']).any(|it| JOURNALS.contains(&it));

    is_disk || is_journal || !(is_system || is_replicated || is_below(target, &NOT_DATA))
}

/// Resolves a link as far as its target exists. The rest may be on a disk that is not mounted. A way back
/// through a link outside the replicated directories ends at that link, which other nodes need not have.
fn link_target(link: &Path, is_replicated: impl Fn(&Path) -> bool) -> PathBuf {
    let mut target = link.with_file_name("");
    let mut detour = None;
    for component in fs::read_link(link).unwrap_or_default().components() {
        if component == Component::ParentDir {
            target.pop();
        } else {
            target.push(component);
        }
        if target.is_symlink() && !is_replicated(&target) {
            detour.get_or_insert_with(|| target.clone());
        }
        target = target.canonicalize().unwrap_or(target);
    }
    detour.filter(|_| is_replicated(&target)).unwrap_or(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_to_other_data_are_reported() {
        for (target, reported) in [
            ("/srv/tablespace", 1),
            ("../../../../../../../../mnt/wal", 1),
            ("/proc/self/root/srv/tablespace", 1),
            ("/var/log", 0),
            ("/usr/bin/env", 0),
            ("/dev/vg0/raw", 1),
            ("/dev/null", 0),
            ("sub/../file", 0),
            ("/etc/ssl/server.pem", 0),
            ("/srv/replicated/x", 0),
        ] {
            let root = tempfile::tempdir().unwrap();
            std::os::unix::fs::symlink(target, root.path().join("link")).unwrap();
            let found = outside_links(root.path().to_str().unwrap(), &["/srv/replicated"]).unwrap();
            assert_eq!(found.len(), reported, "{target}");
        }
    }

    #[test]
    fn a_write_ahead_log_among_the_logs_is_data() {
        let root = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/var/log/db", root.path().join("pg_wal")).unwrap();
        assert_eq!(
            outside_links(root.path().to_str().unwrap(), &[])
                .unwrap()
                .len(),
            1
        );
    }

    #[test]
    fn a_link_that_returns_through_another_depends_on_that_one() {
        let root = tempfile::tempdir().unwrap();
        let [data, outer, inner] =
            ["data", "outer", "data/inner"].map(|name| root.path().join(name));
        fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, &outer).unwrap();
        std::os::unix::fs::symlink(&outer, &inner).unwrap();
        assert_eq!(link_target(&inner, |path| path.starts_with(&data)), outer);
    }

    #[test]
    fn a_hard_link_is_reported_if_it_has_a_name_outside() {
        let root = tempfile::tempdir().unwrap();
        let dir = format!("{}/data", root.path().display());
        fs::create_dir(&dir).unwrap();
        fs::write(format!("{dir}/file"), "").unwrap();
        for (name, reported) in [("inside", 0), ("../outside", 1)] {
            fs::hard_link(format!("{dir}/file"), format!("{dir}/{name}")).unwrap();
            assert_eq!(outside_links(&dir, &[]).unwrap().len(), reported);
        }
    }
}
