//! Stores a group's pin without blocking the lease on the disk, and reports pins and takeovers (P1 to P9).

use super::GroupDriver;
use crate::background;
use crate::control::Client;
use crate::state_files::state_file;
use hotspare_config::{Config, Node};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::lease::{Input, PhaseName, PinRecord, TakeoverRefusal};
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::clock;
use hotspare_ipc::PinSummary;
use hotspare_ipc::pin_file::{encode, read};
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::io;
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CONSEQUENCE: &str = "; the pin cannot change until this succeeds";

/// The file `GROUP.pin` and the write that is in progress.
pub struct PinFile {
    path: PathBuf,
    write: Option<io::Result<JoinHandle<bool>>>,
    next_poll: u64,
}

impl PinFile {
    /// Reads the group's record.
    ///
    /// Fails if the file exists but cannot be read, because it may hold a promise.
    pub fn open(group: &str) -> Result<(Self, PinRecord)> {
        let path = state_file(group, "pin");
        let record = read(&path).reading(&path).help(
            "It may hold a promise to a pinned primary. Run `hotspare resume` on the primary, \
             wait until `hotspare status` shows no pin there, and then delete the file.",
        )?;
        Ok((
            Self {
                path,
                write: None,
                next_poll: 0,
            },
            record,
        ))
    }

    /// Starts a write. The state machine waits for its result before it asks for another.
    pub fn save(&mut self, record: PinRecord) {
        let path = self.path.clone();
        self.write = Some(background::write("pin", CONSEQUENCE, move || {
            files::write(path, encode(record), 0o644)
        }));
        self.next_poll = clock::now().plus(POLL_INTERVAL).boot;
    }

    /// Returns the result of the write once it has ended.
    pub fn poll(&mut self, now: Timestamp) -> Option<Input> {
        self.next_poll = now.plus(POLL_INTERVAL).boot;
        let write = self
            .write
            .take_if(|write| write.as_ref().map_or(true, JoinHandle::is_finished))?;
        let thread = write
            .writing(&self.path)
            .inspect_err(|failure| tracing::error!("{failure}{CONSEQUENCE}"));
        Some(Input::PinStored(
            thread.is_ok_and(|thread| thread.join().unwrap_or(false)),
        ))
    }

    pub fn wake_at(&self) -> u64 {
        if self.write.is_some() {
            self.next_poll
        } else {
            u64::MAX
        }
    }
}

impl GroupDriver {
    /// Returns the state of the pin, unless there is neither a wish nor a promise.
    pub(super) fn pin_summary(&self, config: &Config) -> Option<PinSummary> {
        let status = self.lease.pin_status();
        let name = |node: NodeId| config.node_name(node).to_owned();
        (status.wanted || status.promised_to.is_some()).then(|| PinSummary {
            node: status.promised_to.map(name),
            effective: status.effective,
            waiting_for: status.waiting_for.iter().copied().map(name).collect(),
        })
    }

    /// Returns the node that a takeover would have to name.
    pub(super) fn depends_on(&self, config: &Config) -> Option<String> {
        self.lease
            .depends_on()
            .map(|node| config.node_name(node).to_owned())
    }

    /// Reports a promise, so that no node shows OK while it would block a failover.
    pub(super) fn pin_reason(&self, me: &Node) -> Option<Reason> {
        let status = self.lease.pin_status();
        let node = status.promised_to?;
        let name = self
            .config
            .candidates
            .iter()
            .find(|name| NodeId::from_name(name) == node);
        let name = name.map_or("a former candidate", String::as_str);

        Some(if node != me.id {
            Reason::new(
                Cause::Promised,
                format!("it has promised not to take over without the vote of {name}"),
            )
        } else if status.effective && self.lease.phase() == PhaseName::Held {
            Reason::new(Cause::Pinned, "pinned, so it keeps running without quorum")
        } else if status.wanted {
            Reason::new(
                Cause::Promised,
                "its pin is not effective, so it still needs quorum",
            )
        } else {
            Reason::new(
                Cause::Promised,
                "its pin ends once a majority of the voters has renewed its lease",
            )
        })
    }

    /// Translates `hotspare force --takeover-from` into an input, or into the reason for its refusal.
    pub fn take_over(&mut self, client: &Client, from: &str) -> Result<Input, String> {
        let node = NodeId::from_name(from);
        let group = &self.config.name;
        self.lease
            .check_takeover(node)
            .map_err(|refusal| match refusal {
                TakeoverRefusal::NotNeeded => {
                    format!("{group} does not wait for {from} on this node")
                }
                TakeoverRefusal::Heard => {
                    format!(
                        "{from} may still be running\n\
                     Power it off, wait for the outage budget, and try again."
                    )
                }
                TakeoverRefusal::NoQuorum => {
                    format!("too few voters of {group} answer (see `hotspare status`)")
                }
                TakeoverRefusal::NotInSync => format!(
                    "the replica of {group} on this node is unusable or not in sync\n\
                     Bring {from} back, which loses nothing."
                ),
            })?;

        tracing::warn!("{group}: an operator has confirmed that {from} is off");
        let request = if self.config.is_lock() {
            client.done(format!("the next job does not wait for {from}"));
            0
        } else {
            self.requests.add(client, false)
        };
        Ok(Input::Takeover {
            request,
            from: node,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::Epoch;
    use hotspare_core::message::Pin;

    #[test]
    fn only_a_missing_file_means_no_promise() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.pin");
        assert_eq!(read(&path).unwrap(), PinRecord::default());
        let pin = Pin {
            epoch: Epoch(7),
            version: 3,
            holder: NodeId(9),
        };
        for (relied, dropped, text) in [
            (None, None, "7 3 9 5 -\n"),
            (Some(42), None, "7 3 9 5 42\n"),
            (None, Some(8), "7 3 9 5 - 8\n"),
        ] {
            let record = PinRecord {
                pin,
                wish: 5,
                relied,
                dropped,
            };
            assert_eq!(encode(record), text);
            std::fs::write(&path, text).unwrap();
            assert_eq!(read(&path).unwrap(), record);
            for length in 0..text.len() {
                std::fs::write(&path, &text[..length]).unwrap();
                assert!(read(&path).is_err(), "{length}");
            }
        }
    }
}
