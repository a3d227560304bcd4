//! Creates the state directories of a group that does not converge, when it starts.

use crate::check::{directory_in_place_of_link, foreign_mount, has_local_data};
use crate::host::Host;
use crate::links::{self, Depth};
use crate::superseded::Superseded;
use crate::{Refusals, Spec, accounts, import, layout, tree};
use hotspare_daemon::say;
use hotspare_os::{files, prelude::*};
use std::path::Path;

/// Records that this node's local directories are not to be imported, and the new layout of a primary.
pub fn supersede(spec: &Spec, host: &dyn Host) -> Result {
    let records = Superseded::of(spec, host);
    records.create()?;
    for directory in records.directories() {
        if !spec.directories.contains(&directory) {
            records.remove(&directory)?;
        }
    }
    // A switch restarts a primary's services in their new directories, without running `prepare` again.
    if host.is_mount_point(&spec.root)
        && host.active_state(&spec.prepare_unit()) == "active"
        && layout::missing(spec).is_empty()
    {
        layout::save(spec, &[]);
    }
    if spec.imports_from_here() {
        return Ok(());
    }
    for directory in &spec.directories {
        // A standby cannot see whether the import has happened by the time that importFrom is removed.
        if let Some(source) = &spec.import_from {
            records.set_source(directory, source)?;
        }
        records.insert(directory)?;
    }
    records.clear_conflicts()
}

/// Creates the missing directories on the mounted volume from the local ones.
pub fn prepare(spec: &Spec, host: &dyn Host) -> Result<Refusals> {
    let records = Superseded::of(spec, host);
    let mut refusals = accounts::check(spec, host)?;
    let conflict_file = spec.volume_file("conflict");
    if !spec.imports_from_elsewhere() {
        files::remove(&conflict_file).cannot(Exit::IoErr, "remove", &conflict_file)?;
    }

    let mut conflict: Option<String> = files::value(&conflict_file);
    let mut missing = Vec::new();
    for directory in &spec.directories {
        if host.is_mount_point(directory)
            && !tree::is_same_file(directory, spec.on_volume(directory))
        {
            refusals.push(foreign_mount(spec, directory));
        } else if !spec.is_on_volume(directory) {
            missing.push(directory.as_str());
            refusals.extend(check_import(spec, &records, directory)?);
        } else if spec.imports_from_here() && has_local_data(spec, host, directory) {
            // The other nodes must not continue with the volume's data either.
            layout::save_file(spec, "conflict", &[directory]);
            // After this refusal, removing importFrom chooses the volume's data.
            records.add_conflict(directory)?;
            conflict = Some(directory.clone());
        }
    }
    refusals.extend(conflict.map(|directory| {
        failure!(
            No,
            "cannot import {directory} from {}: the volume already has this directory",
            spec.import_from.as_deref().unwrap_or_default(),
            help = "Remove {}.importFrom to start with the volume's data. To replace it, then rename the directory below {} and import again.",
            spec.option(),
            spec.root
        )
    }));
    refusals.extend(layout::check_mount_point(spec, &missing));
    refusals.extend(layout::check(spec, &missing));
    if !refusals.is_empty() {
        return Ok(refusals);
    }

    if !spec.directories.is_empty() {
        layout::save_file(spec, "mount", &[&spec.root]);
    }
    if !missing.is_empty() {
        import_all(spec, host, &missing)?;
    }
    for directory in &spec.directories {
        if let Some(public) = directory_in_place_of_link(host, directory) {
            tree::remove_empty(Path::new(&public));
        }
    }
    layout::save(spec, &[]);
    Ok(refusals)
}

/// Checks that this node's `directory` may be copied to the volume.
fn check_import(spec: &Spec, records: &Superseded, directory: &str) -> Result<Refusals> {
    let node = &spec.host;
    let option = spec.option();
    let mut refusals = Refusals::new();
    if !spec.imports_from_elsewhere() {
        refusals = links::check(spec, Path::new(directory), Depth::Complete)?;
    }
    // The local directory is older than the one that the volume has lost.
    if spec.import_from.is_none() && layout::has_recorded(spec, directory) {
        refusals.push(failure!(
            No,
            "{} has disappeared from the volume",
            spec.on_volume(directory).display(),
            help = "Restore it, or set {option}.importFrom to start with the local directory of that node."
        ));
    }
    let source = spec
        .import_from
        .clone()
        .or_else(|| records.source(directory));
    if let Some(source) = source.filter(|source| source != node) {
        refusals.push(failure!(
            No,
            "{directory} has not been imported from {source} yet",
            help = "Start the group on {source}. To use the directory of {node} instead, set {option}.importFrom = \"{node}\"."
        ));
    }
    Ok(refusals)
}

fn import_all(spec: &Spec, host: &dyn Host, directories: &[&str]) -> Result {
    // After the first switch, the services still run on the local directories.
    let is_running = |unit: &&str| !matches!(&*host.active_state(unit), "inactive" | "failed");
    let running = Vec::from_iter(spec.services.iter().map(String::as_str).filter(is_running));
    host.systemctl("stop", &running)?;

    let root = Path::new(&spec.root);
    for directory in directories {
        say!(
            "copying {directory} from {} to the volume; the original stays below the mount point",
            spec.host
        );
        let stored = spec.on_volume(directory);
        import::stage(Path::new(directory), root, &stored)?;
        Superseded::of(spec, host).insert(directory)?;
        import::publish(root, &stored)?;
    }
    if !running.is_empty() {
        let target = spec.target();
        host.systemctl(
            "start --no-block",
            &[&[target.as_str()], &running[..]].concat(),
        )?;
    }
    Ok(())
}
