//! Accepts control connections and limits their number and request size.
//!
//! Root has its own connection quota. Other users share one, with a limit per user, so that no user can lock out root
//! or all other users.

use crate::{ControlReply, LINE_MAX};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Result};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

/// Maximum concurrent connections of root.
pub const ROOT_MAX: usize = 512;
/// Maximum concurrent connections of all other users together.
pub const USERS_MAX: usize = 128;
/// Maximum concurrent connections of one unprivileged user.
pub const USER_MAX: usize = 32;
/// Maximum request size for unprivileged users, in bytes.
pub const USER_LINE_MAX: usize = 4096;
/// Timeout for the first request and for a client to read a reply.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed `accept`, for example when file descriptors run out.
const PAUSE: Duration = Duration::from_millis(100);

/// How many connections each user has.
#[derive(Clone, Default)]
struct ConnectionQuota(Arc<Mutex<BTreeMap<u32, usize>>>);

/// One connection's share of the quota, released on drop.
struct QuotaPermit {
    uid: u32,
    quota: ConnectionQuota,
}

impl ConnectionQuota {
    /// Reserves a connection for `uid`, or explains which limit was reached.
    fn take(&self, uid: u32) -> std::result::Result<QuotaPermit, String> {
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let of_user = taken.get(&uid).copied().unwrap_or_default();
        let of_users = taken
            .iter()
            .filter(|(uid, _)| **uid != 0)
            .map(|(_, count)| count)
            .sum::<usize>();
        if of_user >= if uid == 0 { ROOT_MAX } else { USER_MAX } {
            return Err(format!(
                "uid {uid} has {of_user} connections here already: close some of them"
            ));
        }
        if uid != 0 && of_users >= USERS_MAX {
            return Err(format!(
                "unprivileged users have {of_users} connections here already: retry later or as root"
            ));
        }
        taken.insert(uid, of_user + 1);
        Ok(QuotaPermit {
            uid,
            quota: self.clone(),
        })
    }
}

impl Drop for QuotaPermit {
    fn drop(&mut self) {
        let mut taken = self.quota.0.lock().unwrap_or_else(PoisonError::into_inner);
        let left = taken.get(&self.uid).map_or(0, |count| count - 1);
        if left == 0 {
            taken.remove(&self.uid);
        } else {
            taken.insert(self.uid, left);
        }
    }
}

/// A listening control socket.
pub struct ControlListener {
    listener: UnixListener,
    quota: ConnectionQuota,
    /// The last `accept` failed and was logged.
    fails: bool,
}

impl ControlListener {
    pub fn open(path: &Path, mode: u32) -> Result<ControlListener> {
        let _ = std::fs::remove_file(path);
        let listener = UnixListener::bind(path)?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
        Ok(ControlListener {
            listener,
            quota: ConnectionQuota::default(),
            fails: false,
        })
    }

    /// Accepts the next client within the quota. Others receive a reason and are disconnected.
    pub async fn accept(&mut self) -> ControlConnection {
        loop {
            let stream = match self.listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    if !std::mem::replace(&mut self.fails, true) {
                        tracing::warn!("cannot accept a control connection: {error}; retrying");
                    }
                    sleep(PAUSE).await;
                    continue;
                }
            };
            self.fails = false;
            let uid = stream.peer_cred().map_or(u32::MAX, |peer| peer.uid());
            match self.quota.take(uid) {
                Ok(permit) => return ControlConnection::new(stream, uid, permit),
                Err(reason) => {
                    let reply = serde_json::to_string(&ControlReply::Refused {
                        reason,
                        retry: true,
                    })
                    .expect("plain data")
                        + "\n";
                    let _ = stream.try_write(reply.as_bytes()); // it fits a fresh socket
                }
            }
        }
    }
}

/// An accepted control connection.
pub struct ControlConnection {
    uid: u32,
    stream: Arc<UnixStream>,
    /// Received bytes that have not been consumed.
    buffer: Vec<u8>,
    wait_limit: Duration,
    _permit: QuotaPermit,
}

impl ControlConnection {
    fn new(stream: UnixStream, uid: u32, permit: QuotaPermit) -> ControlConnection {
        ControlConnection {
            uid,
            stream: Arc::new(stream),
            buffer: Vec::new(),
            wait_limit: CLIENT_TIMEOUT,
            _permit: permit,
        }
    }

    #[must_use]
    pub fn is_root(&self) -> bool {
        self.uid == 0
    }

    /// Returns a handle for [`is_disconnected`].
    #[must_use]
    pub fn stream(&self) -> Weak<UnixStream> {
        Arc::downgrade(&self.stream)
    }

    /// Reads the next line, or `None` at end of file. This method is cancel safe.
    pub async fn line(&mut self) -> Result<Option<Vec<u8>>> {
        let most = if self.is_root() {
            LINE_MAX
        } else {
            USER_LINE_MAX
        };
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(end + 1);
                return Ok(Some(std::mem::replace(&mut self.buffer, rest)));
            }
            if self.buffer.len() >= most {
                return Err(Error::new(
                    ErrorKind::InvalidData,
                    format!("request too long: {most} bytes at most"),
                ));
            }
            self.stream.readable().await?;
            let mut part = [0; 4096];
            match self.stream.try_read(&mut part) {
                Ok(0) => {
                    let last = std::mem::take(&mut self.buffer);
                    return Ok((!last.is_empty()).then_some(last));
                }
                Ok(length) => self.buffer.extend(&part[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the first line with a timeout.
    pub async fn first_line(&mut self) -> Result<Option<Vec<u8>>> {
        let wait_limit = self.wait_limit;
        let late = |_| {
            Error::new(
                ErrorKind::TimedOut,
                format!("no request within {wait_limit:?}"),
            )
        };
        timeout(wait_limit, self.line()).await.map_err(late)?
    }

    /// Sends `bytes` without a timeout.
    pub async fn send(&self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            self.stream.writable().await?;
            match self.stream.try_write(bytes) {
                Ok(length) => bytes = &bytes[length..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Like [`ControlConnection::send`], but with a timeout.
    pub async fn answer(&self, bytes: &[u8]) -> Result<()> {
        timeout(self.wait_limit, self.send(bytes))
            .await
            .map_err(|_| Error::from(ErrorKind::BrokenPipe))?
    }

    /// Returns once the caller has hung up.
    pub async fn left(&mut self) {
        while self.line().await.is_ok_and(|line| line.is_some()) {}
        self.gone().await; // half-closed
    }

    /// Like [`ControlConnection::left`], but does not consume pending requests.
    pub fn gone(&self) -> impl Future<Output = ()> + use<> {
        let (stream, wait_limit) = (self.stream(), self.wait_limit);
        async move {
            while !is_disconnected(&stream) {
                sleep(wait_limit).await; // there is no wakeup for this
            }
        }
    }
}

/// Returns whether the client has disconnected. A half-closed connection (`nc -N`) is still connected.
#[must_use]
pub fn is_disconnected(stream: &Weak<UnixStream>) -> bool {
    let Some(stream) = stream.upgrade() else {
        return true;
    };
    let mut end = [PollFd::new(stream.as_fd(), PollFlags::empty())];
    let hung_up = PollFlags::POLLHUP | PollFlags::POLLERR;
    poll(&mut end, PollTimeout::ZERO).is_ok()
        && end[0]
            .revents()
            .is_some_and(|found| found.intersects(hung_up))
}

#[cfg(test)]
impl ControlConnection {
    /// Creates a connection for `uid` with a short timeout.
    pub(crate) fn as_uid(stream: UnixStream, uid: u32) -> ControlConnection {
        let permit = ConnectionQuota::default().take(uid).expect("the first");
        ControlConnection {
            wait_limit: Duration::from_millis(100),
            ..ControlConnection::new(stream, uid, permit)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn users_cannot_exhaust_the_root_quota() {
        let quota = ConnectionQuota::default();
        let mut one: Vec<QuotaPermit> = (0..USER_MAX).map(|_| quota.take(1000).unwrap()).collect();
        assert!(
            quota
                .take(1000)
                .is_err_and(|why| why.contains("uid 1000 has 32 connections"))
        );
        let others: Vec<QuotaPermit> = (0..USERS_MAX - USER_MAX)
            .map(|n| quota.take(2000 + n as u32).unwrap())
            .collect();
        assert!(quota.take(3000).is_err_and(|why| why.contains("as root")));
        let root: Vec<QuotaPermit> = (0..ROOT_MAX).map(|_| quota.take(0).unwrap()).collect();
        assert!(quota.take(0).is_err());
        one.pop();
        assert!(
            quota.take(3000).is_ok(),
            "a place is free once its caller has gone"
        );
        drop((one, others, root));
        assert!(quota.0.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn rejects_clients_over_quota_and_keeps_listening() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x.sock");
        let mut control_listener = ControlListener::open(&path, 0o666).unwrap();
        let me = nix::unistd::getuid().as_raw();
        let mut taken: Vec<QuotaPermit> =
            std::iter::from_fn(|| control_listener.quota.take(me).ok()).collect();
        let mut refused = UnixStream::connect(&path).await.unwrap();
        let mut reply = String::new();
        tokio::select! {
            _ = control_listener.accept() => panic!("it has no place"),
            read = refused.read_to_string(&mut reply) => assert!(read.unwrap() > 0),
        }
        let reply: ControlReply = serde_json::from_str(&reply).unwrap();
        assert!(
            matches!(reply, ControlReply::Refused { reason, retry: true } if reason.contains("connections here already"))
        );
        taken.pop();
        let (_next, guest) = (
            UnixStream::connect(&path).await.unwrap(),
            control_listener.accept().await,
        );
        assert_eq!(guest.is_root(), me == 0);
    }

    #[tokio::test]
    async fn rejects_oversized_line() {
        for (uid, most) in [(1000, USER_LINE_MAX), (0, LINE_MAX)] {
            let (ours, mut theirs) = UnixStream::pair().unwrap();
            let mut guest = ControlConnection::as_uid(ours, uid);
            let endless =
                tokio::spawn(async move { while theirs.write_all(&[b'a'; 4096]).await.is_ok() {} });
            let error = guest.line().await.unwrap_err();
            assert!(
                error.to_string().contains(&format!("{most} bytes at most")),
                "{error}"
            );
            assert!(guest.buffer.len() < most + 4096);
            drop(guest);
            endless.await.unwrap();
        }
    }

    #[tokio::test]
    async fn idle_client_times_out_but_half_closed_client_stays() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut guest = ControlConnection::as_uid(ours, 1000);
        assert_eq!(
            guest.first_line().await.unwrap_err().kind(),
            ErrorKind::TimedOut
        );
        theirs.write_all(b"a\nb").await.unwrap();
        theirs.shutdown().await.unwrap();
        assert_eq!(guest.line().await.unwrap().unwrap(), b"a\n");
        assert_eq!(guest.line().await.unwrap().unwrap(), b"b");
        assert_eq!(guest.line().await.unwrap(), None);
        let long = guest.wait_limit * 2;
        assert!(!is_disconnected(&guest.stream()) && timeout(long, guest.left()).await.is_err());
        drop(theirs);
        guest.left().await;
    }
}
