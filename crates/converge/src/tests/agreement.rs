//! Adds a probe to one of two groups, or changes a setting, through refusals, switchovers, restarts and power cuts.
//!
//! The cluster is that of `tests/sim/lease`, with the real lease clients and voters and a model of systemd. Each
//! candidate also runs the decisions of hotspare-converge.service. `SEEDS` sets the number of runs.

mod candidate;

use crate::decision::{DISABLED, Rule};
use candidate::{Candidate, NEW, OLD, Service, Status};
use hotspare_ipc::activation::Progress;
use hotspare_rollout::outcome::is_final;
use hotspare_sim::cluster::World;
use hotspare_sim::node::ms;
use hotspare_sim::systemd::{Kind, Mode};
use hotspare_sim::{Profile, faults, invariants, profile};

const EDITED: usize = 0;
const UNTOUCHED: usize = 1;
const TICK_MS: u64 = 100;
const FAULTS_MS: u64 = 15_000;
/// It covers a backoff and a trial.
const RECOVERY_MS: u64 = 120_000;

type Verdict<T = ()> = Result<T, &'static str>;

struct Edit {
    /// Otherwise it changes a setting, which takes effect at once.
    adds_probe: bool,
    /// The probe does not work, and its trial shows that after this time.
    fails_after: Option<u64>,
    is_reversible: bool,
    /// The lease clients cannot load it in place, and execute themselves again.
    restarts_daemons: bool,
}

struct Cluster {
    world: World,
    edit: Edit,
    candidates: Vec<Candidate>,
    /// When each candidate runs its next round.
    rounds: Vec<u64>,
    /// The answers of its current poll, while a `push` waits.
    push: Option<Vec<Progress>>,
    /// The configuration on which `push` has said that the nodes end.
    promised: Option<u64>,
    power_cuts: u32,
    /// The number of lease terms of the untouched group, unless a power cut may have ended the last one.
    untouched_terms: Option<usize>,
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let size = if seed % 4 == 3 { 3 } else { 2 };
        let profile = Profile {
            candidates: size,
            voters: size + 1,
            groups: 2,
            ..profile::all().remove(0)
        };
        let mut world = World::new(profile, seed, false);
        world.faults_on = false;
        let rng = &mut world.rng;
        let adds_probe = !rng.one_in(4);
        let edit = Edit {
            adds_probe,
            fails_after: (adds_probe && rng.one_in(2)).then(|| rng.below(ms(10_000))),
            is_reversible: !rng.one_in(6),
            restarts_daemons: rng.one_in(3),
        };
        Cluster {
            world,
            candidates: (0..size).map(|it| Candidate::new(it, &edit)).collect(),
            edit,
            rounds: vec![0; size],
            push: None,
            promised: None,
            power_cuts: 0,
            untouched_terms: None,
        }
    }

    fn pick(&mut self, count: usize) -> usize {
        self.world.rng.below(count as u64) as usize
    }

    fn primary(&self, group: usize) -> Option<usize> {
        let World { nodes, units, .. } = &self.world;
        nodes.iter().position(|it| it.serves(group, units))
    }

    fn has_lease_client(&self, node: usize) -> bool {
        self.world.nodes[node].parts[EDITED].lease.is_some()
    }

    fn restart_lease_client(&mut self, node: usize) {
        faults::restart_lease(&mut self.world, node);
        self.candidates[node].inbox.clear();
    }

    fn cut_power(&mut self, node: usize) {
        self.power_cuts += 1;
        if self.power_cuts > 1 || self.primary(UNTOUCHED) == Some(node) {
            self.untouched_terms = None;
        }
        self.world.power_off(node);
        if let Some(candidate) = self.candidates.get_mut(node) {
            candidate.lose_power();
        }
    }

    /// Starts the standby target on the primary. Any candidate may get the next lease term.
    fn stop_group(&mut self, primary: usize) {
        let world = &mut self.world;
        for node in &mut world.nodes {
            node.parts[EDITED].asked = true;
        }
        let standby = world.units.standby;
        world.job((primary, EDITED), standby, Kind::Start, Mode::Replace);
    }

    fn inject_fault(&mut self) {
        let any = self.pick(self.candidates.len());
        match (self.pick(10), self.primary(EDITED)) {
            (0..=3, Some(primary)) if any != primary => {
                self.world.operator_asks(primary, EDITED, Some(any));
            }
            (4, Some(primary)) => self.stop_group(primary),
            (5, Some(primary)) => self.cut_power(primary),
            (6, _) => {
                let node = self.pick(self.world.nodes.len());
                self.cut_power(node);
            }
            (7, _) => self.restart_lease_client(any),
            (8, _) => self.candidates[any].service = Service::default(),
            _ => {}
        }
    }

    /// Runs `act` on a candidate, and has its lease client follow an activation.
    fn on<T>(&mut self, node: usize, act: impl FnOnce(&mut Candidate, &Edit) -> T) -> T {
        let before = self.candidates[node].activations;
        let result = act(&mut self.candidates[node], &self.edit);
        if self.edit.restarts_daemons && self.candidates[node].activations != before {
            self.restart_lease_client(node);
        }
        result
    }

    fn round(&mut self, node: usize) -> Verdict {
        let now = self.world.now;
        let others = (0..self.candidates.len()).filter(|it| *it != node);
        let lease = self.world.nodes[node].parts[EDITED].lease.as_ref();
        let status = Status {
            now,
            is_serving: self.primary(EDITED) == Some(node),
            has_holder: lease.is_some_and(|it| it.is_claimed() || it.status().live.is_some()),
            peers: others.map(|it| (it, self.has_lease_client(it))).collect(),
        };
        let report = self.on(node, |it, edit| it.poll(&status, edit))?;
        for (peer, is_running) in status.peers {
            if is_running && !self.world.rng.one_in(10) {
                self.candidates[peer]
                    .inbox
                    .insert(node, (now, report.clone()));
            }
        }
        // A round that reloads systemd takes longer.
        let longest = if self.world.rng.one_in(8) { 2000 } else { 200 };
        self.rounds[node] = now + ms(1000 + self.world.rng.below(longest));
        Ok(())
    }

    /// Asks the next candidate for its progress, and checks the result with which `push` returns.
    fn continue_push(&mut self) -> Verdict {
        let Some(answers) = &mut self.push else {
            return Ok(());
        };
        let node = answers.len();
        answers.push(if self.world.nodes[node].powered {
            self.candidates[node].progress()
        } else {
            Progress::Deferred("unreachable".into())
        });
        if answers.len() < self.candidates.len() {
            return Ok(());
        }
        let answers = std::mem::take(answers);
        if !is_final(&answers, true) {
            return Ok(());
        }

        self.push = None;
        let mut candidates = self.candidates.iter();
        let (is_true, promised) = match answers.into_iter().max().unwrap() {
            Progress::InEffect => (
                !self.edit.adds_probe || candidates.any(|it| it.has_proven),
                Some(NEW),
            ),
            Progress::Undone(_) => (candidates.all(|it| it.active == OLD), Some(OLD)),
            Progress::Failed(_) => (self.edit.fails_after.is_some(), None),
            // It names a node that is off, or a group that has been without a primary.
            _ => (self.power_cuts > 0 || self.primary(EDITED).is_none(), None),
        };
        self.promised = promised;
        is_true
            .then_some(())
            .ok_or("push has reported a false result")
    }

    fn tick(&mut self, has_faults: bool) -> Verdict {
        if has_faults && self.world.rng.one_in(25) {
            self.inject_fault();
        }
        let end = self.world.now + ms(TICK_MS);
        while let Some(event) = self.world.advance(end) {
            self.world.apply(event);
            invariants::check(&mut self.world);
        }
        self.world.now = end;

        for node in 0..self.candidates.len() {
            let has_gate = self.world.nodes[node].parts[EDITED].gate.is_some();
            let term = self.world.acquired[EDITED]
                .iter()
                .rposition(|it| it.0 == node);
            let candidate = &mut self.candidates[node];
            candidate.set_term(term.filter(|_| has_gate));
            let is_supervised = has_gate && candidate.has_probe && !candidate.is_on_trial;
            if is_supervised && self.edit.fails_after.is_some() {
                return Err("a probe that has never worked can cause a failover");
            }
            if self.has_lease_client(node) && end >= self.rounds[node] {
                self.round(node)?;
            }
        }

        let goes_on = |terms| {
            self.world.acquired[UNTOUCHED].len() == terms && self.primary(UNTOUCHED).is_some()
        };
        if !self.untouched_terms.is_none_or(goes_on) {
            return Err("the untouched group has been interrupted");
        }
        self.continue_push()
    }

    fn run_for(&mut self, millis: u64, has_faults: bool) -> Verdict {
        (0..millis / TICK_MS).try_for_each(|_| self.tick(has_faults))
    }

    /// Runs without faults until both groups serve, `push` has returned and `is_done` holds for each candidate.
    fn run_until(&mut self, is_done: impl Fn(&Candidate) -> bool, error: &'static str) -> Verdict {
        for _ in 0..RECOVERY_MS / TICK_MS {
            self.tick(false)?;
            let serves = self.primary(EDITED).and(self.primary(UNTOUCHED)).is_some();
            if serves && self.push.is_none() && self.candidates.iter().all(&is_done) {
                return Ok(());
            }
        }
        Err(error)
    }

    /// Submits the edit as `apply` or a NixOS switch does, to one candidate after the other.
    fn deploy(&mut self, mut nodes: Vec<usize>) -> Verdict {
        while !nodes.is_empty() {
            let next = self.pick(nodes.len());
            if self.has_lease_client(nodes[next]) {
                self.on(nodes.swap_remove(next), |it, _| it.submit());
            }
            let pause = self.world.rng.below(4000);
            self.run_for(pause, true)?;
        }
        Ok(())
    }

    fn run(mut self) -> Verdict {
        self.run_until(Candidate::is_at_rest, "the cluster has not started")?;
        self.run_for(4000, false)?;
        self.untouched_terms = Some(self.world.acquired[UNTOUCHED].len());

        let size = self.candidates.len();
        let mut refuser = None;
        if self.world.rng.one_in(2) {
            (0..size).for_each(|node| self.on(node, |it, _| it.submit()));
            self.push = Some(Vec::new());
        } else {
            refuser = Some(self.pick(2 * size)).filter(|it| *it < size);
            refuser.inspect(|it| self.candidates[*it].refuses = true);
            self.deploy((0..size).collect())?;
        }
        self.run_for(FAULTS_MS, true)?;

        let works = self.edit.fails_after.is_none() && refuser.is_none();
        // A node that was taken for dead has missed the change, and needs `config sync`.
        let has_missed = self.candidates.iter().any(|it| it.has_committed_alone);
        if !works && (!self.edit.is_reversible || has_missed && refuser.is_some()) {
            return self.run_until(|_| true, "a change that stays has stopped a group");
        }
        let end = if works { NEW } else { OLD };
        self.run_until(
            |it| it.is_at_rest() && it.active == end && it.stored.is_some() != works,
            "the nodes have not ended on the configuration that works",
        )?;
        if self.promised.is_some_and(|it| it != end) {
            return Err("the result of push has not lasted");
        }
        if self.candidates.iter().any(|it| it.activations > 4) {
            return Err("the edit was retried in a loop");
        }

        let Some(node) = refuser.filter(|_| self.edit.fails_after.is_none()) else {
            return Ok(());
        };
        self.candidates[node].refuses = false;
        self.deploy(vec![node])?;
        self.run_until(
            |it| it.is_at_rest() && it.active == NEW,
            "the nodes have not followed the repaired one",
        )
    }
}

fn first_failure(default_seeds: u64) -> Option<(u64, &'static str)> {
    let seeds = std::env::var("SEEDS").map_or(0, |it| it.parse().unwrap());
    (0..seeds.max(default_seeds)).find_map(|seed| Some((seed, Cluster::new(seed).run().err()?)))
}

#[test]
fn the_simulator_ends_on_one_configuration_that_works() {
    assert_eq!(first_failure(60), None);
}

#[test]
fn the_simulator_needs_each_rule() {
    for rule in [
        Rule::FollowsRejection,
        Rule::FollowsAcceptance,
        Rule::CommitsTogether,
        Rule::KeepsMovedData,
        Rule::StandbyAwaitsProof,
        Rule::CommandAwaitsProof,
        Rule::SettlesAfterProof,
    ] {
        DISABLED.set(Some(rule));
        let failure = first_failure(300);
        println!("{rule:?}: {failure:?}");
        assert!(failure.is_some(), "{rule:?} is not needed");
    }
}
