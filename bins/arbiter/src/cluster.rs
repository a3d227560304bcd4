//! The voter of one cluster: routes messages between the encrypted sessions and the voters of its groups.

use crate::seat::{Role, Seat};
use hotspare_config::{Config, Node};
use hotspare_core::joining::{JoinCommand, JoinStage};
use hotspare_core::message::{FromVoter, Refusal, VoterMessage};
use hotspare_core::voter::VoterCommand;
use hotspare_core::{Ballot, GroupId, NodeId, Stamp, Value, VoterList};
use hotspare_daemon::datagrams::{Port, routes};
use hotspare_daemon::{Exit, Failure, Priority, clock, identity, message_id, record};
use hotspare_wire::{Body, Endpoint, Frame, Service, decode, encode};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

const NO_BALLOT: Ballot = Ballot { counter: 0, node: NodeId(0), nonce: 0 };
/// The reply to a lease client that is configured with a different voter list (V5).
const OTHER_VOTERS: FromVoter =
    FromVoter::Refused { ballot: NO_BALLOT, promised: NO_BALLOT, why: Refusal::OtherVoters, live: None };

/// One cluster that this process votes in.
pub struct ClusterVoter {
    pub config: Config,
    me: Node,
    /// Sessions with lease clients. Peer voters use the same node keys, but a separate endpoint.
    clients: Endpoint,
    fellows: Endpoint,
    to_clients: BTreeMap<NodeId, Vec<SocketAddr>>,
    to_fellows: BTreeMap<NodeId, Vec<SocketAddr>>,
    seats: BTreeMap<GroupId, Seat>,
    /// The configured voter list (V5).
    list: VoterList,
    /// Nodes whose mismatching voter list has already been logged.
    others: BTreeSet<NodeId>,
}

/// A datagram and all addresses of its recipient.
pub type Outgoing = (Vec<u8>, Vec<SocketAddr>);

impl ClusterVoter {
    /// Opens all registers of `config`.
    ///
    /// # Errors
    /// Fails if this node is not a voter or a register is unusable.
    pub fn open(config: Config, node: Option<&str>, state: &Path, run: &Path) -> Result<ClusterVoter, Failure> {
        let me = identity::this_node(&config, node)?.clone();
        let learns = config.forced.as_ref().is_some_and(|forced| forced.back.contains(&me.name));
        if !config.voters.contains(&me.name) && !learns {
            let message = format!("node \"{}\" is not a voter of cluster \"{}\"", me.name, config.cluster);
            return Err(Failure::new(Exit::Config, message));
        }
        let key = identity::key_of(&config, &me)?;
        let endpoint = |service| identity::endpoint(&config, &key, service, config.shortest_step());
        let (clients, fellows) = (endpoint(Service::Vote), endpoint(Service::Fellow));
        let boot = clock::boot_digest().map_err(Exit::OsErr.why("cannot read the boot id"))?;
        let folder = state.join(&config.cluster);
        let memory = run.join(&config.cluster);
        for folder in [&folder, &memory] {
            std::fs::create_dir_all(folder)
                .map_err(Exit::CantCreate.why(format!("cannot create {}", folder.display())))?;
        }
        let seat = |group| Seat::open(&config, &me, group, &folder, &memory, boot);
        let seats = config.groups.iter().map(|group| Ok((group.id, seat(group)?)));
        let mut seats = seats.collect::<Result<BTreeMap<_, _>, Failure>>()?;
        if seats.values().any(|seat| matches!(seat.role, Role::Refused)) {
            // This includes new groups, whose empty registers cannot detect the mismatch.
            seats.values_mut().for_each(|seat| seat.role = Role::Refused);
        }
        let (to_clients, to_fellows) = (routes(&config, &me, Port::Lease), routes(&config, &me, Port::Arbiter));
        let (list, others) = (identity::voter_list(&config), BTreeSet::new());
        Ok(ClusterVoter { config, me, clients, fellows, to_clients, to_fellows, seats, list, others })
    }

    /// Whether `datagram` is meant for this cluster.
    #[must_use]
    pub fn owns(&self, datagram: &[u8]) -> bool {
        self.clients.owns(datagram) || self.fellows.owns(datagram)
    }

    /// Handles a datagram and returns the replies.
    ///
    /// # Errors
    /// Fails if a register cannot be written. The voter must then exit without replying.
    pub fn receive(&mut self, now: Stamp, datagram: &[u8]) -> Result<Vec<Outgoing>, Failure> {
        let since = Duration::from_nanos(now.boot);
        let from_client = self.clients.owns(datagram);
        let (endpoint, routes) =
            if from_client { (&mut self.clients, &self.to_clients) } else { (&mut self.fellows, &self.to_fellows) };
        let received = endpoint.receive(since, datagram);
        let route = |node| routes.get(&node).cloned().unwrap_or_default();
        let mut out: Vec<Outgoing> = received.send.into_iter().map(|(node, bytes)| (bytes, route(node))).collect();
        let Some((from, bytes)) = received.message else { return Ok(out) };
        let frames = match decode(&bytes) {
            Ok(frames) => frames,
            Err(error) => {
                tracing::warn!("cannot decode a message from {}: {error}", self.config.node_name(from));
                return Ok(out);
            }
        };
        let mut letters = Letters::default();
        let mut named = None;
        for Frame { group, body } in frames {
            if let Body::Voters(digest) = body {
                named = Some(digest);
                continue;
            }
            let Some(seat) = self.seats.get_mut(&group) else { continue };
            if let Body::Report(report) = body {
                if from_client && seat.group.candidates.iter().any(|name| NodeId::of(name) == from) {
                    seat.heard.note(from, now, *report);
                }
                continue;
            }
            let agreed = self.list.goes_with(named) && !matches!(seat.role, Role::Refused);
            if !agreed {
                // A client that sends no voter list is too old to understand this refusal.
                if from_client && named.is_some() {
                    letters.clients.entry(from).or_default().push(Frame { group, body: Body::FromVoter(OTHER_VOTERS) });
                }
                if !matches!(seat.role, Role::Refused) && self.others.insert(from) {
                    let name = self.config.node_name(from);
                    tracing::warn!(
                        "refusing to vote for {name}: its voter list differs. Compare the configuration on both nodes."
                    );
                }
                continue;
            }
            match (body, &mut seat.role) {
                (Body::ToVoter(message), Role::Voting(voter)) if from_client => {
                    let commands = voter.handle(now, from, message);
                    carry_out(&self.config, seat, now, commands, &mut letters)?;
                }
                (Body::Fellow(VoterMessage::Recalled { round, stage, register, boot }), Role::Joining(joining))
                    if !from_client =>
                {
                    let commands = joining.on_recalled(from, round, (stage, register), boot);
                    join(seat, commands.into_iter().collect(), &mut letters)?;
                }
                (Body::Fellow(message), _) if !from_client => {
                    let answer = seat.recall(&message).map(Body::Fellow);
                    letters.fellows.entry(from).or_default().extend(answer.map(|body| Frame { group, body }));
                }
                _ => {} // A voter does not reply until it has joined (V8).
            }
        }
        out.extend(self.seal(now, letters));
        Ok(out)
    }

    /// Replies to parked bids that are now due, and queries peer voters for groups that are still joining.
    ///
    /// # Errors
    /// As [`ClusterVoter::receive`].
    pub fn tick(&mut self, now: Stamp) -> Result<Vec<Outgoing>, Failure> {
        let mut letters = Letters::default();
        for seat in self.seats.values_mut() {
            match &mut seat.role {
                Role::Voting(voter) => {
                    let commands = voter.tick(now);
                    carry_out(&self.config, seat, now, commands, &mut letters)?;
                }
                Role::Refused => {}
                Role::Joining(joining) => {
                    let commands = joining.tick(now);
                    join(seat, commands, &mut letters)?;
                }
            }
        }
        Ok(self.seal(now, letters))
    }

    /// Boot-clock time of the next [`ClusterVoter::tick`].
    #[must_use]
    pub fn wake_at(&self, now: Stamp) -> Option<u64> {
        self.seats.values().filter_map(|seat| seat.wake_at(now)).min()
    }

    fn seal(&mut self, now: Stamp, letters: Letters) -> Vec<Outgoing> {
        let mut out = Vec::new();
        let list = Frame::voters(self.list.digest());
        for (letters, endpoint, routes, head) in [
            (letters.clients, &mut self.clients, &self.to_clients, &[][..]),
            (letters.fellows, &mut self.fellows, &self.to_fellows, std::slice::from_ref(&list)),
        ] {
            for (to, frames) in letters {
                let route = routes.get(&to).cloned().unwrap_or_default();
                for chunk in frames.chunks(6) {
                    let sealed = endpoint.send(Duration::from_nanos(now.boot), to, encode(&[head, chunk].concat()));
                    out.extend(sealed.into_iter().map(|bytes| (bytes, route.clone())));
                }
            }
        }
        out
    }

    /// Returns the groups in which this voter cannot vote yet, with the reason.
    pub fn joining(&self) -> impl Iterator<Item = (&str, &str)> {
        self.seats.values().filter_map(|seat| match &seat.role {
            Role::Joining(joining) if joining.stage() == JoinStage::Returning => Some((
                seat.group.name.as_str(),
                "this voter rebooted and its register may be outdated; waiting for the other voter",
            )),
            Role::Joining(_) => Some((
                seat.group.name.as_str(),
                "this voter has no register; recovering its state from the other voters",
            )),
            Role::Refused => Some((seat.group.name.as_str(), hotspare_local::OTHER_VOTERS)),
            Role::Voting(_) => None,
        })
    }

    /// Returns the voter's status as JSON.
    #[must_use]
    pub fn status(&self, now: Stamp) -> Json {
        let groups = self.seats.values().map(|seat| {
            let mut told = self.status_of(seat, now);
            let heard = seat.heard.status(&self.config, now);
            told.as_object_mut().expect("the status is a JSON object").extend(heard);
            told
        });
        json!({"cluster": self.config.cluster, "node": self.me.name, "groups": groups.collect::<Vec<_>>()})
    }

    fn status_of(&self, seat: &Seat, now: Stamp) -> Json {
        let name = |id| self.config.node_name(id);
        match &seat.role {
            Role::Voting(voter) => {
                let accepted = voter.register().accepted.map(|(_, value)| value);
                let live = voter.live(now);
                json!({
                    "name": seat.group.name,
                    "epoch": accepted.map_or(0, |value| value.epoch.0),
                    "recorded": accepted.map(|value| name(value.holder)),
                    "copies": accepted.iter().flat_map(|value| value.copies.insync.iter()).map(name).collect::<Vec<_>>(),
                    "holder": live.map(|live| name(live.holder)),
                    "left_ms": live.map(|live| u64::try_from(live.left.as_millis()).unwrap_or(u64::MAX)),
                    "quarantine": voter.in_quarantine(now),
                })
            }
            Role::Refused => json!({"name": seat.group.name, "refused": hotspare_local::OTHER_VOTERS}),
            Role::Joining(joining) => json!({
                "name": seat.group.name,
                "joining": word(joining.stage()),
                "waits_for": joining.silent().map(name).collect::<Vec<_>>(),
            }),
        }
    }
}

/// Returns the name of `stage` in the status JSON.
fn word(stage: JoinStage) -> &'static str {
    match stage {
        JoinStage::Fresh => "fresh",
        JoinStage::Ready => "ready",
        JoinStage::Joined => "joined",
        JoinStage::Returning => "returning",
    }
}

/// Outgoing frames, grouped by recipient so that they share datagrams.
#[derive(Default)]
struct Letters {
    clients: BTreeMap<NodeId, Vec<Frame>>,
    fellows: BTreeMap<NodeId, Vec<Frame>>,
}

fn carry_out(
    config: &Config,
    seat: &mut Seat,
    now: Stamp,
    commands: Vec<VoterCommand>,
    letters: &mut Letters,
) -> Result<(), Failure> {
    for command in commands {
        match command {
            VoterCommand::Persist(register) => {
                let before = seat.store.kept.register.accepted;
                seat.persist(now, register)?;
                // Replica progress is recorded every few seconds and is not worth logging.
                let same = |value: &Value| {
                    before.is_some_and(|(_, old)| old.is_of(value) && old.copies.insync == value.copies.insync)
                };
                if let Some((_, value)) = register.accepted.filter(|(_, value)| !same(value)) {
                    tell_change(config, &seat.group.name, value);
                }
            }
            VoterCommand::Remember(memory) => seat.remember(&memory),
            VoterCommand::Reply { to, message } => {
                let frame = Frame { group: seat.group.id, body: Body::FromVoter(message) };
                letters.clients.entry(to).or_default().push(frame);
            }
        }
    }
    Ok(())
}

fn join(seat: &mut Seat, commands: Vec<JoinCommand>, letters: &mut Letters) -> Result<(), Failure> {
    for command in commands {
        match command {
            JoinCommand::Send { to, message } => {
                let frame = Frame { group: seat.group.id, body: Body::Fellow(message) };
                letters.fellows.entry(to).or_default().push(frame);
            }
            JoinCommand::Keep(stage, register) => seat.keep(stage, register)?,
        }
    }
    Ok(())
}

fn tell_change(config: &Config, group: &str, value: Value) {
    let holder = config.node_name(value.holder).to_owned();
    let message = format!("{group}: recorded {holder} as lease holder in epoch {}", value.epoch);
    let fields = [("GROUP", group.to_owned()), ("EPOCH", value.epoch.to_string()), ("NODE", holder)];
    record(message_id::ARBITER_REGISTER, Priority::Info, message, &fields);
}
