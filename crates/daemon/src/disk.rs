//! Direct block I/O on the heartbeat disk, bypassing the page cache.

use hotspare_wire::disk::BLOCK;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::fs::File;
use std::io;
use std::os::fd::{FromRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// A buffer with the alignment that `O_DIRECT` requires.
#[repr(C, align(4096))]
struct Page([u8; BLOCK]);

/// The heartbeat disk, which all nodes access.
pub struct SharedDisk(File);

impl SharedDisk {
    pub fn open(path: &Path) -> io::Result<SharedDisk> {
        SharedDisk::from_file(File::options().read(true).write(true).open(path)?)
    }

    /// Takes the descriptor `name` that systemd passed to this unit (`OpenFile=`, sd_listen_fds(3)). Call it only once.
    #[must_use]
    pub fn passed(name: &str) -> Option<SharedDisk> {
        let names = std::env::var("LISTEN_FDNAMES").ok()?;
        let place = names.split(':').position(|passed| passed == name)?;
        // SAFETY: systemd passed this descriptor, and nothing else takes ownership of it.
        #[allow(unsafe_code)]
        let file = unsafe { File::from_raw_fd(3 + RawFd::try_from(place).ok()?) };
        SharedDisk::from_file(file).ok()
    }

    fn from_file(file: File) -> io::Result<SharedDisk> {
        let flags = OFlag::from_bits_retain(fcntl(&file, FcntlArg::F_GETFL)?);
        // Some file systems lack `O_DIRECT`. All users of such a file share one page cache anyway.
        let _ = fcntl(&file, FcntlArg::F_SETFL(flags | OFlag::O_DIRECT));
        Ok(SharedDisk(file))
    }

    pub fn read(&self, block: u64) -> io::Result<[u8; BLOCK]> {
        let mut page = Box::new(Page([0; BLOCK]));
        self.0.read_exact_at(&mut page.0, block * BLOCK as u64)?;
        Ok(page.0)
    }

    /// Writes one block and flushes the disk's cache.
    pub fn write(&self, block: u64, bytes: &[u8]) -> io::Result<()> {
        let mut page = Box::new(Page([0; BLOCK]));
        page.0.copy_from_slice(bytes);
        self.0.write_all_at(&page.0, block * BLOCK as u64)?;
        self.0.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_round_trip_and_reads_past_the_end_fail() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(2 * BLOCK as u64).unwrap();
        let disk = SharedDisk::open(file.path()).unwrap();
        disk.write(1, &[7; BLOCK]).unwrap();
        let again = SharedDisk::open(file.path()).unwrap();
        assert_eq!(
            (again.read(0).unwrap(), again.read(1).unwrap()),
            ([0; BLOCK], [7; BLOCK])
        );
        assert_eq!(
            again.read(2).unwrap_err().kind(),
            io::ErrorKind::UnexpectedEof
        );
        assert!(
            SharedDisk::passed("disk").is_none(),
            "no descriptor was passed"
        );
    }
}
