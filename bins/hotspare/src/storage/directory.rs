//! Moves data between a local directory and a volume.

use super::context::LocalVolume;
use super::{disk, rsync, service};
use crate::change::edit::refusal;
use crate::local::process;
use crate::remote::volume::{Account, CopyPass, DataFacts, MigrationRole};
use hotspare_daemon::{Exit, Failure};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

/// Checks that the directory can be replaced by a mount, and describes its data and its service.
pub fn inspect(local: &LocalVolume, source: bool) -> Result<DataFacts, Failure> {
    let (dir, kind) = (&local.mount()?.mount_point, &local.mount()?.kind);
    let mut facts = service::inspect(&local.group, dir);
    let reject = |reason: String| Err(refusal(format!("cannot replicate {dir}: {reason}")));
    if source {
        process::run("rsync", &["--version"])
            .map_err(|_| refusal("rsync is not installed; it is needed to copy the data"))?;
        process::run(&format!("mkfs.{kind}"), &["-V"])?;
    }
    match fs::canonicalize(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !source => return Ok(facts),
        Err(error) => return reject(format!("{error}\nFor an empty volume, create the directory first.")),
        Ok(real) if real != Path::new(dir) => return reject(format!("it is a link\nUse --data {}", real.display())),
        Ok(real) if !real.is_dir() => return reject("it is not a directory".into()),
        Ok(_) => {}
    }
    let own = [local.backing()?, "/var/lib/hotspare", "/etc/hotspare", "/usr/bin"];
    if let Some(path) = own.iter().find(|path| Path::new(path).starts_with(dir)) {
        return reject(format!("it contains {path}, which must stay local"));
    }
    if let Some(mount) = mounts_under(dir)?.first() {
        return reject(format!("{mount} is a mount point\nChoose a subdirectory, or unmount it."));
    }
    for line in process::run("find", &[dir, "-ignore_readdir_race", "-printf", "%k:%u:%g\\n"])?.lines() {
        let [kib, user, group] = line.split(':').collect::<Vec<_>>()[..] else { continue };
        facts.bytes += kib.parse::<u64>().unwrap_or_default() << 10;
        facts.accounts.extend([Account::User(user.into()), Account::Group(group.into())]);
    }
    Ok(facts)
}

/// Lists the mount points at or below `dir`.
fn mounts_under(dir: &str) -> Result<Vec<String>, Failure> {
    let json = process::run("findmnt", &["--list", "--json", "--output", "TARGET"])?;
    let json: serde_json::Value =
        serde_json::from_str(&json).map_err(Exit::Protocol.context("cannot parse findmnt's output"))?;
    let targets = json["filesystems"].as_array().into_iter().flatten().filter_map(|mount| mount["target"].as_str());
    Ok(targets.filter(|target| Path::new(target).starts_with(dir)).map(str::to_owned).collect())
}

/// Copies the directory to a replica that has not been activated yet.
pub fn import(local: &LocalVolume, pass: CopyPass) -> Result<u64, Failure> {
    if local.is_configured() || local.migration() != Some(MigrationRole::Source) {
        return Err(refusal(format!("cannot copy to volume {}: it may hold newer data", local.volume.name)));
    }
    let dir = &local.mount()?.mount_point;
    if pass.last {
        ensure_no_writers(dir)?;
    }
    let started =
        disk::with_mounted(local, "rw", |staging| rsync::copy(dir, staging, pass, &local.runtime_path("list")))?;
    if pass.last {
        ensure_no_writers(dir)?;
        // Declare the finished copy to be the volume's data as of the current epoch (R12).
        local.create_replica(&["--first", "--again"])?;
    }
    Ok(started)
}

/// Copies the volume to a sibling of its mount point. The last pass moves that copy into the mount point's place.
pub fn export(local: &LocalVolume, pass: CopyPass) -> Result<u64, Failure> {
    let dir = &local.mount()?.mount_point;
    let (copy, list) = (format!("{dir}.hotspare-export"), local.runtime_path("list"));
    if !pass.last {
        return rsync::copy(dir, &copy, pass, &list);
    }
    let started = disk::with_mounted(local, "ro", |staging| rsync::copy(staging, &copy, pass, &list))?;
    service::settle_mount_points();
    set_aside(dir)?;
    fs::rename(&copy, dir).map_err(Exit::IoErr.context(format!("cannot rename {copy} to {dir}")))?;
    process::run("sync", &["--file-system", dir])?;
    Ok(started)
}

/// Empties the mount point and removes the migration marker. Returns where the original data is kept.
pub fn end_migration(local: &LocalVolume) -> Result<Option<String>, Failure> {
    if local.migration().is_none() {
        return Ok(None);
    }
    let dir = &local.mount()?.mount_point;
    service::settle_mount_points();
    // After a reboot in the middle of the command, the volume may be mounted already.
    let kept = if mounts_under(dir)?.is_empty() { set_aside(dir)? } else { Some(format!("{dir}, under the mount")) };
    local.clear_migration()?;
    // Have the new, empty mount point write-protected. The nightly run repeats this if it fails.
    let _ = process::run("systemctl", &["start", "--no-block", "hotspare-reconcile.service"]);
    Ok(kept)
}

/// Replaces a directory that has content with an empty one, and returns its new name.
fn set_aside(dir: &str) -> Result<Option<String>, Failure> {
    hotspare_gate::mount_point::release(Path::new(dir))?;
    if !fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Ok(None);
    }
    let (mut kept, mut number) = (format!("{dir}.before-hotspare"), 1);
    while fs::symlink_metadata(&kept).is_ok() {
        number += 1;
        kept = format!("{dir}.before-hotspare-{number}");
    }
    let replace = || {
        let original = fs::metadata(dir)?;
        fs::rename(dir, &kept)?;
        fs::create_dir(dir)?;
        chown(dir, Some(original.uid()), Some(original.gid()))?;
        fs::set_permissions(dir, original.permissions())?;
        File::open(format!("{dir}/.."))?.sync_all()
    };
    replace().map_err(Exit::IoErr.context(format!("cannot rename {dir} to {kept}")))?;
    Ok(Some(kept))
}

/// Fails if a process has a file in `dir` open for writing, because its later writes would miss the volume.
fn ensure_no_writers(dir: &str) -> Result<(), Failure> {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    for process in entries(Path::new("/proc")) {
        for descriptor in entries(&process.path().join("fd")) {
            let Ok(file) = fs::read_link(descriptor.path()) else { continue };
            // The mode of the link reflects the descriptor's access mode.
            if file.starts_with(dir) && descriptor.metadata().is_ok_and(|link| link.mode() & 0o200 != 0) {
                let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
                return Err(refusal(format!(
                    "process {} ({}) is still writing to {}\nStop it, or add its unit to the group.",
                    process.file_name().display(),
                    name.trim(),
                    file.display()
                )));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_original_is_never_overwritten() {
        let root = tempfile::tempdir().unwrap();
        let dir = format!("{}/data", root.path().display());
        fs::create_dir(&dir).unwrap();
        let kept = ["first", "second"].map(|text| {
            fs::write(format!("{dir}/file"), text).unwrap();
            set_aside(&dir).unwrap().unwrap()
        });
        assert_eq!(kept.map(|dir| fs::read_to_string(dir + "/file").unwrap()), ["first", "second"]);
        assert_eq!(set_aside(&dir).unwrap(), None);
    }
}
