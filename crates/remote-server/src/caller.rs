//! The node's end of the connection to the calling command.

use hotspare_os::prelude::*;
use hotspare_remote_protocol::transport::{self, GREETING, KEEPALIVE, KEEPALIVE_INTERVAL, TIMEOUT};
use nix::sys::signal::SigSet;
use std::io::{self, ErrorKind, Write};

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
