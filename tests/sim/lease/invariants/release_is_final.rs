//! A lease term that was released is over: no late datagram makes a voter grant it again (crates/core/src/voter.rs, Memory).

use hotspare_core::LeaseRecord;
use hotspare_core::voter::Grant;

pub fn check(released: Option<LeaseRecord>, grant: Option<Grant>) {
    let (Some(over), Some(grant)) = (released, grant) else {
        return;
    };
    let granted = LeaseRecord::lease_term(grant.epoch, grant.holder, grant.incarnation);
    assert!(
        !granted.is_same_term(&over),
        "release_is_final: {over:?} was released and is granted again"
    );
}
