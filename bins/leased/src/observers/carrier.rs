//! Monitors the carrier of the interfaces that carry a group's addresses.

use super::{Outcome, Watched};
use crate::events::GroupEvent;
use hotspare_address::Link;
use std::collections::BTreeSet;
use std::time::Duration;

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive polls without carrier that count as a failure. Reconfiguration and autonegotiation take a link down
/// briefly.
const DEBOUNCE_POLLS: usize = 4;

/// Reports the interfaces without carrier until the main loop exits.
pub async fn observe(groups: Vec<Watched>) -> Outcome {
    let interfaces = BTreeSet::from_iter(groups.iter().flat_map(|it| it.interfaces.clone()));
    let mut history = CarrierHistory::default();
    let mut reported = None;
    loop {
        let down = interfaces
            .iter()
            .filter(|name| Link::query(name).is_ok_and(|link| !link.carrier));
        let down = history.record(down.cloned().collect());
        if let Some(down) = down.filter(|it| reported.as_ref() != Some(it)) {
            for group in &groups {
                group
                    .report(GroupEvent::NoCarrier(&down & &group.interfaces))
                    .await?;
            }
            reported = Some(down);
        }
        super::next_poll(POLL_INTERVAL).await;
    }
}

/// The results of the most recent polls.
#[derive(Default)]
struct CarrierHistory(Vec<BTreeSet<String>>);

impl CarrierHistory {
    /// Adds a result and returns the interfaces that were down in every recent poll, once there are enough of those.
    fn record(&mut self, found: BTreeSet<String>) -> Option<BTreeSet<String>> {
        self.0.push(found);
        if self.0.len() < DEBOUNCE_POLLS {
            return None;
        }
        let lasting = self
            .0
            .iter()
            .skip(1)
            .fold(self.0[0].clone(), |lasting, found| &lasting & found);
        self.0.remove(0);
        Some(lasting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_brief_carrier_loss() {
        let of = |names: &[&str]| {
            names
                .iter()
                .map(|name| (*name).to_owned())
                .collect::<BTreeSet<_>>()
        };
        let mut history = CarrierHistory::default();
        for found in [&["eth0", "eth1"][..], &["eth1"], &["eth0", "eth1"]] {
            assert_eq!(history.record(of(found)), None);
        }
        for (found, lasting) in [
            (&["eth0", "eth1"][..], &["eth1"][..]),
            (&["eth0"], &[]),
            (&["eth0"], &["eth0"]),
            (&[], &[]),
        ] {
            assert_eq!(history.record(of(found)), Some(of(lasting)));
        }
    }
}
