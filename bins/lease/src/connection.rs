//! Keeps the holder of a lock connected to the lease client, which restarts with every change of the configuration.

use hotspare_ipc::{Client, ControlReply, ControlRequest, IncarnationJson, StopProof};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::time::Duration;

const RECONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// How long to try to deliver the stop proof. Without it, the lease expires.
const PROOF_TIMEOUT: Duration = Duration::from_secs(1);

/// Follows the connection until the process exits, and turns a release request into SIGTERM. This runs in a thread,
/// so that a daemon that hangs cannot delay the deadline.
pub fn follow(mut client: Client, group: String, incarnation: IncarnationJson) {
    let reattach = ControlRequest::Reattach { group, incarnation };
    loop {
        match client.receive() {
            Ok(ControlReply::Refused { .. }) => drop(kill(Pid::this(), Signal::SIGTERM)),
            Ok(_) => {}
            Err(_) => client = reconnect(&reattach),
        }
    }
}

/// Retries until a daemon accepts the term. If none does, the lease page ends it.
fn reconnect(reattach: &ControlRequest) -> Client {
    loop {
        std::thread::sleep(RECONNECT_INTERVAL);
        if let Ok(mut client) = Client::leased()
            && let Ok(ControlReply::Held { .. }) = client.call(reattach)
        {
            return client;
        }
    }
}

/// Reports that no process runs under the lock any more.
pub fn send_proof(group: &str, proof: StopProof) {
    let request = ControlRequest::Emptied {
        group: group.into(),
        proof,
    };
    let send = |mut client: Client| {
        client
            .set_timeout(Some(PROOF_TIMEOUT))
            .and_then(|()| client.call(&request))
    };
    let _ = hotspare_os::wait::until(PROOF_TIMEOUT, 50, || {
        matches!(
            Client::leased().and_then(send),
            Ok(ControlReply::Done { .. })
        )
    });
}
