//! Runs the production leases, voters, scanners and supervisors on modelled machines.

use super::machine::{Machine, Site};
use crate::group::peers::PeerReports;
use crate::services::failure::FailureReport;
use crate::services::progress::Progress;
use crate::services::recovery::{self, FailureTracker, View};
use crate::services::state::Scan;
use crate::services::supervisor::Supervisor;
use hotspare_config::Config;
use hotspare_core::eligibility::{Reason, lease_causes};
use hotspare_core::lease::{Command, GateOutcome, Input, Lease};
use hotspare_core::voter::{Register, VolatileState, Voter, VoterCommand};
use hotspare_core::{NodeId, Timestamp};
use hotspare_ipc::strays::RecoveryAction;
use hotspare_wire::CandidateReport;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

pub const BUSY_TIMEOUT: u64 = 60;

pub struct Node {
    pub machine: Machine,
    lease: Lease,
    peers: PeerReports,
    supervisor: Supervisor,
    tracker: FailureTracker,
    scanners: Vec<Progress>,
}

/// A move or restart that supervision has ordered.
pub struct Interruption {
    pub is_move: bool,
    /// The units that it has stopped while they were working or starting.
    pub victims: Vec<usize>,
}

pub struct Cluster {
    pub site: Site,
    pub nodes: Vec<Node>,
    pub primary: usize,
    pub second: u64,
    pub interruptions: Vec<Interruption>,
    pub trace: Vec<String>,
    config: Config,
    voters: BTreeMap<NodeId, Voter>,
    origin: Instant,
    /// Gives the events of one second an order.
    ticks: u64,
}

fn configure(site: &Site, candidates: usize) -> Config {
    let example = include_str!("../../../../../../kdl-examples/workloads/nginx.kdl");
    let (nodes, _) = example.split_once("group ").unwrap();
    let names = [r#""alpha""#, r#""beta""#, r#""witness""#][..candidates].join(" ");
    let mut group =
        format!(r#"candidates {names}; outage-budget "30s"; busy-timeout "{BUSY_TIMEOUT}s";"#);
    for unit in &site.units {
        group += &format!(r#"unit "{}";"#, unit.name);
    }
    if let Some(port) = site.probed.and_then(|unit| site.units[unit].port) {
        group += &format!(r#"probe "http" "http://127.0.0.1:{port}/" interval="1s";"#);
    }
    Config::parse("", &format!("{nodes}group \"default\" {{ {group} }}")).unwrap()
}

impl Cluster {
    pub fn new(site: Site, candidates: usize) -> Self {
        let config = configure(&site, candidates);
        let group = &config.groups[0];
        let start = Timestamp::default();
        let members = &config.nodes[..candidates];
        let node = |me: &hotspare_config::Node| Node {
            machine: Machine::new(&site),
            lease: Lease::new(
                crate::group::lease_config(&config, me, group),
                start,
                1,
                me.id.0,
            ),
            peers: PeerReports::default(),
            supervisor: Supervisor::new(group, None),
            tracker: FailureTracker::new(&config, start),
            scanners: site.units.iter().map(|_| Progress::default()).collect(),
        };
        let voter = || {
            Voter::new(
                members.iter().map(|it| it.id).collect(),
                group.timetable,
                Register::default(),
                VolatileState::default(),
                None,
            )
        };
        let mut cluster = Self {
            nodes: members.iter().map(node).collect(),
            voters: config.nodes.iter().map(|it| (it.id, voter())).collect(),
            site,
            primary: 0,
            second: 0,
            interruptions: Vec::new(),
            trace: Vec::new(),
            config,
            origin: Instant::now(),
            ticks: 0,
        };
        (0..candidates).for_each(|node| cluster.input(node, Input::Standby(true)));
        cluster
    }

    pub fn instant(&mut self) -> Instant {
        self.ticks += 1;
        self.origin + Duration::from_secs(self.second) + Duration::from_nanos(self.ticks)
    }

    fn now(&self) -> Timestamp {
        Timestamp::default().plus(Duration::from_secs(self.second))
    }

    pub fn log(&mut self, text: String) {
        self.trace.push(format!("{:5} {text}", self.second));
    }

    pub fn machine(&self) -> &Machine {
        &self.nodes[self.primary].machine
    }

    fn index(&self, node: NodeId) -> usize {
        self.config
            .nodes
            .iter()
            .position(|it| it.id == node)
            .unwrap()
    }

    /// Feeds a lease, and delivers all resulting messages at once.
    fn input(&mut self, node: usize, input: Input) {
        let now = self.now();
        let mut inputs = VecDeque::from([(node, input)]);
        while let Some((node, input)) = inputs.pop_front() {
            let from = self.config.nodes[node].id;
            for command in self.nodes[node].lease.handle(now, input) {
                match command {
                    Command::ToPeer { to, message } => {
                        inputs.push_back((self.index(to), Input::Peer { from, message }))
                    }
                    Command::ToVoter { to: voter, message } => {
                        for reply in self
                            .voters
                            .get_mut(&voter)
                            .unwrap()
                            .handle(now, from, message)
                        {
                            if let VoterCommand::Reply { to, message } = reply {
                                inputs.push_back((
                                    self.index(to),
                                    Input::Voter {
                                        from: voter,
                                        message,
                                    },
                                ));
                            }
                        }
                    }
                    Command::StartPrimary => {
                        inputs.extend(self.start_role(node).map(|it| (node, it)))
                    }
                    Command::StartStandby => {
                        inputs.extend(self.stop_role(node).map(|it| (node, it)))
                    }
                    _ => {}
                }
            }
        }
    }

    fn start_role(&mut self, node: usize) -> [Input; 3] {
        self.log(format!("node {node} becomes primary"));
        self.primary = node;
        self.decide(node);
        let now = self.instant();
        self.nodes[node].machine.start_role(&self.site, now);
        let incarnation = self.nodes[node]
            .lease
            .status()
            .lease_term
            .unwrap()
            .incarnation;
        [
            Input::Standby(false),
            Input::Claimed(incarnation),
            Input::RoleUp(incarnation),
        ]
    }

    fn stop_role(&mut self, node: usize) -> [Input; 2] {
        self.log(format!(
            "node {node} gives up for {}, with {:x?}",
            self.nodes[node].tracker.last_failure().text,
            self.nodes[node].supervisor.history.attempt
        ));
        self.interrupt(true, Vec::from_iter(0..self.site.units.len()));
        let now = self.instant();
        self.nodes[node].machine.stop_role(now);
        self.observe_units(node);
        self.decide(node);
        let incarnation = self.nodes[node]
            .lease
            .status()
            .lease_term
            .unwrap()
            .incarnation;
        [
            Input::Standby(true),
            Input::StopProof {
                incarnation,
                how: GateOutcome::Stopped,
            },
        ]
    }

    fn interrupt(&mut self, is_move: bool, mut victims: Vec<usize>) {
        victims.retain(|unit| self.machine().processes[*unit].is_fine());
        self.interruptions.push(Interruption { is_move, victims });
    }

    pub fn observe_units(&mut self, node: usize) {
        let now = self.instant();
        let node = &mut self.nodes[node];
        node.supervisor
            .set_full_mount(self.site.is_volume_full.then(|| "/srv".into()), now);
        node.supervisor
            .set_services(node.machine.services(&self.site), now);
    }

    fn scan(&mut self) {
        let now = self.instant();
        let node = &mut self.nodes[self.primary];
        let request = node.supervisor.subscribe();
        let request = request.borrow();
        let mut scan = Scan::default();
        for (unit, service) in request.services.iter().rev().enumerate() {
            let mut sample = node.machine.sample(unit, &self.site, self.second, now);
            sample.has_failing_probe = request.has_failing_probe;
            node.scanners[unit].scan(service, sample, now, &mut scan);
        }
        node.supervisor.set_scan(Ok(scan));
    }

    /// Does what the daemon's sweep does, and returns whether the node gives up.
    fn decide(&mut self, index: usize) -> bool {
        let now = self.now();
        let instant = self.instant();
        let Node {
            machine,
            lease,
            peers,
            supervisor,
            tracker,
            ..
        } = &mut self.nodes[index];
        let view = View {
            group: &self.config.groups[0],
            lease,
            peers,
            is_gate_gone: false,
            now,
            instant,
        };
        tracker.supervise(supervisor, &view);
        while !tracker.effects.gives_up
            && let Some(what) = machine.failures.pop()
        {
            tracker.fail(FailureReport::decode(what), supervisor, &view);
        }
        if !tracker.effects.gives_up {
            tracker.recover(supervisor, &view, |unit| {
                machine
                    .processes
                    .iter()
                    .any(|it| it.service.unit == unit && !it.service.is_active())
            });
        }

        let status = lease.status();
        let (faulty_units, recovery) = recovery::report(supervisor, &view);
        let mut reasons = Vec::from_iter(lease_causes(&status).map(|it| Reason::new(it, "")));
        reasons.extend_from_slice(supervisor.reasons());
        let report = CandidateReport {
            primary: status.lease_term.is_some(),
            serving: status.role_up && machine.processes.iter().all(|it| it.service.is_active()),
            server_units: supervisor.server_units(),
            recovery,
            faulty_units,
            reasons,
            ..CandidateReport::default()
        };
        lease.note_served(peers.is_served());
        tracker.advise(supervisor, lease, peers, now, instant);
        let gives_up = std::mem::take(&mut tracker.effects).gives_up;

        for other in (0..self.nodes.len()).filter(|it| *it != index) {
            self.nodes[other]
                .peers
                .record(self.config.nodes[index].id, now, report.clone());
        }
        gives_up
    }

    /// Does what hotspare-strays.service does.
    fn restart_units(&mut self) {
        let node = &self.nodes[self.primary];
        let revivals = node.tracker.revivals(&self.config.groups[0]);
        let mut units = Vec::new();
        for request in revivals.chain(node.supervisor.recoveries().to_vec()) {
            let unit = self
                .site
                .units
                .iter()
                .position(|it| it.name == request.unit)
                .unwrap();
            let service = &node.machine.processes[unit].service;
            let is_current = match request.action {
                RecoveryAction::Revive { .. } => service.failure.is_some(),
                _ => service.invocation == request.invocation,
            };
            if is_current {
                units.push(unit);
            }
        }
        if units.is_empty() {
            return;
        }
        self.log(format!("restart of {units:?}"));
        self.interrupt(false, units.clone());
        let now = self.instant();
        for unit in units {
            self.nodes[self.primary]
                .machine
                .start(unit, &self.site, now);
        }
        self.observe_units(self.primary);
    }

    pub fn step(&mut self) {
        self.second += 1;
        let now = self.instant();
        self.nodes[self.primary].machine.step(&mut self.site, now);
        self.observe_units(self.primary);
        self.scan();
        for node in 0..self.nodes.len() {
            if self.decide(node) {
                self.input(node, Input::GiveUp);
            }
            if self.nodes[node].lease.wake_at() <= self.now().boot {
                self.input(node, Input::Tick);
            }
        }
        self.restart_units();
    }
}

#[test]
fn a_unit_that_fails_once_the_lease_has_gone_does_not_stay_failed() {
    let is_reset = |failures: &[&str]| {
        let mut cluster = Cluster::new(super::random_site(&mut super::Rng::new(1)), 2);
        cluster.nodes[1].machine.failures = failures.iter().map(|it| it.to_string()).collect();
        (0..120).any(|_| {
            cluster.step();
            let (group, tracker) = (&cluster.config.groups[0], &cluster.nodes[1].tracker);
            tracker.reset_request(group, cluster.now()).is_some()
        })
    };
    assert!(is_reset(&["hotspare-volume@data.service (exit-code)"]));
    assert!(!is_reset(&[]));
}
