//! Deploys an edit to simulated candidates in any order, with refusals, broken groups, delayed reports and reboots.
//!
//! The decisions are the real ones. `SEEDS` sets the number of runs.

use crate::agreement::{Action, Stance, View};
use crate::decision::{DISABLED, Rule};
use hotspare_core::rng::Rng;
use hotspare_ipc::activation::Rejection;

const OLD: u64 = 1;
const NEW: u64 = 2;
const TICKS_TO_CONVERGE: u32 = 30;

#[derive(Clone, Copy, PartialEq)]
enum Defect {
    None,
    /// The node refuses the edit.
    Refuses,
    /// The edit breaks the group on the node.
    Breaks,
}

struct Node {
    view: View,
    file: u64,
    defect: Defect,
    undos: u32,
}

struct Cluster {
    rng: Rng,
    nodes: Vec<Node>,
    /// The edit moves data wherever it takes effect.
    moves_data: bool,
}

impl Node {
    fn submit(&mut self) {
        let view = &mut self.view;
        self.file = NEW;
        if self.defect == Defect::Refuses {
            let node = view.me.clone();
            view.stored = Some(Rejection {
                settings: NEW,
                node,
                reason: "refused".into(),
            });
        } else if view.active != NEW {
            (view.active, view.previous, view.stored, view.is_settled) =
                (NEW, Some(OLD), None, false);
        }
    }

    /// Keeps only what is stored: the active and the previous configuration, and the last rejection.
    fn reboot(&mut self) {
        (self.view.is_settled, self.view.breakage) = (false, None);
    }

    /// Follows the active configuration for one second.
    fn work(&mut self) {
        let is_broken = self.view.active == NEW && self.defect == Defect::Breaks;
        self.view.breakage = is_broken.then(|| "broken".into());
        self.view.is_settled = !is_broken;
    }

    fn act(&mut self) -> Result<(), &'static str> {
        let view = &mut self.view;
        match view.decide() {
            Some(Action::Undo(_)) if !view.is_reversible => return Err("moved data was undone"),
            Some(Action::Undo(rejection)) => {
                view.active = view.previous.take().unwrap();
                (view.stored, view.breakage, view.is_settled) = (Some(rejection), None, false);
                self.undos += 1;
            }
            Some(Action::Resume(settings)) if settings == self.file => self.submit(),
            Some(Action::Commit) => view.previous = None,
            _ => {}
        }
        Ok(())
    }
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let mut rng = Rng::new(seed);
        let moves_data = rng.one_in(5);
        let node = |n| Node {
            view: View {
                me: format!("node{n}"),
                active: OLD,
                is_settled: true,
                is_reversible: !moves_data,
                ..View::default()
            },
            file: OLD,
            defect: Defect::None,
            undos: 0,
        };
        let mut nodes = Vec::from_iter((0..2 + rng.below(2)).map(node));
        let victim = rng.below(nodes.len() as u64) as usize;
        nodes[victim].defect =
            [Defect::None, Defect::Refuses, Defect::Breaks][rng.below(3) as usize];
        Cluster {
            rng,
            nodes,
            moves_data,
        }
    }

    fn tick(&mut self, has_faults: bool) -> Result<(), &'static str> {
        let stances = Vec::from_iter(
            self.nodes
                .iter()
                .map(|it| (it.view.me.clone(), it.view.stance())),
        );
        for node in &mut self.nodes {
            let others = stances.iter().filter(|(name, _)| *name != node.view.me);
            let heard = |(name, stance): &(String, Stance)| (name.clone(), Some(stance.clone()));
            match self.rng.below(if has_faults { 7 } else { 1 }) {
                // The reports are late, or the lease client has just reloaded.
                1 if !node.view.peers.is_empty() => {}
                2 => node.view.peers = others.map(|(name, _)| (name.clone(), None)).collect(),
                3 => continue,
                4 => {
                    node.view.peers = others.map(|(name, _)| (name.clone(), None)).collect();
                    node.reboot();
                    continue;
                }
                _ => node.view.peers = others.map(heard).collect(),
            }
            node.work();
            node.act()?;
        }
        Ok(())
    }

    /// Submits the edit to the nodes in `order`, and returns the configuration on which they end.
    fn deploy(&mut self, mut order: Vec<usize>) -> Result<Option<u64>, &'static str> {
        while !order.is_empty() {
            let next = order.swap_remove(self.rng.below(order.len() as u64) as usize);
            self.nodes[next].submit();
            for _ in 0..self.rng.below(8) {
                self.tick(true)?;
            }
        }
        for _ in 0..TICKS_TO_CONVERGE {
            self.tick(false)?;
        }
        let first = self.nodes[0].view.active;
        Ok(self
            .nodes
            .iter()
            .all(|it| it.view.active == first)
            .then_some(first))
    }

    fn run(&mut self) -> Result<(), &'static str> {
        let victim = self.nodes.iter().position(|it| it.defect != Defect::None);
        let outcome = self.deploy((0..self.nodes.len()).collect())?;
        if self.moves_data && victim.is_some() {
            return Ok(());
        }
        if outcome != Some(if victim.is_some() { OLD } else { NEW }) {
            return Err("the nodes have not ended on the configuration that works");
        }
        if self.nodes.iter().any(|it| it.undos > 2) {
            return Err("the edit was retried in a loop");
        }
        let Some(victim) = victim else { return Ok(()) };
        if self.nodes.iter().any(|it| it.view.stored.is_none()) {
            return Err("a node cannot give the reason");
        }

        self.nodes[victim].defect = Defect::None;
        match self.deploy(vec![victim])? {
            Some(NEW) if self.nodes.iter().all(|it| it.view.previous.is_none()) => Ok(()),
            _ => Err("the nodes have not followed the repaired one"),
        }
    }
}

fn first_failure() -> Option<(u64, &'static str)> {
    let seeds = std::env::var("SEEDS").map_or(0, |it| it.parse().unwrap());
    (0..seeds.max(2000)).find_map(|seed| Some((seed, Cluster::new(seed).run().err()?)))
}

#[test]
fn the_simulator_ends_on_one_configuration_that_works() {
    assert_eq!(first_failure(), None);
}

#[test]
fn the_simulator_needs_each_rule() {
    for rule in [
        Rule::FollowsRejection,
        Rule::FollowsAcceptance,
        Rule::CommitsTogether,
        Rule::KeepsMovedData,
    ] {
        DISABLED.set(Some(rule));
        let failure = first_failure();
        println!("{rule:?}: {failure:?}");
        assert!(failure.is_some(), "{rule:?} is not needed");
    }
}
