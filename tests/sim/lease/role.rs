//! Models the units of a role: the gate, stop proof, services and address. It follows `bins/gate` and `bins/leased`
//! step by step, and power can fail between any two steps.

use crate::cluster::{SimEvent, World};
use crate::node::{Gate, ms};
use crate::seeded::{ModelFault, is_seeded};
use crate::systemd::{Kind, Mode, State, Unit, UnitAction};
use hotspare_core::lease::{GateOutcome, Input, PhaseName, Request, RequestOutcome};
use hotspare_core::{Incarnation, Timetable};

/// A scheduled step of a unit. It is cancelled if the unit restarts or the power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The start finished, successfully or not.
    Started(bool),
    /// The stop is over.
    Stopped,
    /// The gate cleans up after an earlier term and requests the lease.
    GateAsks { tries: u32 },
    /// The gate is about to open for a lease term.
    GateOpens(Incarnation),
    /// Look whether the slice is empty; then the proof is written. `own`: this is the gate's own ExecStopPost.
    Proves {
        how: GateOutcome,
        refused: bool,
        own: bool,
        began: bool,
    },
}

/// A node, and a group on it.
pub type Place = (usize, usize);

impl World {
    /// Runs `systemctl start` or `systemctl stop`.
    pub fn job(&mut self, (node, group): Place, unit: Unit, kind: Kind, mode: Mode) -> bool {
        let graph = self.units.clone();
        let well = self.nodes[node].parts[group]
            .manager
            .enqueue(&graph.graph, unit, kind, mode);
        self.log(|| {
            format!(
                "node {node}.{group}: {kind:?} {} ({well})",
                graph.graph.names[unit]
            )
        });
        self.settle(node, group);
        well
    }

    /// Executes systemd's pending actions and reports state changes to the lease client.
    pub fn settle(&mut self, node: usize, group: usize) {
        loop {
            let acts = self.nodes[node].parts[group].manager.acts();
            if acts.is_empty() {
                break;
            }
            for act in acts {
                match act {
                    UnitAction::Start(unit) => self.begin_start(node, group, unit),
                    UnitAction::Stop(unit) => self.begin_stop(node, group, unit),
                }
            }
        }
        self.watch_paths(node, group);
        let units = self.units.clone();
        let standby = self.nodes[node].parts[group].standby_input(&units);
        self.lease(node, group, standby);
    }

    /// cluster-take.path: the raised file starts the primary target whenever that is not active.
    fn watch_paths(&mut self, node: usize, group: usize) {
        let target = self.units.primary;
        let manager = &self.nodes[node].parts[group].manager;
        let idle = !manager.is_active(target) && !manager.has_job(target);
        if self.nodes[node].parts[group].take && idle && !self.stuck(node, group, target) {
            self.job((node, group), target, Kind::Start, Mode::Replace);
        }
    }

    /// cluster-yield.path: every write of the file starts the yield target, which stops the gate.
    pub fn give(&mut self, node: usize, group: usize, boot: u64) {
        if self.nodes[node].boot == boot && self.nodes[node].powered {
            let target = self.units.give;
            self.job((node, group), target, Kind::Start, Mode::Replace);
        }
    }

    /// A path unit triggers again only after its target was down for a moment: here, after a pause.
    fn stuck(&mut self, node: usize, group: usize, target: Unit) -> bool {
        let key = self.units.graph.names.len() + target;
        let last = self.nodes[node].parts[group].begun.get(&key).copied();
        let stuck = last.is_some_and(|at| self.now < at + ms(100));
        if !stuck {
            let now = self.now;
            self.nodes[node].parts[group].begun.insert(key, now);
        } else {
            let boot = self.nodes[node].boot;
            self.at(self.now + ms(101), SimEvent::Paths { node, group, boot });
        }
        stuck
    }

    pub fn paths(&mut self, node: usize, group: usize, boot: u64) {
        if self.nodes[node].boot == boot && self.nodes[node].powered {
            self.watch_paths(node, group);
        }
    }

    fn step_in(&mut self, (node, group): Place, unit: Unit, delay: u64, step: Step) {
        let boot = self.nodes[node].boot;
        let serial = self.nodes[node].parts[group]
            .begun
            .get(&unit)
            .copied()
            .unwrap_or(0);
        self.at(
            self.now + delay,
            SimEvent::Unit {
                node,
                group,
                unit,
                boot,
                serial,
                step,
            },
        );
    }

    fn begin(&mut self, node: usize, group: usize, unit: Unit) {
        let part = &mut self.nodes[node].parts[group];
        part.serial += 1;
        part.begun.insert(unit, part.serial);
    }

    fn begin_start(&mut self, node: usize, group: usize, unit: Unit) {
        self.begin(node, group, unit);
        let quick = self.rng.below(ms(5));
        let units = self.units.clone();
        if unit == units.gate && self.now < self.nodes[node].parts[group].gate_broken_until {
            return self.step_in((node, group), unit, quick, Step::Started(false));
        }
        if unit == units.gate {
            let delay = ms(1) + self.rng.below(ms(20));
            return self.step_in((node, group), unit, delay, Step::GateAsks { tries: 0 });
        }
        if unit == units.prove {
            // Killed as well, now and then: RestartMode=direct keeps the job and tries again.
            let again = if self.faults_on && self.rng.one_in(6) {
                ms(30)
            } else {
                0
            };
            let began = Step::Proves {
                how: GateOutcome::Died,
                refused: false,
                own: false,
                began: true,
            };
            return self.step_in((node, group), unit, ms(1) + quick + again, began);
        }
        let part = &mut self.nodes[node].parts[group];
        // vip-claim runs in the group's slice: it is an effect of the role (docs/internals/design.md).
        if unit == units.service || unit == units.address {
            part.populated.push(unit);
        }
        if unit == units.keeper {
            part.keeper_runs = true;
        }
        let delay = match unit {
            unit if unit == units.service => ms(1) + self.rng.below(ms(1200)),
            unit if unit == units.served => 0, // no process
            _ => quick,
        };
        // A service that does not start, now and then: its Restart= is exhausted.
        let well = unit != units.service || !self.faults_on || !self.rng.one_in(60);
        self.step_in((node, group), unit, delay, Step::Started(well));
    }

    fn begin_stop(&mut self, node: usize, group: usize, unit: Unit) {
        let units = self.units.clone();
        if unit == units.gate {
            // SIGTERM: the gate goes, ExecStopPost comes. Still on its way in, it was never answered.
            let was_open = self.nodes[node].parts[group].gate.is_some();
            self.nodes[node].parts[group].manager.open = false;
            self.gate_process_ends(node, group);
            self.begin(node, group, unit);
            return self.prove_in((node, group), unit, GateOutcome::Stopped, !was_open);
        }
        self.begin(node, group, unit);
        let slow = if self.rng.one_in(10) {
            ms(8000)
        } else {
            ms(700)
        };
        let delay = if unit == units.service || unit == units.keeper {
            self.rng.below(slow)
        } else {
            self.rng.below(ms(5))
        };
        self.step_in((node, group), unit, delay, Step::Stopped);
    }

    /// Handles the exit of the gate process, which closes its connection and cancels its request.
    fn gate_process_ends(&mut self, node: usize, group: usize) {
        self.nodes[node].parts[group].gate = None;
        let now = self.nodes[node].clock.read(self.now);
        let part = &mut self.nodes[node].parts[group];
        let shell = &mut part.shell;
        if shell.attached {
            (shell.attached, shell.gone) =
                (false, part.page.map(|page| (page.value.incarnation, now)));
        }
        if let Some(id) = shell.waiting.take() {
            if let Some(lease) = &mut self.nodes[node].parts[group].lease {
                lease.withdraw(id);
            }
            self.lease(node, group, Input::Tick);
        }
    }

    fn prove_in(&mut self, (node, group): Place, unit: Unit, how: GateOutcome, refused: bool) {
        let delay = ms(1) + self.rng.below(ms(20));
        self.step_in(
            (node, group),
            unit,
            delay,
            Step::Proves {
                how,
                refused,
                own: true,
                began: true,
            },
        );
    }

    /// A step of a unit is due.
    pub fn unit(
        &mut self,
        (node, group): (usize, usize),
        unit: Unit,
        (boot, serial): (u64, u64),
        step: Step,
    ) {
        if self.nodes[node].boot != boot || !self.nodes[node].powered {
            return;
        }
        if self.now < self.nodes[node].asleep_until {
            // Pending kills take effect before any other step.
            let ends = matches!(step, Step::Proves { own: true, .. });
            let wakes = self.nodes[node].asleep_until + if ends { 0 } else { ms(1) };
            return self.at(
                wakes,
                SimEvent::Unit {
                    node,
                    group,
                    unit,
                    boot,
                    serial,
                    step,
                },
            );
        }
        if self.nodes[node].parts[group].begun.get(&unit) != Some(&serial) {
            return;
        }
        let units = self.units.clone();
        match step {
            Step::Started(well) => self.unit_started(node, group, unit, well),
            Step::Stopped => {
                self.vanish(node, group, unit);
                self.nodes[node].parts[group]
                    .manager
                    .stopped(&units.graph, unit, false);
                self.settle(node, group);
            }
            Step::GateAsks { tries } => self.gate_asks(node, group, tries),
            Step::GateOpens(incarnation_id) => self.gate_opens(node, group, incarnation_id),
            Step::Proves {
                how,
                refused,
                own,
                began,
            } => self.proves(node, group, unit, (how, refused, own, began)),
        }
    }

    fn vanish(&mut self, node: usize, group: usize, unit: Unit) {
        let units = self.units.clone();
        let part = &mut self.nodes[node].parts[group];
        part.populated.retain(|known| *known != unit);
        if unit == units.address {
            part.address = false;
        }
        if unit == units.keeper {
            part.keeper_runs = false;
        }
    }

    fn unit_started(&mut self, node: usize, group: usize, unit: Unit, well: bool) {
        let units = self.units.clone();
        let manager = &self.nodes[node].parts[group].manager;
        if unit == units.address && manager.state(units.served) != State::Active {
            return; // vip-claim is ready, and waits
        }
        if unit == units.served && manager.state(units.address) == State::Activating {
            self.step_in((node, group), units.address, ms(1), Step::Started(true));
        }
        if !well {
            self.vanish(node, group, unit);
        }
        if unit == units.address {
            // vip-claim reads the page itself and claims nothing in a lease term that is over.
            let fresh = !self.nodes[node].past_belief(group, self.now);
            let held = self.nodes[node].parts[group]
                .page
                .is_some_and(|page| page.held);
            self.nodes[node].parts[group].address = fresh && held;
        }
        self.nodes[node].parts[group]
            .manager
            .started(&units.graph, unit, well);
        if unit == units.up && well {
            let incarnation_id = self.nodes[node].parts[group]
                .page
                .map(|page| page.value.incarnation);
            if let Some(incarnation_id) = incarnation_id {
                self.lease(node, group, Input::RoleUp(incarnation_id));
            }
        }
        if units.give_up.contains(&unit) {
            self.give_up(node, group);
            self.nodes[node].parts[group]
                .manager
                .over(&units.graph, unit);
        }
        if unit == units.enter {
            let primary = units.primary;
            let standby = units.standby;
            let manager = &self.nodes[node].parts[group].manager;
            if !manager.is_active(primary) && !manager.has_job(primary) {
                self.job((node, group), standby, Kind::Start, Mode::Fail);
            }
        }
        self.settle(node, group);
    }

    fn give_up(&mut self, node: usize, group: usize) {
        let goes_on = self.nodes[node].stopped_until;
        if self.now < goes_on && self.nodes[node].parts[group].lease.is_some() {
            // A stopped daemon finds the message in its socket, and a restarted one queries systemd.
            let boot = self.nodes[node].boot;
            return self.at(
                goes_on + 1,
                SimEvent::CheckFailedUnits { node, group, boot },
            );
        }
        let gate_gone = self.nodes[node].parts[group].gate_gone().is_some();
        if !gate_gone {
            self.lease(node, group, Input::GiveUp);
        }
    }

    /// Finds units that failed while the lease client was down or paused.
    pub fn scan_failed_units(&mut self, (node, group): Place, boot: u64) {
        let units = self.units.clone();
        let manager = &self.nodes[node].parts[group].manager;
        let failed =
            manager.state(units.service) == State::Failed && !manager.has_job(units.service);
        if failed && self.nodes[node].boot == boot && !is_seeded(ModelFault::FailureForgotten) {
            self.give_up(node, group);
        }
    }

    fn gate_asks(&mut self, node: usize, group: usize, tries: u32) {
        let units = self.units.clone();
        self.kill(node, group);
        self.nodes[node].parts[group].address = false;
        let now = self.nodes[node].clock.read(self.now);
        let stopped = self.now < self.nodes[node].stopped_until;
        let part = &mut self.nodes[node].parts[group];
        part.manager.open = false;
        if self.nodes[node].run_full {
            return self.gate_fails(node, group, true);
        }
        let part = &mut self.nodes[node].parts[group];
        part.proof = None;
        part.claim = Some(None);
        let Some(lease) = part.lease.as_ref().filter(|_| !stopped) else {
            if tries < 100 {
                return self.step_in(
                    (node, group),
                    units.gate,
                    ms(50),
                    Step::GateAsks { tries: tries + 1 },
                );
            }
            return self.gate_fails(node, group, true);
        };
        if part.shell.attached || lease.is_claimed() {
            return self.gate_fails(node, group, true);
        }
        let held = part
            .page
            .filter(|page| page.held && lease.phase() == PhaseName::Held);
        if let Some(page) = held {
            let incarnation_id = page.value.incarnation;
            (part.shell.attached, part.shell.gone, part.take) = (true, None, false);
            self.lease(node, group, Input::Claimed(incarnation_id));
            let delay = self.gate_delay();
            return self.step_in(
                (node, group),
                units.gate,
                delay,
                Step::GateOpens(incarnation_id),
            );
        }
        let expects = lease.expects();
        (part.take, part.prepared, part.ordered) = (false, false, false);
        part.shell.next_request += 1;
        let id = now.boot ^ (part.shell.next_request << 56);
        part.shell.waiting = Some(id);
        let asked = self.nodes[node].parts[group].asked;
        self.nodes[node].parts[group].asked |= !expects;
        self.lease(
            node,
            group,
            Input::Request(Request {
                id,
                to: None,
                ask: true,
            }),
        );
        // The gate was started for a switchover that has been cancelled.
        let part = &mut self.nodes[node].parts[group];
        part.asked = asked || (part.asked && part.shell.waiting.is_some());
    }

    /// From the answer to the open gate: a few milliseconds, but a busy machine may take its time.
    fn gate_delay(&mut self) -> u64 {
        let busy = self.faults_on && self.rng.one_in(15);
        let longest = if busy {
            crate::node::span(self.profile.lease) * 2
        } else {
            ms(10)
        };
        self.rng.below(longest)
    }

    /// leased answered a request; a gate may have waited for it.
    pub fn answered(&mut self, node: usize, group: usize, request: u64, verdict: RequestOutcome) {
        let part = &mut self.nodes[node].parts[group];
        if part.shell.waiting != Some(request) {
            return;
        }
        part.shell.waiting = None;
        match (verdict, part.page) {
            (RequestOutcome::Held(_), Some(page)) if page.held => {
                let incarnation_id = page.value.incarnation;
                (part.shell.attached, part.shell.gone, part.take) = (true, None, false);
                self.lease(node, group, Input::Claimed(incarnation_id));
                let gate = self.units.gate;
                let delay = self.gate_delay();
                self.step_in((node, group), gate, delay, Step::GateOpens(incarnation_id));
            }
            _ => self.gate_fails(node, group, true),
        }
    }

    /// leased is gone: a gate that waits for its answer gives up.
    pub fn hang_up(&mut self, node: usize, group: usize) {
        let shell = std::mem::take(&mut self.nodes[node].parts[group].shell);
        if shell.waiting.is_some() {
            self.gate_fails(node, group, true);
        }
    }

    /// The gate's process ends before it was open.
    fn gate_fails(&mut self, node: usize, group: usize, refused: bool) {
        let gate = self.units.gate;
        self.gate_process_ends(node, group);
        self.nodes[node].parts[group].manager.exited(gate);
        self.prove_in(
            (node, group),
            gate,
            if refused {
                GateOutcome::Died
            } else {
                GateOutcome::Expired
            },
            refused,
        );
    }

    fn gate_opens(&mut self, node: usize, group: usize, incarnation_id: Incarnation) {
        let stamp = self.nodes[node].clock.read(self.now);
        let part = &mut self.nodes[node].parts[group];
        part.claim = Some(Some(incarnation_id));
        let open = part
            .page
            .filter(|page| page.held && page.value.incarnation == incarnation_id);
        let open = open.filter(|page| {
            let late = stamp.any_past(page.sent.plus(Timetable::new(page.lease).begin_stop()));
            !late || is_seeded(ModelFault::GateOpensLate)
        });
        if let Some(page) = open {
            self.nodes[node].parts[group].started_by_operator = false;
            let late = stamp.any_past(page.sent.plus(Timetable::new(page.lease).holder_validity()));
            assert!(
                !late,
                "opens_in_time: the gate of node {node} opens on a deadline that is past"
            );
            assert!(
                !self.nodes[node].parts[group].acts(),
                "opens_in_time: a process of an earlier incarnation runs on {node}"
            );
        }
        if open.is_none() {
            self.log(|| format!("node {node}.{group}: the gate stays closed"));
            return self.gate_fails(node, group, false);
        }
        let units = self.units.clone();
        let part = &mut self.nodes[node].parts[group];
        let serial = part.begun[&units.gate];
        part.gate = Some(Gate {
            incarnation_id,
            serial,
        });
        part.manager.open = true;
        part.incarnation_id = Some(incarnation_id);
        part.manager.started(&units.graph, units.gate, true);
        self.log(|| format!("node {node}.{group}: the gate is open"));
        let next_poll = self.nodes[node].next_gate_poll(group, self.now);
        self.at(
            next_poll,
            SimEvent::GatePolls {
                node,
                group,
                serial,
            },
        );
        self.settle(node, group);
    }

    pub fn gate_polls(&mut self, node: usize, group: usize, serial: u64) {
        if self.now < self.nodes[node].asleep_until {
            return; // it checks on resume; see `faults::suspend`
        }
        let Some(gate) = self.nodes[node].parts[group]
            .gate
            .filter(|gate| gate.serial == serial)
        else {
            return;
        };
        if !self.nodes[node].gate_must_kill(group, self.now) {
            let next_poll = self.nodes[node].next_gate_poll(group, self.now);
            return self.at(
                next_poll,
                SimEvent::GatePolls {
                    node,
                    group,
                    serial,
                },
            );
        }
        self.stats.kills += 1;
        self.log(|| format!("node {node}.{group}: the gate kills"));
        self.nodes[node].parts[group].manager.open = false;
        self.kill(node, group);
        if !is_seeded(ModelFault::GateLeavesAddress) {
            self.nodes[node].parts[group].address = false;
        }
        let _ = gate;
        self.gate_exits(node, group, GateOutcome::Expired);
    }

    /// The open gate ends, by itself or by a signal.
    pub fn gate_exits(&mut self, node: usize, group: usize, how: GateOutcome) {
        let gate = self.units.gate;
        self.gate_process_ends(node, group);
        self.nodes[node].parts[group].manager.exited(gate);
        self.begin(node, group, gate);
        // After `cgroup.kill` some kernels kill ExecStopPost as well (docs/internals/design.md): there is no proof
        // then.
        if how == GateOutcome::Died && self.faults_on && self.rng.one_in(3) {
            let units = self.units.clone();
            self.nodes[node].parts[group]
                .manager
                .stopped(&units.graph, gate, true);
            return self.settle(node, group);
        }
        self.prove_in((node, group), gate, how, false);
    }

    /// `cgroup.kill` on the slice. Takes a few milliseconds to be true.
    fn kill(&mut self, node: usize, group: usize) {
        self.nodes[node].parts[group].unit.kill();
        let units = self.units.clone();
        for unit in std::mem::take(&mut self.nodes[node].parts[group].populated) {
            self.begin(node, group, unit);
            self.nodes[node].parts[group]
                .manager
                .stopped(&units.graph, unit, true);
        }
        self.settle(node, group);
    }

    fn proves(
        &mut self,
        node: usize,
        group: usize,
        unit: Unit,
        (how, refused, own, began): (GateOutcome, bool, bool, bool),
    ) {
        let units = self.units.clone();
        if began {
            self.nodes[node].parts[group].manager.open = false; // systemd confirms the change
        }
        if began && own && !refused {
            crate::invariants::stops_in_order::check(self, node, group, how);
        }
        if began
            && self.nodes[node].parts[group].acts()
            && !is_seeded(ModelFault::ProofWhilePopulated)
        {
            // Check, kill, and check again shortly afterwards.
            self.kill(node, group);
            if !is_seeded(ModelFault::ProofLeavesAddress) {
                self.nodes[node].parts[group].address = false;
            }
            let delay = ms(1) + self.rng.below(ms(5));
            return self.step_in(
                (node, group),
                unit,
                delay,
                Step::Proves {
                    how,
                    refused,
                    own,
                    began: false,
                },
            );
        }
        if self.nodes[node].run_full && self.nodes[node].parts[group].claim.is_some() {
            // The slice is empty, but the proof cannot be written.
            let manager = &mut self.nodes[node].parts[group].manager;
            if own {
                manager.stopped(&units.graph, unit, true);
                return self.settle(node, group);
            }
            let again = Step::Proves {
                how,
                refused,
                own,
                began: true,
            };
            return self.step_in((node, group), unit, ms(2000), again);
        }
        let part = &mut self.nodes[node].parts[group];
        // Without a claim there is nothing to prove: the other of the two did it, or no gate was ever here.
        let incarnation_id = part.claim.take().and_then(|claim| {
            let on_page = part
                .page
                .filter(|page| !refused || !page.held)
                .map(|page| page.value.incarnation);
            claim.or(on_page)
        });
        if let Some(incarnation_id) = incarnation_id {
            let how = part
                .proof
                .filter(|(known, _)| *known == incarnation_id)
                .map_or(how, |(_, how)| how);
            part.proof = Some((incarnation_id, how));
            self.log(|| format!("node {node}.{group}: proven ({how:?})"));
            crate::invariants::proof_is_true::check(self, node, group);
            self.nodes[node].parts[group].shell.gone = None;
            self.nodes[node].parts[group].shell.attached = false;
            self.lease(
                node,
                group,
                Input::StopProof {
                    incarnation: incarnation_id,
                    how,
                },
            );
        }
        let manager = &mut self.nodes[node].parts[group].manager;
        if own {
            manager.stopped(&units.graph, unit, how != GateOutcome::Stopped || refused);
        } else {
            manager.over(&units.graph, unit);
        }
        self.settle(node, group);
    }
}
