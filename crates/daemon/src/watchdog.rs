//! Inspects hardware watchdogs through sysfs. They reset a machine whose kernel or systemd hangs. The devices are never
//! opened, because systemd owns them.

use hotspare_os::files;
use std::path::Path;
use std::time::Duration;

/// The sysfs directory of watchdog devices.
pub const SYSFS_DIRECTORY: &str = "/sys/class/watchdog";

/// A watchdog device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watchdog {
    /// The device name, such as `watchdog0`.
    pub name: String,
    /// The driver's identity, such as `iTCO_wdt` or `Software Watchdog`.
    pub identity: String,
    /// The watchdog is running and resets the machine unless it is pinged.
    pub armed: bool,
    pub timeout: Duration,
}

impl Watchdog {
    /// Returns the devices in `directory`, sorted by name. Unreadable devices are skipped.
    #[must_use]
    pub fn all(directory: &Path) -> Vec<Watchdog> {
        let one = |path: &Path| {
            Some(Watchdog {
                name: path.file_name()?.to_str()?.to_owned(),
                identity: files::value(path.join("identity"))?,
                armed: files::value::<String>(path.join("state"))? == "active",
                timeout: Duration::from_secs(files::value(path.join("timeout"))?),
            })
        };
        let mut found: Vec<Watchdog> = files::list(directory)
            .filter_map(|path| one(&path))
            .collect();
        found.sort_by(|one, other| one.name.cmp(&other.name));
        found
    }

    /// Describes the device in one line.
    #[must_use]
    pub fn describe(&self) -> String {
        let (identity, timeout) = (&self.identity, self.timeout.as_secs());
        match self.armed {
            true => format!("{} ({identity}) is armed: {timeout} s", self.name),
            false => {
                format!(
                    "{} ({identity}) is not armed; set RuntimeWatchdogSec= in systemd-system.conf(5)",
                    self.name
                )
            }
        }
    }
}

/// Returns whether a watchdog is armed, and a one-line description.
#[must_use]
pub fn summary(all: &[Watchdog]) -> (bool, String) {
    match all.iter().find(|dog| dog.armed).or(all.first()) {
        Some(dog) => (dog.armed, dog.describe()),
        None => (
            false,
            "no hardware watchdog: a kernel hang will require a manual reset".into(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_prefers_an_armed_watchdog() {
        let directory = tempfile::tempdir().unwrap();
        assert!(!summary(&Watchdog::all(&directory.path().join("none"))).0);
        for (name, identity, state, timeout) in [
            ("watchdog1", "i6300ESB timer", "active", "10"),
            ("watchdog0", "Software Watchdog", "inactive", "60"),
        ] {
            let place = directory.path().join(name);
            std::fs::create_dir(&place).unwrap();
            for (file, text) in [
                ("identity", identity),
                ("state", state),
                ("timeout", timeout),
            ] {
                std::fs::write(place.join(file), format!("{text}\n")).unwrap();
            }
        }
        std::fs::create_dir(directory.path().join("watchdog2")).unwrap(); // Has no attributes.
        let all = Watchdog::all(directory.path());
        assert_eq!(all.len(), 2);
        assert!(
            all[0]
                .describe()
                .contains("watchdog0 (Software Watchdog) is not armed"),
            "{}",
            all[0].describe()
        );
        assert_eq!(
            summary(&all),
            (true, "watchdog1 (i6300ESB timer) is armed: 10 s".into())
        );
    }
}
