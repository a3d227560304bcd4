//! Decides when a node gives up its active configuration for the previous one, and when it returns. It does no I/O.
//!
//! Candidates with different configurations cannot stand in for each other. If one of them rejects a change, the others
//! therefore follow it back, and they follow it forward again once it has accepted the change after all.

use crate::decision::Rule;
use hotspare_ipc::activation::{Progress, Rejection};
use serde::{Deserialize, Serialize};

/// The longest reason that fits into a report, in bytes.
const REASON_MAX: usize = 200;

/// What a candidate tells the others about its configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stance {
    pub settings: u64,
    /// That configuration is in effect on it.
    pub is_settled: bool,
    /// The settings that it has rejected and another candidate has, and the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejects: Option<(u64, String)>,
}

impl Stance {
    /// Describes the node `me`, which has these `settings` and has `stored` its last rejection.
    pub fn new(me: &str, settings: u64, stored: Option<&Rejection>) -> Stance {
        let own = stored.filter(|it| it.node == me && it.settings != settings);
        let shorten = |it: &str| it[..it.floor_char_boundary(REASON_MAX)].into();
        Stance {
            settings,
            is_settled: false,
            rejects: own.map(|it| (it.settings, shorten(&it.reason))),
        }
    }
}

/// What a node knows. It identifies a configuration by the digest of its settings.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub me: String,
    pub active: u64,
    pub is_settled: bool,
    /// The configuration that the active one has replaced, until the change is committed.
    pub previous: Option<u64>,
    /// That change has added units or probes that no primary is known to have proven.
    pub has_untried: bool,
    /// Returning to that would move no data.
    pub is_reversible: bool,
    /// How the active configuration has broken a group here.
    pub breakage: Option<String>,
    pub stored: Option<Rejection>,
    /// The other candidates that are reachable.
    pub peers: Vec<(String, Option<Stance>)>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Activate the previous configuration, and store why.
    Undo(Rejection),
    /// Submit the file again, if it still has these settings.
    Resume(u64),
    /// Forget the previous configuration.
    Commit,
}

impl View {
    fn stances(&self) -> impl Iterator<Item = (&String, &Stance)> {
        self.peers
            .iter()
            .filter_map(|(node, stance)| Some((node, stance.as_ref()?)))
    }

    pub fn stance(&self) -> Stance {
        let is_news =
            |it: &&Rejection| self.stances().any(|(_, peer)| peer.settings == it.settings);
        Stance {
            is_settled: self.is_settled,
            ..Stance::new(&self.me, self.active, self.stored.as_ref().filter(is_news))
        }
    }

    /// Follows the progress of the node's `groups`. Returns what to publish, and what to do unless it has been `tried`.
    pub fn advance(
        &mut self,
        groups: Progress,
        tried: Option<&Action>,
    ) -> (Progress, Option<Action>) {
        let progress = if self.is_settled {
            Progress::InEffect
        } else {
            groups
        };
        let awaits_proof = self.has_untried && Rule::SettlesAfterProof.applies();
        self.is_settled = progress == Progress::InEffect && !awaits_proof;
        match self.decide().filter(|it| tried != Some(it)) {
            undo @ Some(Action::Undo(_)) => (Progress::Applying, undo),
            action => (progress, action),
        }
    }

    fn decide(&self) -> Option<Action> {
        if let Some(rejection) = self.rejection()
            && self.previous.is_some()
            && (self.is_reversible || !Rule::KeepsMovedData.applies())
        {
            return Some(Action::Undo(rejection));
        }

        let has_accepted = |it: &&Rejection| {
            let mut stances = self.stances();
            it.settings != self.active
                && stances.any(|(node, peer)| *node == it.node && peer.settings == it.settings)
        };
        if let Some(rejection) = self.stored.as_ref().filter(has_accepted)
            && Rule::FollowsAcceptance.applies()
        {
            return Some(Action::Resume(rejection.settings));
        }

        let agrees = |peer: &Stance| peer.settings == self.active && peer.is_settled;
        let is_agreed = self
            .peers
            .iter()
            .all(|(_, it)| it.as_ref().is_some_and(agrees));
        let is_done = self.is_settled && (is_agreed || !Rule::CommitsTogether.applies());
        self.previous.filter(|_| is_done).map(|_| Action::Commit)
    }

    /// Returns why the active configuration must go. Following a node helps only if that has the previous one.
    fn rejection(&self) -> Option<Rejection> {
        let of_peer = |(node, peer): (&String, &Stance)| {
            let (settings, reason) = peer.rejects.clone()?;
            let applies = settings == self.active && Some(peer.settings) == self.previous;
            (applies && Rule::FollowsRejection.applies()).then(|| (node.clone(), reason))
        };
        let own = self
            .breakage
            .clone()
            .map(|reason| (self.me.clone(), reason));
        let (node, reason) = own.or_else(|| self.stances().find_map(of_peer))?;
        Some(Rejection {
            settings: self.active,
            node,
            reason,
        })
    }
}
