//! H6: a holder stops as soon as it handles an authenticated message about a later epoch. This holds regardless of
//! clocks, and limits what a paused machine can do.

use crate::cluster::World;
use hotspare_core::message::PeerMessage;

pub fn check(world: &World, node: usize, group: usize, message: &PeerMessage) {
    let PeerMessage::Hello {
        holding: Some(later),
        ..
    } = message
    else {
        return;
    };
    let state = &world.nodes[node];
    let now = world.now;
    if !state.runs(now) || now < state.stopped_until || state.parts[group].lease.is_none() {
        return;
    }
    let page = state.parts[group].page.filter(|page| page.held);
    assert!(
        page.is_none_or(|page| page.value.epoch >= *later),
        "later_epoch_stops: node {node} holds {page:?} and has learned of epoch {later:?}"
    );
}
