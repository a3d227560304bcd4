//! Permission checks for configuration and key files. They evaluate mode bits, because root can read everything.

use hotspare_config::PATH;
use hotspare_os::paths::CLUSTERS;
use std::fs::{File, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The user and group that the daemons run as.
const DAEMON_USER: &str = "hotspare";

/// Returns `path` and its ancestors, both as given and with symbolic links resolved.
fn ancestors_of(path: &Path) -> Vec<(PathBuf, Metadata)> {
    let real = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut all: Vec<PathBuf> = path
        .ancestors()
        .chain(real.ancestors())
        .map(Path::to_owned)
        .collect();
    all.retain(|part| !part.as_os_str().is_empty());
    all.sort();
    all.dedup();
    all.into_iter()
        .filter_map(|part| Some((part.clone(), std::fs::metadata(&part).ok()?)))
        .collect()
}

/// Looks up the daemons' ID in `/etc/passwd` or `/etc/group`. NSS could deadlock, because it may query systemd while
/// systemd waits for the generator.
fn daemon_id(file: &str) -> Option<u32> {
    let text = std::fs::read_to_string(file).ok()?;
    text.lines().find_map(|line| {
        line.strip_prefix(DAEMON_USER)?
            .strip_prefix(':')?
            .split(':')
            .nth(1)?
            .parse()
            .ok()
    })
}

/// Explains why the daemons could not read `path`, with the fix. Directories are only checked for an installed
/// configuration.
#[must_use]
pub fn unreadable(path: &Path) -> Option<String> {
    let (user, group) = (daemon_id("/etc/passwd"), daemon_id("/etc/group"));
    let all = if is_installed(path) {
        ancestors_of(path)
    } else {
        ancestors_of(path)
            .into_iter()
            .filter(|(_, found)| !found.is_dir())
            .collect()
    };
    all.into_iter().find_map(|(part, found)| {
        let (bit, fix) = if found.is_dir() { (1, "a+x") } else { (4, "a+r") };
        let bits = match () {
            () if user == Some(found.uid()) => bit << 6,
            () if group == Some(found.gid()) => bit << 3,
            () => bit,
        };
        let (shown, mode) = (part.display(), found.mode() & 0o7777);
        (found.mode() & bits == 0).then(|| {
            format!(
                "the daemons cannot read {}: {shown} has mode {mode:04o} (run: chmod {fix} {shown})",
                path.display()
            )
        })
    })
}

/// Returns the daemons' group ID, if the group exists.
#[must_use]
pub fn group() -> Option<u32> {
    daemon_id("/etc/group")
}

/// Removes access for other users from a lock file, since any reader could hold the lock and block a takeover. A file
/// with another owner is left unchanged.
pub fn close_to_others(file: &File) {
    if let Some(mode) = file
        .metadata()
        .ok()
        .map(|found| found.mode())
        .filter(|mode| mode & 0o007 != 0)
    {
        let _ = file.set_permissions(Permissions::from_mode(mode & 0o7770));
    }
}

/// Whether `file` is a configuration that the daemons load.
#[must_use]
pub fn is_installed(file: &Path) -> bool {
    let same = |one: &Path, other: &str| {
        std::fs::canonicalize(one)
            .ok()
            .is_some_and(|one| std::fs::canonicalize(other).ok() == Some(one))
    };
    same(file, PATH)
        || (file.extension().is_some_and(|kdl| kdl == "kdl")
            && file
                .parent()
                .is_some_and(|directory| same(directory, CLUSTERS)))
}

/// Returns the configuration files in clusters.d.
#[must_use]
pub fn other_cluster_files() -> Vec<PathBuf> {
    hotspare_os::files::list(CLUSTERS)
        .filter(|path| path.extension().is_some_and(|kdl| kdl == "kdl"))
        .collect()
}

/// Explains how a user other than root could modify `path`, if that is possible.
#[must_use]
pub fn writable(path: &Path) -> Option<String> {
    ancestors_of(path).into_iter().find_map(|(part, found)| {
        let (shown, mode) = (part.display(), found.mode() & 0o7777);
        let sticky = found.is_dir() && found.mode() & 0o1000 != 0;
        let open = !sticky && (mode & 0o002 != 0 || (mode & 0o020 != 0 && found.gid() != 0));
        if found.uid() != 0 {
            let user = nix::unistd::User::from_uid(found.uid().into()).ok().flatten();
            let user = user.map_or_else(|| found.uid().to_string(), |user| user.name);
            Some(format!("{shown} belongs to {user}, who could use it to gain root access (run: chown root:root {shown})"))
        } else {
            open.then(|| {
                format!("{shown} has mode {mode:04o}, so other users could modify it to gain root access (run: chmod go-w {shown})")
            })
        }
    })
}

/// Explains how a user other than root could read the secret at `path`, if that is possible.
#[must_use]
pub fn disclosed(path: &Path) -> Option<String> {
    let found = std::fs::metadata(path).ok()?;
    let mode = found.mode() & 0o7777;
    let open = mode & 0o004 != 0 || (mode & 0o040 != 0 && found.gid() != 0);
    let shown = path.display();
    open.then(|| {
        format!("{shown} has mode {mode:04o}, so other users could read it and impersonate this node (run: chmod 600 {shown})")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_and_unreadable_modes_are_detected() {
        let directory = tempfile::tempdir().unwrap();
        let (inner, mode) = (directory.path().join("hotspare"), |path: &Path, mode| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        });
        mode(directory.path(), 0o755);
        std::fs::create_dir(&inner).unwrap();
        let file = inner.join("cluster.kdl");
        std::fs::write(&file, "").unwrap();
        for (of_file, readable) in [(0o644, true), (0o640, false), (0o600, false)] {
            mode(&file, of_file);
            assert_eq!(unreadable(&file).is_none(), readable, "{of_file:o}");
        }
        mode(&file, 0o666);
        assert!(writable(&file).is_some());
        assert!(disclosed(&file).is_some());
        mode(&file, 0o600);
        assert_eq!(disclosed(&file), None);
    }
}
