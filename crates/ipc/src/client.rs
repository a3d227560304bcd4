//! The client side of a control socket, with timeouts.

use crate::{ControlReply, ControlRequest};
use hotspare_os::paths::LEASED;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, UnixAddr, connect, setsockopt, socket, sockopt,
};
use nix::sys::time::TimeVal;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Timeout for connecting and sending, in seconds.
const SEND_TIMEOUT_SECS: i64 = 5;
/// Delay before a waiting notice is shown.
const NOTICE_DELAY: Duration = Duration::from_secs(1);

/// An error in communication with a daemon.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error(
        "{daemon} is not running here ({path}: {source}); start it with: systemctl start {daemon}.service"
    )]
    Absent {
        daemon: &'static str,
        path: String,
        source: io::Error,
    },
    #[error("only root can run this command ({path}: {source})")]
    Denied { path: String, source: io::Error },
    #[error(
        "{daemon} is running but accepted no connection for {SEND_TIMEOUT_SECS} s ({path}): systemctl status {daemon}.service"
    )]
    Stuck { daemon: &'static str, path: String },
    #[error("no answer within {seconds} s")]
    Slow { seconds: u64 },
    #[error("lost the connection to the daemon: {0}")]
    Lost(#[from] io::Error),
    #[error("the daemon closed the connection")]
    HungUp,
    #[error("cannot parse the daemon's reply (it may be a different version): {0}")]
    InvalidReply(#[from] serde_json::Error),
}

impl ControlError {
    /// Returns whether a retry may succeed.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, ControlError::Stuck { .. } | ControlError::Slow { .. })
    }

    fn reaching(path: &Path, daemon: &'static str, source: io::Error) -> ControlError {
        let path = path.display().to_string();
        match source.kind() {
            io::ErrorKind::PermissionDenied => ControlError::Denied { path, source },
            io::ErrorKind::WouldBlock => ControlError::Stuck { daemon, path },
            _ => ControlError::Absent {
                daemon,
                path,
                source,
            },
        }
    }
}

/// A connection to a daemon.
pub struct Client {
    reader: BufReader<UnixStream>,
}

/// Like `UnixStream::connect`, but with a timeout for connecting and sending.
///
/// Returns `WouldBlock` if the daemon does not accept in time, or any other connection error.
pub fn connect_with_timeout(path: &Path) -> io::Result<UnixStream> {
    let end = socket(
        AddressFamily::Unix,
        SockType::Stream,
        SockFlag::SOCK_CLOEXEC,
        None,
    )?;
    setsockopt(
        &end,
        sockopt::SendTimeout,
        &TimeVal::new(SEND_TIMEOUT_SECS, 0),
    )?;
    connect(end.as_raw_fd(), &UnixAddr::new(path)?)?;
    Ok(end.into())
}

impl Client {
    /// Connects to the lease client of this node.
    pub fn leased() -> Result<Client, ControlError> {
        Client::connect(Path::new(LEASED), "hotspare-leased")
    }

    /// Connects to the daemon that listens at `path`.
    pub fn connect(path: &Path, daemon: &'static str) -> Result<Client, ControlError> {
        connect_with_timeout(path)
            .map(Client::over)
            .map_err(|source| ControlError::reaching(path, daemon, source))
    }

    /// Wraps an existing connection.
    #[must_use]
    pub fn over(stream: UnixStream) -> Client {
        Client {
            reader: BufReader::new(stream),
        }
    }

    /// Sets the read timeout; `None` disables it.
    pub fn set_timeout(&mut self, span: Option<Duration>) -> Result<(), ControlError> {
        Ok(self.reader.get_ref().set_read_timeout(span)?)
    }

    /// Sends a request in the protocol of any of the daemons.
    pub fn send(&mut self, request: &impl serde::Serialize) -> Result<(), ControlError> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        Ok(self.reader.get_mut().write_all(&line)?)
    }

    /// Waits up to the read timeout, and returns whether data or the end of the connection has arrived.
    pub fn await_data(&mut self) -> bool {
        self.reader.fill_buf().is_ok()
    }

    /// Reads the next raw line.
    pub fn line(&mut self) -> Result<String, ControlError> {
        let mut line = String::new();
        if self.reader.read_line(&mut line)? == 0 {
            return Err(ControlError::HungUp);
        }
        Ok(line)
    }

    /// Reads the next reply.
    pub fn receive(&mut self) -> Result<ControlReply, ControlError> {
        Ok(serde_json::from_str(&self.line()?)?)
    }

    /// Sends `request` and waits for the answer.
    pub fn call(&mut self, request: &ControlRequest) -> Result<ControlReply, ControlError> {
        // A rejected connection receives its reason even if sending failed.
        let sent = self.send(request);
        self.receive().map_err(|error| sent.err().unwrap_or(error))
    }

    /// Waits up to `limit` for a reply, and calls `on_delay` after one second.
    pub fn wait(&mut self, limit: Duration, on_delay: impl FnOnce()) -> Result<(), ControlError> {
        if self.reader.buffer().is_empty() && !wait_readable(self.socket(), Some(limit), on_delay) {
            return Err(ControlError::Slow {
                seconds: limit.as_secs(),
            });
        }
        self.set_timeout(Some(NOTICE_DELAY)) // the rest of it is on its way
    }

    /// Returns the socket, for polling.
    #[must_use]
    pub fn socket(&self) -> &UnixStream {
        self.reader.get_ref()
    }
}

/// Returns whether `socket` becomes readable within `limit` (`None` for no limit). Calls `on_delay` after one second.
pub fn wait_readable(
    socket: &UnixStream,
    limit: Option<Duration>,
    on_delay: impl FnOnce(),
) -> bool {
    let within = |span: Option<Duration>| {
        let span = span.map_or(PollTimeout::NONE, |span| {
            PollTimeout::try_from(span).unwrap_or(PollTimeout::MAX)
        });
        poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], span)
            .is_ok_and(|count| count > 0)
    };
    within(Some(
        limit.map_or(NOTICE_DELAY, |limit| limit.min(NOTICE_DELAY)),
    )) || {
        on_delay();
        within(limit.map(|limit| limit.saturating_sub(NOTICE_DELAY)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn absent_daemon_error_suggests_starting_it() {
        let error = Client::connect(Path::new("/nonexistent/x.sock"), "hotspare-leased")
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.contains("systemctl start hotspare-leased.service"),
            "{error}"
        );
    }

    #[test]
    fn permission_error_mentions_root() {
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);
        let error = ControlError::reaching(Path::new("/run/x.sock"), "hotspare-arbiter", denied);
        assert!(
            matches!(error, ControlError::Denied { .. }) && error.to_string().contains("only root"),
            "{error}"
        );
    }

    #[test]
    fn wait_times_out_without_losing_replies() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x.sock");
        let listener = UnixListener::bind(&path).unwrap();
        let mut client = Client::connect(&path, "hotspare-leased").unwrap();
        let (mut daemon, _) = listener.accept().unwrap();
        let mut reply = 0;
        let error = client
            .wait(NOTICE_DELAY + Duration::from_millis(1), || reply += 1)
            .unwrap_err();
        assert!(error.is_transient() && reply == 1, "{error}");
        daemon
            .write_all(b"{\"is\":\"done\",\"text\":\"a\"}\n")
            .unwrap();
        client.wait(NOTICE_DELAY, || reply += 1).unwrap();
        assert_eq!(
            (client.receive().unwrap(), reply),
            (ControlReply::Done { text: "a".into() }, 1)
        );
        daemon
            .write_all(b"{\"is\":\"refused\",\"reason\":\"full\",\"retry\":true}\n")
            .unwrap();
        drop(daemon);
        let refused = client.call(&ControlRequest::Status).unwrap();
        assert_eq!(
            refused,
            ControlReply::Refused {
                reason: "full".into(),
                retry: true
            },
            "told before it has asked"
        );
    }
}
