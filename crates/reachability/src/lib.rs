//! Checks from the other nodes that a group's addresses are reachable.
//!
//! Every node runs one [`Monitor`] per group: a candidate in its lease client, any other voter in its arbiter. A node
//! with an address of its own on the service network is an *observer*. It checks the floating address in every round
//! and shares the result.
//!
//! A failed check does not show which end is at fault. While one fails, the candidates therefore also check
//! *references*: the other nodes and the gateways on that network. A candidate that reaches none of them, while another
//! node still has the network, is *isolated*. The lease client treats that like a failed uplink check, so an isolated
//! primary hands over. The same applies to a candidate that alone has heavy packet loss (see `loss`).
//! No safety rule depends on any of this.
//!
//! All times are durations on the boot clock.

mod assess;
mod check;
mod loss;
mod network;
#[cfg(test)]
mod tests;

pub use loss::PortLoss;
pub use network::{HostNetwork, Method, Network};

use check::Check;
use hotspare_config::{Address, Config, Group};
use hotspare_core::{GroupId, NodeId};
use hotspare_wire::reachability::{CheckResult, Message, Observation, PortQuality, RESULTS_MAX};
use hotspare_wire::{Endpoint, Frame, FrameBody, encode};
use ipnetwork::IpNetwork;
use loss::{BURST, SURVEYS_MAX, Survey};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Time between two rounds. It is multiplied by up to four in clusters with many groups and addresses.
const INTERVAL: Duration = Duration::from_millis(500);
const ITEMS_PER_INTERVAL: usize = 32;
/// Rounds after which an observation expires. Observations are repeated at least every other round.
const EXPIRY_ROUNDS: u64 = 5;
/// Consecutive failures after which an address is unreachable from an observer.
const FAILURES_MAX: u8 = 4;
/// How long a node stays isolated while there is no primary to check against.
const ISOLATION_EXPIRY: Duration = Duration::from_secs(30);

/// This node's part in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Any node that is not the running primary.
    Observer,
    /// The primary, with all units running.
    Serving,
    /// The primary, with a unit that is not running.
    Incomplete,
}

/// A message for the monitor of the same group on another node.
pub struct Envelope {
    pub to: NodeId,
    /// The IP address to send to, or `None` for the node's cluster links.
    pub via: Option<IpAddr>,
    pub message: Message,
}

impl Envelope {
    /// Adds a message for the cluster links to `batches`. Any other is encrypted and returned with its destination, if
    /// there is a session with the recipient.
    pub fn dispatch(
        self,
        now: Duration,
        group: GroupId,
        endpoint: &mut Endpoint,
        routes: &BTreeMap<NodeId, Vec<SocketAddr>>,
        batches: &mut BTreeMap<NodeId, Vec<Frame>>,
    ) -> Option<(Vec<u8>, Vec<SocketAddr>)> {
        let body = FrameBody::Reachability(self.message);
        let frame = Frame { group, body };
        let Some(ip) = self.via else {
            batches.entry(self.to).or_default().push(frame);
            return None;
        };

        let port = routes.get(&self.to)?.first()?.port();
        let datagram = endpoint.send_one_way(now, self.to, &encode(&[frame]))?;
        Some((datagram, vec![SocketAddr::new(ip, port)]))
    }
}

/// The state of one floating address.
struct Target {
    /// The floating address with the prefix length of its network.
    net: IpNetwork,
    source: Option<IpAddr>,
    check: Check,
    /// The peers' own addresses on this network. Other nodes would not answer an echo request.
    neighbours: BTreeMap<NodeId, IpAddr>,
    references: BTreeMap<IpAddr, Check>,
    /// The latest result of every node, including this one, and the round in which it arrived.
    results: BTreeMap<NodeId, (u64, CheckResult)>,
    /// When any node last reached the address.
    reached_at: Option<Duration>,
    /// Consecutive rounds in which this node appeared to be isolated from this network.
    suspect_rounds: u32,
    isolated: bool,
    /// Present on a candidate, for the group's first address on each network.
    survey: Option<Survey>,
}

/// Observes the addresses of one group and combines the observations of all nodes.
pub struct Monitor<N = HostNetwork> {
    network: N,
    me: NodeId,
    candidates: BTreeSet<NodeId>,
    /// The nodes that this one exchanges observations with.
    peers: BTreeSet<NodeId>,
    targets: Vec<Target>,
    interval: Duration,
    round: u64,
    next_round: Duration,
    /// The pair of intervals on the clock in which the observation was last repeated.
    repeated: u128,
    role: Role,
    /// The running primary, and the round in which it last confirmed that.
    primary: Option<(NodeId, u64)>,
    primary_serving: bool,
    isolated_peers: BTreeSet<NodeId>,
    echo_replies: Vec<IpAddr>,
    /// When a primary last reported that all of its units run.
    serving_at: Option<Duration>,
    /// Since when the primary's own probes or checks may have been failing.
    unhealthy_since: Option<Duration>,
    last_served: Option<(NodeId, Duration)>,
    /// When this node last gave up the primary role while it alone had heavy loss.
    left_for_loss: Option<Duration>,
    outbox: Vec<Envelope>,
}

impl<N: Network> Monitor<N> {
    /// Creates the monitor of `group` on node `me`.
    pub fn new(config: &Config, group: &Group, me: NodeId, network: N) -> Self {
        let candidates: BTreeSet<NodeId> = group
            .candidates
            .iter()
            .map(|name| NodeId::from_name(name))
            .collect();
        let voters = config
            .voting_nodes()
            .map(|name| NodeId::from_name(name))
            .filter(|_| candidates.contains(&me));
        let peers: BTreeSet<NodeId> = voters
            .chain(candidates.iter().copied())
            .filter(|node| *node != me)
            .collect();
        let surveyed = if candidates.contains(&me) {
            surveyed_addresses(config)
        } else {
            Vec::new()
        };

        let target = |net: IpNetwork| {
            let others = config.nodes.iter().filter(|node| peers.contains(&node.id));
            let neighbours = others.filter_map(|node| {
                Some((node.id, node.link_addresses().find(|ip| net.contains(*ip))?))
            });
            Target {
                net,
                source: None,
                check: Check::default(),
                neighbours: neighbours.collect(),
                references: BTreeMap::new(),
                results: BTreeMap::new(),
                reached_at: None,
                suspect_rounds: 0,
                isolated: false,
                survey: surveyed.contains(&net.ip()).then(Survey::default),
            }
        };

        let services = config.groups.iter().filter(|group| !group.is_lock());
        let items: usize = services.map(|group| 1 + group.addresses.len()).sum();

        Monitor {
            network,
            me,
            candidates,
            targets: group
                .addresses
                .iter()
                .filter_map(service_network)
                .map(target)
                .collect(),
            peers,
            interval: INTERVAL * items.div_ceil(ITEMS_PER_INTERVAL).clamp(1, 4) as u32,
            round: 0,
            next_round: Duration::ZERO,
            repeated: u128::MAX,
            role: Role::Observer,
            primary: None,
            primary_serving: false,
            isolated_peers: BTreeSet::new(),
            echo_replies: Vec::new(),
            serving_at: None,
            unhealthy_since: None,
            last_served: None,
            left_for_loss: None,
            outbox: Vec::new(),
        }
    }

    /// Returns the time of the next round in nanoseconds. Without a primary there is nothing to check.
    pub fn wake_at(&self) -> Option<u64> {
        self.primary
            .map(|_| hotspare_core::time::nanos(self.next_round))
    }

    /// Returns the messages to send.
    pub fn take_messages(&mut self) -> Vec<Envelope> {
        std::mem::take(&mut self.outbox)
    }

    /// Updates this node's role. A change is announced at once, because it may be the start of an outage.
    pub fn set_role(&mut self, now: Duration, role: Role) {
        if std::mem::replace(&mut self.role, role) != role {
            if role == Role::Observer && self.port_loss().is_some_and(|loss| loss.only_here) {
                self.left_for_loss = Some(now);
            }
            self.track_primary(now, self.me, role != Role::Observer, role == Role::Serving);
            self.broadcast(now, true);
        }
    }

    /// Reports whether a local probe or check of the primary has failed, and how long that can take to detect.
    pub fn set_unhealthy(&mut self, now: Duration, detection_time: Option<Duration>) {
        if self.role != Role::Observer {
            self.unhealthy_since =
                detection_time.map(|time| self.unhealthy_since.unwrap_or(now.saturating_sub(time)));
        }
    }

    /// Handles a message from another node.
    pub fn receive(&mut self, now: Duration, from: NodeId, message: Message) {
        let is_relevant = |ip| self.targets.iter().any(|target| target.net.contains(ip));
        match message {
            _ if !self.peers.contains(&from) => {}
            Message::Observation(observation) => self.on_observation(now, from, observation),
            Message::EchoRequest { target, reply_to } if is_relevant(reply_to) => {
                self.outbox.push(Envelope {
                    to: from,
                    via: Some(reply_to),
                    message: Message::EchoReply { target },
                });
            }
            Message::EchoReply { target } if self.primary.is_some() => {
                self.echo_replies.push(target);
            }
            Message::EchoRequest { .. } | Message::EchoReply { .. } => {}
        }
    }

    /// Runs a round if one is due.
    pub fn tick(&mut self, now: Duration) {
        if self.primary.is_none() && now >= self.next_round + ISOLATION_EXPIRY {
            for target in &mut self.targets {
                target.isolated = false;
                if let Some(survey) = &mut target.survey {
                    *survey = Survey::default();
                }
            }
        }
        let Some((primary, confirmed)) = self.primary.filter(|_| now >= self.next_round) else {
            return;
        };
        // Rounds are aligned to the clock, so that all groups share one wake-up. Replies get at least half an interval.
        let next = now + self.interval * 3 / 2;
        self.next_round =
            next - Duration::from_nanos((next.as_nanos() % self.interval.as_nanos()) as u64);
        self.round += 1;
        let changed = self.finish_checks(now);
        if primary == self.me {
            self.track_primary(now, primary, true, self.role == Role::Serving);
        }
        self.update_isolation();
        self.compare_ports(now);
        self.update_last_served();
        if primary != self.me && self.round - confirmed > EXPIRY_ROUNDS {
            self.change_primary(None);
            return;
        }
        self.start_checks(now, primary);
        let is_observer = self.targets.iter().any(|target| target.source.is_some());
        // Repeats fall on whole seconds, where they share datagrams with the reports.
        let pair = now.as_millis() / (2 * self.interval).as_millis();
        let to_all = std::mem::replace(&mut self.repeated, pair) != pair || changed;
        if primary == self.me || changed || (is_observer && to_all) {
            self.broadcast(now, to_all);
        }
    }

    fn primary(&self) -> Option<NodeId> {
        self.primary.map(|(node, _)| node)
    }

    fn on_observation(&mut self, now: Duration, from: NodeId, observation: Observation) {
        if self.role == Role::Observer && self.candidates.contains(&from) {
            if self.primary() == Some(from) {
                self.unhealthy_since = observation.failing_for.map(|time| now.saturating_sub(time));
            }
            self.track_primary(
                now,
                from,
                observation.primary == Some(from),
                observation.serving,
            );
        }
        if observation.primary != self.primary() {
            return;
        }
        if observation.isolated {
            self.isolated_peers.insert(from);
        } else {
            self.isolated_peers.remove(&from);
        }
        for result in observation.results {
            if let Some(target) = self
                .targets
                .iter_mut()
                .find(|target| target.net.ip() == result.address)
            {
                target.neighbours.extend(
                    result
                        .source
                        .filter(|ip| target.net.contains(*ip))
                        .map(|ip| (from, ip)),
                );
                target.record(now, self.round, from, result);
            }
        }
    }

    /// Processes what `node` reports about its own role.
    fn track_primary(&mut self, now: Duration, node: NodeId, is_primary: bool, serving: bool) {
        if self.primary() != Some(node) {
            if !is_primary {
                return;
            }
            self.change_primary(Some(node));
            self.unhealthy_since = None;
        }
        // The end of service is announced at once, unless the primary was stalled or cut off in the meantime.
        let was_serving = std::mem::replace(&mut self.primary_serving, serving);
        if serving
            || (was_serving
                && self
                    .serving_at
                    .is_some_and(|at| now <= at + self.interval * 3 / 2))
        {
            self.serving_at = Some(now);
        }
        self.primary = Some((node, self.round));
        self.update_last_served();
        if !is_primary {
            self.change_primary(None);
        }
    }

    /// Discards all results, because they describe the previous primary.
    fn change_primary(&mut self, primary: Option<NodeId>) {
        self.primary = primary.map(|node| (node, self.round));
        self.primary_serving = false;
        self.network.finish();
        self.echo_replies.clear();
        self.isolated_peers.clear();
        for target in &mut self.targets {
            target.check.restart();
            target.references.clear();
            target.results.clear();
            target.suspect_rounds = 0;
            target.survey.iter_mut().for_each(Survey::cancel_round);
        }
    }

    /// Collects the replies of the last round, and returns whether this node's results changed.
    fn finish_checks(&mut self, now: Duration) -> bool {
        let mut replies = self.network.finish();
        replies.extend(
            std::mem::take(&mut self.echo_replies)
                .into_iter()
                .map(|ip| (ip, Method::Echo)),
        );
        let best = |ip: IpAddr| {
            replies
                .iter()
                .filter(|(from, _)| *from == ip)
                .map(|(_, method)| *method)
                .min()
        };

        let mut changed = false;
        for target in &mut self.targets {
            let address = target.net.ip();
            target.check.finish(best(address));
            target
                .references
                .iter_mut()
                .for_each(|(ip, check)| check.finish(best(*ip)));
            target
                .survey
                .iter_mut()
                .for_each(|survey| survey.finish_round(&replies));
            let source = (self.role == Role::Observer)
                .then(|| self.network.source_for(address))
                .flatten();
            target.source = source.filter(|ip| *ip != address && target.net.contains(*ip));
            if target.source.is_none() {
                target.check.restart();
            }
            target
                .results
                .retain(|_, (round, _)| self.round - *round <= EXPIRY_ROUNDS);
            let result = target.own_result(now);
            let key = |result: &CheckResult| {
                (result.source, result.failures, result.attached, result.port)
            };
            changed |= target
                .results
                .get(&self.me)
                .is_none_or(|(_, previous)| key(previous) != key(&result));
            target.record(now, self.round, self.me, result);
        }
        changed
    }

    fn start_checks(&mut self, now: Duration, primary: NodeId) {
        let mut checks = BTreeSet::new();
        let mut bursts = BTreeSet::new();
        let mut gateways = None;

        for target in &mut self.targets {
            if target.source.is_some() {
                checks.extend(
                    target
                        .check
                        .start(now)
                        .into_iter()
                        .map(|method| (target.net.ip(), method, Some(primary))),
                );
            }
            let in_doubt = target
                .observers()
                .any(|(node, result)| result.failures > 0 && [node, primary].contains(&self.me));
            let mut references = BTreeMap::new();
            let survey = target.survey.as_mut().filter(|survey| survey.is_running());
            if (in_doubt || survey.is_some()) && self.candidates.contains(&self.me) {
                let gateways = gateways.get_or_insert_with(|| self.network.gateways());
                references.extend(
                    gateways
                        .iter()
                        .filter(|ip| target.net.contains(**ip))
                        .map(|ip| (*ip, None)),
                );
                references.extend(
                    target
                        .neighbours
                        .iter()
                        .map(|(node, ip)| (*ip, Some(*node))),
                );
                // A local address would always reply. A gateway may be one of the cluster's floating addresses.
                references.retain(|ip, _| self.network.source_for(*ip) != Some(*ip));
            }
            if let Some(survey) = survey {
                let mut references = references.clone();
                if primary != self.me && !target.neighbours.contains_key(&primary) {
                    references.insert(target.net.ip(), Some(primary));
                }
                bursts.extend(survey.start_round(&references));
            }
            if !in_doubt {
                references.clear();
            }
            target
                .references
                .retain(|ip, _| references.contains_key(ip));
            for (ip, node) in references {
                let methods = target.references.entry(ip).or_default().start(now);
                checks.extend(methods.into_iter().map(|method| (ip, method, node)));
            }
        }

        let probes = bursts.iter().flat_map(|probe| [probe; BURST]);
        for &(target, method, node) in checks.difference(&bursts).chain(probes) {
            if method != Method::Echo {
                self.network.start(target, method);
            } else if let Some((to, reply_to)) = node.zip(self.network.source_for(target)) {
                self.outbox.push(Envelope {
                    to,
                    via: Some(target),
                    message: Message::EchoRequest { target, reply_to },
                });
            }
        }
    }

    /// Sends this node's observation to the candidates, which time outages by it, or to all peers.
    fn broadcast(&mut self, now: Duration, to_all: bool) {
        let results: Vec<CheckResult> = self
            .targets
            .iter()
            .map(|target| target.own_result(now))
            .collect();
        let (primary, serving, isolated) = (
            self.primary(),
            self.role == Role::Serving,
            self.is_isolated(),
        );
        let failing_for = self.unhealthy_since.map(|since| now.saturating_sub(since));
        for chunk in results
            .chunks(RESULTS_MAX)
            .chain(results.is_empty().then_some(&[][..]))
        {
            let message = Message::Observation(Observation {
                primary,
                serving,
                isolated,
                failing_for,
                results: chunk.to_vec(),
            });
            let peers = self
                .peers
                .iter()
                .filter(|node| to_all || self.candidates.contains(node));
            self.outbox.extend(peers.map(|to| Envelope {
                to: *to,
                via: None,
                message: message.clone(),
            }));
        }
    }
}

impl Target {
    fn own_result(&self, now: Duration) -> CheckResult {
        let attached = self.check.succeeded() || self.references.values().any(Check::succeeded);
        // References are first checked one round after the address fails.
        let fewest_failures = self.references.values().map(|check| check.failures).min();
        let detached =
            fewest_failures.is_some_and(|failures| failures >= u32::from(FAILURES_MAX - 1));
        CheckResult {
            address: self.net.ip(),
            source: self
                .source
                .filter(|_| self.check.succeeded() || self.check.failures > 0),
            failures: self.check.failures.min(FAILURES_MAX.into()) as u8,
            reached_ago: self.check.reached_at.map(|at| now.saturating_sub(at)),
            attached: (attached || detached).then_some(attached),
            port: self
                .survey
                .as_ref()
                .map_or(PortQuality::Unknown, |survey| survey.quality),
        }
    }

    fn record(&mut self, now: Duration, round: u64, node: NodeId, result: CheckResult) {
        self.reached_at = self
            .reached_at
            .max(result.reached_ago.map(|ago| now.saturating_sub(ago)));
        let previous = self.results.insert(node, (round, result));
        let is_intermittent =
            result.failures == 0 && previous.is_some_and(|(_, previous)| previous.failures > 0);
        if is_intermittent || result.port == PortQuality::Lossy {
            self.survey.iter_mut().for_each(Survey::extend);
        }
    }

    /// Returns the results of the nodes that have checked the address.
    fn observers(&self) -> impl Iterator<Item = (NodeId, &CheckResult)> {
        self.results
            .iter()
            .map(|(node, (_, result))| (*node, result))
            .filter(|(_, result)| result.source.is_some())
    }
}

/// Returns the floating addresses that get a loss survey: each group's first one on each network.
fn surveyed_addresses(config: &Config) -> Vec<IpAddr> {
    let per_network = config.groups.iter().flat_map(|group| {
        let mut networks = BTreeSet::new();
        group
            .addresses
            .iter()
            .filter_map(service_network)
            .filter(move |net| networks.insert(net.network()))
    });
    per_network.map(|net| net.ip()).take(SURVEYS_MAX).collect()
}

/// Returns the network from which a floating address is checked. For a host prefix, that is everywhere if a program
/// routes it, and otherwise the customary subnet. A link-local address is not checked, because it names no one host.
fn service_network(address: &Address) -> Option<IpNetwork> {
    let prefix = match (address.net.ip(), address.net.prefix()) {
        (IpAddr::V6(ip), _) if ip.is_unicast_link_local() => return None,
        (IpAddr::V4(_), 32) | (IpAddr::V6(_), 128) if address.attach.is_some() => 0,
        (IpAddr::V4(_), 32) => 24,
        (IpAddr::V6(_), 128) => 64,
        (_, prefix) => prefix,
    };
    IpNetwork::new(address.net.ip(), prefix).ok()
}
