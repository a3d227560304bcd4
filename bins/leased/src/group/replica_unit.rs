//! Tracks a group's `replica` unit, and lets the primary record the in-sync set (U1 to U10).

use super::replica_owner::ReplicaOwner;
use super::status::out_of_sync;
use super::{GroupDriver, file};
use crate::control::{Caller, Client, invalid, refused};
use crate::state_files::state_file;
use hotspare_config::{Config, Group, Node};
use hotspare_core::eligibility::{Cause, Reason, describe};
use hotspare_core::lease::{DataStatus, Input, PhaseName, ReplicaState};
use hotspare_core::{Checkpoint, InSyncSet, NodeId, NodeSet};
use hotspare_daemon::cgroup;
use hotspare_ipc::replica::{PeerProgress, ReplicaAction, ReplicaRecord, STAMP_MAX, SyncState};
use hotspare_ipc::{ControlReply, ResyncSummary};
use hotspare_wire::CandidateReport;
use std::path::{Path, PathBuf};

const SET_IS_LOST: &str = "see \"The in-sync set is lost\" in troubleshooting.md";

/// What is known about the local replica unit.
#[derive(Default)]
pub struct ReplicaUnit {
    /// The unit has processes in its slice, so it was started with the generated drop-in.
    running: bool,
    record: ReplicaOwner,
    /// Another group's record forbids a promotion (U9).
    conflict: Option<PathBuf>,
    /// Why the other candidates prevent the first generation (U10).
    objection: Option<String>,
    /// This node would start a new generation.
    initial: bool,
    /// The adapter's connection and the problem that it reports.
    fitness: Option<(Caller, Option<String>)>,
    peers: Option<(Caller, Vec<PeerProgress>)>,
    revision: u64,
}

impl ReplicaUnit {
    pub fn new(config: &Config, group: &Group) -> Self {
        let (mut record, update) =
            ReplicaOwner::read(state_file(&group.name, "begun"), config, group);
        if let Some(unit) = update {
            record.save(unit);
        }
        Self {
            record,
            ..Self::default()
        }
    }

    /// Returns whether an in-sync set has been recorded for the unit, in this group or another.
    pub fn has_managed_data(&self) -> bool {
        self.record.begun || self.record.owner.is_some()
    }

    pub fn hung_up(&mut self, caller: Caller) {
        self.fitness.take_if(|(reporter, _)| *reporter == caller);
        self.peers.take_if(|(reporter, _)| *reporter == caller);
    }

    pub fn peers(&self) -> Vec<PeerProgress> {
        self.peers
            .iter()
            .flat_map(|(_, peers)| peers.clone())
            .collect()
    }

    /// Returns the clone that has made the least progress.
    pub fn cloning(&self) -> Option<ResyncSummary> {
        let clones = self
            .peers()
            .into_iter()
            .filter(|peer| peer.state == SyncState::Cloning);
        let slowest = clones.min_by_key(|peer| peer.clone_percent)?;
        Some(ResyncSummary {
            node: slowest.node,
            percent: slowest.clone_percent.unwrap_or(0),
            seconds_left: None,
        })
    }
}

impl GroupDriver {
    fn recorded(&self) -> Option<InSyncSet> {
        self.lease.status().data?.copies
    }

    /// Returns the state of the replica unit for the state machine, or `None` if the group has none.
    pub(super) fn poll_replica(&mut self, me: &Node) -> Option<Input> {
        let replica = self.config.replica.as_ref()?;
        let recorded = self.recorded();
        let name = &self.config.name;
        let state = &mut self.replica_unit;
        state.running = cgroup::populated(&cgroup::slice_directory(&Group::replica_slice(name)));

        let first = replica.first.as_deref().map(NodeId::from_name);
        let moved_on = |set: InSyncSet| {
            set.noted().to_bits() > 0 || set.insync.iter().any(|node| Some(node) != first)
        };
        state.conflict = state
            .record
            .conflict(recorded.is_none() && first == Some(me.id))
            .map(Path::to_owned);
        if !state.record.begun && state.conflict.is_none() && recorded.is_some_and(moved_on) {
            state.record.save(&replica.unit);
        }

        let is_first = recorded.is_none() && first == Some(me.id) && !state.record.begun;
        let mut others = self
            .config
            .candidates
            .iter()
            .filter(|name| is_first && **name != me.name);
        state.objection =
            others.find_map(|name| objection(name, self.peers.get(NodeId::from_name(name))));
        state.initial = match recorded {
            Some(set) => replica
                .abandon
                .as_ref()
                .is_some_and(|it| it.generation == set.generation && it.to == me.name),
            None => is_first && state.objection.is_none(),
        };

        let fit = replica.adapter.is_none() || matches!(state.fitness, Some((_, None)));
        let promotable = state.running && fit && state.conflict.is_none();
        Some(Input::Data(ReplicaState {
            is_initial: state.initial,
            promotable,
        }))
    }

    /// Returns whether the gate is open and will kill the replica unit (U2).
    fn gate_covers_replica(&self) -> bool {
        ["open", "replica"]
            .iter()
            .all(|what| file(&self.config.name, what).exists())
    }

    /// Returns the replica unit if it has stopped on the primary.
    pub(super) fn stopped_replica(&self) -> Option<String> {
        let replica = self.config.replica.as_ref()?;
        let stopped = !self.replica_unit.running
            && self.lease.phase() == PhaseName::Held
            && self.gate_covers_replica();
        stopped.then(|| replica.unit.clone())
    }

    /// Describes why the replica unit cannot be promoted.
    pub(super) fn replica_unit_problem(&self, data: DataStatus) -> Option<Reason> {
        let problem = |text: String| Reason::new(Cause::Replica, text);
        let replica = self.config.replica.as_ref()?;
        let state = &self.replica_unit;
        let unit = &replica.unit;
        if let Some(file) = &state.conflict {
            return Some(problem(format!(
                "the in-sync set of {unit} {} to group {} (undo the change; or set `first` to the node with the latest \
                 data, and on every candidate remove {} and restart hotspare-leased)",
                if state.record.owner.is_some() {
                    "belongs"
                } else {
                    "may belong"
                },
                file.file_stem().unwrap_or_default().display(),
                file.display()
            )));
        }

        let stale = if let Some(set) = data.copies
            && !data.counts
        {
            let names: Vec<&str> = self.names_in(set.insync).map(String::as_str).collect();
            let nodes = if names.is_empty() {
                "a node that is no longer a candidate".into()
            } else {
                names.join(" and ")
            };
            Some(out_of_sync(&format!("the latest writes are on {nodes}")))
        } else {
            None
        };

        let local = match &state.fitness {
            Some((_, Some(text))) => Some(problem(text.clone())),
            _ if !state.running && self.readiness.inactive_replica(&self.config).is_some() => None,
            _ if !state.running => {
                let slice = Group::replica_slice(&self.config.name);
                let reason = problem(format!("{unit} does not run in {slice}"));
                Some(reason.with_command(format!("systemctl restart {unit}")))
            }
            None if replica.adapter.is_some() => {
                let follow = self.config.unit_name("cluster-follow", "service");
                let reason = problem("the adapter is not running".into());
                Some(reason.with_command(format!("systemctl status {follow}")))
            }
            _ => None,
        };

        let unrecorded = (data.copies.is_none() && !data.counts).then(|| match &replica.first {
            _ if state.record.begun => {
                format!("the in-sync set is unknown (if the voters were replaced, {SET_IS_LOST})")
            }
            Some(first) => format!("it has no data until {first} becomes the first primary"),
            None => "the group has no data yet (set `first` on `replica` to the node that has it)"
                .into(),
        });

        let objection = state.objection.clone().or(unrecorded).map(problem);
        match (stale.or(objection), local) {
            (Some(mut first), Some(local)) => {
                first.text = describe([&first, &local]);
                first.details.command = local.details.command;
                Some(first)
            }
            (first, local) => first.or(local),
        }
    }

    fn names_in(&self, set: NodeSet) -> impl Iterator<Item = &String> {
        self.config
            .candidates
            .iter()
            .filter(move |name| set.contains(NodeId::from_name(name)))
    }

    /// Performs a request, replies with the record and returns the resulting inputs.
    pub fn ask_replica(
        &mut self,
        action: ReplicaAction,
        me: &Node,
        client: &Client,
    ) -> Result<Vec<Input>, ControlReply> {
        if self.config.replica.is_none() {
            return Err(invalid(format!(
                "group {} has no `replica` in this node's configuration",
                self.config.name
            )));
        }

        let mut inputs: Vec<Input> = self.poll_replica(me).into_iter().collect();
        match action {
            ReplicaAction::Read => inputs.clear(),
            ReplicaAction::Fitness { problem } => {
                self.replica_unit.fitness = Some((client.id, problem));
                inputs = vec![Input::Tick];
            }
            ReplicaAction::Progress { peers } => self.replica_unit.peers = Some((client.id, peers)),
            ReplicaAction::Propose {
                epoch,
                revision,
                set,
                stamp,
            } => {
                let set = self.check_proposal(me, epoch, revision, &set, stamp)?;
                self.replica_unit.revision += 1;
                inputs.extend([
                    Input::Noted(Checkpoint::from_bits(stamp)),
                    Input::InSync(set),
                ]);
                // The state machine has not seen the proposal yet.
                client.send(ControlReply::Replica(Box::new(ReplicaRecord {
                    settled: false,
                    ..self.record(me)
                })));
                return Ok(inputs);
            }
        }
        client.send(ControlReply::Replica(Box::new(self.record(me))));
        Ok(inputs)
    }

    fn check_proposal(
        &self,
        me: &Node,
        epoch: u64,
        revision: u64,
        set: &[String],
        stamp: u64,
    ) -> Result<NodeSet, ControlReply> {
        self.check_candidates(set)?;
        if stamp > STAMP_MAX {
            return Err(invalid(format!(
                "the stamp {stamp} is too large; the limit is {STAMP_MAX}"
            )));
        }

        let name = &self.config.name;
        let refuse = |reason: String| Err(refused(reason));
        let record = self.record(me);
        if !record.primary {
            return refuse(format!(
                "{} is not the primary of {name}, or became it without `replica`",
                me.name
            ));
        }
        if !set.contains(&me.name) {
            return Err(invalid(format!(
                "the in-sync set must contain the primary, {}",
                me.name
            )));
        }
        if record.epoch != epoch {
            return refuse(format!(
                "the current epoch of {name} is {}, not {epoch}",
                record.epoch
            ));
        }
        if record.revision != revision {
            return refuse("another program proposed a set at the same time".into());
        }
        if !record.running {
            return refuse(format!(
                "the replica unit does not run in {}",
                Group::replica_slice(name)
            ));
        }

        NodeSet::from_nodes(set.iter().map(|node| NodeId::from_name(node)))
            .ok_or_else(|| invalid("the set is too large"))
    }

    fn record(&self, me: &Node) -> ReplicaRecord {
        let status = self.lease.status();
        let recorded = self.recorded();
        let holds = matches!(status.phase, PhaseName::Held | PhaseName::Yielding);
        let holder = if holds {
            Some(me.id)
        } else {
            status.live.map(|live| live.holder)
        };

        ReplicaRecord {
            node: me.name.clone(),
            holder: holder.and_then(|holder| self.names_in(NodeSet::only(holder)).next().cloned()),
            epoch: match status.lease_term {
                Some(term) if holds => term.epoch.0,
                _ => status.epoch.0,
            },
            quorum: status.quorum,
            generation: recorded.map(|set| format!("{:016x}", set.generation)),
            in_sync: self
                .names_in(recorded.unwrap_or_default().insync)
                .cloned()
                .collect(),
            stamp: recorded.unwrap_or_default().noted().to_bits(),
            initial: self.replica_unit.initial,
            running: self.replica_unit.running,
            primary: holds && self.gate_covers_replica(),
            settled: self.lease.is_settled(),
            revision: self.replica_unit.revision,
        }
    }
}

/// Explains why `peer` prevents a first generation. To a reinstalled first node, voters that have lost the in-sync set
/// look like those of a new group, and only the other candidates can tell.
fn objection(peer: &str, report: Option<&CandidateReport>) -> Option<String> {
    let Some(report) = report else {
        return Some(format!(
            "the first start waits for {peer}, which may have newer data"
        ));
    };
    report
        .has_managed_data
        .then(|| format!("{peer} has data, and the in-sync set is unknown ({SET_IS_LOST})"))
}
