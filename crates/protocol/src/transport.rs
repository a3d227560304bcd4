//! The framing of a request on the standard streams of `hotspare node`.
//!
//! `hotspare node` sends a greeting and then keepalives on standard error, and its replies on standard output. A
//! standalone witness sends only replies.

use hotspare_daemon::say;
use std::io::{self, BufRead, Read};
use std::time::Duration;

/// The line with which a long-running request signals that it is active.
pub const READY: &str = "ready";
/// The reason for refusing [`crate::NodeRequest::Lock`].
pub const LOCK_IS_BUSY: &str =
    "another command is changing the configuration; try again when it has finished";
pub const GREETING: &str = "hotspare node: connected\n";
pub const KEEPALIVE: u8 = 0;
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the other end may send nothing.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a request, which may contain a JSON-encoded configuration and a group's copied files.
const REQUEST_MAX: u64 = 20 * hotspare_config::limits::FILE as u64;

/// Reads the request from standard input.
pub fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().take(REQUEST_MAX).read_line(&mut line)?;
    Ok(line)
}

/// Tells the caller that the request is active, and waits until the caller closes standard input.
pub fn wait_for_caller() {
    say!("{READY}");
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
}
