//! Passes control socket requests to a daemon's main loop and returns its replies.

use crate::listener::{ControlConnection, ControlListener, is_disconnected};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{ErrorKind, Result};
use std::path::Path;
use std::sync::Weak;
use tokio::net::UnixStream;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// Length of the request queue.
const CALLS_MAX: usize = 64;
/// Length of each client's reply queue. Further replies are dropped.
const ANSWERS_MAX: usize = 16;

/// A request type of a control socket.
pub trait RequestType: DeserializeOwned + Send + 'static {
    type Answer: Serialize + Send + Sync + 'static;

    /// Builds the reply to an invalid request.
    fn error_reply(reason: String) -> Self::Answer;

    /// Returns whether the request is dropped when its client has disconnected. Notifications are always delivered.
    fn is_cancellable(&self) -> bool;
}

/// A request or a disconnect.
pub enum Call<Q: RequestType> {
    Request {
        caller: u64,
        root: bool,
        ask: Q,
        answer: Sender<Q::Answer>,
    },
    HungUp {
        caller: u64,
    },
}

/// A request that waits for the main loop, with its connection.
type QueuedCall<Q> = (Weak<UnixStream>, Call<Q>);

/// The main loop's receiver of client events.
pub struct CallQueue<Q: RequestType>(Receiver<QueuedCall<Q>>);

impl<Q: RequestType> CallQueue<Q> {
    /// Receives the next event, skipping requests that were cancelled by a disconnect.
    pub async fn recv(&mut self) -> Option<Call<Q>> {
        loop {
            let (stream, call) = self.0.recv().await?;
            match &call {
                Call::Request { ask, answer, .. }
                    if ask.is_cancellable() && is_disconnected(&stream) =>
                {
                    let _ = answer.try_send(Q::error_reply("the client disconnected".into())); // the failed write ends the connection task
                }
                _ => return Some(call),
            }
        }
    }
}

/// Accepts clients at `path` on the current runtime.
pub fn listen<Q: RequestType>(path: &Path, mode: u32) -> Result<CallQueue<Q>> {
    let mut control_listener = ControlListener::open(path, mode)?;
    let (calls, receiver) = channel(CALLS_MAX);
    tokio::spawn(async move {
        for caller in 1..=u64::MAX {
            let guest = control_listener.accept().await;
            tokio::spawn(serve(guest, caller, calls.clone()));
        }
    });
    Ok(CallQueue(receiver))
}

async fn serve<Q: RequestType>(
    mut guest: ControlConnection,
    caller: u64,
    calls: Sender<QueuedCall<Q>>,
) {
    let (answer, mut answers) = channel(ANSWERS_MAX);
    let last_seen = read_requests(&mut guest, caller, &calls, answer, &mut answers).await;
    let _ = calls.send((guest.stream(), Call::HungUp { caller })).await;
    if let Err(error) = last_seen {
        if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::TimedOut) {
            let _ = guest
                .answer(&line(&Q::error_reply(error.to_string())))
                .await;
        }
        return;
    }
    // A client that has shut down its write side may still wait for replies.
    loop {
        let reply = tokio::select! {
            answer = answers.recv() => answer,
            () = guest.left() => return,
        };
        match reply {
            Some(reply) if guest.answer(&line(&reply)).await.is_ok() => {}
            _ => return,
        }
    }
}

/// Reads requests until end of file.
async fn read_requests<Q: RequestType>(
    guest: &mut ControlConnection,
    caller: u64,
    calls: &Sender<QueuedCall<Q>>,
    answer: Sender<Q::Answer>,
    answers: &mut Receiver<Q::Answer>,
) -> Result<()> {
    let (mut first, mut waits) = (true, false);
    loop {
        // Unprivileged users get one request at a time, which bounds the memory used for their replies.
        let hears = guest.is_root() || !waits;
        let gone = guest.gone();
        let asked = tokio::select! {
            asked = async { if first { guest.first_line().await } else { guest.line().await } }, if hears => asked?,
            Some(reply) = answers.recv() => {
                waits = false;
                guest.answer(&line(&reply)).await?;
                continue;
            }
            () = gone, if !hears => return Err(ErrorKind::BrokenPipe.into()),
        };
        let Some(asked) = asked else { return Ok(()) };
        first = false;
        match serde_json::from_slice(&asked) {
            Ok(ask) => {
                waits = true;
                let call = Call::Request {
                    caller,
                    root: guest.is_root(),
                    ask,
                    answer: answer.clone(),
                };
                calls
                    .send((guest.stream(), call))
                    .await
                    .map_err(|_| ErrorKind::BrokenPipe)?;
            }
            Err(error) => {
                let reason = format!("invalid request: {error}");
                guest.answer(&line(&Q::error_reply(reason))).await?;
            }
        }
    }
}

/// Encodes a reply as a JSON line.
fn line(reply: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(reply).expect("answers are plain data");
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ControlReply, ControlRequest};
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

    /// Connects a client as `uid` and returns both ends.
    fn call(uid: u32) -> (UnixStream, CallQueue<ControlRequest>) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let (sender, receiver) = channel(CALLS_MAX);
        tokio::spawn(serve(ControlConnection::as_uid(ours, uid), 7, sender));
        (theirs, CallQueue(receiver))
    }

    async fn read_all(stream: &mut UnixStream) -> String {
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }

    #[tokio::test]
    async fn half_closed_client_gets_reply() {
        let (mut theirs, mut calls) = call(1000);
        theirs.write_all(b"{\"op\":\"status\"}").await.unwrap();
        theirs.shutdown().await.unwrap();
        let Some(Call::Request {
            caller: 7,
            root: false,
            ask: ControlRequest::Status,
            answer,
        }) = calls.recv().await
        else {
            panic!()
        };
        answer
            .try_send(ControlReply::Done { text: "a".into() })
            .unwrap();
        drop(answer);
        assert_eq!(
            read_all(&mut theirs).await,
            "{\"is\":\"done\",\"text\":\"a\"}\n"
        );
        assert!(matches!(
            calls.recv().await,
            Some(Call::HungUp { caller: 7 })
        ));
    }

    #[tokio::test]
    async fn detects_disconnect_while_waiting() {
        for uid in [0, 1000] {
            let (mut theirs, mut calls) = call(uid);
            theirs.write_all(b"{\"op\":\"status\"}\n").await.unwrap();
            let Some(Call::Request { answer: _waits, .. }) = calls.recv().await else {
                panic!()
            };
            drop(theirs);
            assert!(matches!(
                calls.recv().await,
                Some(Call::HungUp { caller: 7 })
            ));
        }
    }

    #[tokio::test]
    async fn disconnect_cancels_commands_but_not_notifications() {
        for (line, counts) in [
            (r#"{"op":"switchover","group":"default","to":null}"#, false),
            (r#"{"op":"pause","on":true}"#, false),
            (r#"{"op":"give-up","group":"default"}"#, true),
        ] {
            let (mut theirs, mut calls) = call(0);
            theirs
                .write_all(format!("{line}\n").as_bytes())
                .await
                .unwrap();
            drop(theirs); // before the loop has looked
            let next = calls.recv().await.unwrap();
            assert_eq!(matches!(next, Call::Request { .. }), counts, "{line}");
        }
    }

    #[tokio::test]
    async fn an_ordinary_user_has_one_request_at_a_time_and_root_several() {
        for (uid, several) in [(1000, false), (0, true)] {
            let (theirs, mut calls) = call(uid);
            let mut theirs = BufReader::new(theirs);
            theirs
                .write_all(b"{\"op\":\"status\"}\n{\"op\":\"listen\"}\n")
                .await
                .unwrap();
            let Some(Call::Request { answer, .. }) = calls.recv().await else {
                panic!()
            };
            if several {
                assert!(matches!(
                    calls.recv().await,
                    Some(Call::Request {
                        ask: ControlRequest::Listen,
                        ..
                    })
                ));
            } else {
                tokio::task::yield_now().await;
                assert!(calls.0.try_recv().is_err());
            }
            answer
                .try_send(ControlReply::Done { text: "a".into() })
                .unwrap();
            theirs.read_line(&mut String::new()).await.unwrap();
            if !several {
                assert!(matches!(
                    calls.recv().await,
                    Some(Call::Request {
                        ask: ControlRequest::Listen,
                        ..
                    })
                ));
            }
        }
    }

    #[tokio::test]
    async fn invalid_or_missing_request_gets_error() {
        let (mut theirs, mut calls) = call(1000);
        theirs.write_all(b"{}\n").await.unwrap();
        theirs.shutdown().await.unwrap();
        assert!(read_all(&mut theirs).await.contains("invalid request"));
        assert!(matches!(
            calls.recv().await,
            Some(Call::HungUp { caller: 7 })
        ));
        let (mut silent, _calls) = call(0);
        assert!(
            read_all(&mut silent)
                .await
                .contains("no request within 100ms")
        );
    }

    #[tokio::test]
    async fn disconnects_client_that_does_not_read() {
        let (mut theirs, mut calls) = call(0);
        theirs.write_all(b"{\"op\":\"status\"}\n").await.unwrap();
        let Some(Call::Request { answer, .. }) = calls.recv().await else {
            panic!()
        };
        answer
            .try_send(ControlReply::Done {
                text: "a".repeat(4 << 20),
            })
            .unwrap();
        assert!(matches!(
            calls.recv().await,
            Some(Call::HungUp { caller: 7 })
        ));
    }
}
