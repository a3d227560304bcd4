//! Freezes a cgroup so that systemd cannot thaw it.
//!
//! systemd writes to `cgroup.freeze` for `systemctl thaw`, and up to version 255 whenever it starts, stops or reloads a
//! unit below that cgroup. The file is therefore locked with a read-only bind mount while the cgroup is frozen.

use crate::cgroup;
use nix::errno::Errno;
use nix::libc;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The freezer of one cgroup. Only its constructor allocates.
pub struct Freezer {
    file: CString,
    /// The same file in the mount namespace of systemd.
    file_of_systemd: PathBuf,
}

impl Freezer {
    #[must_use]
    pub fn new(cgroup: &Path) -> Freezer {
        let file = format!("{}/cgroup.freeze", cgroup.display());
        Freezer {
            file_of_systemd: format!("/proc/1/root{file}").into(),
            file: CString::new(file).expect("a unit's name has no NUL"),
        }
    }

    fn path(&self) -> &Path {
        OsStr::from_bytes(self.file.as_bytes()).as_ref()
    }

    /// Keeps the processes from running user code, and returns whether that is ensured. A thread that waits for I/O
    /// freezes when its system call returns.
    #[must_use]
    pub fn freeze(&self) -> bool {
        // A descriptor that predates the lock stays writable.
        if let Ok(mut file) = open_for_writing(self.path()) {
            let _ = self.lock();
            let _ = file.write_all(b"1");
        }
        is_locked(&self.file_of_systemd) && self.is_frozen()
    }

    #[must_use]
    pub fn is_frozen(&self) -> bool {
        let mut state = [0];
        let read = File::open(self.path()).and_then(|mut file| file.read_exact(&mut state));
        read.is_ok() && state == *b"1"
    }

    /// Lets the processes run again, and returns whether that succeeded.
    pub fn thaw(&self) -> bool {
        self.unlock();
        open_for_writing(self.path()).is_ok_and(|mut file| file.write_all(b"0").is_ok())
    }

    #[allow(unsafe_code)]
    fn lock(&self) -> nix::Result<()> {
        // In a user namespace, a remount must keep the restrictions of the cgroup file system.
        let restrictions = libc::MS_RDONLY | libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
        let file = self.file.as_ptr();
        for flags in [
            libc::MS_BIND,
            libc::MS_BIND | libc::MS_REMOUNT | restrictions,
        ] {
            // SAFETY: The path is terminated, and a bind mount has neither a type nor options.
            Errno::result(unsafe {
                libc::mount(file, file, std::ptr::null(), flags, std::ptr::null())
            })?;
        }
        Ok(())
    }

    /// The gate and the backstop may each have added a mount.
    #[allow(unsafe_code)]
    fn unlock(&self) {
        if is_locked(self.path()) {
            // SAFETY: The path is terminated.
            while unsafe { libc::umount2(self.file.as_ptr(), libc::MNT_DETACH) } == 0 {}
        }
    }
}

fn open_for_writing(file: &Path) -> io::Result<File> {
    File::options().write(true).open(file)
}

fn is_locked(file: &Path) -> bool {
    open_for_writing(file).is_err_and(|error| error.kind() == ErrorKind::ReadOnlyFilesystem)
}

/// Returns why this machine cannot keep a cgroup frozen, as in a confined container. Only root can find that out.
#[must_use]
pub fn obstacle() -> Option<String> {
    // systemd never uses the freezer of its own cgroup.
    let freezer = Freezer::new(&cgroup::root().join("init.scope"));
    open_for_writing(freezer.path()).ok()?;
    let result = freezer.lock();
    freezer.unlock();
    let error = result.err()?.desc();
    Some(format!(
        "the system forbids the bind mount that keeps systemd from thawing it ({error})"
    ))
}
