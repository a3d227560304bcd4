//! Requests to this node's daemons, with timeouts and progress messages.

use hotspare_daemon::say_error;
use hotspare_ipc::status::volume::{self, VolumeStatus};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{Client, ControlError, ControlReply, ControlRequest, NodeStatus};
use hotspare_os::paths::ARBITER;
use hotspare_os::prelude::*;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a daemon may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a switchover may take apart from stopping services. hotspare-leased times out slightly earlier.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(130);

/// Sends a request to hotspare-leased and returns its reply.
pub fn call(request: &ControlRequest) -> Result<ControlReply> {
    let mut client = Client::leased().map_err(to_failure)?;
    let sent = client.send(request);
    match request {
        ControlRequest::Switchover { group, .. } => wait_for_switchover(&mut client, group)?,
        _ => wait(&mut client, "hotspare-leased", REPLY_TIMEOUT)?,
    }
    // A rejected client is sent the reason before its request is read, so read it even if sending failed.
    match client.receive() {
        Ok(ControlReply::Refused {
            reason,
            retry: true,
        }) if !matches!(request, ControlRequest::Switchover { .. }) => {
            Err(failure!(TempFail, "refused: {reason}"))
        }
        received => received.map_err(|error| to_failure(sent.err().unwrap_or(error))),
    }
}

/// Makes hotspare-leased load the active configuration, and learn which of its parts are in effect.
pub fn reconfigure() -> Result {
    // It may be re-executing itself for an earlier request.
    let ask = || call(&ControlRequest::Reconfigure);
    into_result(hotspare_os::wait::poll(
        REPLY_TIMEOUT,
        50,
        ask,
        Result::is_ok,
    )?)
    .map(drop)
}

/// Returns a group as hotspare-leased sees it.
pub fn group_status(name: &str) -> Option<hotspare_ipc::GroupStatus> {
    status(call)?
        .groups
        .into_iter()
        .find(|group| group.name == name)
}

/// Sends a request that has several replies, and passes each to `on_reply` until that returns a value.
pub fn follow<T>(
    request: &ControlRequest,
    mut on_reply: impl FnMut(ControlReply) -> Option<T>,
) -> Result<T> {
    let mut client = Client::leased().map_err(to_failure)?;
    client.send(request).map_err(to_failure)?;
    loop {
        client.wait(SWITCHOVER_TIMEOUT, || {}).map_err(to_failure)?;
        if let Some(value) = on_reply(client.receive().map_err(to_failure)?) {
            return Ok(value);
        }
    }
}

/// Converts a reply into its success message or an error.
pub fn into_result(reply: ControlReply) -> Result<String> {
    match reply {
        ControlReply::Done { text } => Ok(text),
        ControlReply::Refused { reason, retry } => Err(Failure::new(
            if retry { Exit::TempFail } else { Exit::No },
            format!("refused: {reason}"),
        )),
        ControlReply::Error {
            reason,
            denied: true,
        } => Err(Failure::new(Exit::NoPerm, reason)),
        ControlReply::Error { reason, .. } => Err(Failure::new(Exit::Usage, reason)),
        other => Err(failure!(Protocol, "unexpected reply {other:?}")),
    }
}

/// Returns the status of this node's arbiter in each of its clusters.
pub fn arbiter_status() -> Result<Vec<ClusterStatus>> {
    let mut client = Client::connect(Path::new(ARBITER), "hotspare-arbiter").map_err(to_failure)?;
    wait(&mut client, "hotspare-arbiter", REPLY_TIMEOUT)?;
    serde_json::from_str(&client.line().map_err(to_failure)?)
        .map_err(|error| to_failure(error.into()))
}

/// Returns the status of this node's replica of a volume.
pub fn volume_status(name: &str) -> Result<VolumeStatus> {
    volume::query(name, REPLY_TIMEOUT).map_err(|error| match error {
        ControlError::Absent { .. } => failure!(
            Unavailable,
            "the replica of {name} is not running here",
            help = "Run: systemctl start hotspare-replicate@{name}"
        ),
        error => to_failure(error),
    })
}

fn wait(client: &mut Client, what: &str, timeout: Duration) -> Result {
    let seconds = timeout.as_secs();
    let waits = || say_error!("hotspare: waiting for {what} (timeout {seconds} s)");
    client.wait(timeout, waits).map_err(|error| match error {
        ControlError::Slow { .. } => {
            failure!(TempFail, "timed out after {seconds} s waiting for {what}")
        }
        error => to_failure(error),
    })
}

/// Waits for the reply to a switchover. While the primary is stopping, names the units and does not time out.
fn wait_for_switchover(client: &mut Client, group: &str) -> Result {
    let (mut progress_at, mut shown) = (Instant::now(), String::new());
    loop {
        match client.wait(Duration::from_secs(1), || {}) {
            Err(ControlError::Slow { .. }) => {}
            result => return result.map_err(to_failure),
        }
        let mut what = format!("the switchover of {group}");
        let state = group_status(group);
        if let Some((units, holder)) = state.and_then(|state| state.stopping.zip(state.holder)) {
            progress_at = Instant::now();
            if !units.is_empty() {
                what = format!("{units} to stop on {holder}");
            }
        }
        if progress_at.elapsed() > SWITCHOVER_TIMEOUT {
            let seconds = SWITCHOVER_TIMEOUT.as_secs();
            fail!(TempFail, "timed out after {seconds} s waiting for {what}");
        }
        if what != shown {
            say_error!("hotspare: waiting for {what}");
            shown = what;
        }
    }
}

fn to_failure(error: ControlError) -> Failure {
    if let ControlError::Absent { daemon, .. } = &error
        && let Some(why) = crate::node::unused_daemon_message(daemon)
    {
        return Failure::new(Exit::Unavailable, why);
    }
    if let ControlError::Absent { .. } = &error
        && let Some(why) = crate::node::startup_problem()
    {
        return failure!(Unavailable, "{why}", help = "{error}");
    }
    let exit = match &error {
        ControlError::Denied { .. } => Exit::NoPerm,
        ControlError::InvalidReply(_) => Exit::Protocol,
        error if error.is_transient() => Exit::TempFail,
        _ => Exit::Unavailable,
    };
    Failure::new(exit, error)
}

pub fn status(call: impl Fn(&ControlRequest) -> Result<ControlReply>) -> Option<Box<NodeStatus>> {
    match call(&ControlRequest::Status) {
        Ok(ControlReply::Status(status)) => Some(status),
        _ => None,
    }
}
