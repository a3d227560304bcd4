//! The TCP connections to a group's addresses. The primary sends them to the other candidates, so that its successor
//! can reset them after a failover.

use hotspare_core::bytes::{Malformed, Reader, Writer};
use std::net::{IpAddr, SocketAddr};

/// The maximum encoded size of the connections in one message.
const PAYLOAD_MAX: usize = 680;

/// The local and remote addresses of a connection, in the same address family.
pub type Connection = (SocketAddr, SocketAddr);

/// A range of the sorted connection list. Connections in the range that are not listed have closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionRange {
    /// The range starts after this connection, or at the start of the list if `None`.
    pub after: Option<Connection>,
    /// The range extends to the end of the list. Otherwise, it ends with its last connection.
    pub is_last: bool,
    pub connections: Vec<Connection>,
}

/// Splits a sorted list without duplicates into one or more ranges that each fit in a datagram.
#[must_use]
pub fn split_into_ranges(list: &[Connection]) -> Vec<ConnectionRange> {
    let (mut all, mut rest, mut behind) = (Vec::new(), list, None);
    loop {
        let mut room = PAYLOAD_MAX;
        let fits = |connection: &&Connection| {
            let left = room.checked_sub(if connection.0.is_ipv4() { 13 } else { 37 });
            room = left.unwrap_or(0);
            left.is_some()
        };
        let (these, others) = rest.split_at(rest.iter().take_while(fits).count());
        all.push(ConnectionRange {
            after: behind,
            is_last: others.is_empty(),
            connections: these.to_vec(),
        });
        if others.is_empty() {
            return all;
        }
        (rest, behind) = (others, these.last().copied());
    }
}

pub(crate) fn write(body: &mut Writer, stretch: &ConnectionRange) {
    body.option(stretch.after, write_one);
    body.bool(stretch.is_last);
    stretch
        .connections
        .iter()
        .for_each(|connection| write_one(body, *connection));
}

pub(crate) fn read(r: &mut Reader) -> Result<ConnectionRange, Malformed> {
    let (behind, is_last) = (r.option(read_one)?, r.bool()?);
    let mut connections = Vec::new();
    while !r.0.is_empty() {
        let next = read_one(r)?;
        if connections
            .last()
            .copied()
            .or(behind)
            .is_some_and(|before| before >= next)
        {
            return Err(Malformed::Unknown {
                what: "connection order",
                value: 0,
            });
        }
        connections.push(next);
    }
    if connections.is_empty() && !is_last {
        return Err(Malformed::Short(1)); // The range has no end.
    }
    Ok(ConnectionRange {
        after: behind,
        is_last,
        connections,
    })
}

fn write_one(w: &mut Writer, (local, client): Connection) {
    w.u8(if local.is_ipv4() { 4 } else { 6 });
    for end in [local, client] {
        match end.ip() {
            IpAddr::V4(ip) => w.0.extend(ip.octets()),
            IpAddr::V6(ip) => w.0.extend(ip.octets()),
        }
        w.0.extend(end.port().to_be_bytes());
    }
}

fn read_one(r: &mut Reader) -> Result<Connection, Malformed> {
    let end: fn(&mut Reader) -> Result<SocketAddr, Malformed> = match r.u8()? {
        4 => |r| Ok((r.take::<4>()?, u16::from_be_bytes(r.take()?)).into()),
        6 => |r| Ok((r.take::<16>()?, u16::from_be_bytes(r.take()?)).into()),
        value => {
            return Err(Malformed::Unknown {
                what: "address family",
                value,
            });
        }
    };
    Ok((end(r)?, end(r)?))
}
