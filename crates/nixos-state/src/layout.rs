//! The files on a volume that say where its data is: `.hotspare-layout`, `.hotspare-mount` and `.hotspare-users`.

use crate::host::Host;
use crate::tree::{self, is_within, with_alias};
use crate::{Refusals, Spec};
use hotspare_daemon::shell_quote;
use hotspare_os::{files, prelude::*};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The services that use each directory of the layout.
type Users = BTreeMap<String, Vec<String>>;

impl Spec {
    /// Fails if the volume has the data of `directory` at another path, so that a new directory would replace it.
    pub fn check_new_directory(&self, directory: &str) -> Result {
        let is_derived = contains(&self.directories, directory);
        let refusal = is_derived.then(|| misplaced_data(self, directory));
        refusal.flatten().map_or(Ok(()), Err)
    }
}

/// Writes one of hotspare's files on the volume if it has changed. A full volume must not prevent a failover, so this
/// ignores errors.
fn save_file(spec: &Spec, name: &str, lines: &[&str]) {
    let file = spec.volume_file(name);
    let text = lines.join("\n") + "\n";
    if files::read_or_empty(&file) != text {
        let _ = files::write(&file, text, 0o644);
    }
}

/// Records the layout, without the directories that are still missing from the volume. The previous one stays while it
/// shows where their data is.
pub fn save(spec: &Spec) {
    let missing = missing(spec);
    // A program such as initdb refuses a data directory that contains a hidden file.
    if spec.layout.is_empty()
        || spec.layout == [spec.root.trim_end_matches('/')]
        || missing.iter().any(|it| misplaced_data(spec, it).is_some())
    {
        return;
    }
    let layout = spec.layout.iter().map(String::as_str);
    let layout =
        Vec::from_iter(layout.filter(|path| !missing.iter().any(|tree| is_within(path, tree))));
    if missing.len() < spec.directories.len() {
        let users = Users::from_iter(layout.iter().map(|it| (it.to_string(), spec.users(it))));
        save_file(spec, "users", &[&serde_json::json!(users).to_string()]);
        save_file(spec, "mount", &[&spec.root]);
    }
    save_file(
        spec,
        "layout",
        &[&[spec.state_version.as_str()], &layout[..]].concat(),
    );
}

/// Returns the derived directories that the volume lacks.
fn missing(spec: &Spec) -> Vec<&str> {
    let directories = spec.directories.iter().map(String::as_str);
    directories.filter(|it| !spec.is_on_volume(it)).collect()
}

fn contains(layout: &[String], directory: &str) -> bool {
    with_alias(directory).iter().any(|it| layout.contains(it))
}

/// Refuses to start a service on an empty or outdated directory while the mounted volume has its data in another.
pub fn check(spec: &Spec, host: &dyn Host) -> Refusals {
    if !host.is_mount_point(&spec.root) {
        return Refusals::new();
    }
    let mut refusals = check_versions(spec);
    // An established service would use the local directory. Any other waits for the import, which has this check too.
    let established = host.established(&spec.group);
    let is_in_use = |directory: &&str| {
        spec.users(directory)
            .iter()
            .any(|it| established.contains(it))
    };
    let in_use = missing(spec).into_iter().filter(is_in_use);
    refusals.extend(in_use.filter_map(|it| misplaced_data(spec, it)));
    refusals
}

/// Refuses the directories that another `stateVersion`, or another version of a service, selects.
fn check_versions(spec: &Spec) -> Refusals {
    let file = spec.volume_file("layout");
    let lines = tree::lines(&file);
    let mut refusals = Refusals::new();
    let Some((state_version, saved)) = lines.split_first() else {
        return refusals;
    };
    let file = file.display();
    for directory in saved.iter().filter(|it| !contains(&spec.layout, it)) {
        if *state_version != spec.state_version && !is_dormant(spec, saved, directory) {
            refusals.push(failure!(
                No,
                "the volume has data in {directory}, which the services on {} would not use",
                spec.host,
                help = "Set system.stateVersion = \"{state_version}\" as on the previous primary. If you have migrated the data, delete {file}."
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
        let names = with_alias(path);
        contains(saved, path) && !names.iter().any(|name| is_within(directory, name))
    };
    spec.layout.iter().all(is_unrelated)
}

/// Refuses to replace a directory that is named after a version, as PostgreSQL's is, with an empty one or with that of
/// an earlier version. An upgrade leaves the latter behind.
fn check_version(spec: &Spec, saved: &[String], previous: &str) -> Refusals {
    let Some((parent, old)) = split_version(previous).filter(|_| has_files(spec, previous)) else {
        return Refusals::new();
    };
    let is_outdated = |directory: &&String| {
        with_alias(directory).iter().any(|name| {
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
    let added = spec.layout.iter().filter(|it| !contains(saved, it));
    added.filter(is_outdated).map(refuse).collect()
}

fn split_version(directory: &str) -> Option<(&str, u64)> {
    let (parent, name) = directory.rsplit_once('/')?;
    Some((parent, name.parse().ok()?))
}

fn has_files(spec: &Spec, directory: &str) -> bool {
    with_alias(directory).iter().any(|name| {
        let stored = if is_within(name, &spec.root) {
            PathBuf::from(name)
        } else {
            spec.on_volume(name)
        };
        tree::has_files(&stored)
    })
}

/// Returns why the volume must not get the `new` directory.
fn misplaced_data(spec: &Spec, new: &str) -> Option<Failure> {
    data_of_other_mount_point(spec, new).or_else(|| data_in_unused_directory(spec, new))
}

/// Looks for data that was stored for another mount point, and that no path of this generation leads to.
fn data_of_other_mount_point(spec: &Spec, new: &str) -> Option<Failure> {
    let Spec { root, volume, .. } = spec;
    let file = spec.volume_file("mount");
    let is_unchanged = match files::value::<PathBuf>(&file) {
        Some(previous) => previous == Path::new(root),
        // `modules` sets the default, so the volume may have had another mount point before.
        None => !root.ends_with(&format!("/srv/hotspare/{volume}")),
    };
    if is_unchanged {
        return None;
    }
    let own =
        files::names(root).filter(|name| name.starts_with(".hotspare-") || name == "lost+found");
    let mut known = Vec::from_iter(own.map(|name| format!("{root}/{name}")));
    let derived = spec.directories.iter().flat_map(|it| with_alias(it));
    known.extend(derived.map(|it| spec.on_volume(&it).display().to_string()));
    known.extend(spec.bind_sources.iter().chain(&spec.layout).cloned());
    tree::has_data(Path::new(root), &spec.tmpfiles_copies, &known).then(|| {
        failure!(
            No,
            "the volume {volume} has data from another mount point, and none in {new}",
            help = "Restore {}.volumes.{volume}.mount.path, or move the data to {}.\n\
                    If it is unrelated, run on the primary: echo {} > {}",
            spec.option(),
            spec.on_volume(new).display(),
            shell_quote(root),
            shell_quote(file.display())
        )
    })
}

/// Looks for data that the users of `new` have left in another directory. That of a removed module does not count.
fn data_in_unused_directory(spec: &Spec, new: &str) -> Option<Failure> {
    let file = spec.volume_file("layout");
    let recorded: Users = files::read_json(spec.volume_file("users")).unwrap_or_default();
    let users = spec.users(new);
    let is_unused = |directory: &String| {
        let mut in_use = spec.layout.iter().flat_map(|it| with_alias(it));
        !in_use.any(|tree| is_within(directory, &tree))
    };
    // Without a record, it can belong to any service.
    let is_related = |directory: &String| {
        recorded.get(directory).is_none_or(|former| {
            former.iter().all(|it| spec.services.contains(it))
                && former.iter().any(|it| users.contains(it))
        })
    };
    let mut saved = tree::lines(&file).into_iter().skip(1);
    let directory = saved.find(|it| is_unused(it) && is_related(it) && has_files(spec, it))?;
    Some(failure!(
        No,
        "the volume has data in {directory}, which is no longer used, and none in {new}",
        help = "On the primary, stop the service and move that data to {}. If they are unrelated, delete {}.",
        spec.on_volume(new).display(),
        file.display()
    ))
}
