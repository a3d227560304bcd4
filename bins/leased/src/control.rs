//! The daemon's control socket.

use hotspare_local::calls::{self, CallQueue};
use hotspare_local::{ControlRequest, LEASED};
use std::path::Path;

/// Identifies a control connection.
pub type Caller = u64;

/// A request or a disconnect.
pub type Call = calls::Call<ControlRequest>;

/// Listens on a socket that every user may query for status.
///
/// # Errors
/// Fails if the socket cannot be created.
pub fn listen() -> std::io::Result<CallQueue<ControlRequest>> {
    calls::listen(Path::new(LEASED), 0o666)
}
