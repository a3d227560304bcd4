//! Connects one group's lease state machine to its lease page, gate and control clients.

mod addresses;
mod data_change;
mod eligibility;
mod footprint;
mod gate_files;
mod guard;
mod pin;
mod reachability;
mod recovery;
mod replica_owner;
mod replica_unit;
mod report;
mod resources;
mod start;
mod status;
mod strays;
mod supervision;

pub use resources::RunningGroup;
pub use status::add_forecasts;

use crate::connections::PeerConnections;
use crate::control::Caller;
use crate::events::MissingPrerequisites;
use crate::flush::Flushers;
use crate::messages::{MessageContext, may_retry};
use crate::replicas::VolumeClients;
use crate::services::supervisor::Supervisor;
use gate_files::{file, is_stale, read_job, read_proof};
use hotspare_config::{Config, Group, Node};
use hotspare_core::lease::{
    Command, GuardAbsence, GuardEvidence, Input, Lease, LeaseConfig, LeaseTerm, PhaseName,
    ReplicaState, Request,
};
use hotspare_core::message::{FenceProof, PeerMessage, ToVoter};
use hotspare_core::{Incarnation, NodeId, Timestamp};
use hotspare_daemon::{Exit, Failure, clock};
use hotspare_local::page::PageWriter;
use hotspare_local::{ControlReply, Trigger};
use std::collections::BTreeMap;
use std::path::Path;
use tokio::sync::mpsc::Sender;

/// A trigger file that no unit watches. It tells a restarted daemon that a starting gate is not an operator's request.
const PRESTART: &str = "prestart";

/// A client that is waiting for a reply.
struct PendingReply {
    caller: Caller,
    answer: Sender<ControlReply>,
    /// The client is a gate, and a positive reply hands it the lease term.
    gate: bool,
}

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
    lease: Lease,
    page: PageWriter,
    pin_file: pin::PinFile,
    lease_term: Option<LeaseTerm>,
    gate: Option<(Caller, Sender<ControlReply>)>,
    /// The incarnation whose gate disconnected, and when. Later unit failures are a consequence, and a stop proof is
    /// due.
    gate_gone: Option<(Incarnation, GuardAbsence)>,
    /// The gate has not been told yet that it may open.
    gate_awaits_grant: bool,
    coverage: resources::Coverage,
    /// The [`PRESTART`] file exists.
    prestarted: bool,
    waiting: BTreeMap<u64, PendingReply>,
    /// Requests for a lock that wait for an earlier request, or for the term that this daemon found when it started.
    deferred: Vec<Request>,
    next_request: u64,
    /// Description of the last decision.
    why: String,
    /// The service that failed last, if known.
    failed: String,
    /// `None` until systemd has been queried.
    missing: Option<MissingPrerequisites>,
    /// systemd has not yet generated the units for the active configuration.
    stale: bool,
    /// The node is out for maintenance.
    out: bool,
    /// Groups with higher priority use up this node's `room`.
    full: bool,
    /// The latest result of each uplink probe.
    uplinks: BTreeMap<Caller, bool>,
    /// The node's worst health problem; empty if it is healthy.
    unhealthy: String,
    /// Health was the only reason the last time this node was not ready.
    only_unhealthy: bool,
    pub(crate) replicas: VolumeClients,
    replica_unit: replica_unit::ReplicaUnit,
    pub(crate) eligibility: eligibility::Eligibility,
    strays: strays::StrayTracker,
    starts: start::StartTracker,
    recovery: recovery::FailureTracker,
    addresses: addresses::AddressProblems,
    reported: report::ReportState,
    pub(crate) outages: reachability::OutageTracker,
    /// Client connections announced by the primary.
    pub(crate) connections: PeerConnections,
    pub(crate) flushers: Flushers,
    pub(crate) supervisor: Supervisor,
}

impl GroupDriver {
    /// Opens the lease page of `group` and resumes any lease that a previous instance of this daemon held.
    ///
    /// # Errors
    /// Fails if the page cannot be opened.
    pub fn open(
        config: &Config,
        me: &Node,
        group: &Group,
        boot: u64,
        running: &[RunningGroup],
    ) -> Result<GroupDriver, Failure> {
        let path = hotspare_local::page::path(&group.name);
        let (page, former) =
            PageWriter::open(&path).map_err(|error| Failure::new(Exit::OsErr, error))?;
        let (pin_file, pin_record) = pin::PinFile::open(&group.name)?;
        let lease = Lease::new(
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
            },
            clock::now(),
            boot,
            clock::seed(),
        )
        .with_pause(crate::pause::load(&group.name))
        .with_manual_failover(config.is_manual_pair())
        .with_pin(pin_record, config.unfinished_voter_change().is_some());
        let former = former.filter(|lease_term| lease_term.value.incarnation.boot == boot);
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
        let prestarted = Trigger::new(&group.name, PRESTART).is_set();
        if prestarted {
            lease.cancel_previous_prestart();
        }
        let mut run = GroupDriver {
            config: group.clone(),
            lease,
            page,
            pin_file,
            lease_term: former,
            gate: None,
            gate_gone: lock.map(|term| {
                (
                    term.value.incarnation,
                    GuardAbsence::Reconnecting(clock::now()),
                )
            }),
            gate_awaits_grant: false,
            coverage: resources::Coverage::new(group, running),
            prestarted,
            waiting: BTreeMap::new(),
            deferred: Vec::new(),
            next_request: 1,
            why: String::new(),
            failed: String::new(),
            missing: None,
            stale: is_stale(&group.name),
            out: !group.is_lock() && Path::new(hotspare_local::OUT_FILE).exists(),
            full: false,
            uplinks: BTreeMap::new(),
            unhealthy: String::new(),
            only_unhealthy: false,
            replicas: VolumeClients::new(group),
            replica_unit: replica_unit::ReplicaUnit::new(config, group),
            eligibility: eligibility::Eligibility::default(),
            strays: strays::StrayTracker::new(
                group,
                former.map(|lease_term| lease_term.value.epoch),
            ),
            starts: start::StartTracker::default(),
            recovery: recovery::FailureTracker::new(config),
            addresses: addresses::AddressProblems::default(),
            outages: reachability::OutageTracker::new(config, group, me),
            reported: report::ReportState::after(former.map(|lease_term| lease_term.value.epoch)),
            connections: PeerConnections::default(),
            flushers: Flushers::default(),
            supervisor: Supervisor::new(&group.name, group.fails_over_on_hang == Some(true)),
        };
        if !group.is_lock() {
            // Errors are retried and logged when the trigger is set.
            ["take", "yield"]
                .iter()
                .for_each(|what| drop(Trigger::new(&group.name, what).prepare()));
        }
        run.set_trigger("take", false);
        run.stale |= run.coverage.has_predecessor();
        run.restart_if_regrouped(running);
        Ok(run)
    }

    /// Returns the boot-clock time of the next tick.
    pub fn wake_at(&self) -> u64 {
        self.lease.wake_at().min(self.pin_file.wake_at())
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
            if self.eligibility.machine.difference().is_some() {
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
        // its removal. On a primary, each of them is followed by a repeated claim.
        let quiet = |input: &Input| match input {
            Input::Claimed(_) => self.lease.is_claimed(),
            _ => matches!(
                input,
                Input::Tick | Input::Voter { .. } | Input::Peer { .. }
            ),
        };
        if self.stale || !inputs.iter().all(quiet) {
            let stale = is_stale(&self.config.name) || self.coverage.has_predecessor();
            if std::mem::replace(&mut self.stale, stale) != stale {
                inputs.retain(|input| !matches!(input, Input::Standby(_))); // computed from outdated state
                inputs.insert(0, self.standby_input());
            }
        }
        inputs.extend(self.pin_file.poll(now));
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
        let deferred = self.deferred_requests();
        let flushed = self.flushers.poll(self.lease.is_flushing());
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
        self.update_coverage(&actions);
        self.replicas.send_updates(config, &self.lease);
        if self.prestarted && !self.lease.has_prestart() {
            self.prestarted = false;
            self.set_trigger(PRESTART, false);
        }
        actions
    }

    fn execute(
        &mut self,
        config: &Config,
        me: &Node,
        command: Command,
        actions: &mut Vec<GroupAction>,
    ) {
        match command {
            Command::Publish(lease_term) => {
                self.page.publish(&lease_term);
                self.starts.record_term(&lease_term, clock::now());
                self.record_margin(lease_term);
                self.lease_term = Some(lease_term);
                self.grant_to_guard();
                if !lease_term.held {
                    self.set_trigger("take", false);
                    if !self.config.is_lock() {
                        self.notify_gate("the lease has ended"); // a script would treat this as a release request
                    }
                }
            }
            // If a gate is already waiting, the target is starting.
            Command::StartPrimary if self.waiting.values().any(|waiting| waiting.gate) => {}
            Command::StartPrimary => self.set_trigger("take", true),
            Command::PrestartRole => {
                self.prestarted = true;
                self.set_trigger(PRESTART, true);
                self.set_trigger("take", true);
            }
            Command::CancelPrestart => self.set_trigger("take", false),
            Command::StartStandby => {
                self.set_trigger("yield", true);
                if self.config.is_lock() {
                    self.notify_gate("an operator requested a switchover");
                }
            }
            Command::Answer { request, verdict } => self.answer(config, me, request, verdict),
            Command::PersistPause(pause) => crate::pause::save(&self.config.name, pause),
            Command::PersistPin(record) => self.pin_file.save(record),
            Command::Copies(_) => {} // volume daemons are updated after every input
            Command::Journal(event) => {
                let cut = &self.addresses.uplink_problem();
                let restrictions = &self.eligibility.observed;
                let unhealthy = self.only_unhealthy.then_some(self.unhealthy.as_str());
                self.why = MessageContext {
                    config,
                    group: &self.config,
                    failed: &self.failed,
                    cut,
                    unhealthy,
                    restrictions,
                }
                .log(&me.name, event);
            }
            Command::ToVoter { to, message } => actions.push(GroupAction::ToVoter { to, message }),
            Command::ToPeer { to, message } => actions.push(GroupAction::ToPeer { to, message }),
            Command::CheckFailedUnits => actions.push(GroupAction::CheckFailedUnits),
            Command::Fence(target) => actions.push(GroupAction::Fence(target)),
        }
    }

    /// Notifies the gate or script that guards the lease.
    fn notify_gate(&self, reason: &str) {
        if let Some((_, gate)) = &self.gate {
            let _ = gate.try_send(ControlReply::Refused {
                reason: reason.into(),
                retry: true,
            });
        }
    }

    /// Sets or clears the trigger file that makes a path unit start a role. `take` is level-triggered. `yield` fires on
    /// every change, so it is never removed.
    fn set_trigger(&mut self, what: &str, on: bool) {
        if self.config.is_lock() {
            return;
        }
        let order = Trigger::new(&self.config.name, what);
        if !on {
            order.clear();
        } else if let Err(error) = order.set() {
            tracing::error!("{error}; this node cannot change its role");
        }
    }

    fn answer(
        &mut self,
        config: &Config,
        me: &Node,
        request: u64,
        verdict: hotspare_core::lease::Verdict,
    ) {
        use hotspare_core::lease::Verdict;
        let Some(waiting) = self.waiting.remove(&request) else {
            return;
        };
        let words = MessageContext {
            config,
            group: &self.config,
            failed: &self.failed,
            cut: "",
            unhealthy: None,
            restrictions: &[],
        };
        let text = self
            .explain_refusal(config, me, verdict)
            .unwrap_or_else(|| words.verdict(verdict));
        let control_reply = match verdict {
            Verdict::Held(_) if waiting.gate => {
                return self.set_guard(waiting.caller, waiting.answer);
            }
            Verdict::Held(_) | Verdict::HandedTo(_) => ControlReply::Done { text },
            _ => ControlReply::Refused {
                reason: text,
                retry: may_retry(verdict),
            },
        };
        let _ = waiting.answer.try_send(control_reply);
    }

    /// Attaches a gate or `hotspare-lease hold` and returns the resulting inputs.
    pub fn attach(
        &mut self,
        caller: Caller,
        answer: Sender<ControlReply>,
        ask: bool,
        hold: bool,
    ) -> Vec<Input> {
        let refuse = |reason: &str| {
            let _ = answer.try_send(ControlReply::Refused {
                reason: reason.into(),
                retry: false,
            });
            Vec::new()
        };
        if hold != self.config.is_lock() {
            return refuse(if hold {
                "this group has units and is not a lock; to move it, see `hotspare switchover --help`"
            } else {
                "this group is a lock without units; to acquire it, see `hotspare-lease hold --help`"
            });
        }
        let has_old_term = self.lease.is_claimed() || self.lease.phase() == PhaseName::Lost;
        let is_reconnecting =
            has_old_term && matches!(self.gate_gone(), Some(GuardAbsence::Reconnecting(_)));
        let has_waiter = self.gate.is_none() && self.waiting.values().any(|waiting| waiting.gate);
        if hold && (is_reconnecting || has_waiter) {
            let id = self.request(PendingReply {
                caller,
                answer,
                gate: true,
            });
            self.deferred.push(Request { id, to: None, ask });
            return Vec::new();
        }
        if self.gate.is_some() || self.lease.is_claimed() {
            return refuse("the lease of this group is already in use on this node");
        }
        if !hold {
            self.coverage.add_gate(&self.config.name);
        }
        let held = self
            .lease_term
            .filter(|lease_term| lease_term.held && self.lease.phase() == PhaseName::Held);
        if let Some(lease_term) = held {
            self.set_guard(caller, answer);
            self.set_trigger("take", false);
            return vec![Input::Claimed(lease_term.value.incarnation)];
        }
        self.set_trigger("take", false);
        if self.stale {
            let reason = "systemd has not yet generated the units for the active configuration (hotspare-refresh.service): try again";
            return refuse(reason);
        }
        if self.out {
            return refuse(hotspare_local::OUT);
        }
        if self.full {
            return refuse("this node is at its `room` limit");
        }
        let id = self.request(PendingReply {
            caller,
            answer,
            gate: true,
        });
        vec![
            Input::GateWaiting(true),
            Input::Request(Request { id, to: None, ask }),
        ]
    }

    /// Counts the scripts that hold or wait for this lock.
    pub fn locks(&self) -> usize {
        if self.config.is_lock() {
            self.waiting.len() + usize::from(self.gate.is_some())
        } else {
            0
        }
    }

    /// Returns the input that reports that a waiting gate has received the lease.
    pub fn claimed(&self) -> Option<Input> {
        let lease_term = self
            .lease_term
            .filter(|lease_term| lease_term.held && self.gate.is_some())?;
        Some(Input::Claimed(lease_term.value.incarnation))
    }

    pub fn switchover(
        &mut self,
        caller: Caller,
        answer: Sender<ControlReply>,
        to: Option<NodeId>,
    ) -> Input {
        let id = self.request(PendingReply {
            caller,
            answer,
            gate: false,
        });
        Input::Request(Request { id, to, ask: true })
    }

    fn request(&mut self, waiting: PendingReply) -> u64 {
        // The id is unique across restarts, so that a late reply cannot match another request.
        let id = clock::now().boot ^ (self.next_request << 56);
        self.next_request += 1;
        self.waiting.insert(id, waiting);
        id
    }

    pub fn role_up(&mut self) -> Option<Input> {
        self.starts.is_up(clock::now());
        self.reported
            .failed
            .take_if(|_| self.recovery.failed_units().next().is_none());
        self.lease_term
            .map(|lease_term| Input::RoleUp(lease_term.value.incarnation))
    }

    /// Withdraws the requests of a disconnected client. A gate's disconnect is not a stop proof; its `ExecStopPost=`
    /// delivers that.
    pub fn hung_up(&mut self, caller: Caller) -> Vec<Input> {
        let gone: Vec<u64> = self
            .waiting
            .iter()
            .filter(|(_, waiting)| waiting.caller == caller)
            .map(|(id, _)| *id)
            .collect();
        self.unfollow_start(caller);
        self.addresses.hung_up(caller);
        self.eligibility.hung_up(caller);
        self.replica_unit.hung_up(caller);
        let mut inputs = Vec::new();
        for id in gone {
            self.lease.withdraw(id);
            if self.waiting.remove(&id).is_some_and(|waiting| waiting.gate) && !self.is_deferred(id)
            {
                inputs.push(Input::GateWaiting(false));
            }
        }
        inputs.extend(self.replicas.hung_up(caller));
        inputs.extend(self.flushers.on_disconnect(caller));
        if self.uplinks.remove(&caller).is_some() {
            inputs.push(self.uplink());
        }
        if self.gate.as_ref().is_some_and(|(gate, _)| *gate == caller) {
            self.gate = None;
            self.gate_gone = self.lease_term.map(|lease_term| {
                (
                    lease_term.value.incarnation,
                    GuardAbsence::Exited(clock::now()),
                )
            });
        }
        inputs
    }

    /// Records the result of one uplink probe.
    pub fn note_uplink(&mut self, caller: Caller, good: bool) -> Input {
        self.uplinks.insert(caller, good);
        self.uplink()
    }

    pub fn set_health(&mut self, health: crate::events::NodeHealth) -> Input {
        self.unhealthy = health.problem;
        self.eligibility.health_monitor = health.monitor;
        self.eligibility.is_unchecked = health.is_unchecked;
        self.eligibility.start_problem = health.start_problem;
        self.uplink()
    }

    /// The uplink is good if any probe passes or none reports. Bad health counts as a failed uplink if the group is
    /// configured that way.
    fn uplink(&mut self) -> Input {
        let reaches = self.addresses.have_carrier()
            && (self.uplinks.is_empty() || self.uplinks.values().any(|good| *good));
        let fit = self.unhealthy.is_empty() || !self.config.health_moves;
        if !reaches || !fit {
            self.only_unhealthy = reaches;
        }
        Input::Uplink(reaches && fit)
    }

    /// Returns the units that must be active on a standby: its target, the path units and the shared disk checks.
    pub fn units_of_standby(&self) -> Vec<String> {
        let paths = self.config.path_units();
        let target =
            (!paths.is_empty()).then(|| self.config.unit_name("cluster-standby", "target"));
        let disks = (0..self.config.shared.len()).map(|n| self.config.disk_free_unit(n));
        target
            .into_iter()
            .chain(paths)
            .chain(disks)
            .chain(self.config.replica.clone().map(|it| it.unit))
            .collect()
    }

    /// Returns the local interfaces of the group's addresses.
    pub fn interfaces(&self, me: &str) -> Vec<String> {
        let all = self
            .config
            .addresses
            .iter()
            .map(|address| address.interface_on(me).to_owned());
        all.collect::<std::collections::BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    pub fn set_prerequisites(&mut self, lacks: MissingPrerequisites) -> Input {
        let known = self
            .missing
            .as_ref()
            .map_or(&[][..], |known| &known.interfaces);
        for interface in lacks
            .interfaces
            .iter()
            .filter(|interface| !known.contains(interface))
        {
            tracing::warn!("{}: {}", self.config.name, status::no_interface(interface));
        }
        self.missing = Some(lacks);
        self.standby_input()
    }

    /// Enters or leaves maintenance. Locks held by scripts are not affected.
    pub fn set_out(&mut self, out: bool) -> Input {
        self.out = out && !self.config.is_lock();
        self.standby_input()
    }

    /// Records whether the node is at capacity. A group that no longer fits is handed over or stopped.
    pub fn set_full(&mut self, full: bool) -> Option<Input> {
        if std::mem::replace(&mut self.full, full) == full {
            return None;
        }
        if full && self.lease.phase() == PhaseName::Held {
            tracing::warn!(
                "{}: stopping to make room for a group with a higher priority",
                self.config.name
            );
            self.set_trigger("yield", true);
        }
        Some(self.standby_input())
    }

    pub fn is_full(&self) -> bool {
        self.full
    }

    fn has_prerequisites(&self) -> bool {
        self.missing
            .as_ref()
            .is_some_and(MissingPrerequisites::is_empty)
            && self
                .eligibility
                .start
                .as_ref()
                .is_some_and(|start| !start.is_booting)
    }

    fn standby_input(&self) -> Input {
        Input::Standby(!self.full && !self.stale && !self.out && self.has_prerequisites())
    }

    /// Returns the units whose failure fails the primary role.
    pub fn units_that_may_fail(&self) -> Vec<String> {
        strays::required_units(&self.config)
    }

    /// Returns the incarnation that is being fenced.
    pub fn fence_target(&self) -> Option<FenceProof> {
        self.lease.fence_target()
    }

    /// Returns whether this node holds the lease and is not handing it over.
    pub fn is_stable_primary(&self) -> bool {
        self.lease_term.is_some_and(|lease_term| lease_term.held) && !self.is_handing_over()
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
