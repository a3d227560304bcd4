//! Deploys a service with a state directory to a simulated cluster, with partial deployments, rollbacks and power cuts.
//!
//! The decisions are the real ones. The model provides one primary at a time, as the lease does, and a volume whose
//! replicas are in sync once they exist. `SEEDS` sets the number of runs.

use crate::decision::{DISABLED, Peer, Rule, Situation, StandbyAction, Wait};
use crate::report::{Report, hash};
use hotspare_config::parts::Parts;
use hotspare_core::rng::Rng;
use std::collections::BTreeSet;

const SERVICE: &str = "app.service";
const DIRECTORY: &str = "bind /var/lib/app";
const VOLUME: &str = "volume data";
const TICKS_WITH_FAULTS: u32 = 60;
const TICKS_TO_CONVERGE: u32 = 40;
const GONE_AFTER: u32 = 4;

/// The writes that a directory contains.
type Data = BTreeSet<u32>;

#[derive(Default)]
struct Node {
    is_deployed: bool,
    off_since: Option<u32>,
    established: Parts,
    local: Data,
    has_replica: bool,
    /// The administrator has taken the directory out of its configuration, and it has not returned yet.
    is_rolled_back: bool,
    report: Option<Report>,
}

struct Cluster {
    rng: Rng,
    now: u32,
    nodes: Vec<Node>,
    primary: Option<usize>,
    /// The service was in the group before, with a local directory.
    was_member: bool,
    had_volume: bool,
    import_from: Option<usize>,
    /// The directory on the volume.
    shared: Option<Data>,
    /// The writes that the service must find on the volume.
    acknowledged: Data,
    /// Several nodes have data, and the configuration chooses none.
    is_ambiguous: bool,
}

fn parts<'a>(names: impl IntoIterator<Item = &'a str>) -> Parts {
    names.into_iter().map(String::from).collect()
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let mut rng = Rng::new(seed);
        let size = 2 + rng.below(2) as usize;
        let (was_member, had_volume) = (rng.one_in(3), rng.one_in(2));
        let sources = Vec::from_iter((0..size).filter(|_| !was_member && rng.one_in(2)));
        let import_from = sources.last().copied().filter(|_| rng.one_in(2));
        let chosen = import_from.or(sources.first().copied());
        let mut cluster = Cluster {
            rng,
            now: 100,
            nodes: Vec::from_iter((0..size).map(|_| Node::default())),
            primary: Some(0),
            was_member,
            had_volume,
            import_from,
            shared: None,
            acknowledged: chosen.map(|it| it as u32).into_iter().collect(),
            is_ambiguous: sources.len() > 1 && import_from.is_none(),
        };
        let old = cluster.old_parts();
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            node.established = old.clone();
            node.has_replica = had_volume;
            node.local
                .extend(sources.contains(&index).then_some(index as u32));
        }
        cluster
    }

    fn old_parts(&self) -> Parts {
        let service = self.was_member.then_some(SERVICE);
        parts(service.into_iter().chain(self.had_volume.then_some(VOLUME)))
    }

    fn is_on(&self, node: usize) -> bool {
        self.nodes[node].off_since.is_none()
    }

    fn is_eligible(&self, node: usize) -> bool {
        let has_volume = self.nodes.iter().any(|it| it.has_replica);
        self.is_on(node) && (self.nodes[node].has_replica || !has_volume)
    }

    fn power_off(&mut self, node: usize) {
        self.nodes[node].off_since.get_or_insert(self.now);
        self.nodes[node].report = None;
        self.primary = self.primary.filter(|it| *it != node);
    }

    fn inject_fault(&mut self) {
        let index = self.rng.below(self.nodes.len() as u64) as usize;
        let old = self.old_parts();
        match self.rng.below(16) {
            0..=4 if self.is_on(index) => self.nodes[index].is_deployed = true,
            5 if self.is_on(index) && self.nodes[index].is_deployed => {
                let node = &mut self.nodes[index];
                (node.is_deployed, node.is_rolled_back) = (false, true);
                node.established = old;
            }
            6 => self.power_off(index),
            7 | 8 => self.nodes[index].off_since = None,
            9 if self.is_eligible(index) => self.primary = Some(index),
            _ => {}
        }
    }

    fn observe(&self, me: usize) -> Situation {
        let node = &self.nodes[me];
        let additions = &parts([SERVICE, DIRECTORY, VOLUME]) - &node.established;
        let pending = |part, applies: bool| &parts(applies.then_some(part)) & &additions;
        let is_mounted = self.primary == Some(me) && node.established.contains(VOLUME);
        let runs_service = self.primary == Some(me) && node.established.contains(SERVICE);
        let data = pending(DIRECTORY, !node.local.is_empty());
        let peers = self.nodes.iter().enumerate().filter(|(it, _)| *it != me);
        let peers = peers.map(|(index, peer)| Peer {
            name: index.to_string(),
            report: peer.report.clone(),
            is_gone: peer.off_since.is_some_and(|at| self.now - at >= GONE_AFTER),
        });
        Situation {
            me: me.to_string(),
            own: Report {
                config: 1,
                data: data.iter().map(|it| hash(it)).collect(),
                is_ready: !node.established.contains(SERVICE) || !additions.contains(DIRECTORY),
                ..Report::default()
            },
            peers: peers.collect(),
            import_from: self.import_from.map(|it| it.to_string()),
            volumes: pending(VOLUME, true),
            directories: pending(DIRECTORY, true),
            existing: &pending(VOLUME, node.has_replica)
                | &pending(DIRECTORY, is_mounted && self.shared.is_some()),
            in_use: pending(DIRECTORY, runs_service),
            untried: Parts::new(),
            additions,
        }
    }

    fn round(&mut self, me: usize, has_faults: bool) {
        if !self.nodes[me].is_deployed {
            self.nodes[me].report = Some(Report::default());
            return;
        }
        let situation = self.observe(me);
        let mut report = situation.own.clone();
        if self.primary == Some(me) {
            let decision = situation.on_primary();
            report.primary = Some(situation.progress(&decision));
            self.nodes[me].report = Some(report);
            match decision {
                Ok(admitted) => self.step(me, &admitted, has_faults),
                Err(Wait::Handover(node)) => {
                    let target = node.parse().ok().filter(|it| self.is_eligible(*it));
                    self.primary = target.or(self.primary);
                }
                Err(_) => {}
            }
            return;
        }

        let node = &mut self.nodes[me];
        node.report = Some(report);
        match situation.on_standby() {
            StandbyAction::Admit(admitted) => {
                node.has_replica |= admitted.contains(VOLUME);
                node.established.extend(admitted);
            }
            StandbyAction::Prepare => drop(node.established.remove(SERVICE)),
            StandbyAction::None => {}
        }
    }

    /// Runs the stages of a step, between which the power may fail.
    fn step(&mut self, me: usize, admitted: &Parts, has_faults: bool) {
        for stage in 0..3 {
            if has_faults && self.rng.one_in(6) {
                return self.power_off(me);
            }
            let node = &mut self.nodes[me];
            let imports = admitted.contains(DIRECTORY);
            match stage {
                0 => {
                    node.has_replica |= admitted.contains(VOLUME);
                    node.established.retain(|it| !imports || it != SERVICE);
                }
                1 if imports && self.shared.is_none() => self.shared = Some(node.local.clone()),
                2 => {
                    node.established.extend(admitted.iter().cloned());
                    // The step restarts the users that it has stopped.
                    node.established.extend(imports.then(|| SERVICE.into()));
                }
                _ => {}
            }
        }
    }

    /// Lets the service write on the primary. Returns whether it has written to the volume.
    fn serve(&mut self) -> Result<bool, &'static str> {
        let Some(node) = self.primary.map(|it| &mut self.nodes[it]) else {
            return Ok(false);
        };
        if !node.established.contains(SERVICE) {
            return Ok(false);
        }
        if !node.established.contains(DIRECTORY) {
            node.local.insert(self.now);
            let is_stale = self.shared.is_some() && !node.is_rolled_back;
            return if is_stale {
                Err("the service uses a local directory after the import")
            } else {
                Ok(false)
            };
        }

        node.is_rolled_back = false;
        let data = self.shared.get_or_insert_default();
        if self.is_ambiguous {
            return Err("one of several sources has been chosen");
        } else if !self.acknowledged.is_subset(data) {
            return Err("the service has started without its data");
        }
        data.insert(self.now);
        self.acknowledged.insert(self.now);
        Ok(true)
    }

    fn tick(&mut self, has_faults: bool) -> Result<bool, &'static str> {
        self.now += 1;
        if self.primary.is_none() {
            self.primary = (0..self.nodes.len()).find(|it| self.is_eligible(*it));
        }
        for node in 0..self.nodes.len() {
            if self.is_on(node) && !self.rng.one_in(4) {
                self.round(node, has_faults);
            }
        }
        self.serve()
    }

    fn run(mut self) -> Result<(), &'static str> {
        for _ in 0..self.rng.below(TICKS_WITH_FAULTS.into()) {
            self.inject_fault();
            self.tick(true)?;
        }

        // Once the data is on every replica, no single node is needed any more.
        let is_replicated = self.shared.is_some() && self.nodes.iter().all(|it| it.has_replica);
        let lost = self.primary.filter(|_| is_replicated);
        for node in &mut self.nodes {
            (node.is_deployed, node.off_since) = (true, None);
        }
        lost.inspect(|node| self.power_off(*node));

        let mut serves = false;
        for _ in 0..TICKS_TO_CONVERGE {
            serves = self.tick(false)?;
        }
        let has_converged = |node: &Node| node.off_since.is_some() || node.established.len() == 3;
        let is_done = serves && self.nodes.iter().all(has_converged);
        if is_done || self.is_ambiguous || self.has_several_sources() {
            Ok(())
        } else {
            Err("the cluster has not converged")
        }
    }

    /// A member that has been stopped for an import no longer shows which of its local directories is current.
    fn has_several_sources(&self) -> bool {
        let sources = self.nodes.iter().filter(|it| !it.local.is_empty());
        self.was_member && self.shared.is_none() && sources.count() > 1
    }
}

fn first_failure() -> Option<(u64, &'static str)> {
    let seeds = std::env::var("SEEDS").map_or(0, |it| it.parse().unwrap());
    (0..seeds.max(500)).find_map(|seed| Some((seed, Cluster::new(seed).run().err()?)))
}

#[test]
fn every_deployment_keeps_the_data_and_converges() {
    assert_eq!(first_failure(), None);
}

#[test]
fn each_rule_is_needed() {
    for rule in [
        Rule::AwaitsSwitch,
        Rule::SilenceIsNotEmpty,
        Rule::SeveralSourcesWait,
        Rule::HandsOverToSource,
        Rule::AwaitsReadyStandbys,
        Rule::KeepsDataOnVolume,
        Rule::StandbyFollowsPrimary,
    ] {
        DISABLED.set(Some(rule));
        let failure = first_failure();
        println!("{rule:?}: {failure:?}");
        assert!(failure.is_some(), "{rule:?} is not needed");
    }
}
