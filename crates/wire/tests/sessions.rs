//! Pins the datagram headers, and checks that a recorded initiation without a version is refused.

mod common;

use common::{hex, unhex};
use hotspare_core::NodeId;
use hotspare_wire::{Endpoint, HandshakeParameters, Key, Service};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(1);

fn endpoint(key: u8, peer: u8, service: Service) -> Endpoint {
    let cluster = HandshakeParameters::new("demo", b"secret", 2);
    let mut endpoint = Endpoint::new(Key([key; 32]), cluster, service, PATIENCE, 7);
    endpoint.add_peer(NodeId(u64::from(peer)), Key([peer; 32]).public());
    endpoint
}

/// Each datagram starts with the version, its type and its recipient. The rest is encrypted or random.
#[test]
fn datagrams() {
    for (service, number) in [
        (Service::Heartbeat, "01"),
        (Service::Lease, "02"),
        (Service::Vote, "03"),
        (Service::PeerVoter, "04"),
    ] {
        let (mut one, mut other) = (endpoint(1, 2, service), endpoint(2, 1, service));
        let first = one
            .send(Duration::ZERO, NodeId(2), b"word".to_vec())
            .remove(0);
        assert_eq!(
            hex(&first[..11]),
            format!("0101b19b786e4a1af6b0{number}"),
            "the cluster \"demo\""
        );
        let answer = other.receive(Duration::ZERO, &first).send.remove(0).1;
        assert_eq!(hex(&answer[..6]), format!("0102{}", hex(&first[11..15])));
        let data = one.receive(Duration::ZERO, &answer).send.remove(0).1;
        assert_eq!(
            hex(&data[..14]),
            format!("0103{}0000000000000000", hex(&answer[6..10]))
        );
        assert_eq!(
            data.len(),
            14 + 4 + 16,
            "header, message and authentication tag"
        );
        assert_eq!(
            other.receive(Duration::ZERO, &data).message,
            Some((NodeId(1), b"word".to_vec()))
        );
    }
}

#[test]
fn an_initiation_without_a_version_is_refused() {
    let first = unhex(include_str!("first-message.hex").trim());
    let receive = |node| endpoint(node, 1, Service::Vote).receive(Duration::ZERO, &first);
    assert_eq!(
        (receive(2).outdated, receive(2).send),
        (Some(NodeId(1)), vec![])
    );
    assert_eq!(receive(3), Default::default(), "for another node");
}
