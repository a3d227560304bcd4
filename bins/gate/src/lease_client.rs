//! The connection over which the lease client reports an early release. Once created, it neither blocks nor allocates.

use hotspare_core::time::nanos;
use hotspare_ipc::ControlRequest;
use nix::sys::socket::{self, AddressFamily, MsgFlags, SockFlag, SockType, UnixAddr};
use std::io::{ErrorKind, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// How often the page is polled between steps, mainly to feed the watchdog. The steps themselves have exact timers.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The poll interval while no lease client would report an early release.
const POLL_INTERVAL_DETACHED: Duration = Duration::from_millis(250);

pub struct LeaseClient {
    stream: Option<UnixStream>,
    /// The lease client has accepted this gate.
    is_attached: bool,
    reattach: String,
    next_attempt: u64,
}

impl LeaseClient {
    /// Takes the non-blocking `stream` on which the lease was granted.
    pub fn new(stream: Option<UnixStream>, reattach: &ControlRequest) -> Self {
        Self {
            is_attached: stream.is_some(),
            stream,
            reattach: format!("{}\n", serde_json::json!(reattach)),
            next_attempt: 0,
        }
    }

    pub fn is_attached(&self) -> bool {
        self.is_attached
    }

    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.stream.as_ref().map(AsFd::as_fd)
    }

    /// Reconnects if necessary, and returns the boot-clock time of the next poll.
    pub fn maintain(&mut self, path: &Path, now: u64) -> u64 {
        if self.is_attached {
            return now + nanos(POLL_INTERVAL);
        }

        let next = now + nanos(POLL_INTERVAL_DETACHED);
        if self.stream.is_none() && now >= self.next_attempt {
            self.next_attempt = next;
            self.stream = self.connect(path).ok();
        }
        next
    }

    fn connect(&self, path: &Path) -> nix::Result<UnixStream> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let stream = socket::socket(AddressFamily::Unix, SockType::Stream, flags, None)?;
        let fd = stream.as_raw_fd();
        socket::connect(fd, &UnixAddr::new(path)?)?;
        socket::send(fd, self.reattach.as_bytes(), MsgFlags::MSG_NOSIGNAL)?;
        Ok(stream.into())
    }

    /// Consumes pending replies, and notices a disconnect.
    pub fn receive(&mut self) {
        let mut reply = [0; 256];
        match self.stream.as_mut().map(|stream| stream.read(&mut reply)) {
            Some(Ok(1..)) => self.is_attached |= reply.starts_with(br#"{"is":"held""#),
            Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => {}
            _ => {
                self.stream = None;
                self.is_attached = false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::{Client, ControlReply, IncarnationJson};
    use std::os::unix::net::UnixListener;

    #[test]
    fn polls_quickly_unless_the_lease_client_has_accepted_the_gate() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let listener = UnixListener::bind(&path).unwrap();
        listener.set_nonblocking(true).unwrap();
        let incarnation_id = IncarnationJson {
            boot: "1".into(),
            nonce: "2".into(),
        };
        let request = ControlRequest::Reattach {
            group: "web".into(),
            incarnation: incarnation_id.clone(),
        };
        let held = ControlReply::Held {
            epoch: 1,
            incarnation_id,
        };
        let refused = ControlReply::Error {
            reason: "held".into(),
            denied: false,
        };
        let quick = nanos(POLL_INTERVAL_DETACHED);

        let mut client = LeaseClient::new(None, &request);
        for (now, reply, interval) in [(0, held, nanos(POLL_INTERVAL)), (quick, refused, quick)] {
            assert_eq!(client.maintain(&path, now), now + quick);
            let mut daemon = Client::over(listener.accept().unwrap().0);
            let received: ControlRequest = serde_json::from_str(&daemon.line().unwrap()).unwrap();
            assert_eq!(received, request);

            client.receive();
            daemon.send(&reply).unwrap();
            client.receive();
            assert_eq!(client.maintain(&path, now), now + interval);

            drop(daemon);
            client.receive();
            assert_eq!(client.maintain(&path, now), now + quick);
            assert!(client.fd().is_none(), "attempts are rate-limited");
        }
    }
}
