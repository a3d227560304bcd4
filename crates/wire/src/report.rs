//! The group status that each lease client reports to all voters, so that `hotspare status` agrees on every node.
//!
//! Older releases ignore this message ([`crate::fragments`]).

use crate::fragments;
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::{GroupId, NodeId};
use std::time::Duration;

/// The reserved group ID of this message.
pub(crate) const MESSAGE_ID: GroupId = GroupId(u64::MAX - 1);
/// The maximum length of a text field in bytes.
const TEXT_MAX: usize = 200;

/// The state of a candidate in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The node is not eligible.
    #[default]
    Unready,
    Ready,
    Starting,
    Leads,
    Stopping,
    /// The node is primary, but part of the group is not running.
    Lacks,
}

impl Condition {
    const ALL: [Condition; 6] = [
        Condition::Unready,
        Condition::Ready,
        Condition::Starting,
        Condition::Leads,
        Condition::Stopping,
        Condition::Lacks,
    ];

    /// Returns the name used in JSON.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Condition::Unready => "unready",
            Condition::Ready => "ready",
            Condition::Starting => "starting",
            Condition::Leads => "leads",
            Condition::Stopping => "stopping",
            Condition::Lacks => "lacks",
        }
    }

    #[must_use]
    pub fn of(word: &str) -> Option<Condition> {
        Condition::ALL.into_iter().find(|condition| condition.word() == word)
    }
}

/// A service failure that systemd did not recover from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed {
    pub what: String,
    pub ago: Duration,
    /// The remaining back-off time, during which the node does not take over automatically.
    pub retry: Duration,
}

/// The latest takeover by the reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moved {
    pub from: NodeId,
    pub ago: Duration,
    /// An upper bound on the time without a primary.
    pub out: Duration,
}

/// The progress of a resync from the reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchingUp {
    pub node: NodeId,
    pub percent: u8,
    /// The estimated time remaining, or `None` if the resync has just started or is stalled.
    pub left: Option<Duration>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub condition: Condition,
    pub paused: bool,
    /// A bit for each reachable voter, in the order of the voter list.
    pub voters: u64,
    /// A human-readable description of the node's activity or of what blocks it.
    pub state: String,
    pub failed: Option<Failed>,
    pub moved: Option<Moved>,
    pub catching_up: Option<CatchingUp>,
}

pub(crate) fn write(w: &mut Writer, group: GroupId, report: &Report) {
    let mut body = Writer(Vec::new());
    body.u64(group.0);
    body.u8(match report.condition {
        Condition::Unready => 0,
        Condition::Ready => 1,
        Condition::Starting => 2,
        Condition::Leads => 3,
        Condition::Stopping => 4,
        Condition::Lacks => 5,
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
    fragments::write(w, MESSAGE_ID, &body.0);
    if let Some(copy) = report.catching_up {
        let mut more = Writer(Vec::new());
        more.u64(copy.node.0);
        more.u8(copy.percent);
        more.option(copy.left, Writer::span);
        fragments::write(w, MESSAGE_ID, &more.0);
    }
}

/// Decodes the message from the concatenated fragments of a datagram.
pub(crate) fn read(fragments: &[u8]) -> Result<(GroupId, Report), Malformed> {
    let mut r = Reader(fragments::read(fragments)?);
    let group = GroupId(r.u64()?);
    let condition = match r.u8()? {
        0 => Condition::Unready,
        1 => Condition::Ready,
        2 => Condition::Starting,
        3 => Condition::Leads,
        4 => Condition::Stopping,
        5 => Condition::Lacks,
        value => return Err(Malformed::Unknown { what: "condition", value }),
    };
    let (paused, voters, state) = (r.bool()?, r.u64()?, r.text()?);
    let failed = r.option(|r| Ok(Failed { what: r.text()?, ago: r.span()?, retry: r.span()? }))?;
    let moved = r.option(|r| Ok(Moved { from: r.node()?, ago: r.span()?, out: r.span()? }))?;
    r.end()?;
    let catching_up = fragments::next(fragments).map(catching_up).transpose()?;
    Ok((group, Report { condition, paused, voters, state, failed, moved, catching_up }))
}

fn catching_up(fragments: &[u8]) -> Result<CatchingUp, Malformed> {
    let mut r = Reader(fragments::read(fragments)?);
    Ok(CatchingUp { node: r.node()?, percent: r.u8()?, left: r.option(Reader::span)? })
}
