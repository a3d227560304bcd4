//! A copy-on-write snapshot of the local replica, which a backup reads once from start to end.
//!
//! A block is preserved when it is overwritten before the backup has reached it. If that fails, only the backup does.

use crate::threads::{lock, spawn};
use hotspare_backing::backing::Backing;
use hotspare_os::files;
use hotspare_volume::Range;
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::layout::METADATA_BLOCK;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::{self, File};
use std::io::{self, Error, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

const CHUNK: u64 = 16 * BLOCK;
/// The longest delay of a write, which stays below the time after which a replica is dropped.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The number of threads that preserve blocks.
const THREADS: usize = 3;
/// While the service writes, the backup rests this many times as long as it works, up to [`REST_MAX`] for a chunk.
const REST_FACTOR: u32 = 10;
const REST_MAX: Duration = Duration::from_millis(20);

/// The state that the volume's writes share with the backup.
#[derive(Default)]
struct Progress {
    /// Everything before this offset has been read.
    cursor: AtomicU64,
    has_writer: AtomicBool,
    failure: OnceLock<String>,
}

/// A range to preserve before it is overwritten.
struct Request {
    range: Range,
    done: Sender<io::Result<()>>,
}

/// The side of a snapshot that writes use. It never touches the snapshot's file, whose file system may stall.
pub struct Snapshot {
    progress: Arc<Progress>,
    requests: Sender<Request>,
}

impl Snapshot {
    pub fn begin(backing: Arc<Backing>) -> (Self, SnapshotReader) {
        let progress = Arc::<Progress>::default();
        let (requests, receiver) = channel();
        let reader = SnapshotReader {
            backing,
            progress: progress.clone(),
            requests: receiver,
        };
        (Self { progress, requests }, reader)
    }

    /// Returns whether a write to `range` must call [`Self::preserve`] first. It does not block.
    pub fn needs(&self, range: Range) -> bool {
        self.progress.has_writer.store(true, SeqCst);
        range.end() > self.progress.cursor.load(SeqCst) && self.progress.failure.get().is_none()
    }

    /// Returns once `range` is preserved or the backup has failed, at most [`DELAY_MAX`] after the write was `queued`.
    pub fn preserve(&self, range: Range, queued: Instant) {
        if !self.needs(range) {
            return;
        }
        let (done, outcome) = channel();
        let _ = self.requests.send(Request { range, done });
        let failure = match outcome.recv_timeout(DELAY_MAX.saturating_sub(queued.elapsed())) {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                "the snapshot delayed a write for a second; try again when the disk is less busy"
                    .into()
            }
        };
        let _ = self.progress.failure.set(failure);
    }
}

/// The side of a snapshot that the backup's thread uses.
pub struct SnapshotReader {
    backing: Arc<Backing>,
    progress: Arc<Progress>,
    requests: Receiver<Request>,
}

impl SnapshotReader {
    /// Starts to preserve blocks in a temporary file at `path`, until the [`Snapshot`] is dropped.
    pub fn open(self, path: &Path) -> io::Result<Arc<BlockStore>> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        fs::remove_file(path)?;
        file.set_len(self.backing.total + self.backing.total.div_ceil(BLOCK))?;
        let store = Arc::new(BlockStore {
            backing: self.backing,
            progress: self.progress,
            requests: Mutex::new(self.requests),
            file,
            used: 0.into(),
            locks: Default::default(),
        });
        for _ in 0..THREADS {
            let store = store.clone();
            spawn("snapshot", move || store.serve())?;
        }
        Ok(store)
    }
}

/// The preserved blocks of a snapshot.
pub struct BlockStore {
    backing: Arc<Backing>,
    progress: Arc<Progress>,
    requests: Mutex<Receiver<Request>>,
    /// A sparse, unlinked file with the preserved blocks at their own offsets, and after them one flag for each block.
    file: File,
    used: AtomicU64,
    locks: [Mutex<()>; 32],
}

impl BlockStore {
    fn serve(&self) {
        loop {
            let next = lock(&self.requests).recv();
            let Ok(Request { range, done }) = next else {
                return;
            };
            let mut blocks = range.at / BLOCK..range.end().div_ceil(BLOCK);
            let _ = done.send(blocks.try_for_each(|block| self.preserve_block(block * BLOCK)));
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

    fn preserve_block(&self, at: u64) -> io::Result<()> {
        let _guard = self.lock(at);
        if at < self.progress.cursor.load(SeqCst) || self.is_preserved(at)? {
            return Ok(());
        }
        if files::spare_bytes(&self.file)? <= self.used.fetch_add(BLOCK, SeqCst) {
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
            self.progress.cursor.store(at, SeqCst);
            drop(guard);

            if let Some(why) = self.progress.failure.get() {
                return Err(Error::other(why.clone()));
            }
            output.write_all(chunk.bytes())?;
            if self.progress.has_writer.swap(false, SeqCst) {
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
        let create = || {
            let (snapshot, reader) = Snapshot::begin(backing.clone());
            (
                snapshot,
                reader.open(&directory.path().join("snapshot")).unwrap(),
            )
        };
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

        let (snapshot, store) = create();
        let mut image = Vec::new();
        (0..20).for_each(|n| overwrite(&snapshot, n, Instant::now()));
        std::thread::scope(|scope| {
            scope.spawn(|| (10..500).for_each(|n| overwrite(&snapshot, n, Instant::now())));
            store.send(&mut image).unwrap();
        });
        assert!(image == original && fs::read(&disk).unwrap() != original);

        let (snapshot, store) = create();
        let stalled = lock(&store.locks[0]); // as by a thread on a frozen file system
        overwrite(&snapshot, 0, Instant::now() - DELAY_MAX * 9 / 10);
        drop(stalled);
        assert!(store.send(&mut io::sink()).is_err());
    }
}
