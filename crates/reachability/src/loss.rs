//! Finds the candidate whose port on a service network loses packets.
//!
//! When a check of the floating address fails intermittently, each candidate starts a *survey*: in every round it sends
//! a burst of probes to each reference. Only a burst that is answered in part counts as loss, because a reboot, a
//! partition or a stalled process affects whole bursts. Nodes are probed on their cluster port, because firewalls often
//! limit the rate of ICMP.

use crate::assess::{PRIMARY_ROUNDS, STANDBY_ROUNDS};
use crate::{Method, Monitor, Network, Role};
use hotspare_core::NodeId;
use hotspare_wire::reachability::PortQuality;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

/// Probes per reference and round.
pub const BURST: usize = 4;
/// Surveys in the whole cluster. More of them could overflow the sockets that also carry lease renewals.
pub const SURVEYS_MAX: usize = 16;
/// Rounds that a conclusion is based on.
const WINDOW: usize = 24;
/// Partly answered bursts in the window from which a path is lossy. That is a loss of about 16 % of round trips.
const LOSSY_BURSTS: usize = 12;
/// Partly answered bursts up to which a lossy path has recovered.
const RECOVERED_BURSTS: usize = 3;
/// Probes lost in the partly answered bursts of the last [`WARNING_WINDOW`] rounds from which loss is reported before
/// the path counts as lossy. Clients can already be failing by then, but a handover needs the evidence of more rounds.
const WARNING_PROBES: usize = 10;
const WARNING_WINDOW: usize = 10;
/// Rounds for which a survey continues without a sign of loss.
const QUIET_ROUNDS: u32 = 12;
/// A node hands over for loss at most once in this time, because loss from overload follows the service.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(3600);

/// Heavy packet loss between this node and every other host on a service network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortLoss {
    /// A floating address on that network.
    pub address: IpAddr,
    /// Whether another candidate has no loss there, so that the fault is this node's.
    pub only_here: bool,
}

/// The recent bursts to one reference.
#[derive(Default)]
struct Path {
    /// `None` for a gateway.
    node: Option<NodeId>,
    /// The number of replies in each round, the newest first. A late reply counts for a later round.
    replies: VecDeque<usize>,
}

impl Path {
    fn method(&self) -> Method {
        if self.node.is_some() {
            Method::Echo
        } else {
            Method::Icmp
        }
    }

    fn partial_bursts(&self) -> usize {
        self.replies
            .iter()
            .filter(|count| (1..BURST).contains(count))
            .count()
    }

    fn recently_lost_probes(&self) -> usize {
        let recent = self.replies.iter().copied().take(WARNING_WINDOW);
        recent
            .filter(|count| (1..BURST).contains(count))
            .map(|count| BURST - count)
            .sum()
    }

    fn answers(&self) -> bool {
        self.replies.iter().any(|count| *count > 0)
    }

    fn is_clean(&self) -> bool {
        self.replies.len() == WINDOW && self.replies.iter().sum::<usize>() + 1 >= WINDOW * BURST
    }
}

/// One candidate's measurement of loss on one network.
#[derive(Default)]
pub struct Survey {
    /// Zero while no probes are sent.
    rounds_left: u32,
    paths: BTreeMap<IpAddr, Path>,
    awaits_replies: bool,
    pub quality: PortQuality,
    /// Whether status reports the loss. This can precede [`PortQuality::Lossy`], and restricts no node.
    pub warns: bool,
    /// Consecutive rounds in which this node had heavy loss and another candidate had none.
    suspect_rounds: u32,
    only_here: bool,
}

impl Survey {
    /// Starts the survey or keeps it running.
    pub fn extend(&mut self) {
        self.rounds_left = QUIET_ROUNDS;
    }

    pub fn is_running(&self) -> bool {
        self.rounds_left > 0
    }

    /// Starts a round and returns where to send a burst.
    pub fn start_round(
        &mut self,
        references: &BTreeMap<IpAddr, Option<NodeId>>,
    ) -> impl Iterator<Item = (IpAddr, Method, Option<NodeId>)> {
        self.paths.retain(|ip, _| references.contains_key(ip));
        for (ip, node) in references {
            self.paths.entry(*ip).or_default().node = *node;
        }
        self.awaits_replies = true;
        self.paths
            .iter()
            .map(|(ip, path)| (*ip, path.method(), path.node))
    }

    pub fn cancel_round(&mut self) {
        self.awaits_replies = false;
    }

    /// Records the replies of the round in progress, if there is one.
    pub fn finish_round(&mut self, replies: &[(IpAddr, Method)]) {
        if !std::mem::take(&mut self.awaits_replies) {
            return;
        }
        self.rounds_left -= 1;
        for (ip, path) in &mut self.paths {
            let count = replies
                .iter()
                .filter(|reply| **reply == (*ip, path.method()))
                .count();
            path.replies.push_front(count);
            path.replies.truncate(WINDOW);
            if path.node.is_some() && (1..BURST).contains(&count) {
                self.rounds_left = QUIET_ROUNDS;
            }
        }
        let threshold = if self.quality == PortQuality::Lossy {
            RECOVERED_BURSTS + 1
        } else {
            LOSSY_BURSTS
        };
        self.quality = if self.partial_bursts() >= threshold {
            PortQuality::Lossy
        } else if self.paths.values().any(Path::is_clean) {
            PortQuality::Clean
        } else {
            PortQuality::Unknown
        };
        self.warns = self.quality == PortQuality::Lossy
            || self.best_path_loss(Path::recently_lost_probes) >= WARNING_PROBES
            || (self.warns && self.partial_bursts() > RECOVERED_BURSTS);
        if !self.is_running() {
            *self = Survey::default();
        }
    }

    fn partial_bursts(&self) -> usize {
        self.best_path_loss(Path::partial_bursts)
    }

    /// Returns the lowest `measure` of the paths that answer. A gateway alone is no evidence of loss.
    fn best_path_loss(&self, measure: fn(&Path) -> usize) -> usize {
        let answering = || self.paths.values().filter(|path| path.answers());
        let fewest = answering().map(measure).min();
        fewest
            .filter(|_| answering().any(|path| path.node.is_some()))
            .unwrap_or(0)
    }

    fn compare(&mut self, is_primary: bool, peer_is_clean: bool) {
        let suspect = peer_is_clean && self.partial_bursts() >= LOSSY_BURSTS;
        self.suspect_rounds = if suspect {
            self.suspect_rounds.saturating_add(1)
        } else {
            0
        };
        // A standby, such as a primary that has just handed over, stays restricted until its own port recovers.
        let persists =
            self.only_here && self.quality == PortQuality::Lossy && (peer_is_clean || !is_primary);
        self.only_here = persists
            || self.suspect_rounds
                >= if is_primary {
                    PRIMARY_ROUNDS
                } else {
                    STANDBY_ROUNDS
                };
    }
}

impl<N: Network> Monitor<N> {
    /// Returns this node's heavy loss on a service network, preferring one where the fault is its own.
    pub fn port_loss(&self) -> Option<PortLoss> {
        let lossy = self.targets.iter().filter_map(|target| {
            let survey = target.survey.as_ref().filter(|survey| survey.warns)?;
            Some(PortLoss {
                address: target.net.ip(),
                only_here: survey.only_here,
            })
        });
        lossy.min_by_key(|loss| !loss.only_here)
    }

    pub(crate) fn compare_ports(&mut self, now: Duration) {
        let is_primary = self.role != Role::Observer;
        let stays = is_primary
            && self
                .left_for_loss
                .is_some_and(|at| now < at + HANDOVER_INTERVAL);
        for target in &mut self.targets {
            let Some(survey) = target.survey.as_mut().filter(|survey| survey.is_running()) else {
                continue;
            };
            let peer_is_clean = target
                .results
                .values()
                .any(|(_, result)| result.port == PortQuality::Clean);
            survey.compare(is_primary, peer_is_clean && !stays);
        }
    }
}
