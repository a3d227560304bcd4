//! The names of generated units.

use hotspare_config::{Group, Mount, unit_of_path};
use hotspare_daemon::active_config::digest_of;
use std::fmt;

/// The maximum length of a unit name in bytes (systemd.unit(5)).
const UNIT_NAME_MAX: usize = 255;

/// A group with the names of its units. It is displayed as the group's name.
pub struct UnitNames<'a>(pub &'a Group);

impl std::ops::Deref for UnitNames<'_> {
    type Target = Group;

    fn deref(&self) -> &Group {
        self.0
    }
}

impl fmt::Display for UnitNames<'_> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Returns `name`, or the `instance` of its template if `name` is too long for systemd.
fn shorten(name: String, instance: &str) -> String {
    match name.split_once('@') {
        Some((template, _)) if name.len() > UNIT_NAME_MAX => {
            format!("{template}@{instance}.service")
        }
        _ => name,
    }
}

impl UnitNames<'_> {
    pub fn primary(&self) -> String {
        self.unit_name("cluster-primary", "target")
    }

    pub fn standby(&self) -> String {
        self.unit_name("cluster-standby", "target")
    }

    pub fn gate(&self) -> String {
        self.unit_name("cluster-lease", "service")
    }

    pub fn prove(&self) -> String {
        self.unit_name("cluster-prove", "service")
    }

    pub fn reset(&self) -> String {
        format!("hotspare-reset@{self}.service")
    }

    pub fn seal(&self) -> String {
        format!("hotspare-seal@{self}.service")
    }

    pub fn tmpfiles(&self) -> String {
        format!("hotspare-tmpfiles@{self}.service")
    }

    pub fn mount_check(&self) -> String {
        format!("hotspare-mounts@{self}.service")
    }

    /// Returns the instance of a service for `mount`. A path that is too long for a unit name is replaced by its hash.
    pub fn of_mount(&self, template: &str, mount: &Mount) -> String {
        let path = &mount.mount_point;
        shorten(
            format!("hotspare-{template}@{}", unit_of_path(path, "service")),
            &digest_of(path.as_bytes()),
        )
    }

    /// Returns the service that prepares the stop of `service`.
    pub fn cleanup(&self, service: &str) -> String {
        shorten(
            format!("hotspare-cleanup@{service}"),
            &digest_of(service.as_bytes()),
        )
    }

    pub fn up(&self) -> String {
        self.unit_name("cluster-up", "service")
    }

    pub fn slice(&self) -> String {
        format!("cluster-{self}.slice")
    }

    pub fn served(&self) -> String {
        self.unit_name("cluster-served", "socket")
    }

    pub fn address(&self, n: usize) -> String {
        self.unit_name(&format!("cluster-address-{}", n + 1), "service")
    }

    pub fn yield_target(&self) -> String {
        self.unit_name("cluster-yield", "target")
    }

    pub fn path(&self, what: &str) -> String {
        self.unit_name(&format!("cluster-{what}"), "path")
    }

    pub fn role(&self) -> String {
        self.unit_name("hotspare-role", "target")
    }

    pub fn enter(&self) -> String {
        self.unit_name("hotspare-enter", "service")
    }

    /// Returns the `OnFailure=` handler for `unit`. The instance name includes the unit, so that the handler can report it,
    /// unless the result would be too long for systemd.
    pub fn give_up(&self, unit: &str) -> String {
        shorten(format!("hotspare-giveup@{self}:{unit}.service"), &self.name)
    }
}
