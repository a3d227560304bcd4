//! Handles requests from the control socket.

use super::{Engine, Promotion, ReplySender};
use crate::control::{EngineReply, EngineRequest, runtime_file};
use hotspare_backing::length;
use hotspare_ipc::page::LeaseWatch;
use hotspare_volume::geometry::SECTOR;
use hotspare_volume::{Input, Op, Range, Request};
use std::os::unix::net::UnixStream;
use std::time::Duration;

impl Engine {
    fn start_backup(&mut self, answer: ReplySender<EngineReply>) -> std::io::Result<()> {
        let (snapshot, reader) = self.disk.begin_snapshot()?;
        let path = length::directory().join(format!("{}.snapshot", self.name));
        let socket = runtime_file(&self.name, "backup");
        let bytes = self.disk.backing().total;
        let send = move || {
            let result = UnixStream::connect(socket).and_then(|mut stream| {
                let store = reader.open(&path)?;
                let _ = answer.try_send(EngineReply::Sending { bytes });
                store.send(&mut stream)
            });
            drop(snapshot);
            if let Err(error) = result {
                let _ = answer.try_send(EngineReply::refused(error));
            }
        };
        crate::threads::spawn("backup", send).map(drop)
    }

    pub(super) fn on_request(
        &mut self,
        caller: u64,
        request: &EngineRequest,
        answer: ReplySender<EngineReply>,
    ) {
        let refuse = |reason: &str| drop(answer.try_send(EngineReply::refused(reason)));

        match request {
            EngineRequest::Status => {
                drop(answer.try_send(EngineReply::Status(Box::new(self.status()))))
            }
            EngineRequest::Verify if self.volume.status().serving => {
                self.verifiers.push(answer);
                self.handle(Input::Verify);
            }
            EngineRequest::Backup if !self.volume.status().consistent => {
                refuse("the replica is resyncing; try again")
            }
            EngineRequest::Backup => {
                if let Err(error) = self.start_backup(answer.clone()) {
                    refuse(&error.to_string());
                }
            }
            EngineRequest::Resize if !self.resizers.is_empty() => {
                refuse("a resize is already in progress")
            }
            EngineRequest::Resize => {
                self.resizers.push(answer);
                self.handle(Input::Grow);
            }
            EngineRequest::Stall { seconds } => {
                tracing::warn!("drill: suspending disk I/O for {seconds} s");
                self.disk.stall(Duration::from_secs(*seconds));
                // A failover needs a blocked request, and the service may be idle.
                self.next += 1;
                self.handle(Input::Request(Request {
                    tag: self.next,
                    op: Op::Read,
                    range: Range { at: 0, len: SECTOR },
                }));
                let _ = answer.try_send(EngineReply::Stalled);
            }
            EngineRequest::Discard => {
                let mut saved = crate::threads::lock(&self.disk.saved);
                // Writes that no resync has reached yet have not been reported.
                if !self.volume.status().consistent {
                    self.volume.clear_alone();
                }
                match saved.discard() {
                    Ok(()) => drop(answer.try_send(EngineReply::Discarded)),
                    Err(error) => refuse(&error.to_string()),
                }
            }
            EngineRequest::Verify => refuse(
                "this node is not the primary\n\
                 Run the command on the primary, which `hotspare status` shows.",
            ),
            EngineRequest::Serve
                if self
                    .serving
                    .as_ref()
                    .is_some_and(|serving| serving.demote_by.is_some()) =>
            {
                self.demote("its unit was stopped");
                self.on_request(caller, request, answer);
            }
            EngineRequest::Serve if self.serving.is_some() => {
                refuse("the volume is already served on this node")
            }
            EngineRequest::Serve => match LeaseWatch::open(&self.group) {
                Ok(lease) => {
                    self.serving = Some(Promotion {
                        caller,
                        answer,
                        lease,
                        since: self.now(),
                        suspended: false,
                        promoted: false,
                        needs_in_sync_set: false,
                        demote_by: None,
                    });
                    self.try_promote();
                }
                Err(why) => refuse(&why.to_string()),
            },
        }
    }
}
