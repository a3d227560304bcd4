//! Accepts requests on the control socket and forwards them to the engine.

use crate::control::path;
use crate::net::events::EngineEvent;
use crate::net::sockets::EventSender;
use hotspare_local::calls::{self, Call};
use std::io;

/// Starts the thread that serves the control socket of `volume`.
///
/// # Errors
/// Fails if the socket or the thread cannot be created.
pub fn listen(volume: &str, events: EventSender<EngineEvent>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut calls = {
        let _inside = runtime.enter();
        calls::listen(&path(volume), 0o600)?
    };
    let pass_on = async move {
        while let Some(call) = calls.recv().await {
            let passed = events.send(match call {
                Call::Request {
                    caller,
                    ask,
                    answer,
                    ..
                } => EngineEvent::Call {
                    caller,
                    ask,
                    answer,
                },
                Call::HungUp { caller } => EngineEvent::CallerClosed { caller },
            });
            if passed.is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new()
        .name("callers".into())
        .spawn(move || runtime.block_on(pass_on))
        .map(drop)
}
