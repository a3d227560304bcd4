//! Delays a planned handover until the volumes have flushed their cached writes. The services keep running meanwhile, so
//! a flush that stalls aborts the handover without an outage.

use super::handover::PendingStop;
use super::{Command, Lease, Phase, RequestOutcome, StopReason};
use crate::id::{Epoch, NodeId};
use crate::message::{PeerMessage, SwitchoverReply};
use crate::time::Timestamp;
use std::time::Duration;

/// How long failback and placement wait after an aborted handover.
const AUTOMATIC_RETRY_DELAY: Duration = Duration::from_secs(300);

/// Tracks the volume flush that precedes a planned stop.
#[derive(Clone, Debug, Default)]
pub(super) struct FlushState {
    /// Whether a volume is served through a block device.
    pub required: bool,
    /// The stop that waits for the flush, and the epoch in which it was requested.
    waiting: Option<(Epoch, PendingStop)>,
    retry_at: Timestamp,
    /// The peer's request that was aborted last. It is resent if the answer is lost.
    pub aborted: Option<(NodeId, u64)>,
}

impl Lease {
    /// Returns whether a handover waits for [`super::Input::Flushed`].
    #[must_use]
    pub fn is_flushing(&self) -> bool {
        self.deferred_stop().is_some()
    }

    /// Returns the stop that waits for a flush, unless a failure has overtaken it.
    pub(super) fn deferred_stop(&self) -> Option<&PendingStop> {
        let (Phase::Held(held), Some((epoch, stop))) = (&self.phase, &self.flush.waiting) else {
            return None;
        };
        (held.ending.is_none() && held.lease_term.value.epoch == *epoch).then_some(stop)
    }

    /// Begins a stop that is not urgent, after a flush if one is required.
    pub(super) fn begin_planned_stop(&mut self, stop: PendingStop) {
        let Phase::Held(held) = &self.phase else {
            return;
        };
        if !self.flush.required {
            return self.begin_ending(stop);
        }
        if !self.is_flushing()
            && (matches!(stop.why, StopReason::Asked { .. })
                || self.now.any_past(self.flush.retry_at))
        {
            self.flush.waiting = Some((held.lease_term.value.epoch, stop));
            self.next_hello = self.now;
        }
    }

    /// Stops the role if the flush succeeded and the successor is still eligible. Otherwise this node stays primary.
    pub(super) fn on_flushed(&mut self, success: bool) {
        let Some(stop) = self.deferred_stop().cloned() else {
            return;
        };
        let successor = stop
            .successor
            .and_then(|(node, _)| Some((node, self.ready_peer(node)?)));
        let paused = self.pause.on && !matches!(stop.why, StopReason::Asked { .. });
        self.flush.waiting = None;
        if success && successor.is_some() && !paused {
            return self.begin_ending(PendingStop { successor, ..stop });
        }
        self.flush.retry_at = self.now.plus(AUTOMATIC_RETRY_DELAY);
        self.flush.aborted = stop.asked_by;
        self.next_hello = self.now;
        let (answer, verdict) = match stop.successor {
            Some((node, _)) if success => {
                (SwitchoverReply::NotReady, RequestOutcome::NotReady(node))
            }
            _ => (
                SwitchoverReply::Busy,
                RequestOutcome::FlushFailed(self.config.me),
            ),
        };
        if let Some((to, request)) = stop.asked_by {
            self.out.push(Command::ToPeer {
                to,
                message: PeerMessage::Answer {
                    request,
                    verdict: answer,
                },
            });
        }
        self.refuse_request(verdict);
    }
}
