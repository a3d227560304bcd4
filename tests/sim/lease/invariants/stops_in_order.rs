//! When systemd stops the gate, all units of the group have already stopped cleanly, so the stop proof has nothing to
//! kill. Starting a unit manually during the stop is an exception (docs/internals/design.md).

use crate::cluster::World;
use hotspare_core::lease::GateOutcome;

pub fn check(world: &World, node: usize, group: usize, how: GateOutcome) {
    let part = &world.nodes[node].parts[group];
    if how == GateOutcome::Stopped && !part.started_by_operator {
        let left: Vec<_> = part
            .populated
            .iter()
            .map(|unit| world.units.graph.names[*unit].as_str())
            .collect();
        assert!(
            left.is_empty(),
            "stops_in_order: node {node}.{group}: the gate was stopped, and {left:?} still runs"
        );
    }
}
