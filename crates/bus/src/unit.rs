//! Reads systemd's units as typed values. org.freedesktop.systemd1(5) lists the properties and their types.

use crate::blocking::Connection;
use hotspare_os::invocation::LastInvocation;
use hotspare_os::prelude::*;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use zbus::{OwnedObjectPath, OwnedVariant, Type, Variant};

/// The properties of one unit at one moment. A property that the unit lacks reads as empty, zero or false.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Unit(pub BTreeMap<String, OwnedVariant>);

/// A command of a setting such as `ExecStart=`, with its last run. Times are in microseconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Type, Variant)]
pub struct ExecCommand {
    pub path: String,
    /// The words, starting with the program's name. Variables are not expanded.
    pub argv: Vec<String>,
    pub ignores_failure: bool,
    pub started: u64,
    pub started_monotonic: u64,
    pub exited: u64,
    pub exited_monotonic: u64,
    pub pid: u32,
    pub code: i32,
    pub status: i32,
}

/// An entry in systemd's list of units.
#[derive(Clone, Debug, Deserialize, Type)]
pub struct UnitStatus {
    pub name: String,
    pub description: String,
    pub load_state: String,
    pub active_state: String,
    pub sub_state: String,
    pub following: String,
    pub path: OwnedObjectPath,
    /// The ID of the pending job, or zero.
    pub job: u32,
    pub job_type: String,
    pub job_path: OwnedObjectPath,
}

impl Unit {
    /// Reads a unit by its full name, which loads it if necessary. A unit that is not installed is no error.
    pub fn read(name: &str) -> Result<Self> {
        Connection::query(|systemd| Self::query(systemd, name)).cannot(
            Exit::Unavailable,
            "query",
            name,
        )
    }

    /// Reads units over one connection, in order. A name that systemd refuses, such as a template's, has no properties.
    pub fn read_all(names: &[impl AsRef<str>]) -> Result<Vec<Self>> {
        with_systemd(|systemd| {
            let units = names
                .iter()
                .map(|name| match Self::query(systemd, name.as_ref()) {
                    Err(zbus::Error::Failure(_)) => Ok(Self::default()),
                    result => result,
                });
            units.collect()
        })
    }

    fn query(systemd: &mut Connection, name: &str) -> zbus::Result<Self> {
        // The empty interface name selects all interfaces.
        let all: BTreeMap<String, OwnedVariant> = systemd.call(
            &object_path(name),
            "org.freedesktop.DBus.Properties",
            "GetAll",
            &"",
        )?;

        // Many of the several hundred properties are unset, and callers keep hundreds of units.
        let set = all.into_iter().filter(|(_, value)| match &**value {
            Variant::Str(text) => !text.is_empty(),
            Variant::Array(items) => !items.is_empty(),
            other => !matches!(other, Variant::Bool(false) | Variant::U64(0)),
        });
        Ok(Self(set.collect()))
    }

    /// Sets a property of this value. systemd is not affected.
    #[must_use]
    pub fn with<'a>(mut self, key: &str, value: impl Into<Variant<'a>>) -> Self {
        let value = value
            .into()
            .try_into_owned()
            .expect("not a file descriptor");
        self.0.insert(key.into(), value);
        self
    }

    /// Returns a property of any type.
    pub fn value<T: TryFrom<OwnedVariant> + Default>(&self, key: &str) -> T {
        self.convert(key, |value| value.clone().try_into().ok())
    }

    /// Returns a string property.
    pub fn get(&self, key: &str) -> &str {
        self.convert(key, |value| value.try_into().ok())
    }

    fn convert<'a, T: Default>(
        &'a self,
        key: &str,
        convert: fn(&'a OwnedVariant) -> Option<T>,
    ) -> T {
        let value = self.0.get(key).map(convert);
        debug_assert!(!matches!(value, Some(None)), "{key} has another type");
        value.flatten().unwrap_or_default()
    }

    pub fn flag(&self, key: &str) -> bool {
        self.value(key)
    }

    /// Returns the items of several lists of strings.
    pub fn list(&self, keys: &[&str]) -> Vec<String> {
        keys.iter()
            .flat_map(|key| self.value::<Vec<String>>(key))
            .collect()
    }

    /// Returns the commands of several settings such as `ExecStart`.
    pub fn commands(&self, keys: &[&str]) -> Vec<ExecCommand> {
        keys.iter()
            .flat_map(|key| self.value::<Vec<ExecCommand>>(key))
            .collect()
    }

    /// Returns a time span, or `None` for "infinity".
    pub fn duration(&self, key: &str) -> Option<Duration> {
        let micros: u64 = self.value(key);
        (micros != u64::MAX).then(|| Duration::from_micros(micros))
    }

    pub fn state(&self) -> &str {
        self.get("ActiveState")
    }

    pub fn is_loaded(&self) -> bool {
        self.get("LoadState") == "loaded"
    }

    /// Returns whether the unit is known to be neither active nor in transition.
    pub fn is_stopped(&self) -> bool {
        matches!(self.state(), "inactive" | "failed")
    }

    pub fn has_job(&self) -> bool {
        let (id, _): (u32, OwnedObjectPath) = self.value("Job");
        id != 0
    }

    /// Returns the invocation ID in hexadecimal, as in `$INVOCATION_ID`.
    pub fn invocation_id(&self) -> String {
        let bytes: Vec<u8> = self.value("InvocationID");
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    pub fn last_invocation(&self) -> LastInvocation {
        let time = |event| self.value(&format!("{event}TimestampMonotonic"));
        LastInvocation {
            result: self.value("Result"),
            status: self.value("ExecMainStatus"),
            notifies: !matches!(self.get("NotifyAccess"), "" | "none"),
            began: time("InactiveExit"),
            entered: time("ActiveEnter"),
            left: time("ActiveExit"),
            exited: time("ExecMainExit"),
            last_state_change: time("InactiveEnter"),
            changed: time("StateChange"),
            longest: self.duration("RuntimeMaxUSec"),
        }
    }
}

/// Returns whether a unit is known to be active, as `systemctl is-active` does.
pub fn is_active(name: &str) -> bool {
    Unit::read(name).is_ok_and(|unit| matches!(unit.state(), "active" | "reloading" | "refreshing"))
}

/// Returns whether a unit is known to be installed, valid and not masked.
pub fn is_loaded(name: &str) -> bool {
    Unit::read(name).is_ok_and(|unit| unit.is_loaded())
}

/// Lists the units in systemd's memory whose names match a glob pattern, sorted by name.
pub fn list(pattern: &str) -> Result<Vec<UnitStatus>> {
    let any_state: Vec<&str> = Vec::new();
    let mut units: Vec<UnitStatus> = with_systemd(|systemd| {
        systemd.call(
            "",
            "org.freedesktop.systemd1.Manager",
            "ListUnitsByPatterns",
            &(&any_state, vec![pattern]),
        )
    })?;
    units.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(units)
}

fn with_systemd<T>(calls: impl Fn(&mut Connection) -> zbus::Result<T>) -> Result<T> {
    Connection::query(calls).context(Exit::Unavailable, "cannot query systemd")
}

/// As with `systemctl`, a name without a suffix is a service.
pub(crate) fn full_name(name: &str) -> String {
    const TYPES: &str = "automount device mount path scope service slice socket swap target timer";
    let has_type = name
        .rsplit_once('.')
        .is_some_and(|(_, last)| TYPES.split(' ').any(|kind| kind == last));
    format!("{name}{}", if has_type { "" } else { ".service" })
}

fn object_path(name: &str) -> String {
    let mut path = String::from("/unit/");
    for byte in full_name(name).bytes() {
        if byte.is_ascii_alphanumeric() {
            path.push(byte.into());
        } else {
            path += &format!("_{byte:02x}");
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_keep_their_types_and_argument_boundaries() {
        let command = ExecCommand {
            argv: vec!["nginx".into(), "daemon on;".into()],
            ..Default::default()
        };
        let unit = Unit::default()
            .with("LoadState", "loaded")
            .with("DynamicUser", true)
            .with("Wants", vec!["a.service"])
            .with("RuntimeMaxUSec", u64::MAX)
            .with("Job", (7_u32, zbus::ObjectPath::default()))
            .with("EnvironmentFiles", vec![("/a b", true)])
            .with("SystemCallFilter", (true, vec!["read"]))
            .with("ExecStart", vec![command.clone()]);

        assert!(unit.is_loaded() && unit.flag("DynamicUser") && unit.has_job());
        assert_eq!(unit.list(&["Requires", "Wants"]), ["a.service"]);
        assert_eq!(unit.duration("RuntimeMaxUSec"), None);
        assert_eq!(
            unit.value::<Vec<(String, bool)>>("EnvironmentFiles"),
            [("/a b".into(), true)]
        );
        assert_eq!(
            unit.value::<(bool, Vec<String>)>("SystemCallFilter"),
            (true, vec!["read".into()])
        );
        assert_eq!(unit.commands(&["ExecStart"]), [command]);
        assert!(!unit.is_stopped(), "its state is unknown");
    }

    #[test]
    fn signatures_and_paths_match_systemd() {
        assert_eq!(ExecCommand::SIGNATURE.to_string(), "(sasbttttuii)");
        assert_eq!(UnitStatus::SIGNATURE.to_string(), "(ssssssouso)");
        assert_eq!(object_path("a_b@1.timer"), "/unit/a_5fb_401_2etimer");
        assert_eq!(object_path("php8.4"), "/unit/php8_2e4_2eservice");
        assert_eq!(object_path("a-b"), "/unit/a_2db_2eservice");
    }
}
