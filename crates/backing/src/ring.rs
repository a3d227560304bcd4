//! Disk I/O with io_uring: one system call submits the reads, writes and flushes of a loop iteration.

use crate::backing::Backing;
use crate::backlog::{BULK_MIN, Backlog, Batch};
use crate::buffer::{Buffer, Shared};
use crate::job::Job;
use hotspare_volume::WriteKind;
use io_uring::squeue::{Entry, Flags};
use io_uring::types::{Fd, FsyncFlags};
use io_uring::{IoUring, opcode};
use nix::libc::iovec;
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::Arc;

/// Size of the submission queue. More jobs than this can be in flight.
const ENTRIES: u32 = 256;

/// An in-flight job and its read buffer.
struct InFlight {
    job: Job,
    buffer: Option<Buffer>,
}

impl InFlight {
    /// Returns the memory that the job reads or writes.
    fn memory(&self) -> &[u8] {
        match (&self.job, &self.buffer) {
            (_, Some(buffer)) => buffer.bytes(),
            (
                Job::Write {
                    bytes: Some(bytes), ..
                },
                None,
            ) => bytes.bytes(),
            _ => &[],
        }
    }
}

/// The outcome of a job.
pub enum Outcome {
    Done(io::Result<Option<Shared>>),
    /// The job was short or interrupted and must be repeated in the thread pool.
    Retry(Job),
}

/// Submits disk I/O through io_uring.
pub struct Ring {
    ring: IoUring,
    backing: Arc<Backing>,
    write_flags: Flags,
    in_flight: HashMap<u64, InFlight>,
    backlog: Backlog,
    /// The bulk writes that the disk has, by their first job.
    batches: HashMap<u64, (Batch, Vec<iovec>)>,
}

impl Ring {
    pub fn new(backing: Arc<Backing>) -> io::Result<Ring> {
        // A file system can block the submitter of a write until its journal or the disk's queue has room. The engine
        // would be silent meanwhile, so the kernel's workers start these writes.
        let write_flags = if backing.disk().is_device {
            Flags::empty()
        } else {
            Flags::ASYNC
        };
        Ok(Ring {
            ring: IoUring::new(ENTRIES)?,
            backing,
            write_flags,
            in_flight: HashMap::new(),
            backlog: Backlog::default(),
            batches: HashMap::new(),
        })
    }

    /// Queues a job. Returns it if it is unsupported, its range is locked or the queue is full.
    pub fn enqueue(&mut self, id: u64, job: Job) -> Option<Job> {
        let mut buffer = None;
        let backing = self.backing.clone();
        let disk = backing.disk();
        let file = Fd(backing.disk().file().as_raw_fd());

        let entry = match &job {
            Job::Read(range) if disk.is_aligned(*range) => {
                let length = u32::try_from(range.len).expect("segments are small");
                let place = buffer
                    .insert(Buffer::for_overwrite(length as usize))
                    .bytes_mut()
                    .as_mut_ptr();
                opcode::Read::new(file, place, length)
                    .offset(range.at)
                    .build()
            }
            Job::Write {
                what: WriteKind::Data,
                range,
                durable,
                sparse: false,
                bytes: Some(bytes),
            } if disk.is_aligned(*range) && disk.try_lock(*range) => {
                if !durable && range.len >= BULK_MIN {
                    self.backlog.add(id, *range);
                    self.in_flight.insert(id, InFlight { job, buffer });
                    return None;
                }
                let place = bytes.bytes().as_ptr();
                let length = u32::try_from(bytes.bytes().len()).expect("segments are small");
                let flags = if *durable { nix::libc::RWF_DSYNC } else { 0 };
                opcode::Write::new(file, place, length)
                    .offset(range.at)
                    .rw_flags(flags)
                    .build()
                    .flags(self.write_flags)
            }
            // A few threads would need a flush for each page. Here the kernel shares one among all that are in flight.
            Job::Meta { at, bytes } if let Some(range) = backing.direct_meta(*at, bytes) => {
                let place = buffer
                    .insert(Buffer::from(bytes.as_slice()))
                    .bytes()
                    .as_ptr();
                opcode::Write::new(
                    file,
                    place,
                    u32::try_from(range.len).expect("pages are small"),
                )
                .offset(range.at)
                .rw_flags(nix::libc::RWF_DSYNC)
                .build()
                .flags(self.write_flags)
            }
            Job::Flush => opcode::Fsync::new(file).flags(FsyncFlags::DATASYNC).build(),
            _ => return Some(job),
        };

        if !self.push(&entry.user_data(id)) {
            job.written()
                .into_iter()
                .for_each(|range| disk.unlock(range));
            return Some(job);
        }
        self.in_flight.insert(id, InFlight { job, buffer });
        None
    }

    /// Queues adjacent writes as one request. The queue must have room.
    fn push_batch(&mut self, batch: Batch) {
        let parts = Vec::from_iter(batch.jobs.iter().map(|id| {
            let memory = self.in_flight[id].memory();
            iovec {
                iov_base: memory.as_ptr().cast_mut().cast(),
                iov_len: memory.len(),
            }
        }));
        let file = Fd(self.backing.disk().file().as_raw_fd());
        let count = u32::try_from(parts.len()).expect("batches are small");
        let entry = opcode::Writev::new(file, parts.as_ptr(), count).offset(batch.range.at);
        let entry = entry.build().flags(self.write_flags);
        assert!(self.push(&entry.user_data(batch.jobs[0])));
        self.batches.insert(batch.jobs[0], (batch, parts));
    }

    /// Queues `entry`. Its buffer is on the heap, so moves do not affect it, and is kept until completion. Write
    /// buffers are immutable (R9), and read buffers have no other owner.
    #[allow(unsafe_code)]
    fn push(&mut self, entry: &Entry) -> bool {
        if self.ring.submission().is_full() {
            self.submit();
        }
        // SAFETY: the buffer and the backing's descriptor both outlive the job.
        unsafe { self.ring.submission().push(entry) }.is_ok()
    }

    /// Submits the queued jobs. Those that the kernel cannot accept now go with the next call.
    pub fn submit(&mut self) {
        while !self.ring.submission().is_full()
            && let Some(batch) = self.backlog.issue()
        {
            self.push_batch(batch);
        }
        if self.ring.submission().is_empty() {
            return;
        }
        if let Err(error) = self.ring.submit() {
            let later = [nix::libc::EINTR, nix::libc::EAGAIN, nix::libc::EBUSY];
            let later = error
                .raw_os_error()
                .is_some_and(|code| later.contains(&code));
            assert!(later, "io_uring submission failed: {error}");
        }
    }

    /// Collects completions, and gives the disk the bulk writes for which they make room.
    pub fn collect_completions(&mut self, completions: &mut Vec<(u64, Outcome)>) {
        let mut has_room = false;
        loop {
            let next = self.ring.completion().next();
            let Some(done) = next else {
                // The kernel keeps the completions that did not fit until the ring is entered again.
                if self.ring.submission().cq_overflow() && self.ring.submit().is_ok() {
                    continue;
                }
                break;
            };
            let (id, result) = (done.user_data(), done.result());
            if let Some((batch, _)) = self.batches.remove(&id) {
                self.finish_batch(&batch, result, completions);
                has_room = true;
            } else {
                let length = self.in_flight.get(&id).map_or(0, |job| job.memory().len());
                completions.extend(self.finish(id, result, length));
            }
        }
        if has_room {
            self.submit();
        }
    }

    /// Ends all jobs of a merged write alike. After a short write, all of them are repeated.
    fn finish_batch(&mut self, batch: &Batch, result: i32, completions: &mut Vec<(u64, Outcome)>) {
        let length = usize::try_from(batch.range.len).expect("batches are small");
        for id in &batch.jobs {
            completions.extend(self.finish(*id, result, length));
        }
        self.backlog.complete(batch);
    }

    /// Ends a job with the `result` of a request that should have transferred `expected` bytes.
    fn finish(&mut self, id: u64, result: i32, expected: usize) -> Option<(u64, Outcome)> {
        let InFlight { job, buffer } = self.in_flight.remove(&id)?;
        if let Some(range) = job.written() {
            self.backing.disk().unlock(range);
        }
        let end = match usize::try_from(result) {
            // A transient kernel condition, not a disk error.
            Err(_)
                if [nix::libc::EAGAIN, nix::libc::EINTR, nix::libc::ECANCELED]
                    .contains(&-result) =>
            {
                Outcome::Retry(job)
            }
            Err(_) => Outcome::Done(Err(io::Error::from_raw_os_error(-result))),
            Ok(length) if length < expected => Outcome::Retry(job),
            Ok(_) if matches!(job, Job::Read(_)) => Outcome::Done(Ok(buffer.map(Arc::new))),
            Ok(_) => Outcome::Done(Ok(None)),
        };
        Some((id, end))
    }
}

impl AsFd for Ring {
    #[allow(unsafe_code)]
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the borrow cannot outlive the ring that owns the descriptor.
        unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        // Leak the buffers, because the kernel may still access them.
        std::mem::forget(std::mem::take(&mut self.in_flight));
        std::mem::forget(std::mem::take(&mut self.batches));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backing::internal_metadata;
    use crate::direct::tests::Disk;
    use hotspare_volume::Range;
    use std::fs::File;
    use std::os::unix::fs::FileExt;
    use std::path::Path;
    use std::sync::atomic::{AtomicBool, Ordering};

    fn completions(ring: &mut Ring, count: usize) -> Vec<(u64, Outcome)> {
        let mut completions = Vec::new();
        ring.submit();
        while completions.len() < count {
            ring.ring.submit_and_wait(1).unwrap();
            ring.collect_completions(&mut completions);
        }
        completions
    }

    #[test]
    fn completions_that_have_overflowed_are_collected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let backing = Backing::open(&internal_metadata(file.path())).unwrap();
        let mut ring = Ring::new(Arc::new(backing)).unwrap();
        let count = ring.ring.params().cq_entries() + 10;
        for id in 0..count.into() {
            assert!(
                ring.enqueue(id, Job::Read(Range { at: 0, len: 4096 }))
                    .is_none()
            );
        }
        ring.submit();

        let timeout = std::time::Duration::from_secs(10);
        assert!(hotspare_os::wait::until(timeout, 1, || ring
            .ring
            .submission()
            .cq_overflow()));
        let mut all = Vec::new();
        let is_complete = hotspare_os::wait::until(timeout, 1, || {
            ring.collect_completions(&mut all);
            all.len() == count as usize
        });
        assert!(is_complete, "{} of {count}", all.len());
    }

    #[test]
    fn writes_of_all_sizes_read_back() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let mut ring = Ring::new(Arc::new(
            Backing::open(&internal_metadata(file.path())).unwrap(),
        ))
        .unwrap();
        let ranges = [
            (0, 8192, false),
            (8192, 4096, true),
            (12_800, 1024, true),
            (16_384, 512, false),
        ];
        for (id, (at, len, durable)) in (1..).zip(ranges) {
            let bytes = Buffer::from(
                vec![u8::try_from(id).unwrap(); usize::try_from(len).unwrap()].as_slice(),
            );
            let (range, bytes) = (Range { at, len }, Some(Arc::new(bytes)));
            assert!(
                ring.enqueue(
                    id,
                    Job::Write {
                        what: WriteKind::Data,
                        sparse: false,
                        range,
                        durable,
                        bytes
                    }
                )
                .is_none()
            );
            assert!(
                matches!(completions(&mut ring, 1)[0], (done, Outcome::Done(Ok(None))) if done == id)
            );
        }
        assert!(ring.enqueue(9, Job::Flush).is_none());
        assert!(matches!(
            completions(&mut ring, 1)[..],
            [(9, Outcome::Done(Ok(None)))]
        ));
        for (id, (at, len, _)) in (1..).zip(ranges) {
            ring.enqueue(id, Job::Read(Range { at, len }));
        }
        for (id, end) in completions(&mut ring, 4) {
            let Outcome::Done(Ok(Some(buffer))) = end else {
                panic!("{id} was not read")
            };
            assert!(buffer.bytes().iter().all(|byte| u64::from(*byte) == id));
        }
    }

    #[test]
    fn bulk_writes_read_back_and_a_small_write_does_not_wait_for_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(16 << 20).unwrap();
        let backing = Backing::open(&internal_metadata(file.path())).unwrap();
        let mut ring = Ring::new(Arc::new(backing)).unwrap();
        let length = |id: u8| if id < 64 { 128 << 10 } else { 4096 };
        for id in 0..=64 {
            let range = Range {
                at: u64::from(id) << 17,
                len: length(id) as u64,
            };
            let bytes = Some(Arc::new(Buffer::from(vec![id; length(id)].as_slice())));
            let job = Job::Write {
                what: WriteKind::Data,
                sparse: false,
                range,
                durable: false,
                bytes,
            };
            assert!(ring.enqueue(id.into(), job).is_none());
        }
        assert_eq!(ring.ring.submission().len(), 1);

        let ends = completions(&mut ring, 65);
        assert!(
            ends.iter()
                .all(|(_, end)| matches!(end, Outcome::Done(Ok(None))))
        );
        assert!(ring.in_flight.is_empty() && ring.batches.is_empty());
        let written = std::fs::read(file.path()).unwrap();
        for (id, part) in (0..=64).zip(written.chunks(128 << 10)) {
            assert_eq!(part[..length(id)], vec![id; length(id)]);
        }
    }

    #[test]
    fn internal_metadata_is_written_behind_the_data() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let backing = Arc::new(Backing::open(&internal_metadata(file.path())).unwrap());
        let mut ring = Ring::new(backing.clone()).unwrap();
        let bytes = vec![7; 4096];
        assert!(ring.enqueue(1, Job::Meta { at: 8192, bytes }).is_none());
        assert!(matches!(
            completions(&mut ring, 1)[..],
            [(1, Outcome::Done(Ok(None)))]
        ));

        let mut page = [0; 4096];
        file.as_file()
            .read_exact_at(&mut page, backing.capacity + 8192)
            .unwrap();
        assert_eq!(page, [7; 4096]);
    }

    #[test]
    fn every_part_of_a_merged_write_shares_its_failure() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(16 << 20).unwrap();
        let backing = Arc::new(Backing::open(&internal_metadata(file.path())).unwrap());
        for (result, is_retried) in [(128 << 10, true), (-nix::libc::EIO, false)] {
            let mut ring = Ring::new(backing.clone()).unwrap();
            for id in 0..64 {
                let job = Job::Write {
                    what: WriteKind::Data,
                    sparse: false,
                    range: Range {
                        at: id << 17,
                        len: 128 << 10,
                    },
                    durable: false,
                    bytes: Some(Arc::new(Buffer::from(vec![1; 128 << 10].as_slice()))),
                };
                assert!(ring.enqueue(id, job).is_none());
            }
            let mut batches = std::iter::from_fn(|| ring.backlog.issue());
            let batch = batches.find(|batch| batch.jobs.len() > 1).unwrap();

            let mut ends = Vec::new();
            ring.finish_batch(&batch, result, &mut ends);
            assert_eq!(Vec::from_iter(ends.iter().map(|(id, _)| *id)), batch.jobs);
            for (_, end) in ends {
                match end {
                    Outcome::Retry(_) => assert!(is_retried),
                    Outcome::Done(done) => assert!(done.is_err() && !is_retried),
                }
            }
        }
    }

    #[test]
    fn unsupported_jobs_are_returned_and_short_ones_retried() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let mut ring = Ring::new(Arc::new(
            Backing::open(&internal_metadata(file.path())).unwrap(),
        ))
        .unwrap();
        assert!(
            ring.enqueue(2, Job::Digest(Range { at: 0, len: 4096 }))
                .is_some()
        );
        file.as_file().set_len(2048).unwrap();
        ring.enqueue(3, Job::Read(Range { at: 0, len: 4096 }));
        assert!(matches!(
            completions(&mut ring, 1)[..],
            [(3, Outcome::Retry(Job::Read(Range { at: 0, len: 4096 })))]
        ));
        file.as_file().set_len(4 << 20).unwrap();
        for id in 10..10 + 3 * u64::from(ENTRIES) {
            assert!(
                ring.enqueue(id, Job::Read(Range { at: 0, len: 512 }))
                    .is_none(),
                "a full queue is submitted"
            );
        }
        assert_eq!(
            completions(&mut ring, 3 * ENTRIES as usize).len(),
            3 * ENTRIES as usize
        );
    }

    /// Writes pages and then one sector of each, while other threads read through the page cache, as blkid and
    /// partition scans do. Returns the number of corrupted pages.
    fn count_lost_writes(path: &Path, rounds: u32) -> usize {
        const PAGES: u64 = 32;
        let (mut ring, done) = (
            Ring::new(Arc::new(Backing::open(&internal_metadata(path)).unwrap())).unwrap(),
            AtomicBool::new(false),
        );
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    let (file, mut page) = (File::open(path).unwrap(), [0; 4096]);
                    while !done.load(Ordering::Relaxed) {
                        (0..PAGES).for_each(|number| {
                            file.read_exact_at(&mut page, number * 4096).unwrap()
                        });
                    }
                });
            }
            let mut lost = 0;
            for round in 1..=rounds {
                let sector = u64::from(round) % 8 * 512;
                for (word, at, len) in [(2 * round, 0, 4096), (2 * round + 1, sector, 512)] {
                    for page in 0..PAGES {
                        let (range, what) = (
                            Range {
                                at: page * 4096 + at,
                                len,
                            },
                            WriteKind::Data,
                        );
                        let bytes = word.to_le_bytes().repeat(usize::try_from(len / 4).unwrap());
                        let bytes = Some(Arc::new(Buffer::from(bytes.as_slice())));
                        ring.enqueue(
                            page,
                            Job::Write {
                                what,
                                sparse: false,
                                range,
                                durable: false,
                                bytes,
                            },
                        );
                    }
                    completions(&mut ring, PAGES as usize);
                }
                (0..PAGES).for_each(|page| {
                    _ = ring.enqueue(
                        page,
                        Job::Read(Range {
                            at: page * 4096,
                            len: 4096,
                        }),
                    )
                });
                let mut expected = (2 * round).to_le_bytes().repeat(1024);
                expected[usize::try_from(sector).unwrap()..][..512]
                    .copy_from_slice(&(2 * round + 1).to_le_bytes().repeat(128));
                let same = |end: &Outcome| matches!(end, Outcome::Done(Ok(Some(page))) if page.bytes() == expected);
                lost += completions(&mut ring, PAGES as usize)
                    .iter()
                    .filter(|(_, end)| !same(end))
                    .count();
            }
            done.store(true, Ordering::Relaxed);
            lost
        })
    }

    #[test]
    fn buffered_readers_cause_no_lost_writes() {
        let disk = Disk::new(16 << 20, 512);
        assert_eq!(count_lost_writes(&disk.path, 300), 0);
    }

    /// The writes of a killed process can land late, and its successor must not read before then.
    #[test]
    fn file_stays_locked_until_its_last_request_completes() {
        use rustix::fs::{FlockOperation, flock};
        use std::io::Write;
        let (dir, file) = (
            tempfile::tempdir().unwrap(),
            tempfile::NamedTempFile::new().unwrap(),
        );
        file.as_file().set_len(4 << 20).unwrap();
        let mut ring = Ring::new(Arc::new(
            Backing::open(&internal_metadata(file.path())).unwrap(),
        ))
        .unwrap();
        let slow = dir.path().join("slow"); // a FIFO read blocks until the test writes
        nix::unistd::mkfifo(&slow, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let open = || {
            std::fs::File::options()
                .read(true)
                .write(true)
                .open(&slow)
                .unwrap()
        };
        let lock = |file: &std::fs::File| flock(file, FlockOperation::NonBlockingLockExclusive);
        let (ours, other, mut place) = (open(), open(), Buffer::for_overwrite(1));
        lock(&ours).unwrap();
        assert!(ring.push(
            &opcode::Read::new(Fd(ours.as_raw_fd()), place.bytes_mut().as_mut_ptr(), 1).build()
        ));
        ring.submit();
        drop(ours);
        assert_eq!(lock(&other), Err(rustix::io::Errno::WOULDBLOCK));
        (&other).write_all(b"x").unwrap();
        ring.ring.submit_and_wait(1).unwrap();
        while lock(&other).is_err() {
            std::thread::yield_now(); // the kernel closes it a moment later
        }
        assert_eq!(place.bytes(), b"x");
    }
}
