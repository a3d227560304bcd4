//! The invariants, one per file. State invariants are checked after every event, and the others where they can fail.

pub mod active_within_lease;
pub mod chosen_once;
pub mod claimed_or_released;
pub mod converges;
pub mod deadline_is_granted;
pub mod epochs_grow;
pub mod heals;
pub mod later_epoch_stops;
pub mod no_acked_write_lost;
pub mod no_churn;
pub mod no_idle_gate;
pub mod ok_takes_over;
pub mod one_active;
pub mod one_holder;
pub mod one_role;
pub mod only_eligible_acquire;
pub mod only_eligible_fence;
pub mod promises_kept;
pub mod proof_first;
pub mod proof_is_true;
pub mod proposed_once;
pub mod registers_grow;
pub mod release_is_final;
pub mod stays;
pub mod stops_in_order;

use crate::cluster::World;

/// Panics with the name of the violated invariant.
pub fn check(world: &mut World) {
    no_idle_gate::check(world);
    one_role::check(world);
    if world.profile.clocks_hold() {
        one_holder::check(world);
        one_active::check(world);
        active_within_lease::check(world);
    }
}
