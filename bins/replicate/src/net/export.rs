//! The engine's NBD listener. It performs the handshake and passes clients to the engine's loop.

use crate::net::events::EngineEvent;
use crate::net::nbd::{Export, Mode, TIMEOUT, server_handshake};
use crate::net::sockets::{EventSender, accepted};
use crate::threads;
use hotspare_volume::SectorSizes;
use std::io;
use std::os::unix::net::UnixListener;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The volume's sector sizes while it is served, and `None` otherwise.
#[derive(Clone, Default)]
pub struct ExportState(Arc<Mutex<Option<SectorSizes>>>);

impl ExportState {
    pub fn set(&self, sectors: Option<SectorSizes>) {
        *threads::lock(&self.0) = sectors;
    }

    fn get(&self) -> Option<SectorSizes> {
        *threads::lock(&self.0)
    }
}

/// The state that the listener needs for handshakes.
pub struct ExportListener {
    pub size: Arc<AtomicU64>,
    pub trims: bool,
    pub serving: ExportState,
    pub sender: EventSender<EngineEvent>,
}

/// Accepts clients until the process exits.
pub fn listen(listener: UnixListener, state: Arc<ExportListener>) {
    for stream in accepted(listener.incoming()) {
        let state = state.clone();
        let spawned = threads::spawn("nbd", move || {
            let _ = stream.set_read_timeout(Some(TIMEOUT));
            let served = state.serving.get();
            let sectors = served.unwrap_or_default();
            let export = Export {
                size: state.size.load(Ordering::Acquire),
                trims: state.trims,
                sectors,
            };
            match server_handshake(&mut &stream, export, served.is_some(), Mode::Lending) {
                Ok(Some(mode)) => drop(state.sender.send(EngineEvent::Client { stream, mode })),
                Ok(None) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                Err(error) => tracing::info!("NBD connection closed: {error}"),
            }
        });
        if let Err(error) = spawned {
            tracing::warn!("cannot start a thread for an NBD connection: {error}");
        }
    }
}
