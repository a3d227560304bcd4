//! Runs the stages through partial deployments, rollbacks, outages, wiped nodes and delayed reports.
//!
//! The protocol is safe with any mixture of the stages of one change (C1 to C6). This checks that the candidates never
//! get past `prepare` with two different changes of one generation, and that one deployment finishes a change.

use super::*;

const NODES: [&str; 5] = ["a", "b", "w", "x", "y"];
/// The quorum disk, for which the candidates report.
const DISK: &str = "d";
const FILES: [&str; 7] = [
    "a b w",
    "a b x",
    "a b y",
    "a b w x y",
    "a b d",
    "a w x",
    "w x y",
];
const FIRST_FILES: [&str; 4] = ["a b w", "a b d", "a b", "a"];

fn declared(voters: &str) -> VoterLines {
    VoterLines {
        generation: 0,
        voters: voters.split(' ').map(Into::into).collect(),
        previous: Vec::new(),
        stage: ChangeStage::Done,
    }
}

struct Node {
    active: VoterLines,
    reports: Reports,
}

impl Node {
    fn installed(file: &str) -> Node {
        Node {
            active: declared(file),
            reports: Reports::new(),
        }
    }

    /// A file that is taken as written is admitted only if it keeps the list in use.
    fn deploy(&mut self, file: &str) {
        let file = declared(file);
        match derive(&file, &self.active) {
            Some(lines) => self.active = lines,
            None if origin(&self.active) == Some((0, &file.voters)) => self.active = file,
            None => {}
        }
    }

    fn record(&self) -> ChangeRecord {
        ChangeRecord {
            lines: self.active.clone(),
            nodes: Vec::new(),
            disks: [(DISK.into(), String::new())].into(),
            failover: None,
        }
    }
}

struct World {
    nodes: Vec<Node>,
    /// The change of each generation that a candidate has taken past `prepare`.
    history: BTreeMap<u32, Vec<String>>,
}

impl World {
    fn announce(&mut self, from: usize, to: usize, is_ready: bool) {
        let record = self.nodes[from].record();
        if record.lines.generation > 0 {
            let report = ChangeReport { record, is_ready };
            self.nodes[to].reports.insert(NODES[from].into(), report);
        }
    }

    fn step(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if let Some(record) = next(NODES[at], &node.record(), &node.reports, |it| it <= "b") {
            assert!(rank(&record.lines) > rank(&node.active));
            node.active = record.lines;
        }
        if at < 2 && node.active.stage != ChangeStage::Prepare {
            let known = self.history.entry(node.active.generation);
            let known = known.or_insert_with(|| node.active.voters.clone());
            assert_eq!(*known, node.active.voters, "two changes of one generation");
        }
    }

    fn settle(&mut self) {
        for _ in 0..6 {
            for at in 0..NODES.len() {
                self.nodes[at].reports.clear();
                (0..NODES.len()).for_each(|from| self.announce(from, at, true));
                self.step(at);
            }
        }
    }
}

#[test]
fn a_pair_gains_a_disk_when_both_nodes_are_ready() {
    let mut world = World {
        nodes: ["a b"; 2].map(Node::installed).into(),
        history: BTreeMap::new(),
    };
    world.nodes.iter_mut().for_each(|it| it.deploy("a b d"));
    world.announce(0, 0, true);
    for (is_ready, stage) in [(false, ChangeStage::Prepare), (true, ChangeStage::Joint)] {
        world.announce(1, 0, is_ready);
        world.step(0);
        assert_eq!(world.nodes[0].active.stage, stage);
    }
}

#[test]
fn a_candidate_leads_voters_that_take_no_stage() {
    let mut world = World {
        nodes: NODES.map(|_| Node::installed("a w x")).into(),
        history: BTreeMap::new(),
    };
    world.nodes.iter_mut().for_each(|it| it.deploy("w x y"));
    for (from, stage) in (2..).zip([
        ChangeStage::Prepare,
        ChangeStage::Prepare,
        ChangeStage::Joint,
    ]) {
        world.announce(from, 1, true);
        world.step(1);
        assert_eq!(world.nodes[1].active.stage, stage);
    }
}

#[test]
fn the_nodes_agree_on_each_change_and_finish_it() {
    let mut changes = 0;
    for seed in 1..=800_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |limit: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 32) as usize % limit
        };
        let first = FIRST_FILES[below(FIRST_FILES.len())];
        let mut world = World {
            nodes: NODES.map(|_| Node::installed(first)).into(),
            history: BTreeMap::new(),
        };

        for _ in 0..4 {
            // One edit is deployed in part, and some nodes are rolled back.
            let before = world.nodes[0].active.voters.join(" ");
            let after = FILES[below(FILES.len())];
            if derive(&declared(after), &world.nodes[0].active).is_none() {
                continue;
            }
            for _ in 0..below(400) {
                let (at, other) = (below(NODES.len()), below(NODES.len()));
                match below(40) {
                    0..=3 => world.nodes[at].deploy(after),
                    4 if world.history.len() <= world.nodes[at].active.generation as usize => {
                        world.nodes[at].deploy(&before)
                    }
                    5 => world.nodes[at].reports.clear(),
                    6 if at >= 2 => world.nodes[at] = Node::installed(after),
                    7..=27 => world.announce(other, at, below(4) > 0),
                    _ => world.step(at),
                }
            }

            // The deployment is repeated on all nodes. A machine that joins is installed with the new file.
            for (at, name) in NODES.iter().enumerate() {
                match at < 2 || before.contains(name) {
                    true => world.nodes[at].deploy(after),
                    false => world.nodes[at] = Node::installed(after),
                }
            }
            world.settle();
            for (node, name) in world
                .nodes
                .iter()
                .zip(NODES)
                .filter(|it| after.contains(it.1))
            {
                assert_eq!(node.active, world.nodes[0].active, "seed {seed}: {name}");
                assert_eq!(
                    (node.active.voters.join(" ").as_str(), node.active.stage),
                    (after, ChangeStage::Done),
                    "seed {seed}"
                );
            }
        }
        changes += world.nodes[0].active.generation;
    }
    assert!(changes > 800, "{changes}");
}
