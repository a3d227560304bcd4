//! The messages and findings that a group keeps for hotspare-footprint.service.

use hotspare_core::eligibility::Reason;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How long findings outlive a monitor that has stopped.
const NOTICE_LIFETIME: Duration = Duration::from_secs(60);

/// The state of the relay for one group.
#[derive(Default)]
pub struct FootprintRelay {
    pub received: VecDeque<(String, Vec<u8>)>,
    pub findings: Option<(Instant, Vec<Reason>)>,
}

impl FootprintRelay {
    pub fn reasons(&self) -> impl Iterator<Item = Reason> {
        let current = self
            .findings
            .iter()
            .filter(|(at, _)| at.elapsed() < NOTICE_LIFETIME);
        current.flat_map(|(_, reasons)| reasons).cloned()
    }
}
