//! Creates, enlarges and releases this node's replicas. It creates those of a volume with a `create` line, and those of
//! a new candidate.

use crate::report::hash;
use hotspare_backing::{length, offline};
use hotspare_bus::jobs::Job;
use hotspare_config::{AbandonedGeneration, Config, Group, PATH, Volume};
use hotspare_daemon::{active_config, say};
use hotspare_ipc::{Client, ControlReply, ControlRequest};
use hotspare_local_node::revisions::RevisionStore;
use hotspare_local_node::units::is_running;
use hotspare_local_node::{control, edit};
use hotspare_os::prelude::*;
use hotspare_os::{process, wait};
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::machine::can_mount;
use hotspare_volume_steps::{allocate, allocated, ensure_free_space, ensure_persistent};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::time::Duration;

/// How long the voters may take to record another in-sync set.
const VOTE_TIMEOUT: Duration = Duration::from_secs(30);
/// Further offers would not fit in a report, and follow when these have been taken.
const OFFERS_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Replica {
    Missing,
    /// It waits for its initial sync.
    Empty,
    /// It was created as the source of that sync, and has not been promoted yet.
    First,
    /// It has been used, or cannot be read.
    Used,
}

pub fn engine(volume: &Volume) -> String {
    format!("hotspare-replicate@{}.service", volume.name)
}

pub fn replica(volume: &Volume, me: &str) -> Replica {
    match offline::superblock(&volume.backings[me], &volume.name) {
        Ok(None) => Replica::Missing,
        Err(error) if error.kind() == ErrorKind::NotFound => Replica::Missing,
        Ok(Some(found)) if found.generation == 0 && found.consistent => Replica::First,
        Ok(Some(found)) if found.generation == 0 => Replica::Empty,
        _ => Replica::Used,
    }
}

pub fn backing(volume: &Volume, me: &str) -> String {
    volume.backings[me].path.to_string_lossy().into_owned()
}

fn missing_bytes(volume: &Volume, me: &str) -> u64 {
    let length = std::fs::metadata(backing(volume, me)).map_or(0, |it| it.len());
    volume.size.unwrap_or_default().saturating_sub(length)
}

/// Fails if this node cannot get a replica.
pub fn check(volume: &Volume, me: &str) -> Result {
    let (name, path) = (&volume.name, backing(volume, me));
    if replica(volume, me) != Replica::Missing {
        return Ok(());
    }
    ensure!(
        volume.is_declared,
        No,
        "volume {name} has no replica here; set `create` for it, or run `hotspare volume create {name}`"
    );
    if volume.size.is_some() {
        ensure_persistent(&path)?;
        return ensure_free_space(&path, missing_bytes(volume, me));
    }
    ensure!(
        std::path::Path::new(&path).exists(),
        No,
        "cannot create volume {name}: {path} does not exist"
    );
    Ok(())
}

/// Fails if `volume` returns to a group whose other volumes have gone on without it. Its replicas then count as
/// restored from a snapshot, and no node could start the group (R12).
pub fn ensure_never_removed(volume: &Volume) -> Result {
    let name = &volume.name;
    let has_volume = |config: &Config| config.volume(name).is_some();
    let mut earlier = revisions().into_iter().rev().skip_while(has_volume);
    ensure!(
        !earlier.any(|it| has_volume(&it)),
        No,
        "volume {name} was removed, and its replicas are outdated; give it another name and backing, and then copy \
         the files from the old backing"
    );
    Ok(())
}

/// Returns whether the local voter records an in-sync set for `group`. It outlives the group's last volume.
pub fn has_recorded_set(group: &str) -> bool {
    let voter = hotspare_local_node::active::voter_status();
    let record = voter.as_ref().and_then(|it| it.group(group)?.record());
    record.is_some_and(|it| !it.copies.is_empty())
}

/// Returns the configurations that this node has applied, with the oldest first.
fn revisions() -> Vec<Config> {
    let texts = RevisionStore::system().texts();
    texts.iter().filter_map(|it| edit::parse(it).ok()).collect()
}

pub fn stop_if_running(unit: &str) -> Result {
    if is_running(unit) {
        Job::Stop.run(&[unit])?;
    }
    Ok(())
}

/// Closes a volume that has left the configuration, and then stops its replication. Its backing stays as it is.
pub fn release(volume: &Volume) -> Result {
    stop_if_running(&volume.unit())?;
    stop_if_running(&engine(volume))
}

/// Releases a volume that no step has released. The lease client still has it if a lease term has ended before that.
pub fn release_leftover(volume: &Volume) -> Result {
    if is_running(&engine(volume)) {
        release(volume)?;
        control::reconfigure()?;
    }
    Ok(())
}

/// Formats a running volume that gains its first mount, if it is still blank. A mount that fails would fail the role.
pub fn provide_file_system(volume: &Volume) -> Result {
    let Some(mount) = volume.direct_mount() else {
        return Ok(());
    };
    let (device, kind) = (format!("/dev/hotspare/{}", volume.name), &mount.kind);
    if process::output("blkid", &["-p", "-o", "value", "-s", "TYPE", &device])
        .is_some_and(|it| it.trim() == kind)
    {
        return Ok(());
    }
    let mut head = vec![0; 1 << 20];
    File::open(&device)
        .and_then(|mut it| it.read_exact(&mut head))
        .reading(&device)?;
    ensure!(
        volume.is_declared && head.iter().all(|byte| *byte == 0),
        No,
        "volume {} has no {kind} file system; correct its mount, or erase its data with: mkfs.{kind} {device}",
        volume.name
    );
    cmd!(format!("mkfs.{kind}"), &device).run().map(drop)
}

/// Fails if the options of a volume's new mount keep the file system on `source` from being mounted.
pub fn try_options(volume: &Volume, source: &str) -> Result {
    let mount = volume.direct_mount();
    let Some((mount, options)) = mount.and_then(|it| Some((it, it.options.as_ref()?))) else {
        return Ok(());
    };
    let works = |options: &str| can_mount(source, &mount.kind, &format!("{options},ro,loop"));
    ensure!(
        works(options) || !works("defaults"),
        No,
        "{} cannot be mounted with {options}; correct the line",
        mount.mount_point
    );
    Ok(())
}

/// Creates the replica unless it exists. The command refuses a backing that has other data.
pub fn create(volume: &Volume, me: &str, is_first: bool) -> Result {
    let mut flags = Vec::new();
    match (replica(volume, me), is_first) {
        (Replica::Missing, _) => check(volume, me)?,
        (Replica::Empty, true) => flags.push("--again"),
        // This keeps the data, and declares it current in this lease term.
        (Replica::First, true) => return run_create(volume, &["--again", "--first"]),
        (Replica::First, false) => fail!(
            No,
            "its replica of {0} has other data than the primary's; to discard that, run `hotspare volume create {0} \
             --again` here",
            volume.name
        ),
        _ => return Ok(()),
    }

    if is_first {
        flags.push("--first");
    }
    match volume.file_systems().next() {
        Some(mount) if is_first => flags.extend(["--format", &mount.kind]),
        _ if flags.contains(&"--again") => {}
        _ => flags.push("--if-blank"),
    }
    // A file system discards the space when it is created.
    let reserve = || {
        volume
            .size
            .map_or(Ok(()), |size| allocate(&backing(volume, me), size))
    };
    reserve()?;
    run_create(volume, &flags)?;
    reserve()
}

/// Recreates a replica whose data `hotspare force` has given up for that of `primary`. The engine keeps what differs as
/// a saved version. `volume restore` replaces the replicas by itself.
pub fn recreate_if_abandoned(volume: &Volume, me: &str, primary: &str) -> Result {
    let Some(decision) = &volume.abandon else {
        return Ok(());
    };
    let found = offline::superblock(&volume.backings[me], &volume.name);
    let is_abandoned = matches!(found, Ok(Some(it)) if it.generation == decision.generation)
        && decision.to == primary
        && decision.reason != AbandonedGeneration::RESTORED;
    // While the engine is stopped, an administrator may be at work on the disk.
    if !is_abandoned || !is_running(&engine(volume)) {
        return Ok(());
    }
    Job::Stop.run(&[&engine(volume)])?;
    let result = run_create(volume, &["--again"]);
    Job::Start.run(&[&engine(volume)]).and(result)
}

pub fn offer_key(volume: &Volume, node: &str) -> u32 {
    hash(&format!("{} {node}", volume.name))
}

/// Returns whether the volume existed before the machine `node` became a candidate. The other replicas of a volume
/// without `create` are made by a command or an administrator, with whom this service must not compete.
fn is_newcomer(config: &Config, earlier: &[Config], volume: &Volume, node: &str) -> bool {
    let key = |config: &Config| config.node(node).map(|it| it.key);
    earlier.iter().any(|old| {
        old.volume(&volume.name).is_some_and(|(group, _)| {
            group.candidates.iter().all(|it| it != node) || key(old) != key(config)
        })
    })
}

/// Returns the volume's size for each of the `missing` replicas that a newcomer should create, unless an engine does
/// not answer.
pub fn offers(config: &Config, missing: &[(&Volume, &String)]) -> Option<BTreeMap<u32, u64>> {
    if missing.is_empty() {
        return Some(BTreeMap::new());
    }
    let earlier = revisions();
    missing
        .iter()
        .filter(|(volume, node)| is_newcomer(config, &earlier, volume, node))
        .take(OFFERS_MAX)
        .map(|(volume, node)| {
            let status = control::volume_status(&volume.name).ok()?;
            Some((offer_key(volume, node), status.bytes))
        })
        .collect()
}

/// Returns whether this machine has never had a replica. A backing that has vanished may only be unmounted.
pub fn awaits_creation(volume: &Volume, me: &str) -> bool {
    length::recorded(&length::directory(), &volume.name).is_none()
        && replica(volume, me) == Replica::Missing
}

/// Returns the smallest backing, in whole MiB, that holds `bytes` of data and the metadata.
fn backing_size(bytes: u64) -> u64 {
    let mut size = bytes.next_multiple_of(1 << 20);
    while offline::data_bytes(size) < bytes {
        size += 1 << 20;
    }
    size
}

/// Creates an empty replica for a volume of `bytes`, in a new file or on a blank disk. The engine then starts by itself.
pub fn accept_offer(text: &str, volume: &Volume, me: &str, bytes: u64) -> Result {
    let (name, path) = (&volume.name, backing(volume, me));
    let size = match volume.backings[me].metadata {
        Some(_) => bytes,
        None => backing_size(bytes),
    };
    let check = VolumeAction::CheckDisk {
        size,
        overwrite: false,
    };
    let reply = hotspare_volume_steps::handle(text, name, check, None).help(format!(
        "To choose or erase a disk, use: hotspare volume replace-disk {name} {me}"
    ))?;

    if std::fs::metadata(&path).ok().is_none_or(|it| it.is_file()) {
        ensure_free_space(&path, size.saturating_sub(allocated(&path).unwrap_or(0)))?;
        allocate(&path, size)?;
    } else {
        let capacity = reply.parse().unwrap_or(0);
        ensure!(
            capacity >= size || offline::data_bytes(capacity) >= bytes,
            No,
            "{path} is too small for volume {name}, which needs {size} bytes"
        );
    }
    run_create(volume, &["--if-blank"])
}

fn run_create(volume: &Volume, flags: &[&str]) -> Result {
    let active = active_config::submitted(PATH.as_ref()).unwrap_or(PATH.as_ref());
    let output = cmd!(
        "hotspare-replicate",
        "--config",
        active,
        "create",
        &volume.name
    )
    .args(flags)
    .read()?;
    say!("{}", output.lines().next().unwrap_or_default());
    Ok(())
}

/// Has the voters record this node as the only one in sync, because the set would vouch for the others' empty replicas
/// of the new `volume` (D10). The request is made in place of its engine, which then readmits them.
pub fn record_alone(group: &Group, volume: &Volume, me: &str, epoch: u64) -> Result {
    let (group, volume) = (group.name.clone(), volume.name.clone());
    let attach = ControlRequest::Volume {
        group: group.clone(),
        volume: volume.clone(),
        born: false,
        fit: false,
        stalled: false,
    };
    let request = ControlRequest::InSync {
        group,
        volume,
        epoch,
        set_request: 1,
        set: vec![me.into()],
        noted: None,
    };
    let attempt = || -> Option<()> {
        let mut client = Client::leased().ok()?;
        client.set_timeout(Some(VOTE_TIMEOUT)).ok()?;
        client
            .send(&attach)
            .and_then(|()| client.send(&request))
            .ok()?;
        while let ControlReply::Copies { chosen, acks, .. } = client.receive().ok()? {
            if chosen == [me] && acks == [me] {
                return Some(());
            }
        }
        None
    };
    let is_recorded = wait::until(VOTE_TIMEOUT, 200, || attempt().is_some());
    ensure!(
        is_recorded,
        TempFail,
        "the voters have not recorded the new volume"
    );
    Ok(())
}

/// Enlarges the backing file to the declared size.
pub fn extend(text: &str, volume: &Volume, me: &str) -> Result {
    let missing = missing_bytes(volume, me);
    if missing == 0 || replica(volume, me) == Replica::Missing {
        return Ok(());
    }
    ensure_free_space(&backing(volume, me), missing)?;
    let action = VolumeAction::Extend {
        size: volume.size,
        dry_run: false,
    };
    hotspare_volume_steps::handle(text, &volume.name, action, None).map(drop)
}

/// Returns whether the running engine has a backing of the declared size.
pub fn has_grown(volume: &Volume) -> bool {
    let room = volume.size.map_or(0, offline::data_bytes);
    room == 0 || control::volume_status(&volume.name).is_ok_and(|it| it.room >= room)
}

/// Returns whether the volume, or the file system on it, is smaller than declared.
pub fn must_resize(volume: &Volume) -> bool {
    let Some(bytes) = volume.size.map(offline::data_bytes) else {
        return false;
    };
    // The metadata of a file system takes less than a fifth of it.
    let mount = volume.direct_mount();
    let stats = mount.and_then(|it| nix::sys::statvfs::statvfs(it.mount_point.as_str()).ok());
    stats.is_some_and(|it| it.blocks() * it.fragment_size() < bytes / 5 * 4)
        || control::volume_status(&volume.name).is_ok_and(|it| it.bytes < bytes)
}

pub fn resize(text: &str, volume: &Volume) -> Result {
    hotspare_volume_steps::handle(text, &volume.name, VolumeAction::Resize, None).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = include_str!("../../../kdl-examples/volume.kdl");

    #[test]
    fn only_a_machine_that_came_after_the_volume_is_a_newcomer() {
        let now = edit::parse(TEXT).unwrap();
        let volume = &now.groups[0].volumes[0];
        let after = |change: fn(&mut Config)| {
            let mut old = now.clone();
            change(&mut old);
            is_newcomer(&now, &[old, now.clone()], volume, "beta")
        };
        assert!(!after(|_| {}));
        assert!(after(|old| old.groups[0].candidates.truncate(1)));
        assert!(after(|old| old.nodes[1].key = old.nodes[0].key));
        assert!(!after(|old| {
            old.groups[0].candidates.truncate(1);
            old.groups[0].volumes.clear();
        }));
    }

    #[test]
    fn a_new_backing_is_as_large_as_the_primarys() {
        for mib in [32, 40, 1 << 10, 200 << 10, 16 << 20] {
            assert_eq!(backing_size(offline::data_bytes(mib << 20)), mib << 20);
        }
        assert_eq!(backing_size(64 << 20), 65 << 20, "external metadata");
    }
}
