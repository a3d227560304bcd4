//! The client side of the control socket.

use crate::control::{self, EngineReply, EngineRequest};
use hotspare_daemon::{Exit, Failure};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;

/// Connects to the local daemon and sends a request.
///
/// # Errors
/// Fails if the daemon is not running.
pub fn connect(volume: &str, request: &EngineRequest) -> Result<BufReader<UnixStream>, Failure> {
    let path = control::path(volume);
    let help = format!("Start it with: systemctl start hotspare-replicate@{volume}.service");
    let shown = path.display();
    let mut stream =
        hotspare_local::connect_with_timeout(&path).map_err(|error| match error.kind() {
            ErrorKind::PermissionDenied => Exit::NoPerm
                .context(format!("cannot connect to {shown} without root privileges"))(
                error
            ),
            ErrorKind::WouldBlock => Failure::new(
                Exit::TempFail,
                format!(
                    "cannot connect to {shown}: the replication daemon is not accepting connections"
                ),
            ),
            _ => Failure::new(
                Exit::Unavailable,
                format!("cannot connect to the replication daemon at {shown}: {error}\n{help}"),
            ),
        })?;
    let line = serde_json::to_string(request).expect("plain data") + "\n";
    stream
        .write_all(line.as_bytes())
        .map_err(Exit::Unavailable.context("lost the connection to the replication daemon"))?;
    Ok(BufReader::new(stream))
}

/// Reads the next reply.
///
/// # Errors
/// Fails if the connection is closed or the reply is invalid.
pub fn receive(reader: &mut BufReader<UnixStream>) -> Result<EngineReply, Failure> {
    let mut line = String::new();
    let length = reader
        .read_line(&mut line)
        .map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => Failure::new(
                Exit::Unavailable,
                "the replication daemon is not responding",
            ),
            _ => Exit::Unavailable.context("lost the connection to the replication daemon")(error),
        })?;
    if length == 0 {
        return Err(Failure::new(
            Exit::Unavailable,
            "the replication daemon closed the connection",
        ));
    }
    serde_json::from_str(&line)
        .map_err(Exit::Protocol.context("invalid reply from the replication daemon"))
}
