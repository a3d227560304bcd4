//! sd_notify(3) messages. Errors are ignored, because there is no notification socket outside systemd.

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, ControlMessage, MsgFlags, SockFlag, SockType, UnixAddr, sendmsg, socket,
};
use sd_notify::NotifyState;
use std::io::IoSlice;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once};

/// The maximum status length in bytes. systemd drops a whole message over 4096 bytes, including `READY=1` or
/// `WATCHDOG=1`.
const STATUS_MAX: usize = 1000;

fn truncate(status: &str) -> String {
    match status.len() {
        0..=STATUS_MAX => status.to_owned(),
        _ => format!("{} ...", &status[..status.floor_char_boundary(STATUS_MAX)]),
    }
}

/// Reports that the daemon is ready.
pub fn ready(status: &str) {
    let _ = sd_notify::notify(&[NotifyState::Ready, NotifyState::Status(&truncate(status))]);
}

/// Sets the status line that `systemctl status` shows.
pub fn status(status: &str) {
    let _ = sd_notify::notify(&[NotifyState::Status(&truncate(status))]);
}

/// Sets the status line and `StatusErrno=`.
pub fn result(errno: i32, status: &str) {
    let errno = NotifyState::Errno(errno.unsigned_abs());
    let _ = sd_notify::notify(&[errno, NotifyState::Status(&truncate(status))]);
}

/// Asks systemd to wait at least `span` longer for the start or stop in progress.
pub fn extend_timeout(span: std::time::Duration) {
    let _ = sd_notify::notify(&[NotifyState::Custom(&format!(
        "EXTEND_TIMEOUT_USEC={}",
        span.as_micros()
    ))]);
}

/// Has systemd kill the service if it does not call [`ping_watchdog`] for this long, or for the unit's
/// `WatchdogSec=` if that is longer.
pub fn arm_watchdog(timeout: std::time::Duration) {
    let timeout = timeout.max(sd_notify::watchdog_enabled().unwrap_or_default());
    let _ = sd_notify::notify(&[NotifyState::Custom(&format!(
        "WATCHDOG_USEC={}",
        timeout.as_micros()
    ))]);
}

/// The minimum interval between watchdog pings, each of which wakes systemd. The timeout is at least five times as
/// long.
const PING_INTERVAL: u64 = 1_000_000_000;
static LAST_PING: AtomicU64 = AtomicU64::new(0);
static PENDING_STATUS: Mutex<Option<String>> = Mutex::new(None);
/// The socket is reused, because opening and closing one costs three times as much as the ping.
static SOCKET: Mutex<Option<UnixDatagram>> = Mutex::new(None);

/// Pings the watchdog. Only the main event loop may call this, since a ping from another task would prove nothing.
pub fn ping_watchdog() {
    let now = crate::clock::now().boot;
    if now >= LAST_PING.load(Ordering::Relaxed) + PING_INTERVAL {
        LAST_PING.store(now, Ordering::Relaxed);
        match PENDING_STATUS.lock().ok().and_then(|mut soon| soon.take()) {
            Some(line) => ping(&format!(
                "{}\n{}\n",
                NotifyState::Watchdog,
                NotifyState::Status(&truncate(&line))
            )),
            None => ping("WATCHDOG=1\n"),
        }
    }
}

/// Sends a ping without blocking. If systemd's queue is full, the next ping is still in time.
fn ping(message: &str) {
    if let (Ok(mut cached), Some(path)) = (SOCKET.lock(), std::env::var_os("NOTIFY_SOCKET")) {
        send(&mut cached, path.as_ref(), message);
        if cached.is_none() {
            let _ = sd_notify::notify(&[NotifyState::Custom(message)]); // The socket is abstract or has gone.
        }
    }
}

fn send(cached: &mut Option<UnixDatagram>, path: &Path, message: &str) {
    let connect = || {
        let socket = UnixDatagram::unbound().ok()?;
        socket
            .set_nonblocking(true)
            .and_then(|()| socket.connect(path))
            .ok()?;
        Some(socket)
    };
    // Drop a disconnected socket, so that the next message reconnects.
    *cached =
        cached
            .take()
            .or_else(connect)
            .filter(|socket| match socket.send(message.as_bytes()) {
                Err(error) => error.kind() == std::io::ErrorKind::WouldBlock,
                Ok(_) => true,
            });
}

/// Sets the status line with the next watchdog ping, to avoid waking systemd during a failover.
pub fn status_soon(status: String) {
    if let Ok(mut soon) = PENDING_STATUS.lock() {
        *soon = Some(status);
    }
}

/// Reports that the daemon is stopping.
pub fn stopping(status: &str) {
    let _ = sd_notify::notify(&[
        NotifyState::Stopping,
        NotifyState::Status(&truncate(status)),
    ]);
}

/// Puts a socket into systemd's descriptor store (`FileDescriptorStoreMax=`) until the unit stops. The final close of a
/// packet socket waits for an RCU grace period of 10 ms or more. systemd closes asynchronously, so units ordered after
/// this one are not delayed (docs/internals/design.md). Descriptors stored by an earlier invocation are released.
pub fn store_descriptor(name: &str, socket: BorrowedFd<'_>) {
    // Close them only once, because their numbers are reused.
    static FORMER: Once = Once::new();
    FORMER.call_once(|| {
        if let Ok(former) = sd_notify::listen_fds().map(Vec::from_iter)
            && !former.is_empty()
        {
            let names = std::env::var("LISTEN_FDNAMES").unwrap_or_default();
            names.split(':').for_each(close);
            // Close them in the background for the same reason.
            std::thread::spawn(move || {
                for fd in former {
                    let _ = nix::unistd::close(fd);
                }
            });
        }
    });
    let unwatched = NotifyState::Custom("FDPOLL=0");
    let _ = sd_notify::notify_with_fds(
        &[NotifyState::FdStore, NotifyState::FdName(name), unwatched],
        &[socket],
    );
}

/// Removes `name` from systemd's descriptor store.
pub fn close(name: &str) {
    let _ = sd_notify::notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(name)]);
}

/// Waits until systemd has processed all earlier events and started the resulting jobs (sd_notify(3), `BARRIER=1`).
/// Returns false after `timeout_ms` milliseconds, or if there is no notification socket.
#[must_use]
pub fn barrier(timeout_ms: u16) -> bool {
    ask_barrier(timeout_ms).unwrap_or(false)
}

fn ask_barrier(timeout_ms: u16) -> nix::Result<bool> {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else {
        return Ok(false);
    };
    let path = path.as_encoded_bytes();
    let address = match path.strip_prefix(b"@") {
        Some(name) => UnixAddr::new_abstract(name)?,
        None => UnixAddr::new(path)?,
    };
    let (ours, theirs) = nix::unistd::pipe()?;
    let sender = socket(
        AddressFamily::Unix,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        None,
    )?;
    let rights = [theirs.as_raw_fd()];
    let (text, control) = (
        [IoSlice::new(b"BARRIER=1")],
        [ControlMessage::ScmRights(&rights)],
    );
    sendmsg(
        sender.as_raw_fd(),
        &text,
        &control,
        MsgFlags::empty(),
        Some(&address),
    )?;
    drop(theirs);
    // systemd closes its copy when it processes the message.
    let mut closed = [PollFd::new(ours.as_fd(), PollFlags::POLLHUP)];
    poll(&mut closed, PollTimeout::from(timeout_ms))?;
    Ok(closed[0].any().unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_status_is_truncated_at_a_character_boundary() {
        assert_eq!(truncate("three groups"), "three groups");
        assert_eq!(
            truncate(&"ä".repeat(3000)),
            format!("{} ...", "ä".repeat(STATUS_MAX / 2))
        );
        assert!(truncate(&format!("a{}", "ä".repeat(3000))).len() < STATUS_MAX + 5);
    }

    #[test]
    fn the_socket_reconnects_when_systemd_replaces_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let mut cached = None;
        send(&mut cached, &path, "nobody is there");
        assert!(cached.is_none());
        for _ in 0..2 {
            let systemd = UnixDatagram::bind(&path).unwrap();
            systemd.set_nonblocking(true).unwrap();
            send(&mut cached, &path, "lost, if the socket is the old one");
            send(&mut cached, &path, "WATCHDOG=1");
            let mut received = [0; 64];
            let mut last = 0;
            while let Ok(length) = systemd.recv(&mut received) {
                last = length;
            }
            assert_eq!(&received[..last], b"WATCHDOG=1");
            std::fs::remove_file(&path).unwrap();
        }
    }
}
