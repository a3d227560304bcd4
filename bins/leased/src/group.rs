//! Connects one group's lease state machine to its lease page, gate and control clients.
//!
//! [`GroupDriver`] owns the state machine and a set of parts, each of which keeps its state in its own module. The
//! driver's methods make the decisions that involve several parts.

mod addresses;
mod admission;
mod data_change;
pub mod deployment;
mod eligibility;
mod fitness;
pub mod footprint;
mod gate_files;
mod guard;
pub mod peers;
mod pin;
mod reachability;
mod readiness;
mod replica_owner;
mod replica_unit;
mod report;
mod requests;
mod resources;
mod start;
mod status;
mod strays;
mod supervision;
mod suspension;
mod triggers;

pub use resources::RunningGroup;
pub use status::{add_forecasts, is_peer_ready};

use crate::control::{Caller, Client, invalid};
use crate::events::GroupEvent;
use crate::flush::Flushers;
use crate::messages::{MessageContext, may_retry};
use crate::observers::connections::PeerConnections;
use crate::observers::timers::TimerRuns;
use crate::replicas::VolumeClients;
use crate::services::recovery;
use crate::services::supervisor::Supervisor;
use gate_files::{file, is_stale, read_job, read_proof};
use hotspare_config::{Config, Group, Node};
use hotspare_core::lease::{
    Command, Event, GuardEvidence, Input, Lease, LeaseConfig, LeaseTerm, PhaseName, ReplicaState,
    Request, RequestOutcome,
};
use hotspare_core::message::{FenceProof, PeerMessage, ToVoter};
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::{Exit, Failure, clock};
use hotspare_ipc::ControlReply;
use hotspare_ipc::page::PageWriter;
use hotspare_os::paths;
use hotspare_wire::{Frame, FrameBody};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::time::Instant;

/// An action that the main loop performs for a group.
pub enum GroupAction {
    ToVoter { to: NodeId, message: ToVoter },
    ToPeer { to: NodeId, message: PeerMessage },
    CheckFailedUnits,
    Fence(FenceProof),
}

/// Connects one group's lease state machine to the gate, systemd and the control socket.
pub struct GroupDriver {
    pub config: Group,
    pub lease: Lease,
    page: PageWriter,
    pin_file: pin::PinFile,
    lease_term: Option<LeaseTerm>,
    /// Description of the last decision.
    why: String,
    fingerprint: u64,

    // The use of the lease.
    guard: guard::Guard,
    requests: requests::PendingRequests,
    triggers: triggers::Triggers,
    markers: gate_files::Markers,
    /// What the state machine was last told about freezing the group.
    is_suspendable: Option<bool>,
    pub coverage: resources::Coverage,

    // Whether this node can be primary.
    readiness: readiness::Readiness,
    /// A gate must wait, because the group has no place in the node's `room` yet.
    lacks_place: bool,
    pub fitness: fitness::Fitness,
    pub eligibility: eligibility::Eligibility,

    // The group's data.
    pub replicas: VolumeClients,
    replica_unit: replica_unit::ReplicaUnit,
    pub flushers: Flushers,

    // The group's services.
    pub starts: start::StartTracker,
    strays: strays::StrayTracker,
    recovery: recovery::FailureTracker,
    pub supervisor: Supervisor,
    pub addresses: addresses::AddressProblems,
    pub outages: reachability::OutageTracker,

    // What the nodes tell each other.
    reported: report::ReportState,
    pub peers: peers::PeerReports,
    pub connections: PeerConnections,
    pub timers: TimerRuns,
    pub footprint: footprint::FootprintRelay,
    pub deployment: deployment::DeploymentRelay,
}

impl GroupDriver {
    /// Opens the lease page of `group` and resumes any lease that a previous instance of this daemon held.
    pub fn open(
        config: &Config,
        me: &Node,
        group: &Group,
        boot: u64,
        running: &[RunningGroup],
    ) -> Result<Self, Failure> {
        let path = hotspare_ipc::page::path(&group.name);
        let (page, former) =
            PageWriter::open(&path).map_err(|error| Failure::new(Exit::OsErr, error))?;
        let (pin_file, pin_record) = pin::PinFile::open(&group.name)?;
        let lease = Lease::new(
            lease_config(config, me, group),
            clock::now(),
            boot,
            clock::seed(),
        )
        .with_pause(crate::pause::load(&group.name))
        .with_suspension(config.suspends(group))
        .with_manual_failover(config.is_manual_pair())
        .with_address_failover(config.is_address_pair())
        .with_pin(pin_record, config.unfinished_voter_change().is_some());

        let former = former.filter(|term| term.value.incarnation.boot == boot);
        let evidence = GuardEvidence {
            claimed: file(&group.name, "claim").exists(),
            proof: read_proof(group),
        };
        let mut lease = lease.with_job(read_job(group)).resume(former, evidence);
        let lock = former.filter(|term| lease.is_lock_term(term));
        if lock.is_some() && !group.is_lock() {
            tracing::warn!(
                "{}: stopping the job that holds the lease, because the group is no longer a lock",
                group.name
            );
        }
        let triggers = triggers::Triggers::new(group);
        if triggers.is_prestarted() {
            lease.cancel_previous_prestart();
        }

        let resumed = former.map(|term| term.value.epoch);
        let mut run = Self {
            config: group.clone(),
            lease,
            page,
            pin_file,
            lease_term: former,
            why: String::new(),
            guard: guard::Guard::new(lock),
            requests: Default::default(),
            triggers,
            markers: Default::default(),
            is_suspendable: None,
            fingerprint: 0,
            coverage: resources::Coverage::new(group, running),
            readiness: Default::default(),
            lacks_place: false,
            fitness: fitness::Fitness::new(group.health_moves),
            peers: Default::default(),
            timers: Default::default(),
            footprint: Default::default(),
            deployment: deployment::DeploymentRelay::new(group),
            replicas: VolumeClients::new(group),
            replica_unit: replica_unit::ReplicaUnit::new(config, group),
            eligibility: Default::default(),
            strays: strays::StrayTracker::new(group, resumed, running),
            starts: Default::default(),
            recovery: recovery::FailureTracker::new(config, clock::now()),
            addresses: Default::default(),
            outages: reachability::OutageTracker::new(config, group, me),
            reported: report::ReportState::after(resumed),
            connections: PeerConnections::default(),
            flushers: Flushers::new(group, resumed.map(|_| clock::now())),
            supervisor: Supervisor::new(group, resumed),
        };

        run.set_out(Path::new(paths::OUT_FILE).exists());
        run.triggers.prepare();
        run.read_files();
        run.update_stale();
        run.restart_if_regrouped(running);
        Ok(run)
    }

    /// Follows a configuration that needs no other state machine. Its observers are about to be replaced.
    pub fn reconfigure(
        &mut self,
        config: &Config,
        me: &Node,
        group: &Group,
        running: &[RunningGroup],
    ) {
        let epoch = self.lease_term.map(|term| term.value.epoch);
        if self.config != *group {
            self.config = group.clone();
            self.fitness.health_moves = group.health_moves;
            self.flushers.reconfigure(group);
            self.outages = reachability::OutageTracker::new(config, group, me);
            let old = std::mem::replace(&mut self.supervisor, Supervisor::new(group, epoch));
            self.supervisor.history = old.history;
        }

        self.coverage.reconfigure(group, running);
        self.deployment.reconfigure(group);
        self.strays.defer_additions(group, epoch, running);
        self.eligibility.set_outdated_units(false);
        self.read_files();
    }

    pub fn read_files(&mut self) {
        self.markers = gate_files::Markers::read(&self.config.name);
        self.coverage.read_drop_in();
    }

    /// Returns whether more than the time has changed since the last call.
    pub fn has_changed(&mut self) -> bool {
        let status = self.lease.status();
        let state = &mut DefaultHasher::new();
        (status.phase as u8, status.epoch, status.role_up).hash(state);
        (
            status.standby,
            status.expects,
            status.paused,
            status.is_stopped,
        )
            .hash(state);
        self.lease.is_suspended().hash(state);
        status.live.map(|it| it.holder).hash(state);
        status.data.map(|it| (it.counts, it.fit)).hash(state);
        status.voters.iter().for_each(|it| it.answering.hash(state));
        status
            .peers
            .iter()
            .for_each(|it| (it.ready, it.holding).hash(state));
        self.eligibility.observed().len().hash(state);
        std::mem::replace(&mut self.fingerprint, state.finish()) != self.fingerprint
    }

    /// Returns the boot-clock time of the next tick.
    pub fn wake_at(&self) -> u64 {
        self.lease
            .wake_at()
            .min(self.pin_file.wake_at())
            .min(self.flushers.wake_at())
    }

    /// Feeds `input` to the state machine, executes local commands and returns the remaining actions.
    pub fn handle(
        &mut self,
        config: &Config,
        me: &Node,
        now: Timestamp,
        input: Input,
    ) -> Vec<GroupAction> {
        if let Input::Voter { from, .. } = input {
            if self.eligibility.may_be_copy() {
                return Vec::new(); // M4: a possible copy has no quorum.
            }
            self.coverage.note_reply(from, now);
        }

        let mut inputs = vec![input];
        if self.lease.phase() == PhaseName::Lost
            && let Some((incarnation, how)) = read_proof(&self.config)
        {
            // The proof message may have been lost while this daemon was down, but the file remains.
            inputs.push(Input::StopProof { incarnation, how });
        }

        // A gate sets the stale marker before it contacts this daemon, so timers and datagrams only need to check for
        // its removal.
        let quiet = |input: &Input| {
            matches!(
                input,
                Input::Tick | Input::Voter { .. } | Input::Peer { .. }
            )
        };
        if (self.readiness.is_stale() || !inputs.iter().all(quiet)) && self.update_stale() {
            inputs.retain(|input| !matches!(input, Input::Standby(_))); // computed from outdated state
            inputs.insert(0, self.readiness.input());
        }
        inputs.extend(self.pin_file.poll(now));
        inputs.extend(self.poll_suspendable(config, now));

        let mut actions = Vec::new();
        for input in self
            .evaluate_eligibility(config, now)
            .into_iter()
            .chain(self.poll_replica(me))
            .chain(inputs)
        {
            for command in self.lease.handle(now, input) {
                self.execute(config, me, command, &mut actions);
            }
        }

        let deferred = self.requests.resume(self.lease.phase());
        let flushed = self.flushers.poll(self.lease.is_flushing(), now);
        for wanted in self
            .replicas
            .wanted(&self.lease)
            .into_iter()
            .flatten()
            .chain(flushed)
            .chain(deferred)
        {
            for command in self.lease.handle(now, wanted) {
                self.execute(config, me, command, &mut actions);
            }
        }

        let has_guard =
            self.lease.is_claimed() || self.guard.is_attached() || self.requests.has_guard();
        self.coverage
            .update(&actions, self.lease.phase(), has_guard);
        let wants_failover =
            self.replicas.is_stalled() && (self.is_handing_over() || self.view().has_successor());
        self.replicas
            .prepare_failover(wants_failover, &mut self.lease);
        self.replicas.send_updates(config, &self.lease);
        self.triggers.set_alone(self.lease.is_alone());
        if !self.lease.has_prestart() {
            self.triggers.end_prestart();
        }
        actions
    }

    /// Checks whether the group's units are outdated, and returns whether that has changed.
    fn update_stale(&mut self) -> bool {
        self.readiness
            .set_stale(is_stale(&self.config.name) || self.coverage.has_predecessor())
    }

    fn execute(
        &mut self,
        config: &Config,
        me: &Node,
        command: Command,
        actions: &mut Vec<GroupAction>,
    ) {
        match command {
            Command::Publish(term) => {
                self.page.publish(&term);
                self.starts.record_term(&term, clock::now());
                self.record_margin(term);
                self.lease_term = Some(term);
                self.grant_to_guard();
                if !term.held {
                    self.triggers.cancel_start();
                    if !self.config.is_lock() {
                        self.guard.notify("the lease has ended"); // a script would treat this as a release request
                    }
                }
            }

            // If a gate is already waiting, the target is starting.
            Command::StartPrimary if self.requests.has_guard() => {}
            Command::StartPrimary => self.triggers.start_primary(),
            Command::PrestartRole => self.triggers.prestart(),
            Command::CancelPrestart => self.triggers.cancel_start(),
            Command::StartStandby => {
                self.triggers.start_standby();
                if self.config.is_lock() {
                    self.guard.notify("an operator requested a switchover");
                }
            }

            Command::Answer { request, verdict } => self.answer(config, me, request, verdict),
            Command::PersistPause(pause) => crate::pause::save(&self.config.name, pause),
            Command::PersistPin(record) => self.pin_file.save(record),
            Command::Copies(_) => {} // volume daemons are updated after every input
            Command::Journal(event) => self.log(config, me, event),

            Command::ToVoter { to, message } => actions.push(GroupAction::ToVoter { to, message }),
            Command::ToPeer { to, message } => actions.push(GroupAction::ToPeer { to, message }),
            Command::CheckFailedUnits => actions.push(GroupAction::CheckFailedUnits),
            Command::Fence(target) => actions.push(GroupAction::Fence(target)),
        }
    }

    fn messages<'a>(&'a self, config: &'a Config) -> MessageContext<'a> {
        MessageContext {
            config,
            group: &self.config,
            failed: &self.recovery.last_failure().text,
            uplink_problem: self.fitness.uplink_problem(),
            unhealthy: self.fitness.sole_health_problem(),
            restrictions: self.eligibility.observed(),
            outage: None,
        }
    }

    fn log(&mut self, config: &Config, me: &Node, event: Event) {
        let messages = MessageContext {
            outage: self.outages.since_served_elsewhere(me.id),
            ..self.messages(config)
        };
        self.why = messages.log(&me.name, event);
    }

    fn answer(&mut self, config: &Config, me: &Node, request: u64, verdict: RequestOutcome) {
        let Some(waiting) = self.requests.take(request) else {
            return;
        };

        let text = self
            .explain_refusal(config, me, verdict)
            .unwrap_or_else(|| self.messages(config).verdict(verdict));
        match verdict {
            RequestOutcome::Held(_) if waiting.is_guard => self.set_guard(&waiting.client),
            RequestOutcome::Held(_) | RequestOutcome::HandedTo(_) => waiting.client.done(text),
            _ => waiting.client.send(ControlReply::Refused {
                reason: text,
                retry: may_retry(verdict),
            }),
        }
    }

    /// Passes an observation to the part that it concerns. Frames for the other candidates are added to `frames`.
    pub fn observe(&mut self, event: GroupEvent, frames: &mut Vec<Frame>) -> Option<Input> {
        match event {
            GroupEvent::Failed(what) => return self.give_up(what),
            GroupEvent::Prerequisites(missing) => {
                return Some(self.readiness.set_missing(&self.config.name, missing));
            }
            GroupEvent::Start(evidence) => return Some(self.readiness.set_start(evidence)),
            GroupEvent::NoCarrier(interfaces) => {
                return Some(self.fitness.set_no_carrier(interfaces));
            }
            GroupEvent::Health(health) => return Some(self.fitness.set_health(health)),
            GroupEvent::Accounts(accounts) => return Some(self.eligibility.set_accounts(accounts)),
            GroupEvent::IncompleteStops(state) => {
                return Some(self.eligibility.set_incomplete_stops(state));
            }
            GroupEvent::OutdatedUnits(are_outdated) => {
                return Some(self.eligibility.set_outdated_units(are_outdated));
            }
            GroupEvent::BadLinks(reasons) => return Some(self.eligibility.set_bad_links(reasons)),

            GroupEvent::UnitState { unit, active } => self.outages.note_unit(&unit, active),
            GroupEvent::Services(services) => {
                self.supervisor.set_services(services, Instant::now())
            }
            GroupEvent::Scanned(scan) => self.supervisor.set_scan(scan),
            GroupEvent::FullMount(place) => self.supervisor.set_full_mount(place, Instant::now()),
            GroupEvent::Strays(found) => {
                self.timers.track(&found.timers);
                self.strays.record(found);
            }
            GroupEvent::Connections(ranges) => {
                frames.extend(ranges.into_iter().map(|range| Frame {
                    group: self.config.id,
                    body: FrameBody::Connections(range),
                }))
            }
        }
        None
    }

    /// Counts the scripts that hold or wait for this lock.
    pub fn locks(&self) -> usize {
        if self.config.is_lock() {
            self.requests.count() + usize::from(self.guard.is_attached())
        } else {
            0
        }
    }

    /// Returns the input that reports that a waiting gate has received the lease.
    pub fn claimed(&self) -> Option<Input> {
        let term = self
            .lease_term
            .filter(|term| term.held && self.guard.is_attached())?;
        (self.config.is_lock() || !self.lease.is_claimed())
            .then_some(Input::Claimed(term.value.incarnation))
    }

    pub fn switchover(
        &mut self,
        client: &Client,
        to: Option<String>,
    ) -> Result<Input, ControlReply> {
        self.check_candidates(to.as_slice())?;
        let id = self.requests.add(client, false);
        let to = to.as_deref().map(NodeId::from_name);
        Ok(Input::Request(Request { id, to, ask: true }))
    }

    fn check_candidates(&self, nodes: &[String]) -> Result<(), ControlReply> {
        let Group {
            name, candidates, ..
        } = &self.config;
        match nodes.iter().find(|node| !candidates.contains(node)) {
            Some(node) => Err(invalid(format!(
                "\"{node}\" is not a candidate of {name} (candidates: {})",
                candidates.join(", ")
            ))),
            None => Ok(()),
        }
    }

    pub fn role_up(&mut self) -> Option<Input> {
        self.starts.is_up(clock::now());
        self.recovery.note_recovery();
        self.read_files(); // the group can be suspended from now on
        self.lease_term
            .map(|term| Input::RoleUp(term.value.incarnation))
    }

    /// Withdraws the requests of a disconnected client. A gate's disconnect is not a stop proof; its `ExecStopPost=`
    /// delivers that.
    pub fn hung_up(&mut self, caller: Caller) -> Vec<Input> {
        self.starts.hung_up(caller);
        self.addresses.hung_up(caller);
        self.eligibility.hung_up(caller);
        self.replica_unit.hung_up(caller);
        self.guard.hung_up(caller, self.lease_term);

        let mut inputs = self.requests.hung_up(caller, |id| {
            self.lease.withdraw(id);
        });
        inputs.extend(self.replicas.hung_up(caller));
        inputs.extend(self.flushers.on_disconnect(caller));
        inputs.extend(self.fitness.hung_up(caller));
        inputs
    }

    /// Enters or leaves maintenance. Locks held by scripts are not affected.
    pub fn set_out(&mut self, out: bool) -> Input {
        self.readiness.set_out(out && !self.config.is_lock())
    }

    /// Records whether the node is at capacity.
    pub fn set_full(&mut self, full: bool) -> Option<Input> {
        (self.is_full() != full).then(|| self.readiness.set_full(full))
    }

    /// Returns whether the group uses a place in the node's `room`, which it keeps until its units have stopped.
    pub fn keep_place(&mut self) -> bool {
        use PhaseName::{Held, Lost, Yielding};
        self.lacks_place |=
            !self.config.is_lock() && !matches!(self.lease.phase(), Held | Yielding | Lost);
        !self.lacks_place && !self.config.is_lock()
    }

    /// Lets a waiting gate open, and returns whether that takes a place.
    pub fn take_place(&mut self) -> bool {
        let takes = self.lacks_place && self.is_starting() && (!self.is_full() || self.paused());
        if takes {
            self.lacks_place = false;
            self.grant_to_guard();
        }
        takes
    }

    /// Hands the group over or stops it if it does not fit on this node.
    pub fn enforce_room(&mut self) {
        let holds_lease = self.lease.phase() == PhaseName::Held;
        if self.readiness.must_make_room(holds_lease) {
            self.lease.note_preempted();
            tracing::warn!(
                "{}: stopping to make room for a group with a higher priority",
                self.config.name
            );
            self.triggers.start_standby();
        }
    }

    pub fn is_full(&self) -> bool {
        self.readiness.is_full()
    }

    /// Returns the incarnation of `node` that is being fenced.
    pub fn fence_target(&self, node: NodeId) -> Option<FenceProof> {
        self.lease
            .fence_target()
            .filter(|target| target.node == node)
    }

    /// Returns whether this node holds the lease and is not handing it over.
    pub fn is_stable_primary(&self) -> bool {
        self.lease_term.is_some_and(|term| term.held) && !self.is_handing_over()
    }

    pub fn paused(&self) -> bool {
        self.lease.status().paused
    }

    /// Returns whether a handover is in progress. A restarted daemon would forget the successor and might bid itself.
    pub fn is_handing_over(&self) -> bool {
        let ends = matches!(
            self.lease.phase(),
            PhaseName::Yielding | PhaseName::HandingOver
        );
        ends || self.lease.yielding().is_some()
    }
}

pub fn lease_config(config: &Config, me: &Node, group: &Group) -> LeaseConfig {
    LeaseConfig {
        me: me.id,
        candidates: group
            .candidates
            .iter()
            .map(|name| NodeId::from_name(name))
            .collect(),
        voters: config.voter_ids(),
        timetable: group.timetable,
        boot_grace: group.boot_grace,
        hold_down: group.hold_down,
        uplink_lag: group.uplink_lag(),
        failback: group.failback,
        automatic: !group.is_lock(),
        prepares: group.standby_units.is_empty(),
        moves_per_hour: group.moves_per_hour,
        epoch_floor: config.epoch_floor(),
        // Unusable until the volume daemons report otherwise.
        data: group.has_data().then_some(ReplicaState {
            is_initial: false,
            promotable: false,
        }),
        abandoned: (group
            .abandoned()
            .map(|abandon| (abandon.generation, abandon.to == me.name)))
        .or(group.removed_data.map(|generation| (generation, true))),
        fence: crate::fence_config::fence_config(config, me, group),
    }
}
