//! The connection to the local lease client, which receives the replica's state and reports the in-sync set.

use crate::events::EngineEvent;
use crate::net::sockets::Post;
use hotspare_local::{Client, ControlReply, ControlRequest};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// Delay between connection attempts.
const AGAIN: Duration = Duration::from_millis(300);

/// Forwards the engine's requests to the lease client until the engine exits. The latest replica state is sent again
/// after each reconnect.
pub fn follow((group, volume): (&str, &str), words: &Receiver<ControlRequest>, news: &Post<EngineEvent>) {
    let (group, volume) = (group.to_owned(), volume.to_owned());
    let mut worth = ControlRequest::Volume { group, volume, born: false, fit: false };
    loop {
        let Ok(mut client) = Client::leased() else {
            match words.recv_timeout(AGAIN) {
                Ok(word @ ControlRequest::Volume { .. }) => worth = word,
                Err(RecvTimeoutError::Disconnected) => return,
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            }
            continue;
        };
        if speak(&mut client, &mut worth, words, news).is_none() {
            return;
        }
        std::thread::sleep(AGAIN);
    }
}

/// Runs one connection. Returns `None` once the engine has exited.
fn speak(
    client: &mut Client,
    worth: &mut ControlRequest,
    words: &Receiver<ControlRequest>,
    news: &Post<EngineEvent>,
) -> Option<()> {
    let Ok(socket) = client.socket().try_clone() else { return Some(()) };
    let said = client.send(worth);
    let news = news.clone();
    let mut reader = Client::over(socket);
    let listening = std::thread::Builder::new().name("from-leased".into()).spawn(move || {
        while let Ok(tell) = reader.receive() {
            match tell {
                ControlReply::Copies { epoch, wish, generation, acks, chosen, noted } => {
                    let Ok(generation) = generation.parse() else { continue };
                    if news.send(EngineEvent::Copies { epoch, wish, generation, acks, chosen, noted }).is_err() {
                        return;
                    }
                }
                ControlReply::Error { reason, .. } => tracing::warn!("error from hotspare-leased: {reason}"),
                _ => {}
            }
        }
    });
    let Ok(listening) = listening.map_err(|error| tracing::warn!("cannot start a thread: {error}")) else {
        return Some(());
    };
    let mut good = said.is_ok();
    while good && !listening.is_finished() {
        match words.recv_timeout(AGAIN) {
            Ok(word) => {
                if matches!(word, ControlRequest::Volume { .. }) {
                    *worth = word.clone();
                }
                good = client.send(&word).is_ok();
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return None,
        }
    }
    let _ = client.socket().shutdown(std::net::Shutdown::Both);
    let _ = listening.join();
    Some(())
}
