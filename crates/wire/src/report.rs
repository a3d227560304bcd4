//! The group status that each lease client reports to all voters, so that `hotspare status` agrees on every node.

use hotspare_core::NodeId;
use hotspare_core::bytes::{Malformed, Reader, Writer};
pub use hotspare_core::eligibility::CandidateCondition;
use std::time::Duration;

/// The maximum length of a text field in bytes.
const TEXT_MAX: usize = 200;

/// A service failure that systemd did not recover from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureReport {
    pub what: String,
    pub ago: Duration,
    /// The remaining back-off time, during which the node does not take over automatically.
    pub retry: Duration,
}

/// The latest takeover by the reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverReport {
    pub from: NodeId,
    pub ago: Duration,
    /// An upper bound on the time without a primary.
    pub out: Duration,
}

/// The progress of a resync from the reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResyncReport {
    pub node: NodeId,
    pub percent: u8,
    /// The estimated time remaining, or `None` if the resync has just started or is stalled.
    pub left: Option<Duration>,
}

/// A candidate's state in one group, which it sends to the voters for `hotspare status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupReport {
    pub condition: CandidateCondition,
    pub paused: bool,
    /// A bit for each reachable voter, in the order of the voter list.
    pub voters: u64,
    /// A human-readable description of the node's activity or of what blocks it.
    pub state: String,
    pub failed: Option<FailureReport>,
    pub moved: Option<TakeoverReport>,
    pub catching_up: Option<ResyncReport>,
}

pub(crate) fn write(body: &mut Writer, appendix: &mut Writer, report: &GroupReport) {
    body.u8(match report.condition {
        CandidateCondition::Unready => 0,
        CandidateCondition::Ready => 1,
        CandidateCondition::Starting => 2,
        CandidateCondition::Primary => 3,
        CandidateCondition::Stopping => 4,
        CandidateCondition::Incomplete => 5,
    });
    body.bool(report.paused);
    body.u64(report.voters);
    body.text(&report.state, TEXT_MAX);
    body.option(report.failed.as_ref(), |w, failed| {
        w.text(&failed.what, TEXT_MAX);
        w.span(failed.ago);
        w.span(failed.retry);
    });
    body.option(report.moved, |w, moved| {
        w.u64(moved.from.0);
        w.span(moved.ago);
        w.span(moved.out);
    });
    if let Some(copy) = report.catching_up {
        appendix.u64(copy.node.0);
        appendix.u8(copy.percent);
        appendix.option(copy.left, Writer::span);
    }
}

pub(crate) fn read(r: &mut Reader, appendix: &[u8]) -> Result<GroupReport, Malformed> {
    let condition = match r.u8()? {
        0 => CandidateCondition::Unready,
        1 => CandidateCondition::Ready,
        2 => CandidateCondition::Starting,
        3 => CandidateCondition::Primary,
        4 => CandidateCondition::Stopping,
        5 => CandidateCondition::Incomplete,
        value => {
            return Err(Malformed::Unknown {
                what: "condition",
                value,
            });
        }
    };
    let (paused, voters, state) = (r.bool()?, r.u64()?, r.text()?);
    let failed = r.option(|r| {
        Ok(FailureReport {
            what: r.text()?,
            ago: r.span()?,
            retry: r.span()?,
        })
    })?;
    let moved = r.option(|r| {
        Ok(TakeoverReport {
            from: r.node()?,
            ago: r.span()?,
            out: r.span()?,
        })
    })?;
    r.end()?;
    let catching_up = (!appendix.is_empty())
        .then(|| catching_up(Reader(appendix)))
        .transpose()?;
    Ok(GroupReport {
        condition,
        paused,
        voters,
        state,
        failed,
        moved,
        catching_up,
    })
}

fn catching_up(mut r: Reader) -> Result<ResyncReport, Malformed> {
    Ok(ResyncReport {
        node: r.node()?,
        percent: r.u8()?,
        left: r.option(Reader::span)?,
    })
}
