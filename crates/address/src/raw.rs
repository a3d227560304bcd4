//! A netlink client for the protocols whose messages the callers encode: sock_diag(7) and generic netlink.

use netlink_sys::{Socket, SocketAddr};
use nix::libc::{NLA_TYPE_MASK, NLMSG_DONE, NLMSG_ERROR};
use std::ffi::c_int;
use std::io;

pub use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};

/// Size of `struct nlmsghdr`.
const HEADER: usize = 16;

pub struct RawNetlink(Socket);

impl RawNetlink {
    pub fn open(protocol: c_int) -> io::Result<RawNetlink> {
        let socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(RawNetlink(socket))
    }

    /// Sends a request, and passes the body of every reply to `each`. `flags` must ask for a dump or an acknowledgement.
    pub fn call(
        &self,
        kind: u16,
        flags: u16,
        body: &[u8],
        mut each: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut request = vec![0; HEADER];
        let length = u32::try_from(HEADER + body.len()).expect("short");
        request[0..4].copy_from_slice(&length.to_ne_bytes());
        request[4..6].copy_from_slice(&kind.to_ne_bytes());
        request[6..8].copy_from_slice(&(netlink_packet_core::NLM_F_REQUEST | flags).to_ne_bytes());
        request.extend_from_slice(body);
        self.0.send(&request, 0)?;

        loop {
            let (buffer, _) = self.0.recv_from_full()?;
            let mut rest = buffer.as_slice();
            while let Some((header, _)) = rest.split_first_chunk::<HEADER>() {
                let length = u32::from_ne_bytes(*header.first_chunk().expect("longer")) as usize;
                let body = rest.get(HEADER..length).ok_or(io::ErrorKind::InvalidData)?;
                if let NLMSG_DONE | NLMSG_ERROR = u16::from_ne_bytes([header[4], header[5]]).into()
                {
                    return match body.first_chunk().map(|it| i32::from_ne_bytes(*it)) {
                        Some(code @ ..0) => Err(io::Error::from_raw_os_error(-code)),
                        _ => Ok(()),
                    };
                }
                each(body)?;
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}

/// Returns the value of the first of `attributes` that has this `kind`.
#[must_use]
pub fn find(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(*attributes.first_chunk()?));
        let value = attributes.get(4..length)?;
        let found = u16::from_ne_bytes([attributes[2], attributes[3]]);
        if c_int::from(found) & NLA_TYPE_MASK == kind.into() {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}
