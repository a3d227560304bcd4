//! The group's configuration, its replication credentials and the connection to the lease client.

use crate::unit::Unit;
use crate::{error, tunnel};
use hotspare_config::{Config, Group, Node};
use hotspare_core::eligibility::Reason;
use hotspare_core::id::majority;
use hotspare_core::takeover::VoteEvidence;
use hotspare_daemon::{active_config, identity};
use hotspare_ipc::replica::{ReplicaAction, ReplicaClient, ReplicaError, ReplicaRecord};
use hotspare_ipc::status::links;
use hotspare_ipc::{Client, ControlError, ControlReply, ControlRequest, GroupStatus, gate_files};
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_wire::{Key, PublicKey, Release};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Another candidate.
#[derive(Clone, PartialEq, Eq)]
pub struct Peer {
    pub name: String,
    pub id: u64,
    pub key: PublicKey,
    pub links: Vec<IpAddr>,
    /// The local address that leads to its server through the tunnel.
    pub tunnel: SocketAddr,
    /// The account for replication between this node and the peer, in either direction.
    pub account: String,
    /// Both nodes derive it from their keys, so it is never distributed.
    pub password: String,
}

impl Peer {
    fn new(config: &Config, group: &str, me: &Node, node: &Node, key: &Key) -> Result<Self> {
        let purpose = format!("replication of {}/{group}", config.cluster);
        let Some(secret) = key.shared_secret(&node.key, &purpose) else {
            fail!(No, "the key of {} is invalid", node.name);
        };
        Ok(Self {
            name: node.name.clone(),
            id: node.id.0,
            key: node.key,
            links: node.link_addresses().collect(),
            tunnel: tunnel::entrance(group, &node.name, config.port),
            account: account(me, node),
            password: secret.iter().map(|byte| format!("{byte:02x}")).collect(),
        })
    }

    /// Returns whether the peer's release has the tunnel. The oldest one that can be a peer does not.
    pub fn has_tunnel(&self) -> bool {
        static VERSIONS: Mutex<(Option<Instant>, BTreeMap<String, String>)> =
            Mutex::new((None, BTreeMap::new()));
        let (read_at, versions) = &mut *VERSIONS.lock().expect("no thread panics with the lock");
        if read_at.is_none_or(|at| at.elapsed() > REPLY_TIMEOUT)
            && let Ok(ControlReply::Status(status)) = call(&ControlRequest::Status)
        {
            *read_at = Some(Instant::now());
            versions.extend(status.versions);
        }
        versions.get(&self.name) != Some(&Release::OLDEST.to_string())
    }

    /// Returns the addresses of the peer's server, which listens on `port`. Only one that `has_tls` is reached directly.
    pub fn routes(&self, port: u16, has_tls: bool) -> Vec<SocketAddr> {
        match has_tls || !self.has_tunnel() {
            true => Vec::from_iter(self.links.iter().map(|link| (*link, port).into())),
            false => vec![self.tunnel],
        }
    }

    /// Returns the first of the [`Peer::routes`] that works, with its answer.
    pub fn reach<T>(
        &self,
        port: u16,
        has_tls: bool,
        attempt: impl Fn(SocketAddr) -> Result<T>,
    ) -> Result<(SocketAddr, T)> {
        if self.routes(port, has_tls) != [self.tunnel] {
            let (link, answer) = self.reach_link(|link| attempt((link, port).into()))?;
            return Ok(((link, port).into(), answer));
        }
        // A client sees only that the tunnel has closed its connection.
        let explain = |failure| tunnel::connect(self).err().unwrap_or(failure);
        Ok((self.tunnel, attempt(self.tunnel).map_err(explain)?))
    }

    /// Returns the first link that works with its answer, or else the last error. Lossy links come last, because one
    /// can answer a query and still be unfit for replication.
    pub fn reach_link<T>(&self, attempt: impl Fn(IpAddr) -> Result<T>) -> Result<(IpAddr, T)> {
        let mut lossy = links::query(REPLY_TIMEOUT).unwrap_or_default();
        lossy.retain(|link| link.quality.is_some_and(|it| it.loss_percent.is_some()));
        let mut links = self.links.clone();
        links.sort_by_key(|link| lossy.iter().any(|it| it.link.parse() == Ok(*link)));

        let mut result = Err(error("it has no link"));
        for link in links {
            result = result.or_else(|_| Ok((link, attempt(link)?)));
        }
        result
    }
}

#[derive(Clone)]
pub struct GroupClient {
    pub group: String,
    pub me: String,
    pub id: u64,
    pub key: Key,
    /// The tunnel connects to the local server from these addresses.
    pub links: Vec<IpAddr>,
    pub peers: Vec<Peer>,
    /// The accounts of all pairs of candidates.
    pub accounts: Vec<String>,
    pub unit: Unit,
    pub strict: bool,
    pub silence_max: Duration,
    pub disk_timeout: Duration,
    /// The addresses on which clients connect. Empty if the group has other units, which the addresses may be for.
    pub addresses: Vec<IpAddr>,
    pub adapter: String,
    digest: Option<String>,
}

fn active_digest() -> Option<String> {
    std::fs::read_to_string(Path::new(paths::RUNTIME).join("digest")).ok()
}

fn account(one: &Node, other: &Node) -> String {
    format!("hotspare_{:016x}", one.id.0 ^ other.id.0)
}

impl GroupClient {
    /// Reads the configuration that the lease client uses. Returns `None` if the group has no adapter on this node.
    pub fn load(name: &str) -> Result<Option<Self>> {
        Ok(Self::load_all()?.into_iter().find(|it| it.group == name))
    }

    pub fn load_all() -> Result<Vec<Self>> {
        let path = Path::new(paths::CONFIG);
        let digest = active_digest();
        let text = active_config::text(path, digest.as_deref());
        let config = match text
            .ok()
            .and_then(|text| hotspare_config::load_from(path, &text).ok())
        {
            Some(config) => config,
            None => active_config::load(path)?,
        };
        let me = identity::this_node(&config, None)?;
        let load = |group| Self::new(&config, me, group, digest.clone()).transpose();
        config.groups_of(&me.name).filter_map(load).collect()
    }

    fn new(
        config: &Config,
        me: &Node,
        group: &Group,
        digest: Option<String>,
    ) -> Result<Option<Self>> {
        let Some((replica, adapter)) = group
            .replica
            .as_ref()
            .and_then(|it| Some((it, it.adapter.clone()?)))
        else {
            return Ok(None);
        };

        let key = identity::load_key(config, me)?;
        let nodes: Vec<&Node> = group
            .candidates
            .iter()
            .filter_map(|name| config.node(name))
            .collect();

        let pairs = nodes
            .iter()
            .enumerate()
            .flat_map(|(n, one)| nodes[..n].iter().map(|other| account(one, other)));

        Ok(Some(Self {
            group: group.name.clone(),
            me: me.name.clone(),
            id: me.id.0,
            links: me.link_addresses().collect(),
            peers: nodes
                .iter()
                .filter(|node| node.id != me.id)
                .map(|node| Peer::new(config, &group.name, me, node, &key))
                .collect::<Result<_>>()?,
            accounts: pairs.collect(),
            unit: Unit(replica.unit.clone()),
            strict: replica.strict,
            silence_max: group.timetable.step() * 6,
            disk_timeout: group.disk_timeout(),
            addresses: group
                .addresses
                .iter()
                .filter(|_| group.units.is_empty())
                .map(|it| it.net.ip())
                .collect(),
            key,
            adapter,
            digest,
        }))
    }

    /// Returns whether the lease client has switched to another configuration.
    pub fn is_outdated(&self) -> bool {
        active_digest().is_some_and(|digest| Some(digest) != self.digest)
    }

    /// Returns whether replication is configured the same way in `other`.
    pub fn replicates_like(&self, other: &Self) -> bool {
        self.peers == other.peers && self.strict == other.strict
    }

    pub fn peer(&self, name: &str) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.name == name)
    }

    /// Returns the holder of the lease if that is another node.
    pub fn primary(&self, record: &ReplicaRecord) -> Option<&Peer> {
        self.peer(record.holder.as_ref()?)
    }

    /// Returns whether this node's gate is open.
    pub fn gate_is_open(&self) -> bool {
        gate_is_open(&self.group)
    }

    /// Returns whether another node is known to be in sync, and ready and allowed to take over.
    pub fn has_successor(&self) -> bool {
        let Ok(ControlReply::Status(status)) = call(&ControlRequest::Status) else {
            return false;
        };
        status
            .groups
            .iter()
            .filter(|group| group.name == self.group)
            .any(|group| has_successor(group, &self.me))
    }

    /// Reports the database as failed, which makes the group fail over.
    pub fn give_up(&self) -> Result {
        let request = ControlRequest::GiveUp {
            group: self.group.clone(),
            what: self.unit.0.clone(),
        };
        call(&request)
            .map(drop)
            .context(Exit::Unavailable, "cannot reach hotspare-leased")
    }
}

/// Returns whether a node other than `me` would take over. A stall of several nodes shows first in their voters.
fn has_successor(group: &GroupStatus, me: &str) -> bool {
    let mut standbys = group
        .candidates
        .iter()
        .filter(|node| node.ready && node.name != me && group.copies.contains(&node.name));
    !group.paused
        && standbys.any(|standby| {
            standby.evidence.as_ref().is_none_or(|evidence| {
                let votes = evidence
                    .votes
                    .values()
                    .filter(|vote| vote.counts(Duration::MAX));
                evidence.vote(&standby.name) != VoteEvidence::Stalled
                    && votes.count() >= majority(evidence.votes.len())
            })
        })
}

pub fn gate_is_open(group: &str) -> bool {
    gate_files::open_file(group).exists()
}

/// Returns whether the gate covers the replica unit, which it does from before a promotion until the stop proof (U2).
pub fn may_be_writable(group: &str) -> bool {
    gate_files::file(group, "replica").exists()
}

/// Returns the path of a group's credentials or marker.
pub fn runtime_file(group: &str, extension: &str) -> PathBuf {
    format!("{}/{group}.{extension}", paths::DATABASE_RUNTIME).into()
}

fn connect() -> Result<Client, ControlError> {
    let mut client = Client::leased()?;
    client.set_timeout(Some(REPLY_TIMEOUT)).map(|()| client)
}

fn call(request: &ControlRequest) -> Result<ControlReply, ControlError> {
    connect()?.call(request)
}

/// Reports findings to the lease client. They last until the next report, or until this is dropped.
pub struct Reporter {
    group: String,
    client: Option<Client>,
}

impl Reporter {
    pub fn new(group: &str) -> Self {
        Self {
            group: group.into(),
            client: None,
        }
    }

    /// A report is lost if the lease client restarts, so callers repeat it.
    pub fn send(&mut self, reasons: Vec<Reason>) {
        let client = self.client.take();
        if !reasons.is_empty() {
            let request = ControlRequest::Reasons {
                group: self.group.clone(),
                reasons,
            };
            let send = |mut client: Client| client.call(&request).ok().map(|_| client);
            self.client = client.and_then(send).or_else(|| send(connect().ok()?));
        }
    }
}

/// A connection to the lease client that is restored when the daemon restarts.
pub struct LeaseClient {
    group: String,
    client: Option<ReplicaClient>,
}

impl LeaseClient {
    pub fn new(group: &str) -> Self {
        Self {
            group: group.into(),
            client: None,
        }
    }

    /// Runs `request` on the connection.
    pub fn with(
        &mut self,
        request: impl FnOnce(&mut ReplicaClient) -> Result<ReplicaRecord, ReplicaError>,
    ) -> Result<ReplicaRecord, ReplicaError> {
        let client = match &mut self.client {
            Some(client) => client,
            None => self.client.insert(ReplicaClient::connect(&self.group)?),
        };
        request(client).inspect_err(|error| {
            if matches!(error, ReplicaError::Control(_)) {
                self.client = None;
            }
        })
    }

    /// Reports why this replica must not be promoted, if there is a reason.
    pub fn report_fitness(&mut self, problem: Option<String>) -> Result<ReplicaRecord> {
        self.call(ReplicaAction::Fitness { problem })
    }

    pub fn call(&mut self, action: ReplicaAction) -> Result<ReplicaRecord> {
        self.with(|client| client.call(action))
            .context(Exit::Unavailable, "cannot reach hotspare-leased")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::takeover::Evidence;
    use hotspare_ipc::CandidateSummary;

    #[test]
    fn a_pause_or_a_shared_stall_leaves_no_successor() {
        use VoteEvidence::{Stalled, Unreachable};
        let good = VoteEvidence::Written { ms: 1 };
        for (paused, votes, expected) in [
            (false, [Stalled, good, good], true),
            (true, [Stalled, good, good], false),
            (false, [good, Stalled, good], false),
            (false, [Stalled, good, Unreachable], false),
        ] {
            let names = ["alpha", "beta", "witness"].map(String::from);
            let standby = CandidateSummary {
                name: "beta".into(),
                ready: true,
                evidence: Some(Evidence {
                    votes: names.into_iter().zip(votes).collect(),
                    fence: None,
                }),
                ..CandidateSummary::default()
            };
            let group = GroupStatus {
                paused,
                copies: vec!["alpha".into(), "beta".into()],
                candidates: vec![standby],
                ..GroupStatus::default()
            };
            assert_eq!(
                has_successor(&group, "alpha"),
                expected,
                "{paused} {votes:?}"
            );
        }
    }
}
