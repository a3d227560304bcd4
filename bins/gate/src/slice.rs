//! Checks for, freezes and kills the processes of a group through its cgroups.

use hotspare_daemon::cgroup;
use hotspare_daemon::freezer::Freezer;
use hotspare_os::files;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, openat};
use nix::sys::stat::Mode;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The size limit of the list of external cgroups, in bytes.
pub const LIST_MAX: usize = 16 * 1024;

/// Opens a file or directory without allocating.
fn open_at(directory: impl AsFd, path: impl AsRef<Path>, flags: OFlag) -> nix::Result<File> {
    openat(
        directory,
        path.as_ref(),
        flags | OFlag::O_CLOEXEC,
        Mode::empty(),
    )
    .map(File::from)
}

/// Writes a control file of a cgroup without allocating.
fn write_control(directory: &Path, name: &str, value: &[u8]) -> nix::Result<()> {
    let directory = open_at(AT_FDCWD, directory, OFlag::O_DIRECTORY)?;
    nix::unistd::write(open_at(directory, name, OFlag::O_WRONLY)?, value).map(drop)
}

/// A file that lists the group's cgroups outside its slice, one per line (see `strays`). It is on tmpfs and usually absent,
/// so it is read onto the stack on each use.
struct ExternalCgroups(PathBuf);

impl ExternalCgroups {
    /// Calls `act` for every cgroup. Returns true if any call does, or if the list cannot be read completely.
    fn any(&self, mut act: impl FnMut(&Path) -> bool) -> bool {
        let mut text = [0; LIST_MAX];
        let length = match open_at(AT_FDCWD, &self.0, OFlag::O_RDONLY) {
            Ok(mut list) => list.read(&mut text).unwrap_or(LIST_MAX),
            Err(Errno::ENOENT) => return false,
            Err(_) => LIST_MAX,
        };
        let lines = text[..length]
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.is_empty());
        lines.fold(length == LIST_MAX, |any, line| {
            act(Path::new(OsStr::from_bytes(line))) | any
        })
    }

    fn populated(&self) -> bool {
        self.any(
            |directory| match open_at(AT_FDCWD, directory, OFlag::O_DIRECTORY) {
                Ok(directory) => open_at(directory, "cgroup.events", OFlag::O_RDONLY)
                    .is_ok_and(|mut events| populated_in(&mut events) != Some(false)),
                Err(gone) => gone != Errno::ENOENT,
            },
        )
    }

    /// Returns whether every cgroup is killed or gone.
    fn kill(&self) -> bool {
        !self.any(|directory| {
            !matches!(
                write_control(directory, "cgroup.kill", b"1"),
                Ok(()) | Err(Errno::ENOENT)
            )
        })
    }
}

/// Reads the `populated` flag from `cgroup.events`. Returns `None` if the cgroup has been removed.
fn populated_in(events: &mut File) -> Option<bool> {
    let mut buffer = [0; 256];
    events.rewind().ok()?;
    let length = events.read(&mut buffer).ok()?;

    let text = &buffer[..length];
    let contains = |needle: &[u8]| text.windows(needle.len()).any(|window| window == needle);
    if contains(b"populated 1") {
        Some(true)
    } else {
        contains(b"populated 0").then_some(false)
    }
}

struct ControlFiles {
    events: File,
    kill: File,
}

/// A group's slice, with its control files held open while it exists.
pub struct Slice {
    path: PathBuf,
    pub freezer: Freezer,
    files: Option<ControlFiles>,
    external: Vec<ExternalCgroups>,
}

impl Slice {
    #[must_use]
    pub fn new(slice: &str) -> Slice {
        let path = cgroup::slice_directory(slice);
        let mut slice = Slice {
            freezer: Freezer::new(&path),
            path,
            files: None,
            external: Vec::new(),
        };
        slice.open();
        slice
    }

    /// Also covers the cgroups named in the file `list`.
    #[must_use]
    pub fn with_external_cgroups(mut self, list: PathBuf) -> Slice {
        self.external.push(ExternalCgroups(list));
        self
    }

    /// Opens the control files. systemd creates the cgroup when the first service starts and may recreate it later.
    fn open(&mut self) {
        self.files = open_at(AT_FDCWD, &self.path, OFlag::O_DIRECTORY)
            .ok()
            .and_then(|directory| {
                Some(ControlFiles {
                    events: open_at(&directory, "cgroup.events", OFlag::O_RDONLY).ok()?,
                    kill: open_at(&directory, "cgroup.kill", OFlag::O_WRONLY).ok()?,
                })
            });
    }

    /// Returns whether the group has any process. A missing slice is empty; an unreadable one is assumed to be populated.
    pub fn populated(&mut self) -> bool {
        self.is_populated() || self.external.iter().any(ExternalCgroups::populated)
    }

    fn is_populated(&mut self) -> bool {
        if let Some(known) = self.read_events() {
            return known;
        }
        self.open();
        match &self.files {
            None => self.path.exists(),
            Some(_) => self.read_events().unwrap_or(true),
        }
    }

    /// Returns `None` if the cgroup has been removed, in which case a new one may have replaced it.
    fn read_events(&mut self) -> Option<bool> {
        populated_in(&mut self.files.as_mut()?.events)
            .filter(|populated| *populated || self.path.exists())
    }

    /// Sends SIGKILL to every process of the group, and returns whether that succeeded. It also thaws the slice, or
    /// stop commands and the next term would start frozen.
    pub fn kill(&mut self) -> bool {
        let kill = |files: &mut Option<ControlFiles>| {
            files
                .as_mut()
                .is_some_and(|files| files.kill.write_all(b"1").is_ok())
        };
        let mut is_killed = kill(&mut self.files);
        if !is_killed {
            self.open();
            is_killed = kill(&mut self.files) || !self.path.exists();
        }
        if is_killed {
            self.freezer.thaw();
        }

        for cgroups in &self.external {
            is_killed &= cgroups.kill();
        }
        is_killed
    }

    /// Lists the threads in all of the group's cgroups, or returns `None` if one is unreadable. This allocates.
    pub fn threads(&self) -> Option<Vec<i32>> {
        let mut directories = vec![self.path.clone()];
        for ExternalCgroups(list) in &self.external {
            directories.extend(files::read_or_empty(list).lines().map(PathBuf::from));
        }

        let mut threads = Vec::new();
        while let Some(directory) = directories.pop() {
            match std::fs::read_to_string(directory.join("cgroup.threads")) {
                Ok(text) => threads.extend(text.lines().flat_map(str::parse::<i32>)),
                Err(_) if cgroup::populated(&directory) => return None,
                Err(_) => {}
            }
            directories.extend(files::list(directory).filter(|path| path.is_dir()));
        }
        Some(threads)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_slice_is_empty() {
        assert!(!Slice::new("cluster-nosuchgroup.slice").populated());
    }

    #[test]
    fn external_cgroups_are_checked_and_killed() {
        let directory = tempfile::tempdir().unwrap();
        let (list, group) = (
            directory.path().join("list"),
            directory.path().join("x.service"),
        );
        let mut slice = Slice::new("cluster-nosuchgroup.slice").with_external_cgroups(list.clone());
        std::fs::create_dir(&group).unwrap();
        let set_events =
            |events: &str| std::fs::write(group.join("cgroup.events"), events).unwrap();
        set_events("populated 1\nfrozen 0\n");
        std::fs::write(group.join("cgroup.kill"), "").unwrap();
        assert!(!slice.populated(), "there is no list");
        std::fs::write(
            &list,
            format!("/nonexistent/y.service\n{}\n", group.display()),
        )
        .unwrap();
        assert!(slice.populated());
        slice.kill();
        assert_eq!(std::fs::read(group.join("cgroup.kill")).unwrap(), b"1");
        set_events("populated 0\nfrozen 0\n");
        assert!(!slice.populated());
        std::fs::write(&list, [b'x'; LIST_MAX]).unwrap();
        assert!(
            slice.populated(),
            "a truncated list may hide a populated cgroup"
        );
    }
}
