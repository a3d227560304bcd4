//! The files on a volume that say where its data is: `.hotspare-layout` and `.hotspare-mount`.

use crate::tree::{self, is_within};
use crate::{Refusals, Spec};
use hotspare_os::{files, prelude::*};
use std::path::{Path, PathBuf};

/// Writes one of hotspare's files on the volume if it has changed. A full volume must not prevent a failover, so this
/// ignores errors.
pub fn save_file(spec: &Spec, name: &str, lines: &[&str]) {
    let file = spec.volume_file(name);
    let text = lines.join("\n") + "\n";
    if files::read_or_empty(&file) != text {
        let _ = files::write(&file, text, 0o644);
    }
}

/// Records the layout, without the directories that are still `missing` from the volume.
pub fn save(spec: &Spec, missing: &[&str]) {
    // A program such as initdb refuses a data directory that contains a hidden file.
    if spec.layout == [spec.root.trim_end_matches('/')] {
        return;
    }
    let mut lines = vec![spec.state_version.as_str()];
    let layout = spec.layout.iter().map(String::as_str);
    lines.extend(layout.filter(|path| !missing.iter().any(|tree| is_within(path, tree))));
    save_file(spec, "layout", &lines);
}

/// Returns the derived directories that the volume lacks.
pub fn missing(spec: &Spec) -> Vec<&str> {
    let directories = spec.directories.iter().map(String::as_str);
    directories.filter(|it| !spec.is_on_volume(it)).collect()
}

/// Returns whether the volume has had `directory`.
pub fn has_recorded(spec: &Spec, directory: &str) -> bool {
    contains(spec, &tree::lines(&spec.volume_file("layout")), directory)
}

fn contains(spec: &Spec, layout: &[String], directory: &str) -> bool {
    spec.names_of(directory)
        .iter()
        .any(|it| layout.contains(it))
}

/// Refuses to start a service on an empty directory while its data is in another. `new` are the directories that are
/// about to be created.
pub fn check(spec: &Spec, new: &[&str]) -> Refusals {
    let file = spec.volume_file("layout");
    let lines = tree::lines(&file);
    let mut refusals = Refusals::new();
    let Some((state_version, saved)) = lines.split_first() else {
        return refusals;
    };
    let file = file.display();
    for directory in saved.iter().filter(|it| !contains(spec, &spec.layout, it)) {
        let stored = spec.on_volume(directory);
        if *state_version != spec.state_version && !is_dormant(spec, saved, directory) {
            refusals.push(failure!(
                No,
                "the volume has data in {directory}, which the services on {} would not use",
                spec.host,
                help = "Set system.stateVersion = \"{state_version}\" as on the previous primary. If you have migrated the data, delete {file}."
            ));
        } else if !new.is_empty() && stored.is_dir() {
            refusals.push(failure!(
                No,
                "the volume has data in {directory}, which is no longer used, and none in {}",
                new.join(" "),
                help = "On a primary with the previous configuration, move {} to its new path below {}. If they are unrelated, delete {file}.",
                stored.display(),
                spec.root
            ));
        } else {
            refusals.extend(check_version(spec, saved, directory));
        }
    }
    refusals
}

/// Returns whether `directory` belongs to a module that this node has removed, or has not added yet. No other directory
/// takes its place then.
fn is_dormant(spec: &Spec, saved: &[String], directory: &str) -> bool {
    let is_unrelated = |path: &String| {
        let names = spec.names_of(path);
        contains(spec, saved, path) && !names.iter().any(|name| is_within(directory, name))
    };
    spec.converges && spec.layout.iter().all(is_unrelated)
}

/// Refuses to replace a directory that is named after a version, as PostgreSQL's is, with an empty one or with that of
/// an earlier version. An upgrade leaves the latter behind.
fn check_version(spec: &Spec, saved: &[String], previous: &str) -> Refusals {
    let Some((parent, old)) = split_version(previous).filter(|_| has_files(spec, previous)) else {
        return Refusals::new();
    };
    let is_outdated = |directory: &&String| {
        spec.names_of(directory).iter().any(|name| {
            split_version(name).is_some_and(|(other_parent, new)| {
                other_parent == parent && (new < old || !has_files(spec, directory))
            })
        })
    };
    let refuse = |directory: &String| {
        failure!(
            No,
            "the volume has its current data in {previous}, but the services on {} would use {directory}",
            spec.host,
            help = "Use version {old}, or upgrade the data on the primary first. To use {directory} as it is, delete {} there.",
            spec.volume_file("layout").display()
        )
    };
    let added = spec.layout.iter().filter(|it| !contains(spec, saved, it));
    added.filter(is_outdated).map(refuse).collect()
}

fn split_version(directory: &str) -> Option<(&str, u64)> {
    let (parent, name) = directory.rsplit_once('/')?;
    Some((parent, name.parse().ok()?))
}

fn has_files(spec: &Spec, directory: &str) -> bool {
    spec.names_of(directory).iter().any(|name| {
        let stored = if is_within(name, &spec.root) {
            PathBuf::from(name)
        } else {
            spec.on_volume(name)
        };
        tree::has_files(&stored)
    })
}

/// Refuses to create the `new` directories on a volume whose data was stored for another mount point.
pub fn check_mount_point(spec: &Spec, new: &[&str]) -> Option<Failure> {
    let Spec { root, volume, .. } = spec;
    let is_unchanged = match files::value::<PathBuf>(spec.volume_file("mount")) {
        Some(previous) => previous == Path::new(root),
        // `modules` sets the default, so the volume may have had another mount point before.
        None => !root.ends_with(&format!("/srv/hotspare/{volume}")),
    };
    let is_data = |name: String| !name.starts_with('.') && name != "lost+found";
    (!new.is_empty() && !is_unchanged && files::names(root).any(is_data)).then(|| {
        failure!(
            No,
            "the volume {volume} has data from another mount point, and none in {}",
            new.join(" "),
            help = "Restore {}.volumes.{volume}.mount.path, or move the data to these paths within the volume.",
            spec.option()
        )
    })
}
