//! Round trips of all messages.

use super::*;
use crate::encode;
use hotspare_core::message::{FenceProof, LiveLease};
use hotspare_core::{Ballot, Epoch, InSyncSet, Incarnation, LeaseRecord, NodeId, NodeSet};
use proptest::prelude::*;

prop_compose! { fn ballot()(counter: u64, node: u64, nonce: u64) -> Ballot { Ballot { counter, node: NodeId(node), nonce } } }
prop_compose! { fn incarnation_id()(boot: u64, nonce: u64) -> Incarnation { Incarnation { boot, nonce } } }
prop_compose! { fn copies()(generation in 1..=u64::MAX, rev: u64, nodes in proptest::collection::vec(1..=u64::MAX, 0..=7)) -> InSyncSet {
InSyncSet { generation, rev, insync: NodeSet::from_nodes(nodes.into_iter().map(NodeId)).unwrap() } } }
prop_compose! { fn value()(epoch: u64, holder: u64, incarnation in incarnation_id(), copies in proptest::option::of(copies())) -> LeaseRecord {
LeaseRecord { epoch: Epoch(epoch), holder: NodeId(holder), incarnation, copies: copies.unwrap_or_default() } } }
prop_compose! { fn sent()(boot: u64, at: u64) -> SendTime { SendTime { boot, at } } }
prop_compose! { fn fenced()(node: u64, incarnation in incarnation_id()) -> FenceProof { FenceProof { node: NodeId(node), incarnation } } }
prop_compose! { fn live()(holder: u64, epoch: u64, left: u64) -> LiveLease {
LiveLease { holder: NodeId(holder), epoch: Epoch(epoch), left: Duration::from_nanos(left) } } }

fn peer_voter() -> impl Strategy<Value = FrameBody> {
    let recalled = (
        any::<u64>(),
        0..4_u8,
        ballot(),
        proptest::option::of((ballot(), value())),
    );
    prop_oneof![
        (any::<u64>(), any::<u64>())
            .prop_map(|(round, boot)| FrameBody::PeerVoter(VoterMessage::Recall { round, boot })),
        recalled.prop_map(|(round, stage, promised, accepted)| {
            let register = Register { promised, accepted };
            FrameBody::PeerVoter(VoterMessage::Recalled {
                round,
                stage: stage_of(stage).unwrap(),
                register,
                boot: !round,
            })
        }),
    ]
}

fn body() -> impl Strategy<Value = FrameBody> {
    let accepted = || proptest::option::of((ballot(), value()));
    let live = || proptest::option::of(live());
    prop_oneof![
        peer_voter(),
        Just(FrameBody::ToVoter(ToVoter::Read)),
        (ballot(), any::<bool>(), proptest::option::of(fenced())).prop_map(
            |(ballot, park, fenced)| FrameBody::ToVoter(ToVoter::Prepare {
                ballot,
                park,
                fenced
            })
        ),
        (ballot(), value())
            .prop_map(|(ballot, value)| FrameBody::ToVoter(ToVoter::Accept { ballot, value })),
        (any::<u64>(), incarnation_id(), any::<u64>()).prop_map(|(epoch, incarnation, round)| {
            FrameBody::ToVoter(ToVoter::Renew {
                epoch: Epoch(epoch),
                incarnation,
                round,
            })
        }),
        (any::<u64>(), incarnation_id()).prop_map(|(epoch, incarnation)| FrameBody::ToVoter(
            ToVoter::Release {
                epoch: Epoch(epoch),
                incarnation
            }
        )),
        (ballot(), accepted(), live()).prop_map(|(promised, accepted, live)| FrameBody::FromVoter(
            FromVoter::State {
                promised,
                accepted,
                live,
                peer_voter: promised
                    .counter
                    .is_multiple_of(2)
                    .then_some(promised.counter)
            }
        )),
        (ballot(), accepted()).prop_map(|(ballot, accepted)| FrameBody::FromVoter(
            FromVoter::Promise {
                ballot,
                accepted,
                credit: ballot.counter % 2 == 0
            }
        )),
        (ballot(), ballot(), 0..6_u8, live()).prop_map(|(ballot, promised, why, live)| {
            FrameBody::FromVoter(FromVoter::Refused {
                ballot,
                promised,
                why: refusal_of(why).unwrap(),
                live,
            })
        }),
        (ballot(), any::<u64>()).prop_map(|(ballot, ns)| FrameBody::FromVoter(
            FromVoter::Accepted {
                ballot,
                lease: Duration::from_nanos(ns),
                credit: ns % 2 == 0
            }
        )),
        (any::<u64>(), any::<u64>(), any::<bool>(), ballot()).prop_map(
            |(round, ns, granted, promised)| {
                FrameBody::FromVoter(FromVoter::Renewed {
                    round,
                    lease: Duration::from_nanos(ns),
                    granted,
                    promised,
                    credit: !granted,
                })
            }
        ),
        (
            proptest::option::of(incarnation_id()),
            proptest::option::of(any::<u64>()),
            any::<u64>(),
            any::<bool>(),
            sent()
        )
            .prop_map(|(ready, epoch, version, on, sent)| {
                let pause = Pause {
                    version,
                    on,
                    is_stopped: version % 3 == 0,
                };
                let yielding = epoch.map(|epoch| NodeId(epoch ^ version));
                FrameBody::Peer(PeerMessage::Hello {
                    ready,
                    holding: epoch.map(Epoch),
                    yielding,
                    pause,
                    sent,
                })
            }),
        (any::<u64>(), any::<u64>()).prop_map(|(request, to)| FrameBody::Peer(PeerMessage::Ask {
            request,
            to: NodeId(to)
        })),
        (any::<u64>(), 0..4_u8).prop_map(|(request, n)| FrameBody::Peer(PeerMessage::Answer {
            request,
            verdict: answer_of(n).unwrap()
        })),
        (any::<u64>(), incarnation_id()).prop_map(|(epoch, incarnation)| FrameBody::Peer(
            PeerMessage::Handed {
                epoch: Epoch(epoch),
                incarnation
            }
        )),
        (any::<[u64; 4]>(), any::<bool>()).prop_map(
            |([epoch, version, holder, wish], effective)| {
                let pin = Pin {
                    epoch: Epoch(epoch),
                    version,
                    holder: NodeId(holder),
                };
                FrameBody::Peer(PeerMessage::Pin {
                    pin,
                    wish,
                    effective,
                })
            }
        ),
    ]
}

proptest! {
    #[test]
    fn frames_round_trip(bodies in proptest::collection::vec((any::<u64>(), body()), 0..8)) {
        let frames: Vec<Frame> = bodies.into_iter().map(|(group, body)| Frame { group: GroupId(group), body }).collect();
        prop_assert_eq!(decode(&encode(&frames)), Ok(frames));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        if let Ok(frames) = decode(&bytes) {
            prop_assert_eq!(decode(&encode(&frames)), Ok(frames));
        }
        let _ = decode_beat(&bytes);
    }

    #[test]
    fn truncated_messages_are_rejected(frame in body(), cut in 1..40_usize) {
        let bytes = encode(&[Frame { group: GroupId(1), body: frame }]);
        let end = bytes.len().saturating_sub(cut).max(bulk::MARKER.len() + 1);
        prop_assert!(decode(&bytes[..end]).is_err());
    }
}

#[test]
fn heartbeats_round_trip() {
    let stamp = Timestamp { boot: 5, raw: 6 };
    let beat = Heartbeat {
        link: 1,
        sequence: 9,
        hears_you: true,
        sent: stamp,
        echo: Some((stamp, Duration::from_millis(3))),
        config: 77,
    };
    assert_eq!(decode_beat(&encode_beat(&beat)), Ok(beat));
    assert!(decode_beat(&[encode_beat(&beat), vec![0]].concat()).is_err());
}
