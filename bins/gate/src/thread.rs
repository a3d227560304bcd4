//! Reads the state of a thread, and the files that it uses, from /proc.

use hotspare_os::files;
use hotspare_os::procfs::field;
use nix::fcntl::OFlag;
use std::io;
use std::path::PathBuf;

/// Prefixes of the names of files in memory, which are in no mount table.
const ANONYMOUS_FILES: [&str; 3] = ["/memfd:", "/secretmem", "/dmabuf:"];

pub struct Thread {
    pub id: i32,
    status: String,
}

/// A descriptor of a file, a directory or a device.
pub struct OpenFile {
    /// The entry in /proc/PID/fd.
    pub link: PathBuf,
    pub path: PathBuf,
    pub mount_id: u64,
    pub is_writable: bool,
}

impl Thread {
    /// Returns `None` if the thread has exited.
    pub fn read(id: i32) -> Option<Thread> {
        let status = std::fs::read(format!("/proc/{id}/status")).ok()?;
        Some(Thread {
            id,
            status: String::from_utf8_lossy(&status).into(),
        })
    }

    /// Returns a field of proc_pid_status(5).
    pub fn field(&self, name: &str) -> &str {
        field(&self.status, name)
    }

    pub fn is_blocked(&self) -> bool {
        self.field("State").starts_with('D')
    }

    /// Returns false once an exiting thread has begun to close its files.
    pub fn has_files(&self) -> bool {
        self.field("FDSize") != "0"
    }

    pub fn path(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.id).into()
    }

    /// Lists the descriptors that can lead to storage, which sockets and pipes cannot.
    pub fn open_files(&self) -> io::Result<Vec<OpenFile>> {
        let descriptors = std::fs::read_dir(self.path("fdinfo"))?;
        let open_files = descriptors.flatten().filter_map(|descriptor| {
            let link = self.path("fd").join(descriptor.file_name());
            let path = link.read_link().ok()?;
            let name = path.to_string_lossy();
            if path.is_relative() || ANONYMOUS_FILES.iter().any(|it| name.starts_with(it)) {
                return None;
            }

            let info = files::read_or_empty(descriptor.path());
            let flags =
                OFlag::from_bits_retain(i32::from_str_radix(field(&info, "flags"), 8).ok()?);
            Some(OpenFile {
                link,
                path,
                mount_id: field(&info, "mnt_id").parse().ok()?,
                is_writable: flags.intersects(OFlag::O_WRONLY | OFlag::O_RDWR),
            })
        });
        Ok(open_files.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_have_their_mode_and_exclude_pipes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let _others = (std::fs::File::open(&file).unwrap(), io::pipe().unwrap());
        let thread = Thread::read(nix::unistd::getpid().as_raw()).unwrap();
        let mut open = thread.open_files().unwrap();
        assert!(open.iter().all(|it| it.path.is_absolute()));

        open.retain(|it| it.path == file.path());
        open.sort_by_key(|it| it.is_writable);
        assert!(open.iter().map(|it| it.is_writable).eq([false, true]));
    }
}
