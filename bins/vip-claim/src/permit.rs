//! Decides whether an address may be configured: always without a group, otherwise only under a valid lease.

use hotspare_core::Timestamp;
use hotspare_ipc::page::{LeaseState, LeaseWatch, PageError};
use hotspare_os::prelude::*;
use std::time::Duration;

/// The condition under which an address may be assigned: always, or only under a valid lease.
pub enum Permit {
    Always,
    Leased(LeaseWatch),
}

impl Permit {
    /// Creates a permit that follows the lease of `group`, or an unconditional one.
    ///
    /// Fails if this node does not hold the lease.
    pub fn new(group: Option<&str>) -> Result<Self> {
        let Some(group) = group else {
            return Ok(Self::Always);
        };
        LeaseWatch::open(group).map(Self::Leased).map_err(|error| {
            let exit = if matches!(error, PageError::NotHeld { .. }) {
                Exit::TempFail
            } else {
                Exit::Unavailable
            };
            Failure::new(exit, error)
        })
    }

    /// Returns true until the first stop deadline, after which the gate removes the address.
    pub fn allows(&mut self, now: Timestamp) -> bool {
        match self {
            Self::Always => true,
            Self::Leased(lease) => lease.check(now) == LeaseState::Valid,
        }
    }

    /// Returns how long the kernel keeps the address without a renewal.
    #[must_use]
    pub fn lifetime(&self) -> Duration {
        match self {
            Self::Always => Duration::from_secs(3),
            Self::Leased(lease) => lease.timetable().address_lifetime(),
        }
    }
}
