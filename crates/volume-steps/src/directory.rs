//! Moves the data of a local directory to a volume.

use super::context::{DataDirectory, LocalVolume};
use super::ownership::{IdKind, ids_in};
use super::rsync::DirectoryCopy;
use super::{accounts, comparison, disk, probe, scope, service, tree, writers};
use hotspare_bus::jobs::Job;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_remote_protocol::volume::{
    Account, CopyPass, DataFacts, MigrationRole, report_progress,
};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::Path;

/// The number of links to other data that are reported.
const LINKS_SHOWN: usize = 10;

pub fn ensure_rsync() -> Result {
    let result = process::run("rsync", &["--version"]).map(drop);
    result.map_err(|_| failure!(No, "rsync is not installed; it is needed to copy the data"))
}

/// Checks that the directories can be replaced by mounts, and describes their data and their service.
pub fn inspect(local: &LocalVolume, source: bool) -> Result<DataFacts> {
    let paths: Vec<&str> = local.directories()?.iter().map(|dir| dir.path).collect();
    let mut facts = DataFacts {
        directories: paths.len(),
        free: Some(disk::free_space(local.backing()?)),
        ..service::inspect(&local.group, &paths)
    };
    if source {
        ensure_rsync()?;
        process::run(&format!("mkfs.{}", local.mount()?.kind), &["-V"])?;
        facts
            .accounts
            .extend(accounts::running_users(&local.group)?);
    }

    let root = &local.mount()?.mount_point;
    if paths.len() > 1
        && (ensure_plain(root).is_err()
            || fs::read_dir(root).is_ok_and(|mut it| it.next().is_some()))
    {
        fail!(
            No,
            "cannot mount the volume on {root}: it is not an empty directory",
            help = "Move it away."
        );
    }
    paths
        .iter()
        .try_for_each(|dir| inspect_directory(local, dir, source, &mut facts))
        .map(|()| facts)
}

/// Names the likely data directory of `unit`, which differs between distributions. A database server works in it.
fn suggest_directory(unit: &str, group: &hotspare_config::Group) -> Option<String> {
    let loaded = hotspare_checks::properties::LoadedUnits::default();
    let pid: u32 = loaded.get(unit).value("MainPID");
    let named = format!("/var/lib/{}", unit.split(['.', '@']).next()?);
    let found = [format!("/proc/{pid}/cwd"), named]
        .into_iter()
        .filter_map(|path| fs::canonicalize(path).ok())
        .find(|path| path.parent().is_some())
        .filter(|path| !group.mounts().any(|it| path.starts_with(&it.mount_point)))?;
    Some(format!(
        "{unit} uses {0}. To replicate its data, use --data {0}\n",
        found.display()
    ))
}

fn inspect_directory(
    local: &LocalVolume,
    dir: &str,
    source: bool,
    facts: &mut DataFacts,
) -> Result {
    let reject = |reason: String| Err(failure!(No, "cannot replicate {dir}: {reason}"));
    match fs::canonicalize(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !source => return Ok(()),
        Err(error) => {
            let advice: String = local
                .group
                .units
                .iter()
                .filter_map(|unit| suggest_directory(unit, &local.group))
                .collect();
            return reject(format!(
                "{error}\n{advice}For an empty volume, create the directory first."
            ));
        }
        Ok(real) if real != Path::new(dir) => {
            return reject(format!("it is a link\nUse --data {}", real.display()));
        }
        Ok(real) if !real.is_dir() => return reject("it is not a directory".into()),
        Ok(_) => {}
    }
    if let Some(mount) = mounts_under(dir)?.first() {
        return reject(format!(
            "{mount} is a mount point\nChoose a subdirectory, or unmount it."
        ));
    }

    let search = "-maxdepth 4 -path */.ssh/authorized_keys -uid +999";
    if let Some(keys) = tree::find(dir, search)?.lines().next() {
        return reject(format!(
            "a standby would lose {keys}\nChoose a subdirectory, or move the keys and set \
             AuthorizedKeysFile in sshd_config."
        ));
    }

    if source {
        facts
            .outside_links
            .extend(tree::outside_links(dir, &local.mount_points())?);
        facts.outside_links.truncate(LINKS_SHOWN);
        let host = hotspare_daemon::identity::host_name()?;
        facts.named_after_host = service::subdirectories(dir)?
            .into_iter()
            .find(|path| service::is_named_after(path, &host))
            .or(facts.named_after_host.take());
    }
    facts.newest_files.extend(comparison::newest_files(dir)?);
    survey_files(dir, source, facts)
}

/// Returns the accounts that the group runs as on its primary, and the owners of its data.
pub fn accounts_in_use(local: &LocalVolume) -> Result<BTreeSet<Account>> {
    let points = local.mount_points();
    for point in &points {
        if !mounts_under(point)?.iter().any(|mounted| mounted == point) {
            fail!(
                No,
                "cannot compare ids: {point} is not mounted",
                help = "Start the group first."
            );
        }
    }

    let mut facts = service::inspect(&local.group, &points);
    facts
        .accounts
        .extend(accounts::running_users(&local.group)?);
    points
        .iter()
        .try_for_each(|point| survey_files(point, true, &mut facts))?;
    Ok(facts.accounts)
}

/// Adds the size and the owners of the files in `dir`, and on the source also the accounts in their ACLs.
fn survey_files(dir: &str, source: bool, facts: &mut DataFacts) -> Result {
    if source {
        facts.accounts.extend(
            ids_in(dir)?
                .into_iter()
                .map(|(kind, id)| account_with(kind, id)),
        );
    }
    for line in tree::find(dir, "-printf %k:%u:%g\\n")?.lines() {
        let [kib, user, group] = line.split(':').collect::<Vec<_>>()[..] else {
            continue;
        };
        facts.bytes += kib.parse::<u64>().unwrap_or_default() << 10;
        facts.entries += 1;
        facts
            .accounts
            .extend([Account::User(user.into()), Account::Group(group.into())]);
    }
    Ok(())
}

/// Names the account that has `id`. Like find(1), it uses the number if there is none.
fn account_with(kind: IdKind, id: u32) -> Account {
    let name = |database: &str| {
        let entry = process::output("getent", &[database, &id.to_string()]).unwrap_or_default();
        entry
            .split_once(':')
            .map_or_else(|| id.to_string(), |(name, _)| name.to_owned())
    };
    match kind {
        IdKind::User => Account::User(name("passwd")),
        IdKind::Group => Account::Group(name("group")),
    }
}

/// Lists the mount points at or below `dir`.
pub fn mounts_under(dir: &str) -> Result<Vec<String>> {
    let targets = scope::mount_points()?.into_iter();
    Ok(targets
        .filter(|target| target.starts_with(dir))
        .map(|target| target.display().to_string())
        .collect())
}

/// Fails unless `dir` is missing or is a plain directory, so that a write to it cannot reach another disk.
pub fn ensure_plain(dir: &str) -> Result {
    if fs::symlink_metadata(dir).is_ok_and(|file| !file.is_dir()) || !mounts_under(dir)?.is_empty()
    {
        fail!(
            No,
            "{dir} is not a plain directory, or contains a mount point",
            help = "Move or unmount it."
        );
    }
    Ok(())
}

/// Records the identity of `dir` if `is_first`, and otherwise fails if it has changed. Stopping a service can unmount a
/// parent directory.
pub fn pin(local: &LocalVolume, data: &DataDirectory, dir: &str, is_first: bool) -> Result {
    let id = probe::device_id(dir)?;
    if is_first {
        return local.remember(&data.key("directory"), &id);
    }
    if local.recall(&data.key("directory")) == Some(id) {
        Ok(())
    } else {
        Err(probe::changed(dir))
    }
}

/// Copies the directory to a replica that has not been activated yet.
pub fn import(local: &LocalVolume, pass: CopyPass) -> Result<u64> {
    let disk = probe::survey(local)?;
    if !disk.is_staged || (local.is_configured() && disk.replica.is_some()) {
        return Err(probe::changed(local.backing()?));
    }

    let directories = local.directories()?;
    let mut digests = Vec::new();
    for dir in &directories {
        ensure_plain(dir.path)?;
        pin(local, dir, dir.path, pass.since.is_none())?;
        if pass.last {
            writers::ensure_none(dir.path)?;
            digests.push(tree::digest(dir.path)?);
        }
    }

    let copy = |root: &str| {
        let head = probe::head(local.backing()?, probe::BLANK_PREFIX)?;
        local.remember(probe::COPYING, &probe::last_mount(&head))?;
        copy_each(&directories, |dir| {
            let to = &format!("{root}{}", dir.on_volume);
            // The parents are private, because those of the original may be what protects it.
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(to)
                .cannot(Exit::CantCreate, "create", to)?;
            DirectoryCopy {
                from: dir.path,
                to,
                scratch: &local.runtime_path(&dir.key("import")),
                backup: None,
                progress: &report_progress,
            }
            .run(pass)
        })
    };
    let result = disk::with_mounted(local, "rw", copy).and_then(|started| {
        directories
            .iter()
            .zip(&digests)
            .try_for_each(|(dir, digest)| ensure_unchanged(dir.path, *digest))?;
        disk::reserve(local.backing()?).map(|()| started)
    });

    let head = probe::head_digest(local.backing()?)?;
    local.mark_migration(
        MigrationRole::Source,
        disk.identity.uuids,
        head,
        if result.is_ok() { &digests } else { &[] },
    )?;
    local.remember(probe::COPYING, &false).and(result)
}

/// Runs one pass for each directory, and returns the time at which the first one started.
pub fn copy_each(
    directories: &[DataDirectory],
    mut copy: impl FnMut(&DataDirectory) -> Result<u64>,
) -> Result<u64> {
    directories
        .iter()
        .try_fold(u64::MAX, |started, dir| Ok(started.min(copy(dir)?)))
}

fn ensure_unchanged(dir: &str, digest: u64) -> Result {
    writers::ensure_none(dir)?;
    if tree::digest(dir)? != digest {
        fail!(
            No,
            "{dir} was written to while the service was stopped",
            help = "Stop the job that writes to it, or add its unit to the group."
        );
    }
    Ok(())
}

/// Declares the finished copy to be the volume's data as of the current epoch (R12). Until the commit it has no metadata,
/// so that it cannot be promoted after the service has resumed on its directory.
fn activate_copy(local: &LocalVolume) -> Result {
    let disk = probe::survey(local)?;
    if disk.replica.is_some() {
        return Ok(());
    }
    if !disk.is_staged {
        return Err(probe::changed(local.backing()?));
    }
    service::control_replicas(Job::Stop, [&local.volume.name])?;
    local.create_replica(&["--first", "--again", "--destroy", "last-copy"])
}

/// Empties the mount point and removes the migration marker. Returns where the original data is kept.
pub fn end_migration(local: &LocalVolume) -> Result<Option<String>> {
    let Some(marker) = local.marker() else {
        return Ok(None);
    };
    service::settle_mount_points();
    if marker.digest.is_some() {
        activate_copy(local)?;
    }

    let directories = local.directories()?;
    // After a reboot in the middle of the command, the volume may be mounted already.
    if !mounts_under(&local.mount()?.mount_point)?.is_empty() {
        directories.iter().for_each(|dir| {
            say!(
                "the original directory is kept in {}, under the mount",
                dir.path
            )
        });
        return local.clear_migration().map(|()| None);
    }

    service::stop_units(&local.group)?; // A standby may still run its own instance.
    let mut digests = marker.digest.into_iter().chain(marker.further_digests);
    let mut outcome = Ok(None);
    for dir in &directories {
        let digest = digests.next();
        let kept = set_aside(dir.path)?;
        let result = kept
            .iter()
            .try_for_each(|path| check_original(dir.path, path, digest));
        local.remember(
            &dir.key("original"),
            &kept.as_ref().filter(|_| result.is_ok()),
        )?;
        outcome = outcome.and(result).map(|()| kept);
    }

    // Have the new, empty mount points write-protected. The nightly run repeats this if it fails.
    let _ = Job::Start.queue(&["hotspare-reconcile.service"]);
    local.clear_migration().and(outcome)
}

/// Checks that nothing has written to the original since the last pass. Otherwise its name says so, because the
/// command may no longer be there to report it.
fn check_original(dir: &str, path: &str, digest: Option<u64>) -> Result {
    match digest.map(|digest| ensure_unchanged(path, digest)) {
        Some(Err(failure)) => {
            let name = disk::unused_path(&format!("{dir}.unmerged"));
            rename(path, &name)?;
            return Err(failure.with_exit(Exit::No).help(format!(
                "Those writes are not on the volume. They are in {name}."
            )));
        }
        Some(Ok(())) => {}
        None => writers::ensure_none(path).unwrap_or_else(|failure| say!("warning: {failure}")),
    }
    say!("the original directory is kept in {path}");
    Ok(())
}

pub fn rename(from: &str, to: &str) -> Result {
    fs::rename(from, to)
        .and_then(|()| File::open(format!("{to}/.."))?.sync_all())
        .context(Exit::IoErr, format!("cannot rename {from} to {to}"))
}

/// Replaces a directory that has content with an empty one, and returns its new name.
pub fn set_aside(dir: &str) -> Result<Option<String>> {
    hotspare_ipc::mount_point::release(Path::new(dir))?;
    if !fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Ok(None);
    }
    let kept = disk::unused_path(&format!("{dir}.before-hotspare"));
    replace_with_empty(dir, &kept).map(|()| Some(kept))
}

pub fn replace_with_empty(dir: &str, new_name: &str) -> Result {
    rename(dir, new_name)?;
    let create = || {
        let original = fs::metadata(new_name)?;
        fs::create_dir_all(dir)?;
        chown(dir, Some(original.uid()), Some(original.gid()))?;
        fs::set_permissions(dir, original.permissions())
    };
    create().cannot(Exit::IoErr, "create", dir)?;
    hotspare_daemon::selinux::restore_labels(Path::new(dir));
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
        assert_eq!(
            kept.map(|dir| fs::read_to_string(dir + "/file").unwrap()),
            ["first", "second"]
        );
        assert_eq!(set_aside(&dir).unwrap(), None);
    }
}
