//! `--quorum-disk`: the process that runs a quorum disk's voter for this node (`hotspare_core::quorum_disk`).
//!
//! It is separate from the arbiter because it needs `CAP_SYS_RAWIO` and blocks in I/O. It has no network access: the
//! arbiter relays its messages to other voters.

use crate::args::Args;
use crate::group::{voter_setup, voting_state};
use hotspare_config::{Config, Group, QuorumDisk};
use hotspare_core::NodeId;
use hotspare_core::quorum_disk::{DiskMessage, DiskRequest, DiskVoter};
use hotspare_core::resources::ResourceSet;
use hotspare_core::takeover::{DISK_TEST_INTERVAL, VoteEvidence};
use hotspare_core::timetable::Timetable;
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::disk_socket::{self, DiskDatagram, DiskSocket};
use hotspare_daemon::{active_config, clock, identity, journal, reload};
use hotspare_ipc::status::voter::{ClusterStatus, VoterGroup, VotingState};
use hotspare_os::prelude::*;
use hotspare_os::{files, paths};
use hotspare_voter_store::quorum_disk::store::{OtherDisk, ScsiStore, SectorStore};
use hotspare_wire::{Frame, FrameBody, ResourceMessage};
use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// The interval between attempts to open the device.
const REOPEN_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between write tests after a failure, and until there are enough samples.
const RETEST_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which an unchanged status is written again.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(2);
/// An older status is that of a voter that hangs in I/O. A running one may sleep for one step of the longest lease.
const STATUS_MAX_AGE: Duration = Duration::from_secs(10);
/// The fastest of this many tests is reported, so that one busy moment raises no alarm.
const SAMPLES: usize = 3;

/// Runs the voter of the disk `name`. It exits successfully if this node does not use that disk.
pub fn vote(name: &str, args: &Args) -> Result<Exit> {
    reload::block_requests()?;
    let config = active_config::load(&args.config[0])?;
    let given = args
        .node
        .clone()
        .or_else(|| std::env::var("HOTSPARE_NODE").ok());
    let node = identity::this_node(&config, given.as_deref())?.clone();
    hotspare_daemon::memlock::lock();
    journal::init();
    let Some(disk) = config
        .quorum_disks_of(&node.name)
        .find(|disk| disk.name == name)
        .cloned()
    else {
        tracing::info!("{name} is not a voter on this node");
        journal::flush();
        return Ok(Exit::Done);
    };

    let setups = config
        .groups
        .iter()
        .map(|group| (group.id, voter_setup(&config, group, disk.id, &disk.name)));
    let voter = DiskVoter::new(setups, clock::seed());
    let process = DiskProcess {
        config,
        disk,
        node: node.id,
        voter,
        store: None,
        next_open: 0,
        problem: None,
        recorded_cluster: None,
        write_test: WriteTest::default(),
        echo: None,
        published: None,
        next_publish: 0,
    };
    crate::block_on(process.serve())
}

/// Returns the status that the voter of `disk` has published on this node, unless it is outdated.
pub fn status(disk: &QuorumDisk) -> Option<ClusterStatus> {
    read_status(&disk_socket::status_path(&disk.name))
}

fn read_status(path: &Path) -> Option<ClusterStatus> {
    let age = std::fs::metadata(path)
        .ok()?
        .modified()
        .ok()?
        .elapsed()
        .unwrap_or_else(|ahead| ahead.duration());
    serde_json::from_slice(&std::fs::read(path).ok().filter(|_| age < STATUS_MAX_AGE)?).ok()
}

/// The durations of one test.
#[derive(Clone, Copy)]
struct Sample {
    read: Duration,
    /// This includes a read of the block that is written.
    write: Duration,
}

impl Sample {
    /// Estimates the renewal of `groups` leases at once: a read, a write for each, and the confirming read (Q3).
    fn renewal(self, groups: usize) -> Duration {
        self.read * 2 + self.write.saturating_sub(self.read) * groups as u32
    }
}

/// The periodic test that this node can write to the disk, which a standby otherwise never does.
#[derive(Default)]
struct WriteTest {
    samples: VecDeque<Sample>,
    errno: Option<u32>,
    /// The boot-clock time of the next test.
    due: u64,
}

impl WriteTest {
    fn run(&mut self, store: &mut dyn SectorStore) -> io::Result<()> {
        let began = Instant::now();
        store.read()?;
        let read = began.elapsed();
        store
            .test_write()
            .inspect_err(|error| self.record_failure(error))?;
        self.errno = None;
        self.samples.push_front(Sample {
            read,
            write: began.elapsed().saturating_sub(read),
        });
        self.samples.truncate(SAMPLES);

        let interval = if self.samples.len() < SAMPLES {
            RETEST_INTERVAL
        } else {
            DISK_TEST_INTERVAL
        };
        self.due = clock::now().plus(interval).boot;
        Ok(())
    }

    fn record_failure(&mut self, error: &io::Error) {
        self.errno = Some(
            error
                .raw_os_error()
                .unwrap_or(nix::libc::EIO)
                .unsigned_abs(),
        );
        self.due = clock::now().plus(RETEST_INTERVAL).boot;
    }

    /// Rates the disk for one of `groups` groups. A standby's requests cost only one read, so their round trip does not
    /// show whether it could renew a lease in time.
    fn evidence(&self, timetable: Timetable, groups: usize) -> VoteEvidence {
        match (
            self.errno,
            self.samples
                .iter()
                .min_by_key(|sample| sample.renewal(groups)),
        ) {
            (Some(errno), _) => VoteEvidence::WriteFailed { errno },
            (None, Some(fastest)) => {
                let ms = fastest.write.as_millis().try_into().unwrap_or(u32::MAX);
                VoteEvidence::Written { ms }.with_round_trip(fastest.renewal(groups), timetable)
            }
            (None, None) => VoteEvidence::Untested,
        }
    }
}

struct DiskProcess {
    config: Config,
    disk: QuorumDisk,
    node: NodeId,
    voter: DiskVoter,
    store: Option<ScsiStore>,
    /// The boot-clock time before which the device is not opened again.
    next_open: u64,
    /// Why the disk cannot be used.
    problem: Option<String>,
    /// The cluster in the header, if that header is the problem.
    recorded_cluster: Option<String>,
    write_test: WriteTest,
    /// The lease client's timestamp, which returns with the replies so that it includes the I/O.
    echo: Option<Frame>,
    published: Option<ClusterStatus>,
    /// The boot-clock time at which the status is written even if it has not changed.
    next_publish: u64,
}

impl DiskProcess {
    async fn serve(mut self) -> Result<Exit> {
        let reloads = reload::Requests::new(reload::RELOAD)?;
        let mut socket = DiskSocket::bind(&disk_socket::voter_path(&self.disk.name))
            .context(Exit::CantCreate, "cannot create the voter's socket")?;
        let mut alarm = AsyncTimer::new().context(Exit::OsErr, "cannot create a timer")?;

        loop {
            while let Some(datagram) = socket.try_receive() {
                self.submit(datagram);
            }
            self.run_cycle(&mut socket);
            self.publish();

            // Signals are noticed only while the runtime polls, which a slow disk could otherwise prevent.
            tokio::task::yield_now().await;
            let due = if self.store.is_some() {
                self.voter.wake_at(clock::now())
            } else {
                self.next_open
            };
            tokio::select! {
                biased;
                received = reloads.next() => return received.and_then(|()| Err(reload::reexec())),
                received = socket.receive() => self.submit(received.context(Exit::OsErr, "the socket failed")?),
                rung = alarm.until(due) => rung.context(Exit::OsErr, "the timer failed")?,
            }
        }
    }

    /// Queues the requests of a datagram. Each of the lease client's follows the members of its resource set.
    fn submit(&mut self, datagram: DiskDatagram) {
        let from = datagram.node;
        let Some(&Frame {
            body: FrameBody::Voters(list),
            ..
        }) = datagram.frames.first()
        else {
            return;
        };

        let mut resources = ResourceSet::new();
        for frame in datagram.frames {
            match frame.body {
                FrameBody::Resources(ResourceMessage::Member(member)) => {
                    _ = resources.insert(member)
                }
                FrameBody::ToVoter(message) => {
                    let resources = std::mem::take(&mut resources);
                    self.voter.submit(
                        frame.group,
                        DiskRequest::Client {
                            from,
                            list,
                            resources,
                            message,
                        },
                    );
                }
                FrameBody::PeerVoter(message) => self.voter.submit(
                    frame.group,
                    DiskRequest::Peer {
                        from,
                        list,
                        message,
                    },
                ),
                FrameBody::Echo(sent) => self.echo = Some(Frame::echo(sent)),
                _ => {}
            }
        }
    }

    /// Answers the queued requests. Any error closes the device, which may return under another number.
    fn run_cycle(&mut self, socket: &mut DiskSocket) {
        self.voter.start_read();
        if self.store.is_none() && clock::now().boot < self.next_open {
            self.echo = None;
            return self.voter.on_read_failed();
        }

        let store = match self.store.take() {
            Some(store) => Ok(store),
            None => ScsiStore::open(&self.disk, &self.config.cluster),
        };
        match store.and_then(|mut store| self.exchange(&mut store, socket).map(|()| store)) {
            Ok(store) => {
                self.store = Some(store);
                if self.write_test.errno.is_none() && self.problem.take().is_some() {
                    self.recorded_cluster = None;
                    tracing::info!("{} is usable again", self.disk.device.display());
                }
            }
            Err(error) => {
                self.voter.on_read_failed();
                self.echo = None;
                self.next_open = clock::now().plus(REOPEN_INTERVAL).boot;
                let problem = format!("cannot use {}: {error}", self.disk.device.display());
                if self.problem.as_ref() != Some(&problem) {
                    tracing::error!("{problem}; {} does not vote for this node", self.disk.name);
                    self.problem = Some(problem);
                }
                self.recorded_cluster = error
                    .downcast()
                    .ok()
                    .map(|OtherDisk(header)| header.cluster);
            }
        }
    }

    fn exchange(&mut self, store: &mut dyn SectorStore, socket: &mut DiskSocket) -> io::Result<()> {
        loop {
            let sectors = store.read()?;
            let mut failure = None;
            for write in self.voter.on_read(clock::now(), &sectors) {
                let is_written = failure.is_none()
                    && store.compare_and_write(&write).unwrap_or_else(|error| {
                        failure = Some(error);
                        false
                    });
                self.voter.on_written(write.new.group, is_written);
            }
            if let Some(error) = failure {
                self.write_test.record_failure(&error);
                self.send(socket);
                return Err(error);
            }
            self.send(socket);
            if !self.voter.needs_read() {
                break;
            }
            self.voter.start_read();
        }

        if let Some(echo) = self.echo.take() {
            let datagram = DiskDatagram {
                disk: self.disk.id,
                node: self.node,
                frames: vec![echo],
            };
            socket.send(Path::new(paths::LEASED_DISK_SOCKET), &datagram);
        }
        if clock::now().boot >= self.write_test.due {
            self.write_test.run(store)
        } else {
            Ok(())
        }
    }

    fn send(&mut self, socket: &mut DiskSocket) {
        let disk = self.disk.id;
        let mut replies = Vec::new();
        for (group, message) in self.voter.take_messages() {
            let Some(configured) = self.config.groups.iter().find(|it| it.id == group) else {
                continue;
            };
            let evidence = self
                .write_test
                .evidence(configured.timetable, self.config.groups.len());
            match message {
                DiskMessage::Reply { message, .. } => replies.push((
                    evidence,
                    Frame {
                        group,
                        body: FrameBody::FromVoter(message),
                    },
                )),
                DiskMessage::Reserved { resource, .. } => {
                    replies.push((evidence, ResourceMessage::Reserved(resource).frame(group)))
                }
                DiskMessage::Peer { to, list, message } => {
                    let frames = vec![
                        Frame::voters(list),
                        Frame {
                            group,
                            body: FrameBody::PeerVoter(message),
                        },
                    ];
                    socket.send(
                        Path::new(paths::ARBITER_DISK_SOCKET),
                        &DiskDatagram {
                            disk,
                            node: to,
                            frames,
                        },
                    );
                }
            }
        }

        for chunk in replies
            .chunk_by(|a, b| a.0 == b.0)
            .flat_map(|alike| alike.chunks(24))
        {
            let mut frames = vec![Frame::disk_test(chunk[0].0)];
            frames.extend(chunk.iter().map(|(_, frame)| frame.clone()));
            socket.send(
                Path::new(paths::LEASED_DISK_SOCKET),
                &DiskDatagram {
                    disk,
                    node: self.node,
                    frames,
                },
            );
        }
    }

    /// Writes the status file if it has changed or is due. It leaves out the live lease, which changes all the time.
    fn publish(&mut self) {
        let group = |group: &Group| VoterGroup {
            name: group.name.clone(),
            state: self.voting_state(group),
            reports: Vec::new(),
            served_ms: None,
            reachability: None,
        };
        let status = ClusterStatus {
            cluster: self.config.cluster.clone(),
            node: self.disk.name.clone(),
            groups: self.config.groups.iter().map(group).collect(),
            config: Some(format!("{:016x}", self.config.digest)),
            recorded_cluster: self.recorded_cluster.clone(),
            ..ClusterStatus::default()
        };

        if self.published.as_ref() != Some(&status) || clock::now().boot >= self.next_publish {
            self.next_publish = clock::now().plus(PUBLISH_INTERVAL).boot;
            let path = disk_socket::status_path(&self.disk.name);
            if let Err(failure) = files::write_json(path, &serde_json::json!(status), 0o644) {
                tracing::warn!("{failure}");
            }
            self.published = Some(status);
        }
    }

    fn voting_state(&self, group: &Group) -> VotingState {
        if let Some(problem) = &self.problem {
            return VotingState::Refused {
                refused: problem.clone(),
            };
        }

        match self.voter.state(group.id) {
            None => VotingState::Refused {
                refused: format!("it has no sector for group {} yet", group.name),
            },
            Some((state, phase)) => voting_state(&self.config, state, phase, clock::now()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_a_voter_that_hangs_is_not_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            file.path(),
            serde_json::json!(ClusterStatus::default()).to_string(),
        )
        .unwrap();
        assert!(read_status(file.path()).is_some());
        file.as_file()
            .set_modified(std::time::SystemTime::now() - STATUS_MAX_AGE * 2)
            .unwrap();
        assert!(read_status(file.path()).is_none());
    }

    #[test]
    fn a_disk_that_is_too_slow_for_a_renewal_does_not_count() {
        let evidence = |read, write, groups| {
            let sample = Sample {
                read: Duration::from_millis(read),
                write: Duration::from_millis(write),
            };
            let test = WriteTest {
                samples: VecDeque::from([sample]),
                ..WriteTest::default()
            };
            test.evidence(Timetable::new(Duration::from_millis(1440)), groups)
        };
        assert_eq!(evidence(10, 50, 1), VoteEvidence::Written { ms: 50 });
        assert_eq!(evidence(10, 50, 4), VoteEvidence::Distant { ms: 180 });
        assert_eq!(evidence(60, 120, 1), VoteEvidence::Distant { ms: 180 });
    }
}
