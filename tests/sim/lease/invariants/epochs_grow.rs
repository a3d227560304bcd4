//! I1: an epoch belongs to one lease term, and every lease term has a higher epoch than all before it.

use crate::invariants::no_churn::Acquired;
use hotspare_core::LeaseRecord;

pub fn check(acquired: &[Acquired], new: LeaseRecord) {
    if let Some((_, last, _)) = acquired.last() {
        assert!(
            new.epoch > last.epoch,
            "epochs_grow: {new:?} was acquired after {last:?}"
        );
    }
}
