//! Which groups can be frozen instead of killed when the quorum is lost.

use crate::{Config, Group};
use hotspare_core::lease::SUSPENSION_MAX;
use std::time::Duration;

const WATCHDOG_MIN: Duration = Duration::from_secs(10);

impl Config {
    /// Returns why these settings rule out a suspension of `group`. That is no error, so that a group from `setup` can
    /// be given a fence device, for example.
    #[must_use]
    pub fn suspension_obstacle(&self, group: &Group) -> Option<&'static str> {
        if group.addresses.is_empty() {
            Some("it has no address whose removal would keep clients away")
        } else if group.replica.is_some() {
            Some("its replica unit must stop when the lease ends")
        } else if !group.shared.is_empty() {
            Some("writes to its shared disk could arrive late")
        } else if group.attachments().next().is_some() {
            Some("its attach program could act late")
        } else if self.is_manual_pair() {
            Some("the primary of a pair without a third vote needs no quorum")
        } else if self
            .fenceable()
            .any(|it| group.candidates.contains(&it.name))
        {
            Some("a fence device would act first")
        } else {
            None
        }
    }

    /// Returns whether `group` is suspended, provided that its units allow it.
    #[must_use]
    pub fn suspends(&self, group: &Group) -> bool {
        group.wants_suspension && self.suspension_obstacle(group).is_none()
    }
}

impl Group {
    /// Returns the watchdog timeout of the gate, the probes and `vip-claim`. systemd also counts the time for which they
    /// are frozen, so it exceeds every pause that a lease term survives. A running group can become suspendable.
    #[must_use]
    pub fn watchdog(&self) -> Duration {
        WATCHDOG_MIN.max(self.outage_budget) + SUSPENSION_MAX
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_plain_services_and_volumes_are_suspended() {
        for (name, expected) in [
            ("volume", true),
            ("two-groups", true),
            ("fencing", false),
            ("manual-pair", false),
            ("shared-disk", false),
            ("workloads/postgresql-replication", false),
            ("workloads/provider-address", false),
        ] {
            let path = format!(
                "{}/../../kdl-examples/{name}.kdl",
                env!("CARGO_MANIFEST_DIR")
            );
            let config = crate::load(path.as_ref()).unwrap();
            assert_eq!(config.suspends(&config.groups[0]), expected, "{name}");
        }
    }
}
