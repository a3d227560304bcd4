//! Relays the messages and findings of hotspare-footprint.service. Neither reaches the lease state machine.

use hotspare_core::GroupId;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_ipc::ControlReply;
use hotspare_wire::footprint::MESSAGE_MAX;
use hotspare_wire::{Frame, FrameBody};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How long findings outlive a monitor that has stopped.
const NOTICE_LIFETIME: Duration = Duration::from_secs(60);

/// The number of messages that are kept for the monitor, or sent for one request.
const QUEUE_MAX: usize = 64;

/// The state of the relay for one group.
#[derive(Default)]
pub struct FootprintRelay {
    received: VecDeque<(String, Vec<u8>)>,
    findings: Option<(Instant, Vec<Reason>)>,
}

impl FootprintRelay {
    /// Keeps a peer's message for the monitor.
    pub fn receive(&mut self, from: &str, message: Vec<u8>) {
        if self.received.len() == QUEUE_MAX {
            self.received.pop_front();
        }
        self.received.push_back((from.into(), message));
    }

    /// Records the monitor's findings, and returns the messages that have arrived for it.
    pub fn exchange(
        &mut self,
        notices: Vec<String>,
        faults: Vec<String>,
        escape: Option<String>,
    ) -> ControlReply {
        let faults = faults
            .iter()
            .map(|text| Reason::new(Cause::Footprint, text));
        let notices = notices.iter().map(|text| Reason::new(Cause::Notice, text));
        let escape = escape.map(|text| Reason::new(Cause::Ungated, text));
        let all = escape.into_iter().chain(faults).chain(notices);
        self.findings = Some((Instant::now(), all.collect()));
        ControlReply::Footprint {
            received: self.received.drain(..).collect(),
        }
    }

    pub fn reasons(&self) -> impl Iterator<Item = Reason> {
        let current = self
            .findings
            .iter()
            .filter(|(at, _)| at.elapsed() < NOTICE_LIFETIME);
        current.flat_map(|(_, reasons)| reasons).cloned()
    }
}

/// Returns the frames that carry the monitor's messages to the other candidates.
pub fn frames(group: GroupId, messages: Vec<Vec<u8>>) -> impl Iterator<Item = Frame> {
    messages
        .into_iter()
        .filter(|message| message.len() <= MESSAGE_MAX)
        .take(QUEUE_MAX)
        .map(move |message| Frame {
            group,
            body: FrameBody::Footprint(message),
        })
}
