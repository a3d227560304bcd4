//! Messages with which nodes check a group's addresses and share the results.

use hotspare_core::NodeId;
use hotspare_core::bytes::{Malformed, Reader, Writer};
use std::net::IpAddr;
use std::time::Duration;

/// The number of results that fit into one datagram.
pub const RESULTS_MAX: usize = 12;

/// A reachability message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Observation(Observation),
    /// Sent to `target` instead of over the cluster links. The receiver replies to `reply_to`.
    EchoRequest {
        target: IpAddr,
        reply_to: IpAddr,
    },
    EchoReply {
        target: IpAddr,
    },
}

/// What the sender currently observes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// The node that should be answering on the addresses. The primary names itself.
    pub primary: Option<NodeId>,
    /// Whether the sender is the primary and all of its units run.
    pub serving: bool,
    /// Whether the sender has concluded that it has lost a service network that other nodes still have.
    pub isolated: bool,
    /// For how long the primary's own probes or checks may have been failing.
    pub failing_for: Option<Duration>,
    pub results: Vec<CheckResult>,
}

/// The sender's result for one floating address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckResult {
    pub address: IpAddr,
    /// The sender's own address on that network. `None` if it has none, or is the primary.
    pub source: Option<IpAddr>,
    /// Consecutive failed checks.
    pub failures: u8,
    /// Time since the last successful check, if there was one.
    pub reached_ago: Option<Duration>,
    /// Whether the sender reaches any host on that network, if it knows.
    pub attached: Option<bool>,
    pub port: PortQuality,
}

/// The packet loss that a candidate has measured on a service network. The numbers are part of the wire format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PortQuality {
    #[default]
    Unknown = 0,
    /// It reaches at least one host without loss.
    Clean = 1,
    /// It has heavy loss to every host that answers.
    Lossy = 2,
}

pub(crate) fn write(body: &mut Writer, appendix: &mut Writer, message: &Message) {
    match message {
        Message::Observation(observation) => {
            body.u8(0);
            body.option(observation.primary, |w, node| w.u64(node.0));
            body.bool(observation.serving);
            body.bool(observation.isolated);
            body.option(observation.failing_for, Writer::span);
            for result in &observation.results {
                write_ip(body, result.address);
                body.option(result.source, write_ip);
                body.u8(result.failures);
                body.option(result.reached_ago, Writer::span);
                body.option(result.attached, Writer::bool);
            }
        }
        Message::EchoRequest { target, reply_to } => {
            body.u8(1);
            write_ip(body, *target);
            write_ip(body, *reply_to);
        }
        Message::EchoReply { target } => {
            body.u8(2);
            write_ip(body, *target);
        }
    }
    if let Message::Observation(Observation { results, .. }) = message
        && results
            .iter()
            .any(|result| result.port != PortQuality::Unknown)
    {
        appendix
            .0
            .extend(results.iter().map(|result| result.port as u8));
    }
}

pub(crate) fn read(r: &mut Reader, appendix: &[u8]) -> Result<Message, Malformed> {
    let message = match r.u8()? {
        0 => {
            let (primary, serving, isolated) = (r.option(Reader::node)?, r.bool()?, r.bool()?);
            let failing_for = r.option(Reader::span)?;
            let mut results = Vec::new();
            while !r.0.is_empty() {
                results.push(CheckResult {
                    address: read_ip(r)?,
                    source: r.option(read_ip)?,
                    failures: r.u8()?,
                    reached_ago: r.option(Reader::span)?,
                    attached: r.option(Reader::bool)?,
                    port: match appendix.get(results.len()) {
                        Some(1) => PortQuality::Clean,
                        Some(2) => PortQuality::Lossy,
                        _ => PortQuality::Unknown,
                    },
                });
            }
            Message::Observation(Observation {
                primary,
                serving,
                isolated,
                failing_for,
                results,
            })
        }
        1 => Message::EchoRequest {
            target: read_ip(r)?,
            reply_to: read_ip(r)?,
        },
        2 => Message::EchoReply {
            target: read_ip(r)?,
        },
        value => {
            return Err(Malformed::Unknown {
                what: "reachability message",
                value,
            });
        }
    };
    r.end()?;
    Ok(message)
}

fn write_ip(w: &mut Writer, ip: IpAddr) {
    w.bool(ip.is_ipv6());
    match ip {
        IpAddr::V4(ip) => w.0.extend(ip.octets()),
        IpAddr::V6(ip) => w.0.extend(ip.octets()),
    }
}

fn read_ip(r: &mut Reader) -> Result<IpAddr, Malformed> {
    Ok(if r.bool()? {
        r.take::<16>()?.into()
    } else {
        r.take::<4>()?.into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_MAX, Frame, FrameBody, decode, encode};
    use hotspare_core::GroupId;

    #[test]
    fn the_largest_messages_fit_a_datagram_and_round_trip() {
        let (v4, v6) = ("192.0.2.1".parse().unwrap(), "2001:db8::1".parse().unwrap());
        let reached_ago = Some(Duration::from_secs(3));
        let result = CheckResult {
            address: v6,
            source: Some(v6),
            failures: 7,
            reached_ago,
            attached: Some(false),
            port: PortQuality::Lossy,
        };
        let mut results = vec![result; RESULTS_MAX];
        results[1].port = PortQuality::Clean;
        for message in [
            Message::Observation(Observation {
                primary: Some(NodeId(1)),
                serving: true,
                isolated: false,
                failing_for: reached_ago,
                results,
            }),
            Message::EchoRequest {
                target: v4,
                reply_to: v6,
            },
            Message::EchoReply { target: v4 },
        ] {
            let frames = [Frame {
                group: GroupId(5),
                body: FrameBody::Reachability(message),
            }];
            let bytes = encode(&frames);
            assert!(bytes.len() + 64 <= DATAGRAM_MAX);
            assert_eq!(decode(&bytes).unwrap(), frames);
        }
    }
}
