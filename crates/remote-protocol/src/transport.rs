//! The framing of a request on the standard streams of `hotspare node`.
//!
//! `hotspare node` sends a greeting and then keepalives on standard error, and its replies on standard output. A
//! standalone witness sends only replies.

use hotspare_daemon::say;
use nix::poll::{PollFd, PollFlags, poll};
use std::io::{self, BufRead, Read};
use std::os::fd::AsFd;
use std::time::Duration;

/// The line with which a long-running request signals that it is active.
pub const READY: &str = "ready";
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

/// Returns when the caller closes standard input, or sends no keepalive in time.
pub fn wait_while_caller_is_alive() {
    let stdin = io::stdin();
    let timeout = u16::try_from(TIMEOUT.as_millis()).unwrap_or(u16::MAX);
    while poll(
        &mut [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)],
        timeout,
    )
    .is_ok_and(|ready| ready > 0)
        && nix::unistd::read(&stdin, &mut [0; 64]).is_ok_and(|count| count > 0)
    {}
}
