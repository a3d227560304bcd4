//! `hotspare volume backup`: copies a standby's replica while its daemon waits.

use super::context::LocalVolume;
use super::{disk, image, probe, service};
use hotspare_backing::backing::Backing;
use hotspare_backing::offline;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::say_error;
use hotspare_ipc::{Client, ControlRequest};
use hotspare_node::{active, control, edit};
use hotspare_os::prelude::*;
use hotspare_os::wait;
use hotspare_ui::progress::ProgressBar;
use nix::sys::signal::Signal;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes an image of volume `name` to the file `to`, or for `-` to standard output.
pub fn run(name: &str, to: &str) -> Result<Exit> {
    edit::require_root()?;
    let local = &LocalVolume::new(&active::text(), name, None)?;
    local.place()?;
    let _lock = local.lock()?;

    ensure_in_sync(local)
        .and_then(|()| check_target(local, to))
        .and_then(|()| copy(local, to))
        .map_err(|failure| failure.prefix(format!("cannot back up volume {name}")))?;

    let me = &local.node;
    say_error!("hotspare: the backup is complete; waiting for {me} to catch up");
    let has_caught_up = || {
        control::group_status(&local.group.name).is_some_and(|it| it.holder.as_ref() == Some(me))
            || ensure_in_sync(local).is_ok()
    };
    if !wait::until(CATCH_UP_TIMEOUT, 500, has_caught_up) {
        say_error!("hotspare: {me} is not in sync yet; see `hotspare status`");
    }
    Ok(Exit::Done)
}

/// Fails unless the local replica follows a primary on another node.
fn ensure_in_sync(local: &LocalVolume) -> Result {
    let me = &local.node;
    let name = &local.volume.name;
    let group = control::group_status(&local.group.name).unwrap_or_default();
    ensure!(
        group.holder.as_ref() != Some(me),
        No,
        "{me} is its primary",
        help =
            "Run this on a standby, or: ssh STANDBY hotspare volume backup {name} --to - > IMAGE"
    );

    let replica = control::volume_status(name)?;
    let is_connected = replica
        .copies
        .iter()
        .any(|peer| peer.connected && group.holder.as_ref() == Some(&peer.node));
    let is_current = group.copies.contains(me) || local.volume.asynchronous.nodes.contains(me);
    ensure!(
        replica.whole && is_connected && is_current,
        TempFail,
        "{me} is not in sync with a primary",
        help = "For the reason, run: hotspare status"
    );
    Ok(())
}

fn check_target(local: &LocalVolume, to: &str) -> Result {
    if to == "-" {
        ensure!(
            !io::stdout().is_terminal(),
            Usage,
            "standard output is a terminal; redirect it"
        );
        return Ok(());
    }

    let path = Path::new(to);
    let backing = local.backing()?;
    let is_replaceable = path.symlink_metadata().map_or(true, |file| {
        file.is_file()
            && probe::device_id(to) != probe::device_id(backing)
            && (file.len() == 0 || matches!(offline::image_superblock(to), Ok(Some(it)) if it.volume == local.volume.id))
    });
    ensure!(
        is_replaceable,
        No,
        "{to} exists and is not a backup of it; name another file"
    );
    ensure!(
        path.parent().is_some_and(Path::is_dir),
        No,
        "the directory of {to} does not exist"
    );
    if let Some(mount) = local.mount_containing(to) {
        fail!(
            No,
            "the group's mount on {mount} would hide {to}; name another file"
        );
    }

    let leftover = disk::allocated(&format!("{to}.part")).unwrap_or_default();
    disk::ensure_free_space(to, disk::allocated(backing)?.saturating_sub(leftover))
}

/// The kernel releases everything that this holds, so replication continues even if the command is killed.
fn copy(local: &LocalVolume, to: &str) -> Result {
    let name = &local.volume.name;
    let group = &local.group.name;
    say_error!(
        "hotspare: until it has caught up after the backup, {} gets no new writes and cannot take over group {group}",
        local.node
    );
    let report = ControlRequest::Reasons {
        group: group.clone(),
        reasons: vec![Reason::new(
            Cause::ResourceInUse,
            format!("a backup of volume {name} is running"),
        )],
    };
    let _reporter = Client::leased().and_then(|mut client| client.call(&report).map(|_| client));
    ensure_in_sync(local)?; // It may have taken over before that report.

    let _hold = local.hold_replica()?;
    service::control_replicas("restart", [name])?;
    let backing = &Backing::open(local.place()?)?;
    ensure!(
        backing
            .superblock()
            .reading(backing.path())?
            .is_ok_and(|(_, it)| it.consistent),
        TempFail,
        "the replica is resyncing, or its disk has grown; try again"
    );

    if to == "-" {
        return read_chunks(backing, |chunk, _| io::stdout().write_all(chunk))
            .and_then(|()| io::stdout().flush())
            .context(Exit::IoErr, "the output is incomplete");
    }
    let zeros = vec![0; image::CHUNK];
    // An interruption becomes an error, so that the partial image is deleted.
    let stop = Signal::SIGINT | Signal::SIGTERM;
    let signals = stop
        .thread_block()
        .and_then(|()| SignalFd::with_flags(&stop, SfdFlags::SFD_NONBLOCK))
        .context(Exit::OsErr, "cannot handle signals")?;
    let result = image::create(local, to, |file, _| {
        read_chunks(backing, |chunk, offset| match signals.read_signal()? {
            Some(_) => Err(io::ErrorKind::Interrupted.into()),
            None if zeros.starts_with(chunk) => Ok(()),
            None => file.write_all_at(chunk, offset),
        })
    });
    let _ = stop.thread_unblock();
    result
}

fn read_chunks(backing: &Backing, write: impl Fn(&[u8], u64) -> io::Result<()>) -> io::Result<()> {
    let source = std::fs::File::open(backing.path())?;
    let mut bar = ProgressBar::new("copying the replica");
    let mut chunk = vec![0; image::CHUNK];
    for offset in (0..backing.total).step_by(image::CHUNK) {
        chunk.truncate(usize::try_from(backing.total - offset).unwrap_or(usize::MAX));
        source.read_exact_at(&mut chunk, offset)?;
        write(&chunk, offset)?;
        bar.set(100 * (offset + chunk.len() as u64) / backing.total);
    }
    Ok(())
}
