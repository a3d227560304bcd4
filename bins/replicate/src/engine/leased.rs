//! The connection to the local lease client, which receives the replica's state and reports the in-sync set.

use crate::net::events::{EngineEvent, InSyncSet};
use crate::net::sockets::EventSender;
use crate::threads;
use hotspare_core::{Checkpoint, Epoch, NodeId, NodeSet};
use hotspare_ipc::{Client, ControlReply, ControlRequest};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// Delay between connection attempts.
const RETRY_DELAY: Duration = Duration::from_millis(300);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Forwards the engine's requests to the lease client until the engine exits. The latest replica state is sent again
/// after each reconnect.
pub fn follow(
    group: String,
    volume: String,
    lease_requests: &Receiver<ControlRequest>,
    events: &EventSender<EngineEvent>,
) {
    let mut replica_state = ControlRequest::Volume {
        group,
        volume,
        born: false,
        fit: false,
        stalled: false,
    };
    loop {
        let Ok(mut client) = Client::leased() else {
            match lease_requests.recv_timeout(RETRY_DELAY) {
                Ok(request @ ControlRequest::Volume { .. }) => replica_state = request,
                Err(RecvTimeoutError::Disconnected) => return,
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            }
            continue;
        };
        if run_connection(&mut client, &mut replica_state, lease_requests, events).is_none() {
            return;
        }
        std::thread::sleep(RETRY_DELAY);
    }
}

/// Sends findings on a connection of their own. They are valid while the returned connection is open.
fn send_findings(client: Option<Client>, request: &ControlRequest) -> Option<Client> {
    let mut client = client.or_else(|| Client::leased().ok())?;
    client.set_timeout(Some(REPLY_TIMEOUT)).ok()?;
    client.call(request).ok().map(|_| client)
}

/// Runs one connection. Returns `None` once the engine has exited.
fn run_connection(
    client: &mut Client,
    replica_state: &mut ControlRequest,
    lease_requests: &Receiver<ControlRequest>,
    events: &EventSender<EngineEvent>,
) -> Option<()> {
    let Ok(socket) = client.socket().try_clone() else {
        return Some(());
    };
    let sent = client.send(replica_state);
    let events = events.clone();
    let listening = threads::spawn("from-leased", move || {
        forward_replies(Client::over(socket), &events)
    });
    let Ok(listening) = listening.map_err(|error| tracing::warn!("cannot start a thread: {error}"))
    else {
        return Some(());
    };

    let mut is_open = sent.is_ok();
    let mut findings = None;
    while is_open && !listening.is_finished() {
        match lease_requests.recv_timeout(RETRY_DELAY) {
            Ok(request @ ControlRequest::Reasons { .. }) => {
                findings = send_findings(findings, &request)
            }
            Ok(request) => {
                if matches!(request, ControlRequest::Volume { .. }) {
                    *replica_state = request.clone();
                }
                is_open = client.send(&request).is_ok();
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return None,
        }
    }

    let _ = client.socket().shutdown(std::net::Shutdown::Both);
    let _ = listening.join();
    Some(())
}

/// Passes each in-sync set to the engine, until it exits or the connection closes.
fn forward_replies(mut client: Client, events: &EventSender<EngineEvent>) {
    let nodes =
        |names: &[String]| NodeSet::from_nodes(names.iter().map(|name| NodeId::from_name(name)));

    while let Ok(reply) = client.receive() {
        match reply {
            ControlReply::Copies {
                epoch,
                set_request,
                generation,
                acks,
                chosen,
                noted,
                may_fail_over,
            } => {
                let (Ok(generation), Some(acks), Some(chosen)) =
                    (generation.parse(), nodes(&acks), nodes(&chosen))
                else {
                    continue;
                };
                let set = InSyncSet {
                    epoch: Epoch(epoch),
                    set_request,
                    generation,
                    acks,
                    chosen,
                    noted: noted.map(Checkpoint::from_bits),
                    may_fail_over,
                };
                if events.send(EngineEvent::InSyncSet(set)).is_err() {
                    return;
                }
            }
            ControlReply::Error { reason, .. } => {
                tracing::warn!("error from hotspare-leased: {reason}")
            }
            _ => {}
        }
    }
}
