//! The subcommands that use the control socket.

use crate::control::{
    EngineReply, EngineRequest, INVALID_REPLY, ReplicaStatus, ReplicationLag, ResyncProgress,
    Status, WriteStall, connect, receive,
};
use crate::engine::log;
use crate::storage::{create, saved::SavedVersions};
use hotspare_backing::length;
use hotspare_config::Volume;
use hotspare_daemon::{say, say_error};
use hotspare_os::prelude::*;
use hotspare_ui::{args::Confirmation, outcome};
use hotspare_volume::geometry::BLOCK;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

/// Timeout for a reply from the local daemon.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a resize, which involves all replicas.
const RESIZE_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a request and waits for the reply. Prints `what` is awaited after one second.
fn call(
    volume: &str,
    request: &EngineRequest,
    what: &str,
    limit: Option<Duration>,
) -> Result<EngineReply> {
    let mut client = connect(volume, request)?;
    let suffix = limit.map_or_default(|limit| format!(" (timeout {} s)", limit.as_secs()));
    let notice = || say_error!("hotspare-replicate: waiting for {what}{suffix}");
    ensure!(
        hotspare_ipc::wait_readable(client.socket(), limit, notice),
        TempFail,
        "timed out waiting for {what}{suffix}"
    );
    receive(volume, &mut client)
}

fn query(volume: &str) -> Result<Box<Status>> {
    let reply = call(
        volume,
        &EngineRequest::Status,
        "the replication daemon",
        Some(REPLY_TIMEOUT),
    )?;
    let EngineReply::Status(status) = reply else {
        fail!(Protocol, "{INVALID_REPLY}");
    };
    Ok(status)
}

/// Replaces the keys that the nodes exchange with the terms of the manual.
fn with_public_keys(value: serde_json::Value) -> serde_json::Value {
    let public = |key: String| match key.as_str() {
        "whole" => "consistent".into(),
        "after_a_crash" => "dirty_bytes".into(),
        "waits" => "write_stall".into(),
        "joined" => "up_to_date".into(),
        "counts" => "in_sync".into(),
        "differs" => "out_of_sync_bytes".into(),
        "behind" => "lag".into(),
        _ => key.replace("_most", "_max"),
    };
    match value {
        serde_json::Value::Array(all) => all.into_iter().map(with_public_keys).collect(),
        serde_json::Value::Object(all) => {
            let renamed = all.into_iter();
            renamed
                .map(|(key, it)| (public(key), with_public_keys(it)))
                .collect()
        }
        other => other,
    }
}

/// Prints the replication status.
pub fn status(volume: &str, json: bool) -> Result<Exit> {
    let status = query(volume)?;
    if json {
        say!("{:#}", with_public_keys(serde_json::json!(status)));
    } else {
        print_status(&status);
    }
    Ok(Exit::Done)
}

/// Verifies all replicas and prints the result.
pub fn verify(volume: &str, confirmation: Confirmation) -> Result<Exit> {
    if !confirmation.proceeds(true, &format!("compare the replicas of volume {volume}")) {
        return Ok(Exit::Done);
    }
    let what =
        format!("verification to finish (for progress, run: hotspare volume status {volume})");
    match call(volume, &EngineRequest::Verify, &what, None)? {
        EngineReply::Verified {
            compared,
            differ,
            missed,
        } => {
            let message = format!(
                "volume {volume}: {}",
                log::describe_verification(compared, differ, &missed)
            );
            ensure!(
                differ == 0,
                No,
                "{message}",
                help = "Either version may be the damaged one. On the standby, run: hotspare volume saved {volume}"
            );
            ensure!(missed.is_empty(), TempFail, "{message}");
            outcome::set("changed", false);
            say!("{message}");
            Ok(Exit::Done)
        }
        EngineReply::Refused { reason } => fail!(TempFail, "volume {volume}: {reason}"),
        _ => fail!(Protocol, "{INVALID_REPLY}"),
    }
}

fn load_saved(volume: &str) -> Result<SavedVersions> {
    SavedVersions::load(&length::directory(), volume).reading(length::directory())
}

/// Lists the saved versions.
pub fn list_saved(volume: &str) -> Result<Exit> {
    let saved = load_saved(volume)?;
    outcome::note_change(false);
    outcome::set(
        "saved_blocks",
        Vec::from_iter(saved.versions().map(|it| it.len())),
    );
    for (n, entries) in saved.versions().enumerate() {
        say!("version {}: {} blocks saved", n + 1, entries.len());
    }
    if saved.newest().is_none() {
        say!("volume {volume}: nothing is saved on this node");
    } else {
        say!("To recover files, run: hotspare volume saved {volume} --to IMAGE");
    }
    if saved.path.exists() {
        say!("To accept the primary's data, run: hotspare volume saved {volume} --discard");
    }
    Ok(Exit::Done)
}

/// Writes a saved version to a sparse file.
pub fn export_saved(
    volume: &str,
    number: usize,
    path: &Path,
    confirmation: Confirmation,
) -> Result<Exit> {
    let status = query(volume)?;
    ensure!(
        (1..=load_saved(volume)?.versions().count()).contains(&number),
        No,
        "volume {volume} has no saved version {number} on this node",
        help = "`hotspare status` names the nodes that have one."
    );
    ensure!(
        path != Path::new("-") && path.symlink_metadata().is_err(),
        No,
        "cannot write to {}; name a file that does not exist yet",
        path.display()
    );
    if !confirmation.proceeds(
        true,
        &format!("write version {number} to {}", path.display()),
    ) {
        return Ok(Exit::Done);
    }

    // Until the end, the image holds the primary's version, so it must not have its name yet.
    let partial = &format!("{}.part", path.display());
    let _ = fs::remove_file(partial);
    let image = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(partial)
        .writing(path)?;

    let copy = || {
        let source = File::open(&status.backing)?;
        for at in (0..status.bytes).step_by(BLOCK as usize) {
            let zeros = vec![0; BLOCK.min(status.bytes - at) as usize];
            let mut block = zeros.clone();
            source.read_exact_at(&mut block, at)?;
            if block != zeros {
                image.write_all_at(&block, at)?;
            }
        }
        // The index now includes the blocks that changed during the copy.
        let is_exact = load_saved(volume)?.overlay(number, &image)?;
        image.set_len(status.bytes)?;
        image.sync_all()?;
        fs::rename(partial, path).map(|()| is_exact)
    };
    if !copy()
        .inspect_err(|_| drop(fs::remove_file(partial)))
        .writing(path)?
    {
        say_error!("warning: the image includes some later writes; check it with fsck");
    }
    say!(
        "To read its files, run: mount -o loop {} /mnt",
        path.display()
    );
    Ok(Exit::Done)
}

/// Deletes the saved versions.
pub fn discard_saved(volume: &str, confirmation: Confirmation) -> Result<Exit> {
    let saved = load_saved(volume)?;
    let is_change = saved.path.exists() || saved.newest().is_some();
    outcome::note_change(is_change);
    if confirmation.dry_run {
        confirmation.proceeds(
            is_change,
            &format!("delete saved versions of volume {volume}"),
        );
        return Ok(Exit::Done);
    }
    // Freeing a large file is slow. While it is open here, that does not block the engine.
    let _data = File::open(saved.path);
    match receive(volume, &mut connect(volume, &EngineRequest::Discard)?)? {
        EngineReply::Discarded => {
            say!("volume {volume}: the saved versions are deleted");
            Ok(Exit::Done)
        }
        EngineReply::Refused { reason } => fail!(No, "volume {volume}: cannot discard: {reason}"),
        _ => fail!(Protocol, "{INVALID_REPLY}"),
    }
}

/// Suspends I/O to the local backing for a while.
pub fn stall(volume: &str, seconds: u64) -> Result<Exit> {
    match receive(
        volume,
        &mut connect(volume, &EngineRequest::Stall { seconds })?,
    )? {
        EngineReply::Stalled => Ok(Exit::Done),
        EngineReply::Refused { reason } => Err(failure!(No, "volume {volume}: {reason}")),
        _ => fail!(Protocol, "{INVALID_REPLY}"),
    }
}

/// Grows the volume to the capacity of its replicas.
pub fn resize(volume: &Volume, confirmation: Confirmation) -> Result<Exit> {
    let name = &volume.name;
    let before = query(name)?;
    // A standby refuses the request.
    let may_grow = before.room > before.bytes || before.role == "replica";
    if !confirmation.proceeds(
        may_grow,
        &format!("grow volume {name} to the size of its backings"),
    ) {
        return Ok(Exit::Done);
    }
    let what = "all replicas to confirm the new size";
    match call(name, &EngineRequest::Resize, what, Some(RESIZE_TIMEOUT))? {
        EngineReply::Resized { bytes } => {
            say!("volume {name}: resized to {bytes} bytes on all replicas");

            if let Some(key) = &volume.stack.key_file {
                say!(
                    "Grow the LUKS container: cryptsetup resize --key-file {} {}",
                    key.display(),
                    volume.luks_name()
                );
            }
            let device = volume.content_device();
            if volume.stack.volume_group.is_some() {
                say!("Grow the physical volume: pvresize --devices {device} {device}");
            }
            if let Some(mount) = &volume.mount {
                let tool = match mount.kind.as_str() {
                    "ext4" => format!("resize2fs {device}"),
                    "xfs" => format!("xfs_growfs {}", mount.mount_point),
                    _ => format!("btrfs filesystem resize max {}", mount.mount_point),
                };
                say!("The device follows within two seconds. Then grow the file system: {tool}");
            }
            Ok(Exit::Done)
        }
        EngineReply::Refused { reason } => Err(failure!(No, "volume {name}: {reason}")),
        _ => fail!(Protocol, "{INVALID_REPLY}"),
    }
}

fn print_status(status: &Status) {
    let whole = if status.whole {
        "consistent"
    } else {
        "inconsistent"
    };
    say!(
        "volume {} of group {}: {}, epoch {}, {whole}",
        status.volume,
        status.group,
        status.role,
        status.epoch
    );
    say!("  {}", status.state);
    if let Some(WriteStall { node, milliseconds }) = &status.waits {
        say!("  writes have been waiting for the replica on {node} for {milliseconds} ms");
    }

    say!(
        "  {} bytes on {}, generation {}",
        status.bytes,
        status.backing,
        status.generation
    );
    if let Some(sectors) = status
        .sectors
        .and_then(|(logical, physical)| hotspare_volume::SectorSizes::new(logical, physical))
    {
        say!("  {sectors}");
    }
    if status.room > status.bytes {
        say!(
            "  capacity is {0} bytes; to use it, run: hotspare volume grow {1} (without ssh: \
             hotspare volume resize {1})",
            status.room,
            status.volume
        );
    }
    say!(
        "  {} bytes would need a resync if this node crashed now",
        status.after_a_crash
    );

    if let Some(usec) = status.write_usec {
        say!("  a write to this disk takes {:.1} ms", usec as f64 / 1e3);
    }
    if let Some(seconds) = status.heard_seconds.filter(|_| status.role == "replica") {
        say!("  last message from the primary: {seconds} s ago");
    }
    if let Some((done, of)) = status.verifying {
        say!("  verifying: block {done} of {of}");
    }
    if !status.whole && status.generation == "0" {
        say!(
            "  empty: the initial sync has not started. {}",
            create::initial_sync_advice(&status.volume)
        );
    }

    status.copies.iter().for_each(print_replica);
}

fn print_replica(copy: &ReplicaStatus) {
    let how = match (copy.connected, copy.joined) {
        (_, true) if copy.behind.is_some() => "streaming",
        (_, true) => "up to date",
        (true, false) => "connected",
        (false, false) => "disconnected",
    };

    let counts = copy.counts.map_or(
        "",
        |counts| if counts { ", in sync" } else { ", out of sync" },
    );
    say!(
        "  {}: {how}{counts}; up to {} bytes may differ",
        copy.node,
        copy.differs
    );

    if let Some(ReplicationLag {
        bytes,
        milliseconds,
        bytes_most,
        milliseconds_most,
    }) = copy.behind
    {
        say!(
            "    lag: {bytes} bytes, {milliseconds} ms (limit: {bytes_most} bytes, {milliseconds_most} ms)"
        );
    }
    if let Some(ResyncProgress {
        bytes_left,
        bytes_per_second,
        seconds_left,
    }) = copy.resync
    {
        let left = seconds_left.map_or("estimating time left".into(), |seconds| {
            format!("{seconds} s left")
        });
        say!("    resyncing: {bytes_left} bytes left, {bytes_per_second} bytes/s, {left}");
    }

    if let Some(link) = copy.link {
        say!("    link: {link}");
    }
    if let Some(usec) = copy.write_usec {
        say!("    a write to its disk takes {:.1} ms", usec as f64 / 1e3);
    }
}
