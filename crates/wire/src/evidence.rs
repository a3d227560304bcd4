//! The encoding of the evidence for a takeover. Values of later releases decode as untested.

use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::takeover::{Evidence, FenceEvidence, VoteEvidence};

/// The number of voters that fit into a candidate report. Any others count as unreachable.
const VOTERS_MAX: usize = 14;

pub(crate) fn write_vote(w: &mut Writer, vote: VoteEvidence) {
    let (kind, value) = match vote {
        VoteEvidence::Untested => (0, 0),
        VoteEvidence::Written { ms } => (1, ms),
        VoteEvidence::WriteFailed { errno } => (2, errno),
        VoteEvidence::Unreachable => (3, 0),
        VoteEvidence::Assumed => (4, 0),
        VoteEvidence::Stalled => (5, 0),
        VoteEvidence::Refuses => (6, 0),
        VoteEvidence::Distant { ms } => (7, ms),
        VoteEvidence::NotRenewing { refuses } => (8, u32::from(refuses)),
    };
    w.u8(kind);
    w.0.extend(value.to_be_bytes());
}

pub(crate) fn read_vote(r: &mut Reader) -> Result<VoteEvidence, Malformed> {
    Ok(match (r.u8()?, u32::from_be_bytes(r.take()?)) {
        (1, ms) => VoteEvidence::Written { ms },
        (2, errno) => VoteEvidence::WriteFailed { errno },
        (3, _) => VoteEvidence::Unreachable,
        (4, _) => VoteEvidence::Assumed,
        (5, _) => VoteEvidence::Stalled,
        (6, _) => VoteEvidence::Refuses,
        (7, ms) => VoteEvidence::Distant { ms },
        (8, refuses) => VoteEvidence::NotRenewing {
            refuses: refuses != 0,
        },
        _ => VoteEvidence::Untested,
    })
}

pub(crate) fn write(w: &mut Writer, evidence: &Evidence) {
    w.u8(match evidence.fence {
        None => 0,
        Some(FenceEvidence::Passed) => 1,
        Some(FenceEvidence::Failed) => 2,
        Some(FenceEvidence::Untested) => 3,
        Some(FenceEvidence::NoProof) => 4,
        Some(FenceEvidence::Inactive) => 5,
    });
    let votes = evidence.votes.iter().take(VOTERS_MAX);
    w.u8(u8::try_from(votes.len()).expect("bounded"));
    for (voter, vote) in votes {
        w.u64(voter.0);
        write_vote(w, *vote);
    }
}

pub(crate) fn read(r: &mut Reader) -> Result<Evidence, Malformed> {
    let fence = match r.u8()? {
        0 => None,
        1 => Some(FenceEvidence::Passed),
        2 => Some(FenceEvidence::Failed),
        4 => Some(FenceEvidence::NoProof),
        5 => Some(FenceEvidence::Inactive),
        _ => Some(FenceEvidence::Untested),
    };
    let votes = (0..r.u8()?).map(|_| Ok((r.node()?, read_vote(r)?)));
    Ok(Evidence {
        votes: votes.collect::<Result<_, Malformed>>()?,
        fence,
    })
}
