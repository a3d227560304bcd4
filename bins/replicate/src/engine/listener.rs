//! Accepts requests on the control socket and forwards them to the engine.

use crate::control::path;
use crate::net::events::EngineEvent;
use crate::net::sockets::EventSender;
use crate::threads;
use hotspare_ipc::calls;
use std::io;

/// Starts the thread that serves the control socket of `volume`.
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
            if events.send(EngineEvent::Call(call)).is_err() {
                return;
            }
        }
    };
    threads::spawn("callers", move || runtime.block_on(pass_on)).map(drop)
}
