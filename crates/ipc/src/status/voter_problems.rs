//! The problems that voters report about themselves. They are only displayed, and never affect a vote.

use hotspare_core::eligibility::Reason;
use hotspare_core::{NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A voter repeats its report twice in this time.
pub(super) const LIFETIME: Duration = Duration::from_secs(10);

/// The latest report of each voter. A reason that restricts tells why it does not vote.
#[derive(Default)]
pub struct VoterProblems(BTreeMap<NodeId, (Timestamp, Vec<Reason>)>);

impl VoterProblems {
    pub fn record(&mut self, voter: NodeId, now: Timestamp, reasons: Vec<Reason>) {
        self.0.insert(voter, (now, reasons));
    }

    /// Returns the recent problems by the voter's name.
    pub fn current<'a>(
        &self,
        now: Timestamp,
        name: impl Fn(NodeId) -> &'a str,
    ) -> BTreeMap<String, Vec<Reason>> {
        let recent = self
            .0
            .iter()
            .filter(|(_, (at, reasons))| !reasons.is_empty() && now.longest_since(*at) < LIFETIME);
        recent
            .map(|(voter, (_, reasons))| (name(*voter).to_owned(), reasons.clone()))
            .collect()
    }
}
