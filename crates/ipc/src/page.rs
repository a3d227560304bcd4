//! The lease page: a memory-mapped file that `hotspare-leased` writes and the gate, `vip-claim` and scripts read.
//!
//! It shares the lease deadline without messages or allocation. It outlives its writer, so a restarted daemon can
//! resume its leases, and a dead writer merely stops extending the deadline.
//!
//! The layout is sixteen 64-bit words. The second is a sequence lock that is odd during a write.

mod watch;

use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Epoch, Incarnation, LeaseRecord, NodeId, Timestamp};
use hotspare_os::paths::RUNTIME;
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering, fence};
use std::time::Duration;
pub use watch::{LeaseState, LeaseWatch};

/// "hotspar" and the version of the layout.
const MAGIC: u64 = u64::from_be_bytes(*b"hotspar\x01");
const WORDS: usize = 16;
const BYTES: usize = WORDS * 8;
/// A write takes nanoseconds; a reader that sees this many unfinished ones in a row has lost its writer in mid-write.
const TRIES: usize = 1000;

/// The path of `group`'s page.
#[must_use]
pub fn path(group: &str) -> PathBuf {
    Path::new(RUNTIME).join(format!("{group}.page"))
}

/// Why a page could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error("cannot open the lease page {path}: {source}")]
    Open { path: PathBuf, source: io::Error },
    #[error("{path} is not a lease page of this version of hotspare")]
    Foreign { path: PathBuf },
    #[error("this node does not hold the lease of {group}")]
    NotHeld { group: String },
}

/// The memory mapping of a lease page.
struct Map(NonNull<AtomicU64>);

// SAFETY: the mapping is shared memory accessed through atomics only, and lives until `Drop`.
#[allow(unsafe_code)]
unsafe impl Send for Map {}
// SAFETY: as above.
#[allow(unsafe_code)]
unsafe impl Sync for Map {}

impl Map {
    fn new(file: &File, protection: ProtFlags) -> io::Result<Map> {
        let length = NonZeroUsize::new(BYTES).expect("not zero");
        // SAFETY: a fresh shared mapping of a file that is at least `BYTES` long; nothing else refers to it.
        #[allow(unsafe_code)]
        let start = unsafe { mmap(None, length, protection, MapFlags::MAP_SHARED, file, 0) }?;
        Ok(Map(start.cast()))
    }

    fn word(&self, index: usize) -> &AtomicU64 {
        assert!(index < WORDS);
        // SAFETY: within the mapping, aligned (mappings are page-aligned), and valid for the life of `self`.
        #[allow(unsafe_code)]
        unsafe {
            self.0.add(index).as_ref()
        }
    }
}

impl Drop for Map {
    fn drop(&mut self) {
        // SAFETY: mapped in `new` with this length, and not used after this.
        #[allow(unsafe_code)]
        let _ = unsafe { munmap(self.0.cast(), BYTES) };
    }
}

/// The writing end: `hotspare-leased`, one per group.
pub struct PageWriter(Map);

impl PageWriter {
    /// Opens or creates the page at `path` and returns its previous contents, if any.
    pub fn open(path: &Path) -> Result<(PageWriter, Option<LeaseTerm>), PageError> {
        let open = |source| PageError::Open {
            path: path.to_owned(),
            source,
        };
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o644)
            .open(path);
        let file = file.map_err(open)?;
        // Gates and scripts must be able to read it regardless of the umask.
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
            .map_err(open)?;
        let length = file.metadata().map_err(open)?.len();
        if length != 0 && length != BYTES as u64 {
            return Err(PageError::Foreign {
                path: path.to_owned(),
            });
        }
        if length == 0 {
            // Allocate the page now, so that a full /run causes an error instead of SIGBUS.
            (&file).write_all(&[0; BYTES]).map_err(open)?;
        }
        let map = Map::new(&file, ProtFlags::PROT_READ | ProtFlags::PROT_WRITE).map_err(open)?;
        match map.word(0).load(Ordering::Acquire) {
            0 => {}
            MAGIC => {
                // Discard a page whose writer died during a write.
                let torn = map.word(1).load(Ordering::Acquire) % 2 == 1;
                let known = (!torn).then(|| read_words(&map)).flatten();
                if torn {
                    map.word(1).fetch_add(1, Ordering::AcqRel);
                }
                return Ok((PageWriter(map), known));
            }
            _ => {
                return Err(PageError::Foreign {
                    path: path.to_owned(),
                });
            }
        }
        map.word(0).store(MAGIC, Ordering::Release);
        Ok((PageWriter(map), None))
    }

    /// Puts `lease_term` on the page.
    pub fn publish(&mut self, lease_term: &LeaseTerm) {
        let words = [
            u64::from(lease_term.held),
            lease_term.value.epoch.0,
            lease_term.value.holder.0,
            lease_term.value.incarnation.boot,
            lease_term.value.incarnation.nonce,
            lease_term.sent.boot,
            lease_term.sent.raw,
            hotspare_core::time::nanos(lease_term.lease),
            // The permission names its grant, because it must not outlast that grant.
            if lease_term.may_suspend {
                lease_term.sent.boot
            } else {
                0
            },
        ];
        let sequence = self.0.word(1);
        sequence.fetch_add(1, Ordering::AcqRel);
        fence(Ordering::Release);
        for (index, word) in words.into_iter().enumerate() {
            self.0.word(2 + index).store(word, Ordering::Relaxed);
        }
        fence(Ordering::Release);
        sequence.fetch_add(1, Ordering::AcqRel);
    }
}

/// The reading end.
pub struct PageReader(Map);

impl PageReader {
    /// Maps the page at `path`.
    pub fn open(path: &Path) -> Result<PageReader, PageError> {
        let open = |source| PageError::Open {
            path: path.to_owned(),
            source,
        };
        let file = File::open(path).map_err(open)?;
        if file.metadata().map_err(open)?.len() != BYTES as u64 {
            return Err(PageError::Foreign {
                path: path.to_owned(),
            });
        }
        let map = Map::new(&file, ProtFlags::PROT_READ).map_err(open)?;
        if map.word(0).load(Ordering::Acquire) != MAGIC {
            return Err(PageError::Foreign {
                path: path.to_owned(),
            });
        }
        Ok(PageReader(map))
    }

    /// Reads the page without allocating. Returns `None` if it is empty or its writer died during a write.
    #[must_use]
    pub fn read(&self) -> Option<LeaseTerm> {
        read_words(&self.0)
    }
}

fn read_words(map: &Map) -> Option<LeaseTerm> {
    for _ in 0..TRIES {
        let before = map.word(1).load(Ordering::Acquire);
        if before == 0 {
            return None;
        }
        let mut words = [0; 9];
        for (index, word) in words.iter_mut().enumerate() {
            *word = map.word(2 + index).load(Ordering::Relaxed);
        }
        fence(Ordering::Acquire);
        if before.is_multiple_of(2) && map.word(1).load(Ordering::Acquire) == before {
            let [
                held,
                epoch,
                holder,
                boot,
                nonce,
                sent_boot,
                sent_raw,
                lease,
                suspendable,
            ] = words;
            let value =
                LeaseRecord::lease_term(Epoch(epoch), NodeId(holder), Incarnation { boot, nonce });
            let sent = Timestamp {
                boot: sent_boot,
                raw: sent_raw,
            };
            return Some(LeaseTerm {
                value,
                sent,
                lease: Duration::from_nanos(lease),
                held: held == 1,
                may_suspend: suspendable != 0 && suspendable == sent_boot,
            });
        }
        std::hint::spin_loop();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease_term(n: u64) -> LeaseTerm {
        let incarnation = Incarnation { boot: n, nonce: n };
        LeaseTerm {
            value: LeaseRecord::lease_term(Epoch(n), NodeId(n), incarnation),
            sent: Timestamp { boot: n, raw: n },
            lease: Duration::from_secs(2),
            held: true,
            may_suspend: false,
        }
    }

    #[test]
    fn reader_never_sees_torn_pages() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.page");
        let (mut writer, before) = PageWriter::open(&path).unwrap();
        assert_eq!(before, None);
        let reader = PageReader::open(&path).unwrap();
        assert_eq!(reader.read(), None);
        let stop = AtomicU64::new(0);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while stop.load(Ordering::Relaxed) == 0 {
                    let Some(seen) = reader.read() else { continue };
                    assert_eq!(seen, lease_term(seen.value.epoch.0), "a torn page was read");
                }
            });
            for n in 1..200_000 {
                writer.publish(&lease_term(n));
            }
            stop.store(1, Ordering::Relaxed);
        });
        drop(writer);
        let (_, after) = PageWriter::open(&path).unwrap();
        assert_eq!(
            after,
            Some(lease_term(199_999)),
            "a restarted writer finds what it wrote"
        );
    }

    #[test]
    fn interrupted_write_is_discarded() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.page");
        let (mut writer, _) = PageWriter::open(&path).unwrap();
        writer.publish(&lease_term(1));
        writer.0.word(1).fetch_add(1, Ordering::AcqRel);
        let reader = PageReader::open(&path).unwrap();
        assert_eq!(reader.read(), None);
        let (mut writer, known) = PageWriter::open(&path).unwrap();
        assert_eq!(known, None);
        writer.publish(&lease_term(2));
        assert_eq!(reader.read(), Some(lease_term(2)));
    }

    #[test]
    fn a_renewal_by_an_earlier_release_withdraws_the_permission_to_suspend() {
        let directory = tempfile::tempdir().unwrap();
        let (mut writer, _) = PageWriter::open(&directory.path().join("page")).unwrap();
        writer.publish(&LeaseTerm {
            may_suspend: true,
            ..lease_term(1)
        });
        assert!(read_words(&writer.0).unwrap().may_suspend);
        writer.0.word(7).store(2, Ordering::Release);
        assert!(!read_words(&writer.0).unwrap().may_suspend);
    }

    #[test]
    fn other_files_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x");
        std::fs::write(&path, "not a page").unwrap();
        assert!(matches!(
            PageWriter::open(&path),
            Err(PageError::Foreign { .. })
        ));
        assert!(matches!(
            PageReader::open(&path),
            Err(PageError::Foreign { .. })
        ));
    }
}
