//! Encoding and decoding of lease protocol messages and heartbeats.

use crate::candidate::{self, CandidateReport};
use crate::connections::{self, ConnectionRange};
use crate::report::{self, GroupReport};
use crate::resources::ResourceMessage;
use crate::start::{self, StartMessage};
use crate::{bulk, evidence, fragments, reachability};
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::eligibility::Reason;
use hotspare_core::joining::JoinStage;
use hotspare_core::message::{
    FromVoter, Leave, Pause, PeerMessage, Pin, Refusal, SendTime, SwitchoverReply, ToVoter,
    VoterMessage,
};
use hotspare_core::resources::ResourceId;
use hotspare_core::takeover::VoteEvidence;
use hotspare_core::voter::Register;
use hotspare_core::{GroupId, Timestamp};
use std::time::Duration;

/// A message addressed to one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    pub group: GroupId,
    pub body: FrameBody,
}

/// The payload of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameBody {
    ToVoter(ToVoter),
    FromVoter(FromVoter),
    Peer(PeerMessage),
    PeerVoter(VoterMessage),
    Start(StartMessage),
    /// A voter's request to shut down, which the holder sends back to grant it.
    Leave(Leave),
    Resources(ResourceMessage),
    Report(Box<GroupReport>),
    Reachability(reachability::Message),
    /// A lease client's eligibility, for voters and other candidates.
    Candidate(Box<CandidateReport>),
    Connections(ConnectionRange),
    Footprint(Vec<u8>),
    /// How far a candidate has applied its configuration. It has the same limit, and is relayed in the same way.
    Deployment(Vec<u8>),
    /// The digest of the sender's voter list (V5, `hotspare_core::voters`). It applies to the rest of the datagram.
    Voters(u64),
    /// A voter's latest disk test. It precedes the replies in every datagram.
    DiskTest(VoteEvidence),
    /// A lease client's boot-clock time, which a voter sends back.
    Echo(std::time::Duration),
}

/// The types of frames. The numbers must never change.
pub(crate) mod kind {
    pub const VOTERS: u8 = 0;
    pub const REPORT: u8 = 1;
    pub const CONNECTIONS: u8 = 2;
    pub const CANDIDATE: u8 = 9;
    pub const REACHABILITY: u8 = 16;
    pub const DISK_TEST: u8 = 24;
    pub const ECHO: u8 = 25;
    pub const COVERS: u8 = 40;
    pub const QUERY: u8 = 41;
    pub const MEMBER: u8 = 42;
    pub const RESERVED: u8 = 43;
    pub const FOOTPRINT: u8 = 59;
    pub const DEPLOYMENT: u8 = 60;
    /// Any other message. Its first byte is its type.
    pub const TAGGED: u8 = 255;
}

/// The group of a frame that concerns the whole node.
pub(crate) const NO_GROUP: GroupId = GroupId(u64::MAX);

impl Frame {
    /// Returns whether this frame applies to `next`, so that both must be in one datagram.
    pub(crate) fn qualifies(&self, next: &Frame) -> bool {
        matches!(
            (&self.body, &next.body),
            (FrameBody::Resources(ResourceMessage::Covers(_)), _)
                | (
                    FrameBody::Resources(ResourceMessage::Reserved(_)),
                    FrameBody::FromVoter(_)
                )
        )
    }

    /// Returns whether the source address of this frame's datagram is a cluster link of its sender. Reachability checks
    /// also use the service network.
    #[must_use]
    pub fn uses_cluster_link(&self) -> bool {
        !matches!(self.body, FrameBody::Reachability(_))
    }

    /// Returns the frame with which a voter announces the digests of its configuration, and its problems.
    #[must_use]
    pub fn voter_report(
        config: u64,
        settings: u64,
        reasons: Vec<Reason>,
        voter_change: Vec<u8>,
    ) -> Frame {
        let report = CandidateReport {
            config,
            settings,
            reasons,
            voter_change,
            ..Default::default()
        };
        Frame {
            group: NO_GROUP,
            body: FrameBody::Candidate(Box::new(report)),
        }
    }

    /// Returns the frame with a voter's latest disk test.
    #[must_use]
    pub fn disk_test(result: VoteEvidence) -> Frame {
        Frame {
            group: NO_GROUP,
            body: FrameBody::DiskTest(result),
        }
    }

    /// Returns the frame that measures the round trip to a voter.
    #[must_use]
    pub fn echo(sent: std::time::Duration) -> Frame {
        Frame {
            group: NO_GROUP,
            body: FrameBody::Echo(sent),
        }
    }

    /// Returns the frame that announces the sender's voter list.
    #[must_use]
    pub fn voters(digest: u64) -> Frame {
        Frame {
            group: NO_GROUP,
            body: FrameBody::Voters(digest),
        }
    }
}

/// A heartbeat over one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The index of the link on which it was sent.
    pub link: u8,
    pub sequence: u64,
    /// The sender is receiving the recipient's heartbeats on this link.
    pub hears_you: bool,
    /// The send time on the sender's clocks.
    pub sent: Timestamp,
    /// The timestamp of the latest heartbeat from the recipient, and the time since it arrived.
    pub echo: Option<(Timestamp, Duration)>,
    /// A digest of the sender's configuration file.
    pub config: u64,
}

/// Defines the byte that encodes each variant on the wire and on disk. The values must never change.
macro_rules! numbered {
    ($byte:ident, $read:ident, $type:ident, $what:literal, { $($name:ident = $number:literal),* $(,)? }) => {
        pub(crate) fn $byte(value: $type) -> u8 {
            match value {
                $($type::$name => $number,)*
            }
        }

        pub(crate) fn $read(byte: u8) -> Result<$type, Malformed> {
            match byte {
                $($number => Ok($type::$name),)*
                value => Err(Malformed::Unknown { what: $what, value }),
            }
        }
    };
}

numbered!(refusal_byte, refusal_of, Refusal, "refusal", {
    LeaseLive = 0,
    Parked = 1,
    Evicted = 2,
    Quarantine = 3,
    HigherBallot = 4,
    NotCandidate = 5,
    OtherVoters = 6, // Only sent to clients that announce their voter list.
});
// Also stored in registers.
numbered!(stage_byte, stage_of, JoinStage, "stage", { Fresh = 0, Ready = 1, Joined = 2, Returning = 3 });
numbered!(leave_byte, leave_of, Leave, "stage", { Soon = 0, Now = 1 });
numbered!(answer_byte, answer_of, SwitchoverReply, "answer", { Granted = 0, Busy = 1, NotHolder = 2, NotReady = 3 });

/// Decodes the plaintext of a datagram in either encoding. Its length bounds the number of frames.
///
/// Fails if any frame is malformed. No frame is returned then.
pub fn decode(bytes: &[u8]) -> Result<Vec<Frame>, Malformed> {
    match bytes.strip_prefix(&bulk::MARKER) {
        Some(entries) => bulk::decode(entries),
        None => fragments::decode(bytes),
    }
}

/// Encodes `body` into empty writers, and returns its [`kind`]. The `appendix` has optional fields.
pub(crate) fn write_body(w: &mut Writer, appendix: &mut Writer, body: &FrameBody) -> u8 {
    use ResourceMessage::{Covers, Member, Query, Reserved};

    let (kind, ()) = match body {
        FrameBody::ToVoter(it) => (kind::TAGGED, to_voter(w, it)),
        FrameBody::FromVoter(it) => (kind::TAGGED, from_voter(w, it)),
        FrameBody::Peer(it) => (kind::TAGGED, peer(w, appendix, it)),
        FrameBody::PeerVoter(it) => (kind::TAGGED, peer_voter(w, it)),
        FrameBody::Start(it) => (kind::TAGGED, start::write(w, it)),
        FrameBody::Leave(it) => (kind::TAGGED, w.0.extend([80, leave_byte(*it)])),
        FrameBody::Voters(digest) => (kind::VOTERS, w.u64(*digest)),
        FrameBody::Report(it) => (kind::REPORT, report::write(w, appendix, it)),
        FrameBody::Connections(it) => (kind::CONNECTIONS, connections::write(w, it)),
        FrameBody::Candidate(it) => (kind::CANDIDATE, candidate::write(w, it)),
        FrameBody::Reachability(it) => (kind::REACHABILITY, reachability::write(w, appendix, it)),
        FrameBody::DiskTest(it) => (kind::DISK_TEST, evidence::write_vote(w, *it)),
        FrameBody::Echo(sent) => (kind::ECHO, w.span(*sent)),
        FrameBody::Resources(Covers(digest)) => (kind::COVERS, w.u64(*digest)),
        FrameBody::Resources(Query(digest)) => (kind::QUERY, w.u64(*digest)),
        FrameBody::Resources(Member(id)) => (kind::MEMBER, w.u64(id.0)),
        FrameBody::Resources(Reserved(id)) => (kind::RESERVED, w.u64(id.0)),
        FrameBody::Footprint(bytes) => (kind::FOOTPRINT, w.0.extend(bytes)),
        FrameBody::Deployment(bytes) => (kind::DEPLOYMENT, w.0.extend(bytes)),
    };
    kind
}

/// Decodes what [`write_body`] encodes.
pub(crate) fn read_body(kind: u8, r: &mut Reader, appendix: &[u8]) -> Result<FrameBody, Malformed> {
    let unknown = |value| {
        Err(Malformed::Unknown {
            what: "message",
            value,
        })
    };

    Ok(match kind {
        kind::TAGGED => match r.u8()? {
            tag @ 1..=5 => FrameBody::ToVoter(read_to_voter(r, tag)?),
            tag @ 16..=21 => FrameBody::FromVoter(read_from_voter(r, tag)?),
            tag @ 32..=36 => FrameBody::Peer(read_peer(r, appendix, tag)?),
            48 => FrameBody::PeerVoter(VoterMessage::Recall {
                round: r.u64()?,
                boot: r.u64()?,
            }),
            49 => FrameBody::PeerVoter(read_recalled(r)?),
            64 => FrameBody::Start(StartMessage::Query),
            65 => FrameBody::Start(start::read_progress(r)?),
            80 => FrameBody::Leave(leave_of(r.u8()?)?),
            tag => return unknown(tag),
        },
        kind::VOTERS => FrameBody::Voters(r.u64()?),
        kind::REPORT => FrameBody::Report(Box::new(report::read(r, appendix)?)),
        kind::CONNECTIONS => FrameBody::Connections(connections::read(r)?),
        kind::CANDIDATE => FrameBody::Candidate(Box::new(candidate::read(r)?)),
        kind::REACHABILITY => FrameBody::Reachability(reachability::read(r, appendix)?),
        kind::DISK_TEST => FrameBody::DiskTest(evidence::read_vote(r)?),
        kind::ECHO => FrameBody::Echo(r.span()?),
        kind::COVERS => FrameBody::Resources(ResourceMessage::Covers(r.u64()?)),
        kind::QUERY => FrameBody::Resources(ResourceMessage::Query(r.u64()?)),
        kind::MEMBER => FrameBody::Resources(ResourceMessage::Member(ResourceId(r.u64()?))),
        kind::RESERVED => FrameBody::Resources(ResourceMessage::Reserved(ResourceId(r.u64()?))),
        kind::FOOTPRINT => FrameBody::Footprint(r.0.to_vec()),
        kind::DEPLOYMENT => FrameBody::Deployment(r.0.to_vec()),
        _ => return unknown(kind),
    })
}

fn to_voter(w: &mut Writer, message: &ToVoter) {
    match *message {
        ToVoter::Read => w.u8(1),
        ToVoter::Prepare {
            ballot,
            park,
            fenced,
        } => {
            w.u8(2);
            w.ballot(ballot);
            w.bool(park);
            w.option(fenced, |w, fenced| {
                w.u64(fenced.node.0);
                w.incarnation(fenced.incarnation);
            });
        }
        ToVoter::Accept { ballot, value } => {
            w.u8(3);
            w.ballot(ballot);
            w.value(value);
        }
        ToVoter::Renew {
            epoch,
            incarnation,
            round,
        } => {
            w.u8(4);
            w.u64(epoch.0);
            w.incarnation(incarnation);
            w.u64(round);
        }
        ToVoter::Release { epoch, incarnation } => {
            w.u8(5);
            w.u64(epoch.0);
            w.incarnation(incarnation);
        }
    }
}

fn read_to_voter(r: &mut Reader, tag: u8) -> Result<ToVoter, Malformed> {
    Ok(match tag {
        1 => ToVoter::Read,
        2 => ToVoter::Prepare {
            ballot: r.ballot()?,
            park: r.bool()?,
            fenced: r.option(Reader::fenced)?,
        },
        3 => ToVoter::Accept {
            ballot: r.ballot()?,
            value: r.value()?,
        },
        4 => ToVoter::Renew {
            epoch: r.epoch()?,
            incarnation: r.incarnation()?,
            round: r.u64()?,
        },
        _ => ToVoter::Release {
            epoch: r.epoch()?,
            incarnation: r.incarnation()?,
        },
    })
}

fn from_voter(w: &mut Writer, message: &FromVoter) {
    match *message {
        FromVoter::State {
            promised,
            accepted,
            live,
            peer_voter,
        } => {
            // The peer voter's boot ID is only sent in two-voter clusters.
            w.u8(if peer_voter.is_some() { 21 } else { 16 });
            w.ballot(promised);
            w.accepted(accepted);
            w.live(live);
            if let Some(boot) = peer_voter {
                w.u64(boot);
            }
        }
        FromVoter::Promise {
            ballot,
            accepted,
            credit,
        } => {
            w.u8(17);
            w.ballot(ballot);
            w.accepted(accepted);
            w.bool(credit);
        }
        FromVoter::Refused {
            ballot,
            promised,
            why,
            live,
        } => {
            w.u8(18);
            w.ballot(ballot);
            w.ballot(promised);
            w.u8(refusal_byte(why));
            w.live(live);
        }
        FromVoter::Accepted {
            ballot,
            lease,
            credit,
        } => {
            w.u8(19);
            w.ballot(ballot);
            w.span(lease);
            w.bool(credit);
        }
        FromVoter::Renewed {
            round,
            lease,
            granted,
            promised,
            credit,
        } => {
            w.u8(20);
            w.u64(round);
            w.span(lease);
            w.bool(granted);
            w.ballot(promised);
            w.bool(credit);
        }
    }
}

fn read_from_voter(r: &mut Reader, tag: u8) -> Result<FromVoter, Malformed> {
    Ok(match tag {
        16 => FromVoter::State {
            promised: r.ballot()?,
            accepted: r.accepted()?,
            live: r.live()?,
            peer_voter: None,
        },
        21 => {
            let (promised, accepted, live) = (r.ballot()?, r.accepted()?, r.live()?);
            FromVoter::State {
                promised,
                accepted,
                live,
                peer_voter: Some(r.u64()?),
            }
        }
        17 => FromVoter::Promise {
            ballot: r.ballot()?,
            accepted: r.accepted()?,
            credit: r.bool()?,
        },
        18 => FromVoter::Refused {
            ballot: r.ballot()?,
            promised: r.ballot()?,
            why: refusal_of(r.u8()?)?,
            live: r.live()?,
        },
        19 => FromVoter::Accepted {
            ballot: r.ballot()?,
            lease: r.span()?,
            credit: r.bool()?,
        },
        _ => FromVoter::Renewed {
            round: r.u64()?,
            lease: r.span()?,
            granted: r.bool()?,
            promised: r.ballot()?,
            credit: r.bool()?,
        },
    })
}

fn peer_voter(w: &mut Writer, message: &VoterMessage) {
    match *message {
        VoterMessage::Recall { round, boot } => {
            w.u8(48);
            w.u64(round);
            w.u64(boot);
        }
        VoterMessage::Recalled {
            round,
            stage,
            register,
            boot,
        } => {
            w.u8(49);
            w.u64(round);
            w.u8(stage_byte(stage));
            w.ballot(register.promised);
            w.accepted(register.accepted);
            w.u64(boot);
        }
    }
}

fn read_recalled(r: &mut Reader) -> Result<VoterMessage, Malformed> {
    let (round, stage) = (r.u64()?, stage_of(r.u8()?)?);
    let register = Register {
        promised: r.ballot()?,
        accepted: r.accepted()?,
    };
    Ok(VoterMessage::Recalled {
        round,
        stage,
        register,
        boot: r.u64()?,
    })
}

fn peer(w: &mut Writer, appendix: &mut Writer, message: &PeerMessage) {
    match *message {
        PeerMessage::Hello {
            ready,
            holding,
            yielding,
            pause,
            sent,
        } => {
            w.u8(32);
            w.option(ready, Writer::incarnation);
            w.option(holding, |w, epoch| w.u64(epoch.0));
            w.option(yielding, |w, node| w.u64(node.0));
            w.u64(pause.version);
            w.u8(u8::from(pause.on));
            w.u64(sent.boot);
            w.u64(sent.at);
            appendix.0.extend(pause.is_stopped.then_some(1));
        }
        PeerMessage::Ask { request, to } => {
            w.u8(33);
            w.u64(request);
            w.u64(to.0);
        }
        PeerMessage::Answer { request, verdict } => {
            w.u8(34);
            w.u64(request);
            w.u8(answer_byte(verdict));
        }
        PeerMessage::Handed { epoch, incarnation } => {
            w.u8(35);
            w.u64(epoch.0);
            w.incarnation(incarnation);
        }
        PeerMessage::Pin {
            pin,
            wish,
            effective,
        } => {
            w.u8(36);
            [pin.epoch.0, pin.version, pin.holder.0, wish]
                .into_iter()
                .for_each(|word| w.u64(word));
            w.bool(effective);
        }
    }
}

fn read_peer(r: &mut Reader, appendix: &[u8], tag: u8) -> Result<PeerMessage, Malformed> {
    Ok(match tag {
        32 => {
            let (ready, holding) = (r.option(Reader::incarnation)?, r.option(Reader::epoch)?);
            let yielding = r.option(Reader::node)?;
            let pause = Pause {
                version: r.u64()?,
                on: r.bool()?,
                is_stopped: appendix.first() == Some(&1),
            };
            PeerMessage::Hello {
                ready,
                holding,
                yielding,
                pause,
                sent: SendTime {
                    boot: r.u64()?,
                    at: r.u64()?,
                },
            }
        }
        33 => PeerMessage::Ask {
            request: r.u64()?,
            to: r.node()?,
        },
        34 => PeerMessage::Answer {
            request: r.u64()?,
            verdict: answer_of(r.u8()?)?,
        },
        36 => {
            let pin = Pin {
                epoch: r.epoch()?,
                version: r.u64()?,
                holder: r.node()?,
            };
            PeerMessage::Pin {
                pin,
                wish: r.u64()?,
                effective: r.bool()?,
            }
        }
        _ => PeerMessage::Handed {
            epoch: r.epoch()?,
            incarnation: r.incarnation()?,
        },
    })
}

/// Encodes a heartbeat.
#[must_use]
pub fn encode_beat(beat: &Heartbeat) -> Vec<u8> {
    let mut w = Writer(Vec::with_capacity(80));
    w.u8(beat.link);
    w.u64(beat.sequence);
    w.bool(beat.hears_you);
    w.stamp(beat.sent);
    w.option(beat.echo, |w, (stamp, held)| {
        w.stamp(stamp);
        w.span(held);
    });
    w.u64(beat.config);
    w.0
}

/// Decodes a heartbeat.
pub fn decode_beat(bytes: &[u8]) -> Result<Heartbeat, Malformed> {
    let mut r = Reader(bytes);
    let beat = Heartbeat {
        link: r.u8()?,
        sequence: r.u64()?,
        hears_you: r.bool()?,
        sent: r.stamp()?,
        echo: r.option(|r| Ok((r.stamp()?, r.span()?)))?,
        config: r.u64()?,
    };
    r.end()?;
    Ok(beat)
}

#[cfg(test)]
mod tests;
