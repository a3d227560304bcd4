//! The names of generated units.

use hotspare_config::{Group, Mount, unit_of_path};

/// The maximum length of a unit name in bytes (systemd.unit(5)).
const UNIT_NAME_MAX: usize = 255;

/// The names of a group's units.
pub struct UnitNames<'a>(pub &'a Group);

impl UnitNames<'_> {
    pub fn unit(&self, stem: &str, kind: &str) -> String {
        self.0.unit_name(stem, kind)
    }
    pub fn name(&self) -> &str {
        &self.0.name
    }
    pub fn primary(&self) -> String {
        self.unit("cluster-primary", "target")
    }
    pub fn standby(&self) -> String {
        self.unit("cluster-standby", "target")
    }
    pub fn gate(&self) -> String {
        self.unit("cluster-lease", "service")
    }
    pub fn prove(&self) -> String {
        self.unit("cluster-prove", "service")
    }
    pub fn seal(&self) -> String {
        format!("hotspare-seal@{}.service", self.name())
    }
    pub fn tmpfiles(&self) -> String {
        format!("hotspare-tmpfiles@{}.service", self.name())
    }
    pub fn mount_check(&self) -> String {
        format!("hotspare-mounts@{}.service", self.name())
    }
    /// Returns the service that prepares `mount`. A path that is too long for a unit name is replaced by its hash.
    pub fn premount(&self, mount: &Mount) -> String {
        let named = format!(
            "hotspare-fsck@{}",
            unit_of_path(&mount.mount_point, "service")
        );
        let hash = hotspare_daemon::active_config::digest_of(mount.mount_point.as_bytes());
        if named.len() <= UNIT_NAME_MAX {
            named
        } else {
            format!("hotspare-fsck@{hash}.service")
        }
    }
    /// Returns the service that prepares the stop of `service`.
    pub fn cleanup(&self, service: &str) -> String {
        let named = format!("hotspare-cleanup@{service}");
        let hash = hotspare_daemon::active_config::digest_of(service.as_bytes());
        if named.len() <= UNIT_NAME_MAX {
            named
        } else {
            format!("hotspare-cleanup@{hash}.service")
        }
    }
    pub fn up(&self) -> String {
        self.unit("cluster-up", "service")
    }
    pub fn slice(&self) -> String {
        format!("cluster-{}.slice", self.name())
    }
    pub fn served(&self) -> String {
        self.unit("cluster-served", "socket")
    }
    pub fn address(&self, n: usize) -> String {
        self.unit(&format!("cluster-address-{}", n + 1), "service")
    }
    pub fn yield_target(&self) -> String {
        self.unit("cluster-yield", "target")
    }
    pub fn path(&self, what: &str) -> String {
        self.unit(&format!("cluster-{what}"), "path")
    }
    pub fn role(&self) -> String {
        self.unit("hotspare-role", "target")
    }
    pub fn enter(&self) -> String {
        self.unit("hotspare-enter", "service")
    }
    /// Returns the `OnFailure=` handler for `unit`. The instance name includes the unit, so that the handler can report it,
    /// unless the result would be too long for systemd.
    pub fn give_up(&self, unit: &str) -> String {
        let named = format!("hotspare-giveup@{}:{unit}.service", self.name());
        if named.len() <= UNIT_NAME_MAX {
            named
        } else {
            format!("hotspare-giveup@{}.service", self.name())
        }
    }
}
