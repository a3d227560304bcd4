//! Decides which of an operator's overrides a node takes from the others, and when a lost node returns. It does no I/O.
//!
//! Only a command begins an override. The nodes spread it, and undo it in the steps that `force --back` and
//! `force --vote` take: one node at a time, and each only when all nodes have the previous step.

use crate::decision::Rule;
use hotspare_config::{AbandonedGeneration, Config, FenceKind, QuorumOverride};
use hotspare_daemon::identity::voter_list;
use hotspare_daemon::overrides::{edited, set_abandoned, set_forced};
use hotspare_daemon::voter_records::{record_of, with_record};
use hotspare_ipc::status::voter_changes::ChangeRecord;
use serde::{Deserialize, Serialize};

/// What a node tells those that have another configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Announcement {
    Quorum {
        forced: QuorumOverride,
        voters: ChangeRecord,
        /// The digest of the voter list that results.
        list: u64,
    },
    Data {
        group: String,
        decision: AbandonedGeneration,
    },
    /// The sender has never voted, so it has been installed anew.
    Blank,
}

/// What a node knows about itself.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub config: &'a Config,
    pub me: &'a String,
    /// Its voter has no state in any group.
    pub is_blank: bool,
    /// Its voter has copied the state of the others under this configuration.
    pub has_caught_up: bool,
    pub is_paused: bool,
    /// All nodes that are not lost are reachable, and have this configuration.
    pub is_unanimous: bool,
}

/// The next configuration of a node.
pub struct Step {
    pub text: String,
    pub what: String,
}

impl Situation<'_> {
    pub fn announcements(&self) -> Vec<Announcement> {
        let config = self.config;
        let quorum = config.forced.clone().map(|forced| Announcement::Quorum {
            forced,
            voters: record_of(config),
            list: voter_list(config).digest(),
        });
        let data = config.groups.iter().filter_map(|it| {
            Some(Announcement::Data {
                group: it.name.clone(),
                decision: it.abandoned()?.clone(),
            })
        });
        let blank = self.is_blank.then_some(Announcement::Blank);
        quorum.into_iter().chain(data).chain(blank).collect()
    }

    /// Returns what follows the active `text`, given the announcements that were `heard` and their senders.
    pub fn next(&self, text: &str, heard: &[(String, Announcement)]) -> Option<Step> {
        let is_trusted = |node| !self.config.is_lost(node) || !Rule::IgnoresLostNodes.applies();
        let mut trusted = heard.iter().filter(|(node, _)| is_trusted(node));
        let followed = trusted.find_map(|(node, announcement)| {
            Some(Step {
                text: self.follow(text, announcement)?,
                what: format!("taking over the record of an override from {node}"),
            })
        });
        followed.or_else(|| self.restore(text, heard))
    }

    fn follow(&self, text: &str, announcement: &Announcement) -> Option<String> {
        match announcement {
            Announcement::Quorum {
                forced,
                voters,
                list,
            } if self.accepts(forced) => {
                // A reinstalled node also lacks the history of the voters.
                let lacks_history = self.is_blank && voters.lines != self.config.voter_lines;
                let with_history = lacks_history.then(|| with_record(text, voters)).flatten();
                let text = with_history.as_deref().unwrap_or(text);
                let has_list = |it: &String| {
                    Config::parse("", it).is_ok_and(|it| voter_list(&it).digest() == *list)
                };
                edited(text, |it| set_forced(it, forced)).filter(has_list)
            }
            Announcement::Data { group, decision } => {
                let own = self.config.group(group).filter(|it| it.has_data())?;
                let is_later = own.abandoned().map(|it| it.count) < Some(decision.count);
                is_later.then(|| edited(text, |it| set_abandoned(it, group, decision)))?
            }
            _ => None,
        }
    }

    fn accepts(&self, forced: &QuorumOverride) -> bool {
        let own = self.config.forced.clone().unwrap_or_default();
        if forced.count <= own.count {
            // Two operators may have declared the same nodes lost, each with a reason of their own.
            let extends =
                forced.back.starts_with(&own.back) && forced.votes.starts_with(&own.votes);
            return (forced.count, &forced.lost) == (own.count, &own.lost)
                && extends
                && (forced.rank(), &forced.reason) > (own.rank(), &own.reason);
        }
        // A listed node discards its registers. One that is still lost would stop, and never hear that it may return.
        if forced.lost.contains(self.me) {
            return forced.back.contains(self.me);
        }

        // Any other voter could have registers from before it was lost in an override that no longer lists it.
        let has_no_state = self.is_blank || !self.config.runs_voter(self.me);
        if forced.without_vote().next().is_none() {
            return has_no_state;
        }
        // Only the operator can choose among several replicas, and a pause keeps this one from being promoted first.
        let has_rival = self.config.groups_of(self.me).any(|group| {
            let mut others = group.candidates.iter().filter(|it| *it != self.me);
            group.has_data() && others.any(|it| !forced.is_excluded(it, &forced.back))
        });
        (has_no_state || forced.count == own.count + 1)
            && (self.is_paused || !has_rival || !Rule::AwaitsChoice.applies())
    }

    /// Takes the next step in the return of a lost node, if that is up to this one.
    fn restore(&self, text: &str, heard: &[(String, Announcement)]) -> Option<Step> {
        let mut forced = self.config.forced.clone()?;
        if !self.is_unanimous && Rule::ReturnsInStep.applies() {
            return None;
        }

        let joining = forced.back.iter().find(|it| !forced.votes.contains(it));
        let what = if let Some(node) = joining {
            (node == self.me && self.has_caught_up).then_some(())?;
            forced.votes.push(self.me.clone());
            format!("{} has caught up with the voters, and votes again", self.me)
        } else {
            let is_ready = |(node, it): &&(String, Announcement)| {
                *it == Announcement::Blank && self.config.is_lost(node) && !self.is_fenced(node)
            };
            let (node, _) = heard
                .iter()
                .find(is_ready)
                .filter(|_| self.admits(&forced))?;
            forced.back.push(node.clone());
            format!("{node} has been reinstalled, and may rejoin")
        };
        let text = edited(text, |it| set_forced(it, &forced))?;
        Some(Step { text, what })
    }

    /// Returns whether this is the one survivor that admits the lost nodes. A standalone witness could not.
    fn admits(&self, forced: &QuorumOverride) -> bool {
        let survivors = self.config.voting_nodes();
        let survivors = survivors.filter(|it| !forced.lost.contains(it));
        let first = survivors.min_by_key(|it| (self.config.groups_of(it).next().is_none(), *it));
        first == Some(self.me)
    }

    /// Returns whether `node` has a fence device. That may still control the old machine, which only an operator knows.
    fn is_fenced(&self, node: &str) -> bool {
        let mut fences = self.config.node(node).into_iter().flat_map(|it| &it.fences);
        fences.any(|it| it.kind != FenceKind::Pill)
    }
}
