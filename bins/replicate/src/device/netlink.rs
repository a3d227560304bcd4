//! Configures the kernel's NBD client over generic netlink (linux/nbd-netlink.h).

use crate::net::nbd::Export;
use hotspare_address::raw::{NLM_F_ACK, RawNetlink, find};
use nix::libc::NETLINK_GENERIC;
use socket2::SockRef;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

const GENERIC: usize = 4; // struct genlmsghdr
const GENL_ID_CTRL: u16 = 16;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
const NBD_CMD_CONNECT: u8 = 1;
const NBD_CMD_DISCONNECT: u8 = 2;
const NBD_CMD_RECONFIGURE: u8 = 3;
const NBD_ATTR_INDEX: u16 = 1;
const NBD_ATTR_SIZE_BYTES: u16 = 2;
const NBD_ATTR_BLOCK_SIZE_BYTES: u16 = 3;
const NBD_ATTR_TIMEOUT: u16 = 4;
const NBD_ATTR_SERVER_FLAGS: u16 = 5;
const NBD_ATTR_CLIENT_FLAGS: u16 = 6;
const NBD_ATTR_SOCKETS: u16 = 7;
const NBD_ATTR_BACKEND_IDENTIFIER: u16 = 10;
const NBD_SOCK_ITEM: u16 = 1;
const NBD_SOCK_FD: u16 = 1;
const NESTED: u16 = 0x8000;
/// Deletes the device once it is disconnected and its last user has closed it.
const DESTROY_ON_DISCONNECT: u64 = 1;
/// The send buffer of both sockets, in bytes. The default holds less than three requests or four replies of 64 KiB. The
/// kernel limits this to `net.core.wmem_max` and then doubles it.
const SEND_BUFFER: usize = 512 << 10;

/// Encodes a netlink attribute.
fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("short");
    let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Sends `command` to `family` and returns the attributes of the reply, if any.
fn request(family: u16, command: u8, attributes: &[u8]) -> io::Result<Vec<u8>> {
    let body = [&[command, 1, 0, 0], attributes].concat();
    let mut answer = Vec::new();
    RawNetlink::open(NETLINK_GENERIC)?.call(family, NLM_F_ACK, &body, |reply| {
        answer = reply.get(GENERIC..).unwrap_or_default().to_vec();
        Ok(())
    })?;
    Ok(answer)
}

fn family() -> io::Result<u16> {
    let answer = request(
        GENL_ID_CTRL,
        CTRL_CMD_GETFAMILY,
        &attribute(CTRL_ATTR_FAMILY_NAME, b"nbd\0"),
    )?;
    let id = find(&answer, CTRL_ATTR_FAMILY_ID).and_then(|id| id.first_chunk());
    id.map(|id| u16::from_ne_bytes(*id))
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Creates a device tagged with `identifier`, at `index` or else at any free one. Returns its index and the socket on
/// which its requests arrive.
pub fn connect(
    index: Option<u32>,
    identifier: &str,
    export: Export,
) -> io::Result<(u32, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    for socket in [&ours, &theirs] {
        SockRef::from(socket).set_send_buffer_size(SEND_BUFFER)?;
    }

    let fd = u32::try_from(theirs.as_raw_fd()).map_err(io::Error::other)?;
    let item = attribute(
        NBD_SOCK_ITEM | NESTED,
        &attribute(NBD_SOCK_FD, &fd.to_ne_bytes()),
    );
    let attributes = [
        index.map_or_default(|index| attribute(NBD_ATTR_INDEX, &index.to_ne_bytes())),
        attribute(NBD_ATTR_SIZE_BYTES, &export.size.to_ne_bytes()),
        attribute(
            NBD_ATTR_BLOCK_SIZE_BYTES,
            &u64::from(export.sectors.logical()).to_ne_bytes(),
        ), // it has no other
        attribute(NBD_ATTR_TIMEOUT, &0_u64.to_ne_bytes()), // requests wait: this program never loses one
        attribute(
            NBD_ATTR_SERVER_FLAGS,
            &u64::from(export.flags()).to_ne_bytes(),
        ),
        attribute(NBD_ATTR_CLIENT_FLAGS, &DESTROY_ON_DISCONNECT.to_ne_bytes()),
        attribute(NBD_ATTR_SOCKETS | NESTED, &item),
        attribute(
            NBD_ATTR_BACKEND_IDENTIFIER,
            format!("{identifier}\0").as_bytes(),
        ),
    ];

    let answer = request(family()?, NBD_CMD_CONNECT, &attributes.concat())?;
    let index = find(&answer, NBD_ATTR_INDEX).and_then(|index| index.first_chunk());
    Ok((
        index
            .map(|index| u32::from_ne_bytes(*index))
            .ok_or(io::ErrorKind::InvalidData)?,
        ours,
    ))
}

/// Sets the size in bytes. The kernel notifies udev.
pub fn resize(index: u32, identifier: &str, size: u64) -> io::Result<()> {
    let attributes = [
        attribute(NBD_ATTR_INDEX, &index.to_ne_bytes()),
        attribute(NBD_ATTR_SIZE_BYTES, &size.to_ne_bytes()),
        attribute(
            NBD_ATTR_BACKEND_IDENTIFIER,
            format!("{identifier}\0").as_bytes(),
        ),
    ];
    request(family()?, NBD_CMD_RECONFIGURE, &attributes.concat()).map(drop)
}

/// Disconnects the device. Pending and future I/O fails.
pub fn disconnect(index: u32) -> io::Result<()> {
    request(
        family()?,
        NBD_CMD_DISCONNECT,
        &attribute(NBD_ATTR_INDEX, &index.to_ne_bytes()),
    )
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_answers_or_refuses_a_request() {
        let look_up = |name: &[u8]| {
            let name = attribute(CTRL_ATTR_FAMILY_NAME, name);
            request(GENL_ID_CTRL, CTRL_CMD_GETFAMILY, &name)
        };
        let answer = look_up(b"nlctrl\0").unwrap();
        let id = GENL_ID_CTRL.to_ne_bytes();
        assert_eq!(find(&answer, CTRL_ATTR_FAMILY_ID), Some(id.as_slice()));
        let refusal = look_up(b"absent\0").unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn attributes_round_trip_with_padding_and_nesting() {
        let inner = attribute(NBD_SOCK_FD, &7_u32.to_ne_bytes());
        let all = [
            attribute(9, b"abc"),
            attribute(NBD_ATTR_SOCKETS | NESTED, &inner),
            attribute(3, &[]),
        ]
        .concat();
        assert_eq!(all.len() % 4, 0);
        assert_eq!(find(&all, 9), Some(b"abc".as_slice()));
        assert_eq!(
            find(&all, NBD_ATTR_SOCKETS).and_then(|nested| find(nested, NBD_SOCK_FD)),
            Some(7_u32.to_ne_bytes().as_slice())
        );
        assert_eq!(find(&all, 3), Some([].as_slice()));
        assert_eq!(find(&all, 4), None);
        assert_eq!(find(&[255, 0, 1, 0], 1), None, "truncated attribute");
    }
}
