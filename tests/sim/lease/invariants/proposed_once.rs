//! H1: a value is not proposed under two ballots before it is chosen. Otherwise two minorities could be mistaken for a
//! majority. A refresh (H8) proposes a value that was already chosen.

use hotspare_core::{Ballot, LeaseRecord};
use std::collections::BTreeMap;

/// Under which ballot each value was proposed first.
#[derive(Debug, Default)]
pub struct Proposals(BTreeMap<(u64, u64, u64, u64), Ballot>);

impl Proposals {
    /// Notes that `value` is proposed under `ballot`; `chosen`: it was chosen before.
    pub fn note(&mut self, ballot: Ballot, value: LeaseRecord, chosen: bool) {
        let key = (
            value.epoch.0,
            value.holder.0,
            value.incarnation.boot,
            value.incarnation.nonce,
        );
        let first = *self.0.entry(key).or_insert(ballot);
        assert!(
            first == ballot || chosen,
            "proposed_once: {value:?} under {first:?}, and under {ballot:?}"
        );
    }
}
