//! Spreads an override among simulated nodes, which are reinstalled, restarted and cut off at random.
//!
//! The decisions, the texts and the admission are the real ones. A run is slow, so it counts as 50 of the `SEEDS`.

use crate::decision::{DISABLED, Rule};
use crate::overrides::{Announcement, Situation};
use hotspare_config::{Config, QuorumOverride};
use hotspare_core::rng::Rng;
use hotspare_daemon::admission::{self, Facts, Origin};
use hotspare_daemon::identity::format_public_key;
use hotspare_daemon::overrides::{edited, set_forced};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn template() -> String {
    let node = |(n, name): (usize, &&str)| {
        let key = format_public_key(&[n as u8 + 9; 32]);
        format!(
            "node {name} key=\"{key}\" {{ link \"192.0.2.{}\"; }}\n",
            n + 1
        )
    };
    let nodes = String::from_iter(NAMES.iter().enumerate().map(node));
    format!(
        "cluster x\n{nodes}group g {{ candidates a b; unit g.service; volume v {{ backing \"/dev/a\"; }} }}\n"
    )
}

struct Node {
    name: String,
    text: String,
    config: Config,
    is_blank: bool,
    is_paused: bool,
    /// It has its disks from before it was declared lost.
    is_stale: bool,
    heard: Vec<(String, Announcement)>,
}

impl Node {
    fn installed(name: &str, is_blank: bool) -> Node {
        let text = template();
        Node {
            name: name.into(),
            config: Config::parse("", &text).unwrap(),
            text,
            is_blank,
            is_paused: false,
            is_stale: false,
            heard: Vec::new(),
        }
    }

    fn activate(&mut self, text: String) {
        self.config = Config::parse("", &text).unwrap();
        self.text = text;
    }

    fn force(&mut self, lost: &[String], reason: &str) {
        let forced = QuorumOverride::next(self.config.forced.as_ref(), lost, reason);
        self.activate(edited(&self.text, |it| set_forced(it, &forced)).unwrap());
    }
}

struct Cluster {
    rng: Rng,
    nodes: Vec<Node>,
}

impl Cluster {
    fn situation(&self, at: usize) -> Situation<'_> {
        let node = &self.nodes[at];
        let mut active = self
            .nodes
            .iter()
            .filter(|it| !node.config.is_lost(&it.name));
        Situation {
            config: &node.config,
            me: &node.name,
            is_blank: node.is_blank,
            has_caught_up: !node.is_blank,
            is_paused: node.is_paused,
            is_unanimous: active.all(|it| it.config.settings == node.config.settings),
        }
    }

    fn deliver(&mut self, from: usize, to: usize) {
        let sender = self.nodes[from].name.clone();
        let lines = self.situation(from).announcements();
        if from != to && !self.nodes[from].config.is_lost(NAMES[to]) {
            let heard = &mut self.nodes[to].heard;
            heard.retain(|(node, _)| *node != sender);
            heard.extend(lines.into_iter().map(|it| (sender.clone(), it)));
        }
    }

    fn step(&mut self, at: usize) -> Result<(), &'static str> {
        let node = &self.nodes[at];
        let step = self.situation(at).next(&node.text, &node.heard);
        let node = &mut self.nodes[at];
        // A voter copies the state once it has sessions with the others.
        node.is_blank &= node.config.era() == 0;
        let Some(step) = step else { return Ok(()) };

        let after = Config::parse("", &step.text).unwrap();
        let facts = Facts {
            origin: Origin::Rollout,
            me: node.name.clone(),
            ..Facts::default()
        };
        if admission::check(&node.config, &after, &facts).is_err() {
            return Err("the admission has refused a step");
        }
        let has_rival =
            after.groups[0].candidates.len() > 1 && after.groups_of(&node.name).count() > 0;
        let is_back = after.forced.iter().any(|it| it.back.contains(&node.name));
        if after.era() > node.config.era() && has_rival && !node.is_paused && !is_back {
            return Err("a replica could be promoted before the operator has chosen");
        }
        node.activate(step.text);
        self.check()
    }

    fn check(&self) -> Result<(), &'static str> {
        let members = || {
            self.nodes
                .iter()
                .filter(|it| !it.is_stale && it.config.era() > 0)
        };
        for (one, other) in members().flat_map(|one| members().map(move |other| (one, other))) {
            let (ours, theirs) = (&one.config.voters, &other.config.voters);
            if ours.iter().filter(|it| !theirs.contains(it)).count() > 1 {
                return Err("two voter lists differ by more than one voter");
            }
            if other.config.is_lost(&one.name) && one.config.voters.contains(&one.name) {
                return Err("a node votes although another has it on record as lost");
            }
        }
        let mut stale = self.nodes.iter().filter(|it| it.is_stale);
        if stale.any(|node| members().any(|it| !it.config.is_lost(&node.name))) {
            return Err("a node has returned with its old disks");
        }
        Ok(())
    }

    fn reinstall(&mut self, at: usize) {
        self.nodes[at] = Node::installed(NAMES[at], true);
    }

    fn run(seed: u64) -> Result<(), &'static str> {
        let mut cluster = Cluster {
            rng: Rng::new(seed),
            nodes: NAMES.map(|it| Node::installed(it, false)).into(),
        };
        let lost = [&[2, 3, 4][..], &[1, 3, 4], &[1, 2, 3, 4]][cluster.rng.below(3) as usize];
        let names = Vec::from_iter(lost.iter().map(|at| NAMES[*at].to_owned()));
        lost.iter()
            .for_each(|at| cluster.nodes[*at].is_stale = true);
        cluster.nodes[0].is_paused = true;
        cluster.nodes[0].force(&names, "fire");
        // The other site may be alive, and may have overridden the quorum twice.
        if lost.contains(&1) && cluster.rng.one_in(3) {
            cluster.nodes[1].force(&["c".into()], "flood");
            cluster.nodes[1].force(&["d".into(), "e".into()], "flood");
        }

        for _ in 0..cluster.rng.below(300) {
            let [at, other] = [0; 2].map(|_| cluster.rng.below(5) as usize);
            match cluster.rng.below(30) {
                0 | 1 if cluster.nodes[at].is_stale => cluster.reinstall(at),
                2 => cluster.nodes[at].heard.clear(),
                3 => cluster.nodes[at].is_paused = true,
                4..=19 => cluster.deliver(other, at),
                _ => cluster.step(at)?,
            }
        }

        for at in 0..NAMES.len() {
            if cluster.nodes[at].is_stale {
                cluster.reinstall(at);
            }
            cluster.nodes[at].is_paused = true;
        }
        for at in (0..NAMES.len()).cycle().take(NAMES.len() * 25) {
            (0..NAMES.len()).for_each(|from| cluster.deliver(from, at));
            cluster.step(at)?;
        }
        let first = &cluster.nodes[0].config;
        let agrees = |it: &Node| it.config.settings == first.settings;
        match first.voters.len() == NAMES.len() && cluster.nodes.iter().all(agrees) {
            true => Ok(()),
            false => Err("the reinstalled nodes have not all regained their votes"),
        }
    }
}

fn first_failure(seeds: u64) -> Option<(u64, &'static str)> {
    (0..seeds).find_map(|seed| Some((seed, Cluster::run(seed).err()?)))
}

#[test]
fn the_simulator_restores_each_reinstalled_voter_in_turn() {
    let seeds = std::env::var("SEEDS").map_or(250, |it| it.parse().unwrap());
    assert_eq!(first_failure(seeds / 50), None);
}

#[test]
fn the_simulator_of_overrides_needs_each_rule() {
    for (rule, seed) in [
        (Rule::IgnoresLostNodes, 0),
        (Rule::AwaitsChoice, 7),
        (Rule::ReturnsInStep, 3),
    ] {
        DISABLED.set(Some(rule));
        let failure = Cluster::run(seed).err();
        println!("{rule:?}: {failure:?}");
        assert!(failure.is_some(), "{rule:?} is not needed");
    }
}

#[test]
fn only_one_survivor_admits_a_reinstalled_node() {
    let mut cluster = Cluster {
        rng: Rng::new(0),
        nodes: NAMES.map(|it| Node::installed(it, false)).into(),
    };
    for node in &mut cluster.nodes[..2] {
        node.force(&["c".into(), "d".into(), "e".into()], "fire");
    }
    let admits = |at: usize| {
        let heard = [(NAMES[at + 2].into(), Announcement::Blank)];
        let step = cluster.situation(at).next(&cluster.nodes[at].text, &heard);
        step.is_some()
    };
    assert_eq!([admits(0), admits(1)], [true, false]);
}
