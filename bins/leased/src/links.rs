//! Monitors the carrier of the interfaces that carry a group's addresses.

use crate::bus::{SystemdEvent, Watched};
use hotspare_address::Link;
use hotspare_core::GroupId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc::Sender;

/// Polling interval.
const LOOK: Duration = Duration::from_secs(1);
/// Consecutive polls without carrier that count as a failure. Reconfiguration and autonegotiation take a link down
/// briefly.
const LOOKS: usize = 4;

/// Reports the interfaces without carrier until the main loop exits.
pub async fn follow(item: Watched, changes: Sender<(GroupId, SystemdEvent)>) {
    let (mut looks, mut told) = (Looks::default(), BTreeSet::new());
    loop {
        let dark = item.interfaces.iter().filter(|name| Link::of(name).is_ok_and(|link| !link.carrier));
        let dark = looks.last(dark.cloned().collect());
        if dark != told {
            told.clone_from(&dark);
            if changes.send((item.group, SystemdEvent::Dark(dark))).await.is_err() {
                return;
            }
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// The results of the most recent polls.
#[derive(Default)]
struct Looks(Vec<BTreeSet<String>>);

impl Looks {
    /// Adds a result and returns the interfaces that were down in every recent poll.
    fn last(&mut self, found: BTreeSet<String>) -> BTreeSet<String> {
        self.0.push(found);
        if self.0.len() < LOOKS {
            return BTreeSet::new();
        }
        let lasting = self.0.iter().skip(1).fold(self.0[0].clone(), |lasting, found| &lasting & found);
        self.0.remove(0);
        lasting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_brief_carrier_loss() {
        let of = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        let mut looks = Looks::default();
        for found in [&["eth0", "eth1"][..], &["eth1"], &["eth0", "eth1"]] {
            assert_eq!(looks.last(of(found)), of(&[]));
        }
        assert_eq!(looks.last(of(&["eth0", "eth1"])), of(&["eth1"]));
        assert_eq!(looks.last(of(&["eth0"])), of(&["eth0"]).difference(&of(&["eth0"])).cloned().collect());
        assert_eq!(looks.last(of(&["eth0"])), of(&["eth0"]));
        assert_eq!(looks.last(of(&[])), of(&[]));
    }
}
