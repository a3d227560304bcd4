//! Both ends of the control socket, which streams the state of the links.

use crate::peers;
use hotspare_daemon::say_error;
use hotspare_daemon::try_print;
use hotspare_ipc::listener::{ControlConnection, ControlListener};
use hotspare_ipc::status::links::LinkStatus;
use hotspare_ipc::{Client, ControlError, ControlReply, ControlRequest};
use hotspare_os::paths::HEARTBEAT;
use hotspare_os::prelude::*;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc::{Receiver, Sender, channel};

const LISTENERS_MAX: usize = 32;
/// How long `listen --once` waits for the daemon.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Accepts control connections and yields those with a valid request. The flag is true for a one-off status request.
pub fn accept() -> Receiver<(bool, ControlConnection)> {
    let (sender, receiver) = channel(LISTENERS_MAX);
    let path = Path::new(HEARTBEAT);
    let mut listener = match ControlListener::open(path, 0o666) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!("cannot open the control socket {}: {error}", path.display());
            return receiver;
        }
    };

    tokio::spawn(async move {
        loop {
            tokio::spawn(read_request(listener.accept().await, sender.clone()));
        }
    });
    receiver
}

async fn read_request(
    mut connection: ControlConnection,
    requests: Sender<(bool, ControlConnection)>,
) {
    let reason = match connection.first_line().await {
        Ok(None) => return,
        Ok(Some(line)) => match serde_json::from_slice(&line) {
            Ok(ControlRequest::Status) => return drop(requests.send((true, connection)).await),
            Ok(ControlRequest::Listen) => return drop(requests.send((false, connection)).await),
            Ok(_) => {
                "hotspare-heartbeat supports only the \"status\" and \"listen\" requests".into()
            }
            Err(error) => format!("not a request: {error}"),
        },
        Err(error) => error.to_string(),
    };

    let reply = serde_json::to_string(&ControlReply::Error {
        reason,
        denied: false,
    })
    .expect("plain data");
    let _ = connection.answer(format!("{reply}\n").as_bytes()).await;
}

pub fn stream_events(
    mut connection: ControlConnection,
    once: bool,
    state: Vec<LinkStatus>,
    mut events: broadcast::Receiver<String>,
) {
    tokio::spawn(async move {
        let mut text: String = state
            .iter()
            .map(|line| format!("{}\n", json!(line)))
            .collect();
        loop {
            // Writes have no timeout. A slow listener receives a count of the events it missed.
            if connection.send(text.as_bytes()).await.is_err() || once {
                return;
            }
            let event = tokio::select! {
                event = events.recv() => event,
                () = connection.left() => return,
            };
            text = match event {
                Ok(event) => format!("{event}\n"),
                Err(RecvError::Lagged(missed)) => {
                    format!("{{\"missed\":{missed}}}\n")
                }
                Err(RecvError::Closed) => return,
            };
        }
    });
}

/// Implements `hotspare-heartbeat listen`.
pub fn listen(json: bool, once: bool) -> Result<Exit> {
    let failed = |error: ControlError| match &error {
        ControlError::Denied { .. } => Failure::new(Exit::NoPerm, error),
        _ if error.is_transient() => Failure::new(Exit::TempFail, error),
        _ => Failure::new(Exit::Unavailable, error),
    };

    let mut client = Client::connect(Path::new(HEARTBEAT), "hotspare-heartbeat").map_err(failed)?;
    let sent = client.send(if once {
        &ControlRequest::Status
    } else {
        &ControlRequest::Listen
    });
    if once {
        client
            .wait(REPLY_TIMEOUT, || {
                say_error!(
                    "hotspare-heartbeat: waiting up to {} s for the daemon",
                    REPLY_TIMEOUT.as_secs()
                )
            })
            .map_err(failed)?;
    }

    loop {
        let line = match client.line() {
            Ok(line) => line,
            Err(ControlError::HungUp) if once => return Ok(Exit::Done),
            Err(error) => return Err(failed(sent.err().unwrap_or(error))),
        };
        if let Ok(ControlReply::Refused { reason, .. }) = serde_json::from_str(&line) {
            fail!(TempFail, "refused: {reason}");
        }
        let shown = if json { line } else { format_event(&line) };
        if !try_print(&shown)? {
            return Ok(Exit::Done); // The reader closed the pipe.
        }
    }
}

fn format_event(line: &str) -> String {
    let Ok(event) = serde_json::from_str::<LinkStatus>(line) else {
        let missed = line.trim_end().strip_circumfix("{\"missed\":", '}');
        return missed.map_or_else(
            || line.to_owned(),
            |missed| format!("({missed} events were missed)\n"),
        );
    };

    let LinkStatus {
        peer,
        link,
        loss_percent,
        ..
    } = &event;
    let rtt = event
        .round_trip_usec
        .map_or("-".into(), |usec| format!("{usec} us"));
    let reception = if event.hears_us {
        "receives our heartbeats"
    } else {
        "misses our heartbeats"
    };
    let state = peers::state_name(event.state);
    let was = event
        .was
        .map_or_default(|was| format!(" (was {})", peers::state_name(was)));
    format!("{peer} {link} {state}{was}, {reception}, round trip {rtt}, loss {loss_percent} %\n")
}
