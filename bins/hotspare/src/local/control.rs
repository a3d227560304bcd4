//! Questions to the daemons of this machine: nobody is waited for for ever, and who looks on knows for whom.

use hotspare_daemon::{Exit, Failure};
use hotspare_local::{ARBITER, Client, ControlError, ControlReply, ControlRequest, NodeStatus};
use std::path::Path;
use std::time::Duration;

/// How long a daemon may take to answer.
const ANSWER: Duration = Duration::from_secs(10);
/// How long a role may take to move: the lease client gives up a little earlier, and says why.
const MOVE: Duration = Duration::from_secs(130);

/// Asks the lease client.
pub fn call(question: &ControlRequest) -> Result<ControlReply, Failure> {
    let mut client = Client::leased().map_err(failure)?;
    let sent = client.send(question);
    match question {
        ControlRequest::Switchover { group, .. } => wait(&mut client, &format!("{group} to move"), MOVE)?,
        _ => wait(&mut client, "hotspare-leased", ANSWER)?,
    }
    // Whoever is turned away is told why before he has asked.
    match client.receive() {
        Ok(ControlReply::Refused { reason, retry: true }) if !matches!(question, ControlRequest::Switchover { .. }) => {
            Err(Failure::new(Exit::TempFail, format!("refused: {reason}")))
        }
        received => received.map_err(|error| failure(sent.err().unwrap_or(error))),
    }
}

/// What the lease client says to a question that it answers more than once; `hear` returns something when it has heard enough.
pub fn follow<T>(question: &ControlRequest, mut hear: impl FnMut(ControlReply) -> Option<T>) -> Result<T, Failure> {
    let mut client = Client::leased().map_err(failure)?;
    client.send(question).map_err(failure)?;
    loop {
        client.wait(MOVE, || {}).map_err(failure)?;
        if let Some(enough) = hear(client.receive().map_err(failure)?) {
            return Ok(enough);
        }
    }
}

/// What was done, or why it was not.
pub fn done(told: ControlReply) -> Result<String, Failure> {
    match told {
        ControlReply::Done { text } => Ok(text),
        ControlReply::Refused { reason, retry } => {
            Err(Failure::new(if retry { Exit::TempFail } else { Exit::No }, format!("refused: {reason}")))
        }
        ControlReply::Error { reason, denied: true } => Err(Failure::new(Exit::NoPerm, reason)),
        ControlReply::Error { reason, .. } => Err(Failure::new(Exit::Usage, reason)),
        other => Err(Failure::new(Exit::Protocol, format!("unexpected answer {other:?}"))),
    }
}

/// What the arbiter of this machine says, in JSON.
pub fn arbiter_status() -> Result<String, Failure> {
    let mut client = Client::connect(Path::new(ARBITER), "hotspare-arbiter").map_err(failure)?;
    wait(&mut client, "hotspare-arbiter", ANSWER)?;
    client.line().map_err(failure)
}

fn wait(client: &mut Client, what: &str, most: Duration) -> Result<(), Failure> {
    let seconds = most.as_secs();
    let waits = || eprintln!("hotspare: waiting for {what}, {seconds} s at most");
    client.wait(most, waits).map_err(|error| match error {
        ControlError::Slow { .. } => {
            Failure::new(Exit::TempFail, format!("waited {seconds} s for {what}, and goes on no longer"))
        }
        error => failure(error),
    })
}

fn failure(error: ControlError) -> Failure {
    if let ControlError::Absent { daemon, .. } = &error
        && let Some(why) = crate::local::node::not_needed(daemon)
    {
        return Failure::new(Exit::Unavailable, why);
    }
    if let ControlError::Absent { .. } = &error
        && let Some(why) = crate::local::node::cause()
    {
        return Failure::new(Exit::Unavailable, format!("{error}. Before that: {why}"));
    }
    let exit = match &error {
        ControlError::Denied { .. } => Exit::NoPerm,
        error if error.may_pass() => Exit::TempFail,
        _ => Exit::Unavailable,
    };
    Failure::new(exit, error)
}

pub fn status(call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>) -> Option<Box<NodeStatus>> {
    match call(&ControlRequest::Status) {
        Ok(ControlReply::Status(status)) => Some(status),
        _ => None,
    }
}
