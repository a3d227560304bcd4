//! Direct I/O to a backing. The page cache is always bypassed: a page cached by another reader may be stale, and a
//! partial write through it would write the stale bytes back.
//!
//! All I/O uses one open file, which holds the exclusive claim or file lock until its last request has completed, even
//! if that request outlives a killed process.

use crate::buffer::{ALIGN, Buffer, is_zero};
use hotspare_daemon::block;
use hotspare_os::prelude::*;
use hotspare_volume::geometry::{BLOCK, SECTOR};
use hotspare_volume::sectors::LOGICAL_MAX;
use hotspare_volume::{Range, SectorSizes};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, FcntlArg, OFlag, fallocate, fcntl};
use nix::sys::stat::{major, minor};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use nix::unistd::{Whence, lseek};
use rustix::fs::{
    AtFlags, FlockOperation, StatxFlags, flock, ioctl_blkpbszget, ioctl_blksszget, statx,
};
use rustix::io::{ReadWriteFlags, pwritev2, retry_on_intr};
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long to wait for a busy backing. A process that has just exited may still have I/O in flight.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Granularity of zeroing by hand, in bytes. No larger than the smallest chunk of a thin volume.
const ZERO_CHUNK: u64 = 64 << 10;

/// A backing device or file that is accessed without the page cache.
pub struct DirectFile {
    file: File,
    pub(crate) is_device: bool,
    /// Whether the file was fully allocated when it was opened. A discard then keeps its space reserved.
    is_reserved: bool,
    /// Whether the file is on tmpfs.
    pub in_memory: bool,
    /// The alignment that direct I/O requires, in bytes.
    unit: u64,
    /// Whether the backing supports discard.
    pub discards: bool,
    /// Ranges being written. Needed when `unit` exceeds a sector, because a partial write is a read-modify-write.
    busy: Mutex<Vec<Range>>,
    free: Condvar,
}

/// A write lock on a range, released on drop.
struct RangeLock<'a>(&'a DirectFile, Range);

impl Drop for RangeLock<'_> {
    fn drop(&mut self) {
        self.0.unlock(self.1);
    }
}

/// Retries an operation while the backing is busy, up to the timeout.
fn retry_while_busy<T>(attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    use io::ErrorKind::{ResourceBusy, WouldBlock};
    hotspare_os::wait::poll(TIMEOUT, 20, attempt, |result| {
        !matches!(
            result.as_ref().map_err(io::Error::kind),
            Err(ResourceBusy | WouldBlock)
        )
    })
}

impl DirectFile {
    /// Opens `path` exclusively.
    ///
    /// Fails if it is missing, in use, or neither a block device nor a file.
    pub fn open(path: &Path) -> Result<DirectFile> {
        let shown = path.display();
        let failed = || Exit::IoErr.context(format!("cannot open {shown}"));
        let kind = fs::metadata(path).map_err(failed())?.file_type();
        let is_device = kind.is_block_device();
        if !is_device && !kind.is_file() {
            fail!(Config, "{shown} is neither a block device nor a file");
        }

        let open = |flags: OFlag| {
            OpenOptions::new()
                .read(true)
                .write(true)
                .custom_flags(flags.bits())
                .open(path)
        };
        let opened = if is_device {
            retry_while_busy(|| open(OFlag::O_DIRECT | OFlag::O_EXCL))
        } else {
            open(OFlag::O_DIRECT).or_else(|error| match error.raw_os_error() {
                Some(code) if code == Errno::EINVAL as i32 => open(OFlag::empty()),
                _ => Err(error),
            })
        };

        let in_use = |error: &io::Error| {
            let users = if is_device {
                block::users(path)
            } else {
                Vec::new()
            };
            let who = if users.is_empty() {
                error.to_string()
            } else {
                users.join(", ")
            };
            failure!(TempFail, "{shown} is in use: {who}")
        };
        let file = opened.map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => in_use(&error),
            _ => failed()(error),
        })?;

        // Devices rely on O_EXCL alone, because flock on a whole disk would stop udev from probing it.
        if !is_device {
            hotspare_daemon::permissions::close_to_others(&file);
            let lock =
                || flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(io::Error::from);
            retry_while_busy(lock).map_err(|error| in_use(&error))?;
        }

        // For a device, fstatfs would describe /dev rather than the disk.
        let in_memory =
            !is_device && fstatfs(&file).is_ok_and(|found| found.filesystem_type() == TMPFS_MAGIC);

        let is_reserved = !is_device
            && file
                .metadata()
                .is_ok_and(|file| file.blocks() * SECTOR >= file.len());
        let mut direct = DirectFile {
            file,
            is_device,
            is_reserved,
            in_memory,
            unit: SECTOR,
            discards: false,
            busy: Mutex::default(),
            free: Condvar::new(),
        };
        direct.discards = direct.supports_discard();
        direct.unit = direct
            .choose_unit()
            .context(Exit::IoErr, format!("cannot read {shown}"))?;
        Ok(direct)
    }

    /// Returns the sector sizes, limited to those that a volume supports. Files get the defaults.
    pub fn sectors(&self) -> io::Result<SectorSizes> {
        if !self.is_device {
            return Ok(SectorSizes::default());
        }
        let logical = ioctl_blksszget(&self.file)?.min(LOGICAL_MAX);
        let sectors = SectorSizes::new(logical, ioctl_blkpbszget(&self.file)?);
        Ok(sectors
            .or(SectorSizes::new(logical, LOGICAL_MAX))
            .unwrap_or_default())
    }

    /// Determines the I/O alignment. If a file does not support direct I/O, all access switches to the page cache,
    /// which is equally coherent.
    fn choose_unit(&self) -> io::Result<u64> {
        let unit = if self.is_device {
            Some(u64::from(ioctl_blksszget(&self.file)?))
        } else {
            self.unit_of_file()?
        };
        if let Some(unit) =
            unit.filter(|unit| self.is_device || (*unit <= ALIGN as u64 && !self.in_memory))
        {
            let mut probe = Buffer::for_overwrite(usize::try_from(unit).expect("small"));
            match self.file.read_at(probe.bytes_mut(), 0) {
                Err(error)
                    if !self.is_device && error.raw_os_error() == Some(Errno::EINVAL as i32) => {}
                other => return other.map(|_| unit.max(SECTOR)),
            }
        }
        let flags = OFlag::from_bits_retain(fcntl(&self.file, FcntlArg::F_GETFL)?);
        fcntl(&self.file, FcntlArg::F_SETFL(flags - OFlag::O_DIRECT))?;
        Ok(SECTOR)
    }

    /// Returns a file's direct I/O alignment, or `None` if direct I/O is unsupported.
    fn unit_of_file(&self) -> io::Result<Option<u64>> {
        let found = statx(
            &self.file,
            "",
            AtFlags::EMPTY_PATH,
            StatxFlags::BASIC_STATS | StatxFlags::DIOALIGN,
        )?;
        let reported = StatxFlags::from_bits_retain(found.stx_mask).contains(StatxFlags::DIOALIGN);
        // Fall back to the block size if the file system does not report an alignment.
        let unit = if reported {
            found.stx_dio_offset_align
        } else {
            found.stx_blksize.min(ALIGN as u32)
        };
        Ok(Some(u64::from(unit)).filter(|unit| *unit > 0))
    }

    fn supports_discard(&self) -> bool {
        if !self.is_device {
            let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            let behind = self
                .length()
                .unwrap_or(0)
                .next_multiple_of(ALIGN as u64)
                .cast_signed();
            let modified = self.file.metadata().and_then(|file| file.modified());
            let probe = fallocate(&self.file, hole, behind, ALIGN as i64);
            let _ = modified.and_then(|time| self.file.set_modified(time)); // the probe must not look like a write
            return probe != Err(Errno::EOPNOTSUPP);
        }

        let Ok(number) = self.file.metadata().map(|device| device.rdev()) else {
            return false;
        };
        let device = sysfs_directory(number);
        // A partition shares the queue of its disk.
        let limit = ["", "/.."].iter().find_map(|up| {
            fs::read_to_string(format!("{device}{up}/queue/discard_max_bytes")).ok()
        });
        limit.is_some_and(|limit| limit.trim() != "0")
    }

    /// Returns the sysfs file with the I/O counters of the device, or of the one that holds the file system.
    pub fn counters_path(&self) -> io::Result<String> {
        let file = self.file.metadata()?;
        let device = if self.is_device {
            file.rdev()
        } else {
            file.dev()
        };
        Ok(format!("{}/stat", sysfs_directory(device)))
    }

    /// Returns the current size in bytes.
    pub fn length(&self) -> io::Result<u64> {
        if self.is_device {
            (&self.file).seek(SeekFrom::End(0))
        } else {
            Ok(self.file.metadata()?.len())
        }
    }

    /// Returns whether `range` is known to be unallocated. A block device cannot tell.
    pub fn is_hole(&self, range: Range) -> bool {
        !self.is_device
            && match lseek(&self.file, range.at.cast_signed(), Whence::SeekData) {
                Ok(data) => data.cast_unsigned() >= range.end(),
                Err(error) => {
                    error == Errno::ENXIO && self.length().is_ok_and(|length| length >= range.end())
                }
            }
    }

    /// Returns the open file. Check [`DirectFile::is_aligned`] and take [`DirectFile::try_lock`] before using it.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Returns whether `range` is aligned for direct I/O.
    pub fn is_aligned(&self, range: Range) -> bool {
        range.at.is_multiple_of(self.unit) && range.len.is_multiple_of(self.unit)
    }

    /// Rounds `range` outwards to the alignment.
    fn span(&self, range: Range) -> Range {
        let at = range.at - range.at % self.unit;
        Range {
            at,
            len: range.end().next_multiple_of(self.unit) - at,
        }
    }

    fn writers(&self) -> MutexGuard<'_, Vec<Range>> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tries to lock the units of `range` for writing, until [`DirectFile::unlock`].
    pub fn try_lock(&self, range: Range) -> bool {
        if self.unit == SECTOR {
            return true; // overlapping requests are already serialised (R8)
        }
        let span = self.span(range);
        let mut busy = self.writers();
        let free = !busy.iter().any(|other| other.overlaps(&span));
        busy.extend(free.then_some(span));
        free
    }

    /// Releases the lock on `range`.
    pub fn unlock(&self, range: Range) {
        if self.unit > SECTOR {
            let span = self.span(range);
            let mut busy = self.writers();
            busy.retain(|other| *other != span);
            self.free.notify_all();
        }
    }

    /// Locks `range` for writing, blocking if necessary.
    fn lock(&self, range: Range) -> RangeLock<'_> {
        let span = self.span(range);
        if self.unit > SECTOR {
            let taken = |busy: &mut Vec<Range>| busy.iter().any(|other| other.overlaps(&span));
            let waited = self.free.wait_while(self.writers(), taken);
            waited.unwrap_or_else(PoisonError::into_inner).push(span);
        }
        RangeLock(self, span)
    }

    pub fn read(&self, range: Range) -> io::Result<Buffer> {
        let span = self.span(range);
        let mut whole = Buffer::for_overwrite(length(span));
        self.file.read_exact_at(whole.bytes_mut(), span.at)?;
        if span == range {
            return Ok(whole);
        }
        Ok(Buffer::from(
            &whole.bytes()[offset(span, range.at)..][..length(range)],
        ))
    }

    pub fn write(&self, range: Range, bytes: &[u8], durable: bool) -> io::Result<()> {
        let _lock = self.lock(range);
        self.write_locked(range, bytes, durable)
    }

    /// Writes `bytes`, but discards the blocks that hold only zeros. Adjacent ones share a request, because a thin volume
    /// frees only whole chunks.
    pub fn write_sparse(&self, range: Range, bytes: &[u8], durable: bool) -> io::Result<()> {
        let zero_blocks = Vec::from_iter(bytes.chunks(BLOCK as usize).map(is_zero));
        let mut at = range.at;
        for run in zero_blocks.chunk_by(PartialEq::eq) {
            let len = (run.len() as u64 * BLOCK).min(range.end() - at);
            let part = Range { at, len };
            if run[0] {
                self.zero(part, true, durable)?;
            } else {
                self.write(part, &bytes[offset(range, at)..][..length(part)], durable)?;
            }
            at += len;
        }
        Ok(())
    }

    /// Writes to a locked range, using read-modify-write for unaligned ends.
    fn write_locked(&self, range: Range, bytes: &[u8], durable: bool) -> io::Result<()> {
        let span = self.span(range);
        if span == range {
            return self.write_aligned(range.at, bytes, durable);
        }
        let mut whole = Buffer::for_overwrite(length(span));
        for at in [span.at, span.end() - self.unit] {
            let place =
                &mut whole.bytes_mut()[offset(span, at)..][..length(Range { at, len: self.unit })];
            self.file.read_exact_at(place, at)?;
        }
        whole.bytes_mut()[offset(span, range.at)..][..bytes.len()].copy_from_slice(bytes);
        self.write_aligned(span.at, whole.bytes(), durable)
    }

    fn write_aligned(&self, at: u64, bytes: &[u8], durable: bool) -> io::Result<()> {
        if !bytes.as_ptr().addr().is_multiple_of(ALIGN) {
            return self.write_aligned(at, Buffer::from(bytes).bytes(), durable);
        }
        let flags = if durable {
            ReadWriteFlags::DSYNC
        } else {
            ReadWriteFlags::empty()
        };
        let mut done = 0;
        while done < bytes.len() {
            let rest = [IoSlice::new(&bytes[done..])];
            match retry_on_intr(|| pwritev2(&self.file, &rest, at + done as u64, flags))? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => done += written,
            }
        }
        Ok(())
    }

    /// Zeroes `range`, so that it reads the same on every replica. With `deallocate`, also frees the space if that is
    /// no more expensive.
    pub fn zero(&self, range: Range, deallocate: bool, durable: bool) -> io::Result<()> {
        let _lock = self.lock(range);
        // Write partial pages explicitly, because a file system would zero them through the page cache.
        let unit = self.unit.max(ALIGN as u64);
        let from = range.at.next_multiple_of(unit);
        let to = range.end() - range.end() % unit;
        let parts = if from < to {
            vec![(range.at, from), (to, range.end())]
        } else {
            vec![(range.at, range.end())]
        };
        for (at, end) in parts.into_iter().filter(|(at, end)| at < end) {
            let part = Range { at, len: end - at };
            self.write_locked(part, Buffer::zeros(length(part)).bytes(), false)?;
        }

        if from < to {
            self.zero_pages(
                Range {
                    at: from,
                    len: to - from,
                },
                deallocate,
            )?;
        }
        if durable { self.flush() } else { Ok(()) }
    }

    fn zero_pages(&self, range: Range, deallocate: bool) -> io::Result<()> {
        if self.is_device && deallocate && self.discards {
            // A discard does not guarantee zeros, and a thin volume keeps partly discarded chunks.
            self.discard(range)?;
            return match self.allocate(FallocateFlags::FALLOC_FL_PUNCH_HOLE, range) {
                Err(Errno::EOPNOTSUPP) => self.clear(range), // no write-zeroes offload
                other => Ok(other?),
            };
        }
        let hole = deallocate && !self.is_device && !self.is_reserved;
        let how = if hole {
            FallocateFlags::FALLOC_FL_PUNCH_HOLE
        } else {
            FallocateFlags::FALLOC_FL_ZERO_RANGE
        };
        match self.allocate(how, range) {
            Err(Errno::EOPNOTSUPP) => {
                self.write_aligned(range.at, Buffer::zeros(length(range)).bytes(), false)
            }
            other => Ok(other?),
        }
    }

    fn allocate(&self, how: FallocateFlags, range: Range) -> nix::Result<()> {
        let at = range.at.cast_signed();
        let length = range.len.cast_signed();
        fallocate(
            &self.file,
            how | FallocateFlags::FALLOC_FL_KEEP_SIZE,
            at,
            length,
        )
    }

    #[allow(unsafe_code)]
    fn discard(&self, range: Range) -> io::Result<()> {
        const BLKDISCARD: nix::libc::Ioctl = 0x1277;
        let place = [range.at, range.len];
        // SAFETY: the kernel only reads the two integers.
        let done = unsafe { nix::libc::ioctl(self.file.as_raw_fd(), BLKDISCARD, place.as_ptr()) };
        match Errno::result(done) {
            Ok(_) | Err(Errno::EOPNOTSUPP) => Ok(()), // support can disappear, and the caller zeroes the range anyway
            Err(error) => Err(error.into()),
        }
    }

    /// Overwrites the chunks that are not already zero.
    fn clear(&self, range: Range) -> io::Result<()> {
        let zeros = Buffer::zeros(length(Range {
            at: 0,
            len: ZERO_CHUNK.min(range.len),
        }));
        for at in (range.at..range.end()).step_by(usize::try_from(ZERO_CHUNK).expect("small")) {
            let segment = Range {
                at,
                len: ZERO_CHUNK.min(range.end() - at),
            };
            let zeros = &zeros.bytes()[..length(segment)];
            if !is_zero(self.read(segment)?.bytes()) {
                self.write_aligned(at, zeros, false)?;
            }
        }
        Ok(())
    }

    /// Makes all completed writes durable.
    pub fn flush(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Returns the sysfs directory of the block device with this number.
pub fn sysfs_directory(device: u64) -> String {
    format!("/sys/dev/block/{}:{}", major(device), minor(device))
}

fn length(range: Range) -> usize {
    usize::try_from(range.len).expect("segments are small")
}

/// Returns the offset of `at` within `span`.
fn offset(span: Range, at: u64) -> usize {
    usize::try_from(at - span.at).expect("segments are small")
}

#[cfg(test)]
#[path = "direct_tests.rs"]
pub mod tests;
