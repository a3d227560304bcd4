//! A copy-on-write snapshot of the local replica, which a backup reads once from start to end.
//!
//! A block is preserved when it is overwritten before the backup has reached it. If that fails, only the backup does.

use crate::threads::lock;
use hotspare_backing::backing::Backing;
use hotspare_volume::Range;
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::layout::METADATA_BLOCK;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use std::fs::{self, File};
use std::io::{self, Error, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

const CHUNK: u64 = 16 * BLOCK;
/// The longest delay of a write, which stays below the time after which a replica is dropped.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The space that is always left for the rest of the node.
const RESERVE: u64 = 64 << 20;
/// While the service writes, the backup rests this many times as long as it works, up to [`REST_MAX`] for a chunk.
const REST_FACTOR: u32 = 10;
const REST_MAX: Duration = Duration::from_millis(20);

pub struct Snapshot {
    backing: Arc<Backing>,
    /// A sparse, unlinked file with the preserved blocks at their own offsets, and after them one flag for each block.
    file: File,
    used: AtomicU64,
    /// Everything before this offset has been read.
    cursor: AtomicU64,
    locks: [Mutex<()>; 32],
    has_writer: AtomicBool,
    failure: OnceLock<String>,
}

impl Snapshot {
    pub fn create(backing: Arc<Backing>, path: &Path) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        fs::remove_file(path)?;
        file.set_len(backing.total + backing.total.div_ceil(BLOCK))?;
        Ok(Self {
            backing,
            file,
            used: 0.into(),
            cursor: 0.into(),
            locks: Default::default(),
            has_writer: false.into(),
            failure: OnceLock::new(),
        })
    }

    /// Returns whether a write to `range` must call [`Self::preserve`] first. It does not block.
    pub fn needs(&self, range: Range) -> bool {
        self.has_writer.store(true, SeqCst);
        range.end() > self.cursor.load(SeqCst) && self.failure.get().is_none()
    }

    pub fn preserve(&self, range: Range, queued: Instant) {
        for block in range.at / BLOCK..range.end().div_ceil(BLOCK) {
            if self.failure.get().is_some() {
                return;
            }
            if let Err(error) = self.preserve_block(block * BLOCK, queued) {
                let _ = self.failure.set(error.to_string());
            }
        }
    }

    fn lock(&self, at: u64) -> MutexGuard<'_, ()> {
        lock(&self.locks[(at / CHUNK) as usize % self.locks.len()])
    }

    /// Returns up to `len` bytes from `at`. Direct I/O cannot read an incomplete page at the end, which is unused.
    fn range(&self, at: u64, len: u64) -> Range {
        let end = self.backing.total - self.backing.total % METADATA_BLOCK as u64;
        Range {
            at,
            len: len.min(end.max(self.backing.capacity).saturating_sub(at)),
        }
    }

    fn is_preserved(&self, at: u64) -> io::Result<bool> {
        let mut flag = [0];
        self.file
            .read_exact_at(&mut flag, self.backing.total + at / BLOCK)?;
        Ok(flag != [0])
    }

    fn preserve_block(&self, at: u64, queued: Instant) -> io::Result<()> {
        let _guard = self.lock(at);
        if at < self.cursor.load(SeqCst) || self.is_preserved(at)? {
            return Ok(());
        }
        if queued.elapsed() > DELAY_MAX {
            return Err(Error::other(
                "the snapshot delayed a write for over a second; try again when the disk is less busy",
            ));
        }
        let space = fstatvfs(&self.file)?;
        if space.f_bavail * space.f_frsize < RESERVE.max(self.used.fetch_add(BLOCK, SeqCst)) {
            return Err(Error::other(
                "the snapshot is out of space; free some in /var/lib/hotspare-replicate",
            ));
        }

        let range = self.range(at, BLOCK);
        if !self.backing.disk().is_hole(range) {
            self.file
                .write_all_at(self.backing.read(range)?.bytes(), at)?;
        }
        self.file
            .write_all_at(&[1], self.backing.total + at / BLOCK)
    }

    /// Writes the whole image. A chunk is read before its flags, because a block is flagged before it is overwritten.
    pub fn send(&self, output: &mut impl Write) -> io::Result<()> {
        let mut at = 0;
        while let range @ Range { len: 1.., .. } = self.range(at, CHUNK) {
            let began = Instant::now();
            let mut chunk = self.backing.read(range)?;
            let guard = self.lock(at);
            for block in chunk.bytes_mut().chunks_mut(BLOCK as usize) {
                if self.is_preserved(at)? {
                    self.file.read_exact_at(block, at)?;
                    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                    if fallocate(&self.file, hole, at, block.len() as u64).is_ok() {
                        self.used.fetch_sub(BLOCK, SeqCst);
                    }
                }
                at += block.len() as u64;
            }
            self.cursor.store(at, SeqCst);
            drop(guard);

            if let Some(why) = self.failure.get() {
                return Err(Error::other(why.clone()));
            }
            output.write_all(chunk.bytes())?;
            if self.has_writer.swap(false, SeqCst) {
                std::thread::sleep(REST_MAX.min(began.elapsed() * REST_FACTOR));
            }
        }
        output.write_all(&vec![0; (self.backing.total - at) as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_backing::backing::internal_metadata;
    use hotspare_backing::buffer::Buffer;

    #[test]
    fn the_image_is_the_disk_at_the_start_or_else_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let disk = directory.path().join("disk");
        let mut original = Vec::from_iter((0..(8 << 20) + 4096).map(|n: u32| (n % 251) as u8));
        original.extend([0; 100]);
        fs::write(&disk, &original).unwrap();
        let backing = Arc::new(Backing::open(&internal_metadata(&disk)).unwrap());
        let create =
            || Snapshot::create(backing.clone(), &directory.path().join("snapshot")).unwrap();
        let overwrite = |snapshot: &Snapshot, n: u64, queued| {
            let range = Range {
                at: n * 7919 % 2047 * 4096,
                len: 8192,
            };
            if snapshot.needs(range) {
                snapshot.preserve(range, queued);
            }
            backing
                .disk()
                .write(range, Buffer::zeros(8192).bytes(), false)
                .unwrap();
        };

        let snapshot = create();
        let mut image = Vec::new();
        (0..20).for_each(|n| overwrite(&snapshot, n, Instant::now()));
        std::thread::scope(|scope| {
            scope.spawn(|| (10..500).for_each(|n| overwrite(&snapshot, n, Instant::now())));
            snapshot.send(&mut image).unwrap();
        });
        assert!(image == original && fs::read(&disk).unwrap() != original);

        let snapshot = create();
        overwrite(&snapshot, 1, Instant::now() - DELAY_MAX * 2);
        assert!(snapshot.send(&mut io::sink()).is_err());
    }
}
