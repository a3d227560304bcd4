//! The node's end of the connection to the calling command.

use hotspare_os::prelude::*;
use hotspare_protocol::transport::{self, GREETING, KEEPALIVE, KEEPALIVE_INTERVAL, TIMEOUT};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::SigSet;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;

/// Reads the caller's request from standard input.
pub fn read_request() -> Result<String> {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(transport::read_line()));
    receiver
        .recv_timeout(2 * TIMEOUT)
        .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
        .context(Exit::IoErr, "cannot read the request")
}

/// Greets the caller, and sends keepalives until this process exits.
pub fn greet() {
    hotspare_daemon::print_error(GREETING);
    std::thread::spawn(|| {
        let _ = SigSet::all().thread_block();
        loop {
            std::thread::sleep(KEEPALIVE_INTERVAL);
            let _ = io::stderr().write_all(&[KEEPALIVE]);
        }
    });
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
