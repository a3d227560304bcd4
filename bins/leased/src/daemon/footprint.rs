//! Relays the messages and findings of hotspare-footprint.service. Neither reaches the lease state machine.

use super::{Daemon, Outgoing};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::{GroupId, NodeId};
use hotspare_local::ControlReply;
use hotspare_wire::footprint::MESSAGE_MAX;
use hotspare_wire::{Frame, FrameBody};
use std::time::Instant;

/// The number of messages that are kept for the monitor, or sent for one request.
const QUEUE_MAX: usize = 16;

impl Daemon {
    pub(super) fn on_footprint_message(&mut self, group: GroupId, from: NodeId, message: Vec<u8>) {
        let Some(run) = self.groups.get_mut(&group) else {
            return;
        };
        let queue = &mut run.eligibility.footprint.received;
        if queue.len() == QUEUE_MAX {
            queue.pop_front();
        }
        queue.push_back((self.config.node_name(from).into(), message));
    }

    pub(super) fn on_footprint_request(
        &mut self,
        name: &str,
        notices: Vec<String>,
        faults: Vec<String>,
        send: Vec<Vec<u8>>,
        out: &mut Outgoing,
    ) -> ControlReply {
        let group = GroupId::from_name(name);
        let Some(run) = self.groups.get_mut(&group) else {
            return ControlReply::Error {
                reason: format!("this node is not a candidate of group {name}"),
                denied: false,
            };
        };
        let messages = send
            .into_iter()
            .filter(|message| message.len() <= MESSAGE_MAX)
            .take(QUEUE_MAX);
        out.candidates.extend(messages.map(|message| Frame {
            group,
            body: FrameBody::Footprint(message),
        }));

        let faults = faults
            .into_iter()
            .map(|text| Reason::new(Cause::Footprint, text));
        let notices = notices
            .into_iter()
            .map(|text| Reason::new(Cause::Notice, text));
        run.eligibility.footprint.findings =
            Some((Instant::now(), faults.chain(notices).collect()));
        ControlReply::Footprint {
            received: run.eligibility.footprint.received.drain(..).collect(),
        }
    }
}
