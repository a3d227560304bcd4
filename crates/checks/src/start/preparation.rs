//! Recognises paths that an earlier step of a group's start creates.

use super::links::leads_into;
use crate::properties::{LoadedUnits, MANAGED, directories, start_commands};
use hotspare_bus::Unit;
use hotspare_os::files;
use std::path::Path;

/// Returns whether a unit that `starts` with the group, and is ordered before `unit`, may create `path`.
pub fn is_prepared(
    loaded: &LoadedUnits,
    unit: &str,
    starts: &dyn Fn(&str) -> bool,
    path: &Path,
) -> bool {
    let mut earlier = vec![unit.to_owned()];
    let mut next = 0;
    while let Some(later) = earlier.get(next).map(|name| loaded.get(name)) {
        next += 1;
        let pulled_in = later.list(&["Wants", "Requires", "BindsTo"]);
        for other in later.list(&["After"]) {
            let is_started = pulled_in.contains(&other) && loaded.get(&other).state() != "active";
            if !earlier.contains(&other) && (is_started || starts(&other)) {
                earlier.push(other);
            }
        }
    }
    earlier
        .iter()
        .skip(1)
        .any(|other| may_create(&loaded.get(other), path))
}

/// Returns the mount points that systemd mounts only when it starts `unit`, for example for `RequiresMountsFor=`.
pub fn pending_mounts(loaded: &LoadedUnits, unit: &str) -> Vec<String> {
    let pulled_in = loaded.get(unit).list(&["Wants", "Requires", "BindsTo"]);
    let mounts = pulled_in.iter().filter(|name| name.ends_with(".mount"));
    mounts
        .filter_map(|name| pending_mount_point(&loaded.get(name)))
        .collect()
}

fn pending_mount_point(mount: &Unit) -> Option<String> {
    let is_pending = mount.is_loaded() && mount.state() != "active";
    let place = mount.get("Where");
    (is_pending && place.starts_with('/')).then(|| place.to_owned())
}

fn may_create(unit: &Unit, path: &Path) -> bool {
    let is_managed = MANAGED.into_iter().any(|(key, base)| {
        directories(unit, key, base)
            .iter()
            .any(|it| Path::new(it).starts_with(path))
    });
    // A service fills its runtime directory, for example with a socket.
    let runtime = directories(unit, "RuntimeDirectory", "/run");
    is_managed
        || leads_into(path, &runtime)
        || (unit.get("Type") == "oneshot"
            && start_commands(unit)
                .iter()
                .any(|command| mentions(command, path)))
}

/// Returns whether `command`, or a script that it runs, names `path` or something below it.
pub fn mentions(command: &str, path: &Path) -> bool {
    let names_path = |text: &str| {
        let mut words = text.split(|c: char| c.is_whitespace() || "\"'=;&|<>()".contains(c));
        words.any(|word| Path::new(word).starts_with(path))
    };
    let mut scripts = command
        .split([' ', '='])
        .filter(|word| word.starts_with('/') && super::program::interpreter(word).is_some());
    names_path(command) || scripts.any(|script| names_path(&files::read_or_empty(script)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse_unit;

    #[test]
    fn only_a_mount_that_a_start_would_add_hides_its_directory() {
        for (shown, expected) in [
            (
                "LoadState=loaded\nActiveState=inactive\nWhere=/mnt/share",
                Some("/mnt/share"),
            ),
            ("LoadState=loaded\nActiveState=active\nWhere=/", None),
            (
                "LoadState=not-found\nActiveState=inactive\nWhere=/tmp",
                None,
            ),
            ("LoadState=loaded\nActiveState=inactive", None),
        ] {
            assert_eq!(
                pending_mount_point(&parse_unit(shown)).as_deref(),
                expected,
                "{shown}"
            );
        }
    }

    #[test]
    fn a_unit_creates_only_what_it_names() {
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(script.path(), "#!/bin/sh\nmkdir -p '/var/log/app'\n").unwrap();
        let run = |kind: &str, command: &str| {
            format!("Type={kind}\nExecStart={{ argv[]={command} ; ignore_errors=no }}")
        };
        for (shown, expected) in [
            (run("oneshot", "mkdir -p /var/log/app/old"), true),
            (run("oneshot", &script.path().display().to_string()), true),
            (run("oneshot", "mkdir -p /var/log/application"), false),
            (run("simple", "tail /var/log/app/out"), false),
            ("LogsDirectory=other app".to_owned(), true),
        ] {
            assert_eq!(
                may_create(&parse_unit(&shown), Path::new("/var/log/app")),
                expected,
                "{shown}"
            );
        }
        let server = parse_unit("RuntimeDirectory=app");
        assert!(may_create(&server, Path::new("/run/app/socket")));
        assert!(!may_create(&server, Path::new("/run/other/socket")));
    }
}
