//! The channel on which the device server lends its clients' sockets to the engine, each with its request log.
//!
//! The engine may use them only while it keeps the channel open. Once the device server reads the end of the channel, it
//! can therefore give them to another process.
//!
//! A message is one byte: the position of the kernel's device among its clients, counted from 1, or 0 if there is none.

use crate::net::connection::Connection;
use crate::net::nbd::{CONNECTIONS_MAX, protocol_error};
use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

/// Sends sockets and their logs in one message, so that the engine resumes them together. `device` is the index of
/// the kernel's device among them.
pub fn lend<'a>(
    channel: &UnixStream,
    clients: impl Iterator<Item = (&'a UnixStream, &'a File)>,
    device: Option<usize>,
) -> io::Result<()> {
    let position = device
        .and_then(|index| u8::try_from(index + 1).ok())
        .unwrap_or(0);
    let descriptors: Vec<RawFd> = clients
        .flat_map(|(socket, log)| [socket.as_raw_fd(), log.as_raw_fd()])
        .collect();
    if !descriptors.is_empty() {
        let rights = [ControlMessage::ScmRights(&descriptors)];
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        sendmsg::<()>(
            channel.as_raw_fd(),
            &[IoSlice::new(&[position])],
            &rights,
            flags,
            None,
        )?;
    }
    Ok(())
}

/// Receives the next message, if there is one, and resumes its connections.
#[allow(unsafe_code)]
pub fn borrow(channel: &UnixStream) -> io::Result<Vec<Connection>> {
    let mut byte = [0];
    let mut space = nix::cmsg_space!([RawFd; 2 * (CONNECTIONS_MAX + 1)]);
    let mut data = [IoSliceMut::new(&mut byte)];
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_CMSG_CLOEXEC;
    let message = match recvmsg::<()>(channel.as_raw_fd(), &mut data, Some(&mut space), flags) {
        Err(Errno::EAGAIN | Errno::EINTR) => return Ok(Vec::new()),
        Ok(message) if message.bytes == 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
        other => other?,
    };
    let Some(ControlMessageOwned::ScmRights(descriptors)) = message.cmsgs()?.next() else {
        return Err(protocol_error("the device server sent no socket"));
    };

    // SAFETY: the kernel has just created these descriptors for this process.
    let descriptors: Vec<OwnedFd> = descriptors
        .into_iter()
        .map(|raw| unsafe { OwnedFd::from_raw_fd(raw) })
        .collect();
    let mut descriptors = descriptors.into_iter();
    let mut connections = Vec::new();
    while let (Some(socket), Some(log)) = (descriptors.next(), descriptors.next()) {
        let connection = Connection::resume(socket.into(), &log.into())?;
        if connections.len() + 1 == usize::from(byte[0]) {
            connection.reserve_for_device();
        }
        connections.push(connection);
    }
    Ok(connections)
}
