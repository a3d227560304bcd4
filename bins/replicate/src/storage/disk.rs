//! Asynchronous disk I/O: io_uring where possible and a thread pool otherwise. Every job ends with an event for the
//! engine.

use crate::buffer::Shared;
use crate::events::EngineEvent;
use crate::net::sockets::{EventSender, Poll};
use crate::storage::backing::Backing;
use crate::storage::ring::{Outcome, Ring};
use blake2::{Blake2s256, Digest};
use hotspare_volume::{Range, WriteKind};
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Size of the thread pool without and with io_uring.
const THREADS: usize = 8;
const THREADS_WITH_RING: usize = 3;
/// The ring's token in [`Poll::wait`].
pub const RING: u64 = 1;

/// A disk operation.
pub enum Job {
    Read(Range),
    /// Hashes a range.
    Digest(Range),
    Write {
        what: WriteKind,
        range: Range,
        durable: bool,
        bytes: Option<Shared>,
    },
    Flush,
    Meta {
        at: u64,
        bytes: Vec<u8>,
    },
}

impl Job {
    /// Returns the data range that the job writes.
    pub fn written(&self) -> Option<Range> {
        if let Job::Write { range, .. } = self { Some(*range) } else { None }
    }
}

/// The I/O dispatcher of a backing.
pub struct Disk {
    backing: Arc<Backing>,
    jobs: Sender<(u64, Job)>,
    ring: Option<Ring>,
    completions: Vec<(u64, Outcome)>,
    /// During a drill, jobs are held in `waiting` until this instant.
    stalled: Option<Instant>,
    waiting: Vec<(u64, Job)>,
}

impl Disk {
    /// Creates the ring and starts the threads.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn start(backing: Backing, sender: &EventSender<EngineEvent>, poll: &Poll) -> io::Result<Disk> {
        let backing = Arc::new(backing);
        let ring = Ring::new(backing.clone());
        if let Err(error) = &ring {
            tracing::info!("io_uring is unavailable ({error}); using a thread pool");
        }
        let ring = ring.ok();
        if let Some(ring) = &ring {
            poll.add(ring, RING)?;
        }
        let (queue, jobs) = channel();
        let jobs = Arc::new(Mutex::new(jobs));
        for n in 0..if ring.is_some() { THREADS_WITH_RING } else { THREADS } {
            let (jobs, backing, sender) = (jobs.clone(), backing.clone(), sender.clone());
            std::thread::Builder::new()
                .name(format!("disk-{n}"))
                .spawn(move || run_worker(&jobs, &backing, &sender))?;
        }
        Ok(Disk { backing, jobs: queue, ring, completions: Vec::new(), stalled: None, waiting: Vec::new() })
    }

    pub fn backing(&self) -> &Backing {
        &self.backing
    }

    /// Returns whether the backing supports discard.
    pub fn trims(&self) -> bool {
        self.backing.disk().discards
    }

    /// Holds back new jobs for `span`.
    pub fn stall(&mut self, span: Duration) {
        self.stalled = Some(Instant::now() + span);
    }

    pub fn enqueue(&mut self, id: u64, job: Job) {
        if self.stalled.is_some() {
            return self.waiting.push((id, job));
        }
        // tmpfs does not block, so run the job inline.
        if self.backing.disk().in_memory
            && matches!(job, Job::Read(_) | Job::Write { what: WriteKind::Data, .. } | Job::Flush)
        {
            return self.completions.push((id, Outcome::Done(run_job(&self.backing, job))));
        }
        let left = match &mut self.ring {
            Some(ring) => ring.enqueue(id, job),
            None => Some(job),
        };
        if let Some(job) = left {
            self.jobs.send((id, job)).expect("the disk's threads live as long as this program");
        }
    }

    /// Submits the jobs queued in this loop iteration.
    pub fn submit(&mut self) {
        if let Some(ring) = &mut self.ring {
            ring.submit();
        }
    }

    /// Collects the completions of ring and inline jobs.
    pub fn collect_completions(&mut self) -> Vec<EngineEvent> {
        if self.stalled.take_if(|until| Instant::now() >= *until).is_some() {
            std::mem::take(&mut self.waiting).into_iter().for_each(|(id, job)| self.enqueue(id, job));
            self.submit();
        }
        if let Some(ring) = &mut self.ring {
            ring.collect_completions(&mut self.completions);
        }
        let mut events = Vec::new();
        for (id, end) in self.completions.drain(..) {
            match end {
                Outcome::Done(Ok(bytes)) => events.push(EngineEvent::Done { id, ok: true, bytes }),
                Outcome::Done(Err(error)) => {
                    tracing::error!("{}: {error}", self.backing.path().display());
                    events.push(EngineEvent::Done { id, ok: false, bytes: None });
                }
                Outcome::Retry(job) => {
                    self.jobs.send((id, job)).expect("the disk's threads live as long as this program");
                }
            }
        }
        events
    }
}

fn run_worker(jobs: &Mutex<Receiver<(u64, Job)>>, backing: &Backing, sender: &EventSender<EngineEvent>) {
    loop {
        let next = jobs.lock().unwrap_or_else(PoisonError::into_inner).recv();
        let Ok((id, job)) = next else { return };
        let digests = matches!(job, Job::Digest(_));
        let done = run_job(backing, job);
        if let Err(error) = &done {
            tracing::error!("{}: {error}", backing.path().display());
        }
        let (ok, bytes) = (done.is_ok(), done.ok().flatten());
        let kept = bytes.clone().filter(|_| !digests);
        let end = match bytes.filter(|_| digests) {
            Some(bytes) => EngineEvent::Digested { id, digest: Blake2s256::digest(bytes.bytes()).into() },
            None => EngineEvent::Done { id, ok, bytes: kept },
        };
        if sender.send(end).is_err() {
            return;
        }
    }
}

fn run_job(backing: &Backing, job: Job) -> io::Result<Option<Shared>> {
    match job {
        Job::Read(range) | Job::Digest(range) => return Ok(Some(Arc::new(backing.read(range)?))),
        Job::Write { what: WriteKind::Data, range, durable, bytes } => {
            let bytes = bytes.ok_or_else(|| io::Error::other("write request without payload"))?;
            backing.disk().write(range, bytes.bytes(), durable)?;
        }
        Job::Write { what, range, durable, .. } => backing.disk().zero(range, what == WriteKind::Discard, durable)?,
        Job::Flush => backing.disk().flush()?,
        Job::Meta { at, bytes } => backing.write_meta(at, &bytes)?,
    }
    Ok(None)
}
