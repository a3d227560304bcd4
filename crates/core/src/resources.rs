//! Keeps an address, unit or disk exclusive while nodes disagree about its group (G1 to G3).
//!
//! Every request names the resources that the sender's lease term covers, and a voter reserves them for that group
//! for as long as the lease it grants. All groups have the same voters, so the majorities of two leases share a voter,
//! which grants only one of them.

use crate::ballot::Ballot;
use crate::id::{GroupId, fnv1a};
use crate::message::{FromVoter, Refusal, ToVoter};
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The hash of the name of something that only one node may use at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceId(pub u64);

impl ResourceId {
    #[must_use]
    pub fn from_name(name: &str) -> ResourceId {
        ResourceId(fnv1a(name.as_bytes()))
    }
}

/// The resources that a lease term covers.
pub type ResourceSet = BTreeSet<ResourceId>;

/// Returns the digest that stands for `resources` in a request.
#[must_use]
pub fn digest(resources: &ResourceSet) -> u64 {
    fnv1a(
        &resources
            .iter()
            .flat_map(|resource| resource.0.to_be_bytes())
            .collect::<Vec<_>>(),
    )
}

/// The durable part of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub group: GroupId,
    /// The longest lease of that group that may be outstanding.
    pub lease: Duration,
}

/// What a voter does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "returned and matched at once")]
pub enum Admission {
    /// Handle it.
    Proceed,
    /// Make [`Reservations::owners`] durable, and then handle it.
    Persist,
    /// Do not handle it, and send this reply instead.
    Refuse(FromVoter),
}

/// One voter's reservations for all groups of a cluster, including groups that have left its configuration.
#[derive(Clone, Debug, Default)]
pub struct Reservations(BTreeMap<ResourceId, (Owner, Timestamp)>);

impl Reservations {
    /// Restores the stored owners. Each may have been granted a lease just before `now` (G2).
    pub fn restore(
        now: Timestamp,
        owners: impl IntoIterator<Item = (ResourceId, Owner)>,
    ) -> Reservations {
        Reservations(
            owners
                .into_iter()
                .map(|(resource, owner)| (resource, (owner, now.plus(owner.lease))))
                .collect(),
        )
    }

    /// Returns the state to store.
    pub fn owners(&self) -> impl Iterator<Item = (ResourceId, Owner)> {
        self.0
            .iter()
            .map(|(resource, (owner, _))| (*resource, *owner))
    }

    /// Replaces the expired reservations with the `configured` owners, without reserving anything. Once these are
    /// stored, a failover needs no further write.
    pub fn anticipate(
        &mut self,
        now: Timestamp,
        configured: impl IntoIterator<Item = (ResourceId, Owner)>,
    ) {
        self.0.retain(|_, (_, until)| !now.both_past(*until));
        for (resource, owner) in configured {
            let (known, _) = self.0.entry(resource).or_insert((owner, now));
            known.lease = known.lease.max(owner.lease);
        }
    }

    /// Returns one of `resources` that is reserved for another group than `group`.
    #[must_use]
    pub fn conflict(
        &self,
        now: Timestamp,
        group: GroupId,
        resources: &ResourceSet,
    ) -> Option<ResourceId> {
        let is_taken =
            |(owner, until): &(Owner, Timestamp)| owner.group != group && !now.both_past(*until);
        resources
            .iter()
            .copied()
            .find(|resource| self.0.get(resource).is_some_and(is_taken))
    }

    /// Checks a request before the voter of `owner.group` sees it, and reserves `resources` if it can start or extend
    /// a lease (G1). A prepare reserves nothing, so two groups that each reach a minority do not block each other.
    pub fn admit(
        &mut self,
        now: Timestamp,
        owner: Owner,
        resources: &ResourceSet,
        message: &ToVoter,
    ) -> Admission {
        let is_blocked = self.conflict(now, owner.group, resources).is_some();
        let promised = Ballot::default();
        match *message {
            ToVoter::Prepare { ballot, .. } | ToVoter::Accept { ballot, .. } if is_blocked => {
                Admission::Refuse(FromVoter::Refused {
                    ballot,
                    promised,
                    why: Refusal::Quarantine,
                    live: None,
                })
            }
            ToVoter::Renew { round, .. } if is_blocked => {
                let lease = owner.lease;
                Admission::Refuse(FromVoter::Renewed {
                    round,
                    lease,
                    granted: false,
                    promised,
                    credit: false,
                })
            }
            ToVoter::Accept { .. } | ToVoter::Renew { .. } => self.reserve(now, owner, resources),
            ToVoter::Read | ToVoter::Prepare { .. } | ToVoter::Release { .. } => Admission::Proceed,
        }
    }

    fn reserve(&mut self, now: Timestamp, owner: Owner, resources: &ResourceSet) -> Admission {
        let until = now.plus(owner.lease);
        let mut admission = Admission::Proceed;
        for resource in resources {
            match self.0.get_mut(resource) {
                Some((known, end)) if known.group == owner.group && known.lease >= owner.lease => {
                    if until.both_past(*end) {
                        known.lease = owner.lease; // stored with the next change; a longer one is safe until then
                    }
                    *end = until.later(*end);
                }
                _ => {
                    self.0.insert(*resource, (owner, until));
                    admission = Admission::Persist;
                }
            }
        }
        admission
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Epoch, Incarnation};

    const OLD: Owner = Owner {
        group: GroupId(1),
        lease: Duration::from_secs(10),
    };
    const NEW: Owner = Owner {
        group: GroupId(2),
        lease: Duration::from_secs(2),
    };

    fn at(seconds: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_secs(seconds))
    }

    fn renew(
        reservations: &mut Reservations,
        seconds: u64,
        owner: Owner,
        resources: &[u64],
    ) -> Admission {
        let message = ToVoter::Renew {
            epoch: Epoch(1),
            incarnation: Incarnation { boot: 1, nonce: 1 },
            round: 0,
        };
        reservations.admit(
            at(seconds),
            owner,
            &resources.iter().copied().map(ResourceId).collect(),
            &message,
        )
    }

    #[test]
    fn a_resource_moves_one_lease_after_its_last_use() {
        let mut reservations = Reservations::default();
        assert_eq!(
            renew(&mut reservations, 0, OLD, &[1, 2]),
            Admission::Persist
        );
        assert_eq!(
            renew(&mut reservations, 5, OLD, &[1, 2]),
            Admission::Proceed
        );
        assert_eq!(renew(&mut reservations, 9, OLD, &[1]), Admission::Proceed);
        assert!(matches!(
            renew(&mut reservations, 14, NEW, &[2, 3]),
            Admission::Refuse(_)
        ));
        assert_eq!(
            renew(&mut reservations, 15, NEW, &[2, 3]),
            Admission::Persist
        );
        assert!(
            matches!(
                renew(&mut reservations, 16, OLD, &[1, 2]),
                Admission::Refuse(_)
            ),
            "an outdated node"
        );
    }

    #[test]
    fn a_restart_keeps_the_longest_outstanding_lease() {
        let mut before = Reservations::default();
        renew(&mut before, 0, OLD, &[1]);
        renew(
            &mut before,
            1,
            Owner {
                lease: NEW.lease,
                ..OLD
            },
            &[1],
        );
        let mut after = Reservations::restore(at(2), before.owners());
        after.anticipate(at(2), [(ResourceId(1), NEW)]);
        assert!(matches!(
            renew(&mut after, 11, NEW, &[1]),
            Admission::Refuse(_)
        ));
        assert_eq!(
            renew(&mut after, 11, OLD, &[1]),
            Admission::Proceed,
            "the owner does not wait"
        );
    }

    #[test]
    fn neither_the_configuration_nor_a_bid_reserves_anything() {
        let mut reservations = Reservations::default();
        reservations.anticipate(at(0), [(ResourceId(1), NEW), (ResourceId(2), NEW)]);
        let bid = ToVoter::Prepare {
            ballot: Ballot::default(),
            park: true,
            fenced: None,
        };
        assert_eq!(
            reservations.admit(at(0), NEW, &[ResourceId(1)].into(), &bid),
            Admission::Proceed
        );
        assert_eq!(renew(&mut reservations, 0, OLD, &[1]), Admission::Persist);
        assert_eq!(renew(&mut reservations, 0, NEW, &[2]), Admission::Proceed);
    }
}
