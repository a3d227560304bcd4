//! The file in `/run` that holds an engine's crash record (`hotspare_volume::recovery`, R13).
//!
//! ```text
//!  | hash of the layout version, the boot and the backing | words |
//! ```
//! It is mapped, so that an update needs no system call and survives the process.

use blake2::{Blake2s256, Digest};
use hotspare_backing::backing::Backing;
use hotspare_backing::fingerprint;
use hotspare_volume::recovery::{RECORD_VERSION, RECORD_WORDS};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use rustix::mm::{MapFlags, ProtFlags, mmap};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering, compiler_fence};

/// The length of the hash in bytes.
const IDENTITY_BYTES: usize = 32;
const LENGTH: usize = IDENTITY_BYTES + 8 * RECORD_WORDS;

/// The record of the running engine. The default value stores nothing.
#[derive(Default)]
pub struct CrashRecord(&'static [AtomicU64]);

/// Identifies the backing until the next reboot or until it is attached again. Returns `None` if that is impossible, or
/// if writes go through the page cache, where a writeback error can be lost with the open file.
fn identity(backing: &Backing) -> Option<[u8; IDENTITY_BYTES]> {
    let file = backing.disk().file();
    let flags = OFlag::from_bits_retain(fcntl(file, FcntlArg::F_GETFL).ok()?);
    if !flags.contains(OFlag::O_DIRECT) && !backing.disk().in_memory {
        return None;
    }
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let device = file.metadata().ok()?.dev();
    let scope = fingerprint::scope(backing)?;
    Some(Blake2s256::digest(format!("{RECORD_VERSION} {boot} {device} {scope}")).into())
}

impl CrashRecord {
    /// Replaces the record at `path` with an empty one. Also returns the previous words if they apply to `backing`. The
    /// backing is open, so the previous engine has exited and its I/O has completed.
    #[allow(unsafe_code)]
    pub fn replace(path: &Path, backing: &Backing) -> io::Result<(CrashRecord, Vec<u64>)> {
        let former = match fs::read(path) {
            Ok(bytes) => fs::remove_file(path).map(|()| bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let Some(identity) = identity(backing) else {
            return Ok((CrashRecord::default(), Vec::new()));
        };
        let words = former
            .strip_prefix(identity.as_slice())
            .unwrap_or_default()
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(u64::from_ne_bytes)
            .collect();

        let mut file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(path)?;
        let mut content = identity.to_vec();
        content.resize(LENGTH, 0);
        file.write_all(&content)?; // this allocates the pages, so a full file system cannot cause SIGBUS later

        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: this creates a new mapping, which aliases nothing that is in use.
        let start = unsafe {
            mmap(
                std::ptr::null_mut(),
                LENGTH,
                access,
                MapFlags::SHARED,
                &file,
                0,
            )
        }?;
        // SAFETY: the mapping is aligned and never removed, and any bytes are valid words.
        let all: &[AtomicU64] =
            unsafe { std::slice::from_raw_parts(start.cast::<AtomicU64>(), LENGTH / 8) };
        Ok((CrashRecord(&all[IDENTITY_BYTES / 8..]), words))
    }

    /// Stores a word after all earlier actions and before all later ones.
    pub fn store(&self, index: usize, value: u64) {
        if let Some(word) = self.0.get(index) {
            word.store(value, Ordering::Release);
            compiler_fence(Ordering::SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_backing::backing::internal_metadata;

    #[test]
    fn a_record_is_returned_once_and_only_for_the_same_backing() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let [disk, other] = ["disk", "other"].map(|name| {
            let path = dir.path().join(name);
            File::create(&path).unwrap().set_len(4 << 20).unwrap();
            Backing::open(&internal_metadata(&path)).unwrap()
        });
        let path = dir.path().join("record");
        let (record, former) = CrashRecord::replace(&path, &disk).unwrap();
        assert!(former.is_empty());
        record.store(RECORD_WORDS - 1, 7);
        let (_, former) = CrashRecord::replace(&path, &disk).unwrap();
        assert_eq!((former.len(), former.last()), (RECORD_WORDS, Some(&7)));
        assert_eq!(
            CrashRecord::replace(&path, &disk).unwrap().1,
            vec![0; RECORD_WORDS]
        );
        assert!(CrashRecord::replace(&path, &other).unwrap().1.is_empty());
    }
}
