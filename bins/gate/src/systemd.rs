//! Queries and controls a group's units. The gate must not depend on the bus, so it reads their properties as text.

use hotspare_daemon::cgroup;
use hotspare_os::prelude::*;
use hotspare_os::systemctl::{self, split_list, value};
use std::path::{Path, PathBuf};

pub const PROPERTIES: &str =
    "Id,ActiveState,SubState,Job,ControlGroup,Slice,RemainAfterExit,MainPID";

/// The state of a group's unit, as systemd reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    pub name: String,
    /// Neither inactive nor failed.
    pub active: bool,
    /// A job for it is waiting or running.
    pub queued: bool,
    /// It remains active without a main process, and is running its stop commands.
    undoing: bool,
    /// Its current cgroup.
    pub directory: Option<PathBuf>,
    /// The slice for its next start.
    pub slice: String,
}

impl Unit {
    pub fn read(properties: &str) -> Option<Unit> {
        let get = |key| value(properties, key);
        let name = Some(get("Id")).filter(|name| !name.is_empty())?.to_owned();
        let directory = cgroup::unit_directory(get("ControlGroup"))
            .filter(|directory| directory.ends_with(&name));
        let active = !matches!(get("ActiveState"), "inactive" | "failed");

        Some(Unit {
            active,
            queued: !matches!(get("Job"), "" | "0"),
            undoing: matches!(
                ["RemainAfterExit", "MainPID", "SubState"].map(get),
                ["yes", "0", "stop" | "stop-post"]
            ),
            directory,
            slice: get("Slice").into(),
            name,
        })
    }

    pub fn has_processes(&self) -> bool {
        self.directory.as_deref().is_some_and(cgroup::populated)
    }

    /// Returns whether only its stop commands run. In `slice`, the gate has already killed every other process.
    pub fn is_cleaning_up(&self, slice: &str) -> bool {
        self.undoing
            && self
                .directory
                .as_ref()
                .is_some_and(|it| it.starts_with(cgroup::slice_directory(slice)))
    }

    /// Returns the unit's current or next cgroup if that is outside `slice`.
    pub fn outside(&self, slice: &str) -> Option<PathBuf> {
        let within = cgroup::slice_directory(slice);
        let own = |directory: &Path| {
            !directory.starts_with(&within)
                && !directory.starts_with(cgroup::slice_directory("hotspare.slice"))
        };
        if !self.name.ends_with(".service") {
            return None;
        }
        if let Some(current) = &self.directory
            && self.has_processes()
            && own(current)
        {
            return Some(current.clone());
        }
        let next = cgroup::slice_directory(&self.slice).join(&self.name);
        (!self.slice.is_empty() && own(&next)).then_some(next)
    }
}

pub fn run(verb: &str, units: &[impl AsRef<str>]) -> Result {
    systemctl::run_all(verb, units).with_exit(Exit::OsErr)
}

pub fn show(properties: &str, units: &[impl AsRef<str>]) -> Result<String> {
    systemctl::show(properties, units).with_exit(Exit::OsErr)
}

pub fn query_units(names: &[impl AsRef<str>]) -> Result<Vec<Unit>> {
    Ok(show(PROPERTIES, names)?
        .split("\n\n")
        .filter_map(Unit::read)
        .collect())
}

pub fn unit_name(group: &str, stem: &str, kind: &str) -> String {
    match group {
        "default" => format!("{stem}.{kind}"),
        name => format!("{stem}@{name}.{kind}"),
    }
}

/// Lists the units, other than the gate, that these `properties` of the group's primary target name.
pub fn target_dependencies(group: &str, properties: &str) -> Result<Vec<String>> {
    let shown = show(properties, &[unit_name(group, "cluster-primary", "target")])?;
    let mut names: Vec<String> = properties
        .split(',')
        .flat_map(|key| split_list(value(&shown, key)))
        .collect();
    names.retain(|name| *name != unit_name(group, "cluster-lease", "service"));
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(group: &str, slice: &str) -> Unit {
        let properties =
            format!("Id=web.service\nActiveState=active\nControlGroup={group}\nSlice={slice}\n");
        Unit::read(&properties).unwrap()
    }

    #[test]
    fn reads_the_actual_cgroup() {
        let web = unit("/system.slice/web.service", "cluster-default.slice");
        assert_eq!(
            web.directory,
            Some(cgroup::root().join("system.slice/web.service"))
        );
        assert_eq!(
            web.outside("cluster-default.slice"),
            None,
            "no process is there, and the next will be in the slice"
        );
        assert_eq!(unit("/", "x.slice").directory, None);
        assert_eq!(
            unit("/system.slice", "x.slice").directory,
            None,
            "a shared cgroup must never be killed"
        );
    }

    #[test]
    fn only_the_stop_commands_of_a_oneshot_in_the_slice_are_cleanup() {
        let cleanup = "Id=web.service\nRemainAfterExit=yes\nMainPID=0\nSubState=stop\n\
            ControlGroup=/cluster.slice/cluster-default.slice/web.service\n";
        let is_cleanup = |text: &str| {
            Unit::read(text)
                .unwrap()
                .is_cleaning_up("cluster-default.slice")
        };
        assert!(is_cleanup(cleanup));
        for (from, to) in [
            ("=yes", "=no"),
            ("PID=0", "PID=7"),
            ("=stop", "=start"),
            ("cluster-default", "system"),
        ] {
            assert!(!is_cleanup(&cleanup.replace(from, to)), "{to}");
        }
    }

    #[test]
    fn detects_a_slice_override_before_the_unit_starts() {
        let web = unit("", "web.slice");
        assert_eq!(
            web.outside("cluster-default.slice"),
            Some(cgroup::root().join("web.slice/web.service"))
        );
        assert_eq!(
            unit("", "hotspare.slice").outside("cluster-default.slice"),
            None,
            "our own"
        );
        assert_eq!(
            Unit {
                name: "web.socket".into(),
                ..web
            }
            .outside("cluster-default.slice"),
            None
        );
    }
}
