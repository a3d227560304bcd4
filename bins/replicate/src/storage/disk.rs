//! Asynchronous disk I/O: io_uring where possible and a thread pool otherwise. Every job ends with an event for the
//! engine.

use crate::net::events::EngineEvent;
use crate::net::sockets::{EventSender, Poll};
use crate::storage::activity::DiskActivity;
use crate::storage::saved::SavedVersions;
use crate::storage::snapshot::{Snapshot, SnapshotReader};
use crate::threads;
use blake2::{Blake2s256, Digest};
use hotspare_backing::backing::Backing;
use hotspare_backing::buffer::{Shared, is_zero};
use hotspare_backing::job::Job;
use hotspare_backing::ring::{Outcome, Ring};
use hotspare_volume::{HOLE, Range, WriteKind};
use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// Size of the thread pool without and with io_uring.
const THREADS: usize = 8;
const THREADS_WITH_RING: usize = 3;
/// The ring's token in [`Poll::wait`].
pub const RING: u64 = 1;

/// A job for the threads.
struct Task {
    id: u64,
    job: Job,
    /// What a backup needs before the job runs, and since when the job has waited.
    preserve: Option<(Weak<Snapshot>, Range, Instant)>,
}

/// The I/O dispatcher of a backing.
pub struct Disk {
    backing: Arc<Backing>,
    pub saved: Arc<Mutex<SavedVersions>>,
    /// The backup's thread owns it.
    snapshot: Weak<Snapshot>,
    jobs: Sender<Task>,
    ring: Option<Ring>,
    /// Jobs that do not block, and run when completions are collected.
    inline: Vec<(u64, Job)>,
    completions: Vec<(u64, Outcome)>,
    /// During a drill, jobs are held in `waiting` until this instant.
    stalled: Option<Instant>,
    waiting: Vec<(u64, Job)>,
    activity: DiskActivity,
}

impl Disk {
    /// Creates the ring and starts the threads.
    pub fn start(
        backing: Backing,
        saved: SavedVersions,
        sender: &EventSender<EngineEvent>,
        poll: &Poll,
    ) -> io::Result<Disk> {
        let backing = Arc::new(backing);
        let saved = Arc::new(Mutex::new(saved));
        let ring = Ring::new(backing.clone())
            .inspect_err(|error| {
                tracing::info!("io_uring is unavailable ({error}); using a thread pool")
            })
            .ok();
        if let Some(ring) = &ring {
            poll.add(ring, RING)?;
        }

        let (queue, jobs) = channel();
        let jobs = Arc::new(Mutex::new(jobs));
        for n in 0..if ring.is_some() {
            THREADS_WITH_RING
        } else {
            THREADS
        } {
            let jobs = jobs.clone();
            let backing = backing.clone();
            let saved = saved.clone();
            let sender = sender.clone();
            threads::spawn(&format!("disk-{n}"), move || {
                run_worker(&jobs, &backing, &saved, &sender)
            })?;
        }

        Ok(Disk {
            backing,
            saved,
            snapshot: Weak::new(),
            jobs: queue,
            ring,
            inline: Vec::new(),
            completions: Vec::new(),
            stalled: None,
            waiting: Vec::new(),
            activity: DiskActivity::default(),
        })
    }

    pub fn backing(&self) -> &Backing {
        &self.backing
    }

    /// Begins a snapshot. Like a power failure, it may have any part of the writes that are in progress.
    pub fn begin_snapshot(&mut self) -> io::Result<(Arc<Snapshot>, SnapshotReader)> {
        if self.snapshot.strong_count() > 0 {
            return Err(io::Error::other("another backup is running"));
        }
        let (snapshot, reader) = Snapshot::begin(self.backing.clone());
        let snapshot = Arc::new(snapshot);
        self.snapshot = Arc::downgrade(&snapshot);
        Ok((snapshot, reader))
    }

    /// Returns whether the backing supports discard.
    pub fn trims(&self) -> bool {
        self.backing.disk().discards
    }

    /// Returns whether the disk was busy since the last call. During a drill it is not, because it must seem to hang.
    pub fn sample_activity(&mut self) -> bool {
        let counters = self.backing.disk().counters_path();
        counters.is_ok_and(|path| self.activity.sample(path.as_ref())) && self.stalled.is_none()
    }

    /// Holds back new jobs for `span`.
    pub fn stall(&mut self, span: Duration) {
        self.stalled = Some(Instant::now() + span);
    }

    pub fn enqueue(&mut self, id: u64, job: Job) {
        if self.stalled.is_some() {
            return self.waiting.push((id, job));
        }
        let written = match &job {
            Job::Meta { at, bytes } if self.backing.external().is_none() => Some(Range {
                at: self.backing.capacity + at,
                len: bytes.len() as u64,
            }),
            _ => job.written(),
        };
        let preserve = written
            .filter(|range| self.snapshot.upgrade().is_some_and(|it| it.needs(*range)))
            .map(|range| (self.snapshot.clone(), range, Instant::now()));

        // Saving blocks, so it is left to the threads.
        let is_plain = preserve.is_none()
            && job
                .written()
                .is_none_or(|range| self.saved.try_lock().is_ok_and(|saved| !saved.needs(range)));
        // tmpfs does not block, so run the job inline.
        if is_plain
            && self.backing.disk().in_memory
            && matches!(
                job,
                Job::Read(_)
                    | Job::Write {
                        what: WriteKind::Data,
                        ..
                    }
                    | Job::Flush
            )
        {
            return self.inline.push((id, job));
        }
        let left = match &mut self.ring {
            Some(ring) if is_plain => ring.enqueue(id, job),
            _ => Some(job),
        };
        if let Some(job) = left {
            self.jobs
                .send(Task { id, job, preserve })
                .expect("the disk's threads live as long as this program");
        }
    }

    /// Returns whether jobs will complete without a poll event.
    pub fn has_inline_jobs(&self) -> bool {
        !self.inline.is_empty()
    }

    /// Submits the jobs queued in this loop iteration.
    pub fn submit(&mut self) {
        if let Some(ring) = &mut self.ring {
            ring.submit();
        }
    }

    /// Collects the completions of ring and inline jobs.
    pub fn collect_completions(&mut self) -> Vec<EngineEvent> {
        if self
            .stalled
            .take_if(|until| Instant::now() >= *until)
            .is_some()
        {
            std::mem::take(&mut self.waiting)
                .into_iter()
                .for_each(|(id, job)| self.enqueue(id, job));
            self.submit();
        }

        let inline = self
            .inline
            .drain(..)
            .map(|(id, job)| (id, Outcome::Done(run_job(&self.backing, job))));
        self.completions.extend(inline);
        if let Some(ring) = &mut self.ring {
            ring.collect_completions(&mut self.completions);
        }

        let mut events = Vec::new();
        for (id, end) in self.completions.drain(..) {
            match end {
                Outcome::Done(done) => events.push(completion(&self.backing, id, done)),
                Outcome::Retry(job) => {
                    self.jobs
                        .send(Task {
                            id,
                            job,
                            preserve: None,
                        })
                        .expect("the disk's threads live as long as this program");
                }
            }
        }
        events
    }
}

fn run_worker(
    jobs: &Mutex<Receiver<Task>>,
    backing: &Backing,
    saved: &Mutex<SavedVersions>,
    sender: &EventSender<EngineEvent>,
) {
    loop {
        let next = threads::lock(jobs).recv();
        let Ok(Task { id, job, preserve }) = next else {
            return;
        };
        if let Some((snapshot, range, queued)) = preserve
            && let Some(snapshot) = snapshot.upgrade()
        {
            snapshot.preserve(range, queued);
        }
        if let Job::Write { range, bytes, .. } = &job {
            // A full resync mostly writes what the replica already has.
            let is_same = |old: &[u8]| match bytes {
                Some(new) => old == new.bytes(),
                None => is_zero(old),
            };
            let mut saved = threads::lock(saved);
            if saved.needs(*range) && !backing.read(*range).is_ok_and(|old| is_same(old.bytes())) {
                saved.save_later(backing, *range);
            }
        }

        let end = match job {
            Job::Save { range, version } => EngineEvent::Done {
                id,
                ok: threads::lock(saved).save(backing, range, version).is_ok(),
                bytes: None,
            },
            Job::FindHole(range) if backing.disk().is_hole(range) => {
                EngineEvent::Digested { id, digest: HOLE }
            }
            Job::Digest(_) => match run_job(backing, job) {
                Ok(Some(bytes)) => EngineEvent::Digested {
                    id,
                    digest: digest(bytes.bytes()),
                },
                other => completion(backing, id, other),
            },
            _ => completion(backing, id, run_job(backing, job)),
        };
        if sender.send(end).is_err() {
            return;
        }
    }
}

fn completion(backing: &Backing, id: u64, done: io::Result<Option<Shared>>) -> EngineEvent {
    let done = done.inspect_err(|error| tracing::error!("{}: {error}", backing.path().display()));
    EngineEvent::Done {
        id,
        ok: done.is_ok(),
        bytes: done.ok().flatten(),
    }
}

/// Hashes some blocks. Unused blocks are common, and recognising them is much cheaper.
fn digest(bytes: &[u8]) -> hotspare_volume::Digest {
    static OF_ZEROS: Mutex<BTreeMap<usize, hotspare_volume::Digest>> = Mutex::new(BTreeMap::new());
    let hash = || Blake2s256::digest(bytes).into();
    if is_zero(bytes) {
        *threads::lock(&OF_ZEROS)
            .entry(bytes.len())
            .or_insert_with(hash)
    } else {
        hash()
    }
}

fn run_job(backing: &Backing, job: Job) -> io::Result<Option<Shared>> {
    match job {
        Job::Read(range) | Job::Digest(range) => return Ok(Some(Arc::new(backing.read(range)?))),
        Job::Write {
            what: WriteKind::Data,
            range,
            durable,
            sparse,
            bytes,
        } => {
            let bytes = bytes.ok_or_else(|| io::Error::other("write request without payload"))?;
            if sparse {
                backing.disk().write_sparse(range, bytes.bytes(), durable)?;
            } else {
                backing.disk().write(range, bytes.bytes(), durable)?;
            }
        }
        Job::Write {
            what,
            range,
            durable,
            ..
        } => backing
            .disk()
            .zero(range, what == WriteKind::Discard, durable)?,
        Job::FindHole(_) | Job::Save { .. } => {}
        Job::Flush => backing.disk().flush()?,
        Job::Meta { at, bytes } => backing.write_meta(at, &bytes)?,
    }
    Ok(None)
}
