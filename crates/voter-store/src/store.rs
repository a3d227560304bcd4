//! The register file of one group, in the format of `hotspare_wire::register`. Each change is one write and one
//! `fdatasync`.

use hotspare_daemon::registers::owner_digest;
pub use hotspare_daemon::registers::{owner, path, read};
use hotspare_os::atomic_file;
pub use hotspare_wire::register::StoredRegister;
use hotspare_wire::register::{self, BYTES, InvalidRegister, REGISTER_VERSION};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// An error from opening a register.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    #[error("cannot access the register {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "the register {path} is corrupt: {what}\nIf there are other voters, delete it so \
         that it is copied from them (see hotspare-arbiter(8), REPLACING A VOTER)."
    )]
    Damaged { path: PathBuf, what: &'static str },
    #[error(
        "the register {path} has version {found}, but this release supports version \
         {REGISTER_VERSION}\nRun the release that wrote it, or replace the voter (see \
         hotspare-arbiter(8), REPLACING A VOTER)."
    )]
    OtherVersion { path: PathBuf, found: u32 },
    #[error(
        "the register {path} belongs to another node, cluster or group\nIf there are \
         other voters, delete it so that it is copied from them (see hotspare-arbiter(8), \
         REPLACING A VOTER)."
    )]
    Foreign { path: PathBuf },
}

/// The register of a group. The file is only open during a read or write, so the number of groups is not limited by
/// file descriptors.
pub struct RegisterFile {
    path: PathBuf,
    owner: u64,
    sequence: u64,
    pub stored: StoredRegister,
    /// When the file was last written before it was opened.
    pub modified: Option<std::time::SystemTime>,
}

impl RegisterFile {
    /// Opens or creates the register of `group`. `owner` identifies the node and cluster.
    pub fn open(directory: &Path, group: &str, owner: &str) -> Result<RegisterFile, RegisterError> {
        let path = path(directory, group);
        let owner = owner_digest(owner, group);
        let io = |source| RegisterError::Io {
            path: path.clone(),
            source,
        };
        let modified = std::fs::metadata(&path)
            .and_then(|file| file.modified())
            .ok();
        let mut store = RegisterFile {
            path: path.clone(),
            modified,
            owner,
            sequence: 0,
            stored: StoredRegister::default(),
        };

        let bytes = match std::fs::read(&path) {
            Ok(bytes) if !is_unfinished(&bytes, owner) => bytes,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io(error)),
            _ => {
                store.create().map_err(io)?;
                return Ok(store);
            }
        };

        (store.sequence, store.stored) =
            register::read(&bytes, owner).map_err(|wrong| match wrong {
                InvalidRegister::Damaged(what) => RegisterError::Damaged { path, what },
                InvalidRegister::OtherVersion(found) => RegisterError::OtherVersion { path, found },
                InvalidRegister::Foreign => RegisterError::Foreign { path },
            })?;
        Ok(store)
    }

    /// Creates the register atomically.
    fn create(&mut self) -> io::Result<()> {
        let mut bytes = vec![0; BYTES];
        for _slot in 0..2 {
            self.sequence += 1;
            let (place, slot) = register::slot(self.sequence, self.owner, &self.stored);
            bytes[place..place + slot.len()].copy_from_slice(&slot);
        }
        atomic_file::write(&self.path, &bytes, 0o600)
    }

    /// Writes `stored` and returns once it is durable.
    ///
    /// Fails on an I/O error, after which the voter must make no further promise.
    pub fn write(&mut self, stored: StoredRegister) -> io::Result<()> {
        self.prepare_write(stored)()
    }

    /// Like [`RegisterFile::write`], but returns the blocking part. Writes must run one at a time and in order, so that
    /// one slot is always intact.
    pub fn prepare_write(&mut self, stored: StoredRegister) -> RegisterWrite {
        self.sequence += 1;
        self.stored = stored;
        let (place, slot) = register::slot(self.sequence, self.owner, &stored);
        let path = self.path.clone();
        Box::new(move || {
            let file = OpenOptions::new().write(true).open(path)?;
            file.write_all_at(&slot, place as u64)?;
            file.sync_data()
        })
    }
}

pub type RegisterWrite = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// Detects a register that was left half-created on a full disk. It never held a promise.
fn is_unfinished(bytes: &[u8], owner: u64) -> bool {
    let (place, first) = register::slot(1, owner, &StoredRegister::default());
    let mut half = [0; BYTES];
    half[place..place + first.len()].copy_from_slice(&first);
    *bytes == half || (bytes.len() <= BYTES && bytes.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::id::fnv1a;
    use hotspare_core::joining::JoinStage;
    use hotspare_core::voter::Register;
    use hotspare_core::{Ballot, NodeId};
    use hotspare_wire::register::SLOT;
    use std::time::Duration;

    fn stored(counter: u64) -> StoredRegister {
        let promised = Ballot {
            counter,
            node: NodeId(1),
            nonce: 3,
        };
        StoredRegister {
            register: Register {
                promised,
                accepted: None,
            },
            boot: 7,
            lease: Duration::from_secs(2),
            stage: JoinStage::Joined,
            era: 0,
            voters: Some(9),
        }
    }

    fn written(directory: &Path) -> PathBuf {
        let mut store = RegisterFile::open(directory, "default", "alpha\0demo").unwrap();
        store.write(stored(1)).unwrap();
        store.write(stored(2)).unwrap();
        directory.join("default.register")
    }

    #[test]
    fn the_register_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        written(directory.path());
        assert_eq!(
            RegisterFile::open(directory.path(), "default", "alpha\0demo")
                .unwrap()
                .stored,
            stored(2)
        );
    }

    #[test]
    fn a_torn_write_leaves_the_old_or_the_new_register() {
        let directory = tempfile::tempdir().unwrap();
        let path = written(directory.path());
        let before = std::fs::read(&path).unwrap();
        let mut store = RegisterFile::open(directory.path(), "default", "alpha\0demo").unwrap();
        store.write(stored(3)).unwrap();
        let after = std::fs::read(&path).unwrap();
        let place = (0..2)
            .find(|slot| {
                before[slot * SLOT..(slot + 1) * SLOT] != after[slot * SLOT..(slot + 1) * SLOT]
            })
            .unwrap();
        for cut in 0..SLOT {
            let mut torn = before.clone();
            torn[place * SLOT..place * SLOT + cut]
                .copy_from_slice(&after[place * SLOT..place * SLOT + cut]);
            std::fs::write(&path, &torn).unwrap();
            let found = RegisterFile::open(directory.path(), "default", "alpha\0demo")
                .unwrap()
                .stored;
            assert!(
                found == stored(2) || found == stored(3),
                "cut at {cut}: {found:?}"
            );
        }
    }

    #[test]
    fn any_single_corrupt_byte_is_tolerated() {
        let directory = tempfile::tempdir().unwrap();
        let path = written(directory.path());
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut rotten = good.clone();
            rotten[at] ^= 0x10;
            std::fs::write(&path, &rotten).unwrap();
            // The checksum is verified before the version and the owner.
            assert_eq!(
                RegisterFile::open(directory.path(), "default", "alpha\0demo")
                    .unwrap()
                    .stored,
                stored(2),
                "byte {at}"
            );
        }
    }

    #[test]
    fn unusable_registers_are_rejected_with_a_reason() {
        let directory = tempfile::tempdir().unwrap();
        let path = written(directory.path());
        let good = std::fs::read(&path).unwrap();
        let refused = |bytes: &[u8], owner: &str| {
            std::fs::write(&path, bytes).unwrap();
            RegisterFile::open(directory.path(), "default", owner)
                .err()
                .expect("refused")
                .to_string()
        };
        assert!(refused(&good[..700], "alpha\0demo").contains("wrong file size"));
        for slot in [0, SLOT] {
            let mut wiped = good.clone();
            wiped[slot..slot + SLOT].fill(0xff);
            assert!(refused(&wiped, "alpha\0demo").contains("both copies"));
        }
        assert!(refused(&good, "beta\0demo").contains("another node"));
        let mut newer = good.clone();
        for slot in newer.chunks_mut(SLOT / 2) {
            slot[11] = 9;
            let end = 51 + usize::from(u16::from_be_bytes([slot[44], slot[45]]));
            let check = fnv1a(&slot[..end]);
            slot[end..end + 8].copy_from_slice(&check.to_be_bytes());
        }
        assert!(refused(&newer, "alpha\0demo").contains("has version 9"));
    }

    #[test]
    fn creation_is_atomic() {
        let directory = tempfile::tempdir().unwrap();
        let (path, fresh) = (
            directory.path().join("default.register"),
            directory.path().join("default.register.new"),
        );
        std::fs::create_dir(&fresh).unwrap(); // Makes the write fail like a full disk.
        assert!(
            RegisterFile::open(directory.path(), "default", "alpha\0demo").is_err()
                && !path.exists()
        );
        std::fs::remove_dir(&fresh).unwrap();
        let whole = RegisterFile::open(directory.path(), "default", "alpha\0demo")
            .map(|_| std::fs::read(&path).unwrap())
            .unwrap();
        // The partial files that a full disk may have left behind.
        for written in [0, 1, 2] {
            let half = [&[0; SLOT][..], &whole[SLOT..]].concat();
            std::fs::write(&path, [vec![], vec![0; 2 * SLOT], half][written].as_slice()).unwrap();
            let again = RegisterFile::open(directory.path(), "default", "alpha\0demo").unwrap();
            assert_eq!(
                (again.stored, std::fs::read(&path).unwrap()),
                (StoredRegister::default(), whole.clone())
            );
        }
    }
}
