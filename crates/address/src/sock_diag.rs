//! The kernel's socket monitoring interface, sock_diag(7). Listing sockets needs no privileges.

use crate::raw::{NLM_F_ACK, NLM_F_DUMP, RawNetlink, find};
use nix::libc::NETLINK_SOCK_DIAG;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;

/// The legacy request, which covers all address families at once. Each dump of connections walks the kernel's whole
/// table (2 ms for 256,000 buckets) while clients wait.
const TCPDIAG_GETSOCK: u16 = 18;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
const TCP: u8 = 6;
const UDP: u8 = 17;
const AF_UNIX: u8 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const INET_DIAG_INFO: u16 = 2;
const INET_DIAG_CGROUP_ID: u16 = 21;
const UNIX_DIAG_NAME: u16 = 0;
const UNIX_DIAG_PEER: u16 = 2;
const UNIX_DIAG_RQLEN: u16 = 4;
/// `UDIAG_SHOW_NAME`, `UDIAG_SHOW_PEER` and `UDIAG_SHOW_RQLEN`.
const UNIX_SHOW: u32 = 0x15;
/// Size of `struct unix_diag_msg`.
const UNIX_REPLY_LEN: usize = 16;
/// Size of `struct inet_diag_msg`, which the attributes follow.
const REPLY_LEN: usize = 72;
/// Position of `struct inet_diag_sockid` in `inet_diag_req_v2` and in a reply.
const ID: Range<usize> = 8..56;
const REPLY_ID: Range<usize> = 4..52;
/// Positions of the requested attributes and of the state mask in `struct inet_diag_req`.
const EXTENSIONS: usize = 3;
const STATES: Range<usize> = 52..56;
const DUMP_REQUEST_LEN: usize = 60;
/// Positions of `tcpi_bytes_acked` and `tcpi_bytes_received` in `struct tcp_info`.
const BYTES_ACKED: usize = 120;
const BYTES_RECEIVED: usize = 128;

/// One socket: a `struct inet_diag_msg` and its attributes.
pub struct Entry(Vec<u8>);

impl Entry {
    pub fn local(&self) -> SocketAddr {
        decode_endpoint(self.0[0], &self.0[4..6], &self.0[8..24])
    }

    pub fn remote(&self) -> SocketAddr {
        decode_endpoint(self.0[0], &self.0[6..8], &self.0[24..40])
    }

    /// Returns a number that no other socket has had since the boot.
    pub fn cookie(&self) -> u64 {
        u64::from(self.word(44)) | u64::from(self.word(48)) << 32
    }

    /// Returns the unread bytes, or the length of a listener's accept queue.
    pub fn receive_queue(&self) -> u32 {
        self.word(56)
    }

    /// Returns the milliseconds until the socket's timer expires.
    pub fn expires_ms(&self) -> u32 {
        self.word(52)
    }

    fn send_queue(&self) -> u32 {
        self.word(60)
    }

    pub fn inode(&self) -> u32 {
        self.word(68)
    }

    /// Returns whether a process has the socket open.
    pub fn has_inode(&self) -> bool {
        self.inode() != 0
    }

    pub fn cgroup(&self) -> Option<u64> {
        self.number(INET_DIAG_CGROUP_ID, 0)
    }

    pub fn is_in(&self, states: u32) -> bool {
        states >> self.0[1] & 1 == 1
    }

    /// Counts the bytes that the process has written. What only the kernel does leaves the number unchanged.
    pub fn written(&self) -> Option<u64> {
        Some(self.number(INET_DIAG_INFO, BYTES_ACKED)? + u64::from(self.send_queue()))
    }

    /// Counts the bytes that the process has read.
    pub fn read(&self) -> Option<u64> {
        let received = self.number(INET_DIAG_INFO, BYTES_RECEIVED)?;
        Some(received.saturating_sub(self.receive_queue().into()))
    }

    fn word(&self, offset: usize) -> u32 {
        u32::from_ne_bytes(self.0[offset..offset + 4].try_into().expect("four"))
    }

    /// Reads the number at `offset` in the attribute of this `kind`.
    fn number(&self, kind: u16, offset: usize) -> Option<u64> {
        let value = find(&self.0[REPLY_LEN..], kind)?;
        Some(u64::from_ne_bytes(*value.get(offset..)?.first_chunk()?))
    }
}

/// A Unix socket with a name. An accepted connection has that of its listener.
#[derive(Clone, Debug)]
pub struct UnixSocket {
    pub inode: u32,
    pub name: Vec<u8>,
    /// The length of a listener's accept queue.
    pub queued: u32,
    /// The inode of the other end, or zero.
    pub peer: u32,
}

impl UnixSocket {
    fn decode(body: &[u8]) -> Option<Self> {
        let rest = body.get(UNIX_REPLY_LEN..)?;
        Some(Self {
            inode: u32::from_ne_bytes(*body[4..].first_chunk()?),
            name: find(rest, UNIX_DIAG_NAME)?.to_vec(),
            queued: u32::from_ne_bytes(*find(rest, UNIX_DIAG_RQLEN)?.first_chunk()?),
            peer: find(rest, UNIX_DIAG_PEER)
                .and_then(<[u8]>::first_chunk)
                .map_or(0, |it| u32::from_ne_bytes(*it)),
        })
    }
}

/// A connection to the interface. `states` is a mask with one bit for each TCP state.
pub struct SockDiag(RawNetlink);

impl SockDiag {
    pub fn open() -> io::Result<SockDiag> {
        RawNetlink::open(NETLINK_SOCK_DIAG).map(SockDiag)
    }

    /// Lists the TCP sockets that `select` accepts. [`Entry::read`] and [`Entry::written`] need `with_counters`.
    pub fn tcp(
        &self,
        states: u32,
        with_counters: bool,
        select: impl Fn(&Entry) -> bool,
    ) -> io::Result<Vec<Entry>> {
        let mut body = [0; DUMP_REQUEST_LEN];
        body[EXTENSIONS] = u8::from(with_counters) << (INET_DIAG_INFO - 1);
        body[STATES].copy_from_slice(&states.to_ne_bytes());
        self.dump(TCPDIAG_GETSOCK, &body, select)
    }

    pub fn udp(&self, states: u32, select: impl Fn(&Entry) -> bool) -> io::Result<Vec<Entry>> {
        let mut found = Vec::new();
        for family in [AF_INET, AF_INET6] {
            found.extend(self.dump(
                SOCK_DIAG_BY_FAMILY,
                &selector(family, UDP, states),
                &select,
            )?);
        }
        Ok(found)
    }

    pub fn unix(&self, states: u32) -> io::Result<Vec<UnixSocket>> {
        // `struct unix_diag_req` begins like the request for the other families.
        let mut body = selector(AF_UNIX, 0, states);
        body[12..16].copy_from_slice(&UNIX_SHOW.to_ne_bytes());

        let mut found = Vec::new();
        self.0
            .call(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &body, |body| {
                found.extend(UnixSocket::decode(body).filter(|it| it.inode != 0));
                Ok(())
            })?;
        Ok(found)
    }

    /// Resets a TCP connection.
    pub fn destroy(&self, entry: &Entry) -> io::Result<()> {
        let mut body = selector(entry.0[0], TCP, u32::MAX);
        body[ID].copy_from_slice(&entry.0[REPLY_ID]);
        self.0.call(SOCK_DESTROY, NLM_F_ACK, &body, |_| Ok(()))
    }

    fn dump(
        &self,
        kind: u16,
        request: &[u8],
        select: impl Fn(&Entry) -> bool,
    ) -> io::Result<Vec<Entry>> {
        let mut found = Vec::new();
        self.0.call(kind, NLM_F_DUMP, request, |body| {
            if body.len() < REPLY_LEN {
                return Err(io::ErrorKind::InvalidData.into());
            }
            found.extend(Some(Entry(body.to_vec())).filter(&select));
            Ok(())
        })?;
        Ok(found)
    }
}

/// Builds a `struct inet_diag_req_v2`.
fn selector(family: u8, protocol: u8, states: u32) -> [u8; ID.end] {
    let mut body = [0; ID.end];
    body[..2].copy_from_slice(&[family, protocol]);
    body[4..8].copy_from_slice(&states.to_ne_bytes());
    body
}

/// Decodes a socket address from a port and an IP address in network byte order.
fn decode_endpoint(family: u8, port: &[u8], ip: &[u8]) -> SocketAddr {
    let bytes: [u8; 16] = ip.try_into().expect("sixteen");
    let ip = match family {
        AF_INET => IpAddr::V4(Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3])),
        _ => IpAddr::V6(Ipv6Addr::from(bytes)).to_canonical(),
    };
    (ip, u16::from_be_bytes([port[0], port[1]])).into()
}
