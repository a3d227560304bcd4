//! `hotspare volume backup`: stores the snapshot that the local replication daemon sends.

use super::context::LocalVolume;
use super::{image, probe};
use hotspare_backing::offline;
use hotspare_ipc::{Client, status::volume};
use hotspare_local_node::{active, control, edit};
use hotspare_os::{files, prelude::*, wait};
use hotspare_ui::progress::ProgressBar;
use nix::sys::signal::Signal;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use serde_json::{Value, json};
use std::io::{self, Error, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::Duration;

/// Writing back more than this at once would stall a replica on the same disk.
const SYNC_BYTES: usize = 8 << 20;

/// Writes an image of volume `name` to the file `to`, or for `-` to standard output.
pub fn run(name: &str, to: &str) -> Result<Exit> {
    edit::require_root()?;
    let local = &LocalVolume::new(&active::text(), name, None)?;
    local.place()?;
    if std::env::var_os("TRIGGER_UNIT").is_some() {
        // A persistent timer catches up at boot, before the replica has.
        let _ = wait::until(Duration::from_secs(600), 1000, || {
            ensure_in_sync(local).is_ok()
        });
    }
    let _lock = local.lock().with_exit(Exit::TempFail)?;

    ensure_in_sync(local)
        .and_then(|()| check_target(local, to))
        .and_then(|()| copy(local, to))
        .map_err(|failure| failure.prefix(format!("cannot back up volume {name}")))?;

    Ok(Exit::Done)
}

/// Fails unless the local replica is the primary, follows it, or was in sync when the group was stopped.
fn ensure_in_sync(local: &LocalVolume) -> Result {
    let me = &local.node;
    let name = &local.volume.name;
    let group = control::group_status(&local.group.name).unwrap_or_default();
    let replica = control::volume_status(name)?;
    let is_connected = replica
        .copies
        .iter()
        .any(|peer| peer.connected && group.holder.as_ref() == Some(&peer.node));
    let is_stopped = group.is_stopped && group.quorum && group.holder.is_none();
    let is_current = group.copies.contains(me) || local.volume.asynchronous.nodes.contains(me);
    ensure!(
        replica.whole
            && (is_connected || is_stopped || group.holder.as_ref() == Some(me))
            && is_current,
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
    Ok(())
}

fn copy(local: &LocalVolume, to: &str) -> Result {
    if to == "-" {
        let is_file = Path::new("/proc/self/fd/1").is_file();
        let write = |chunk: &[u8], _| {
            if is_file {
                ensure_room(io::stdout(), chunk)?;
            }
            io::stdout().write_all(chunk)
        };
        return read_chunks(local, write)
            .and_then(|()| io::stdout().flush())
            .context(Exit::IoErr, "the output is incomplete");
    }
    let zeros = vec![0; image::CHUNK];
    // An interruption becomes an error, so that the partial image is deleted.
    let mut stop = Signal::SIGINT | Signal::SIGTERM;
    stop.extend(io::stderr().is_terminal().then_some(Signal::SIGHUP)); // This excludes `nohup`.
    let signals = stop
        .thread_block()
        .and_then(|()| SignalFd::with_flags(&stop, SfdFlags::SFD_NONBLOCK))
        .context(Exit::OsErr, "cannot handle signals")?;
    let result = image::create(local, to, |file, _| {
        let mut written = 0;
        read_chunks(local, |chunk, offset| match signals.read_signal()? {
            Some(_) => Err(io::ErrorKind::Interrupted.into()),
            None if zeros.starts_with(chunk) => Ok(()),
            None => {
                ensure_room(file, chunk)?;
                written += chunk.len();
                if written.is_multiple_of(SYNC_BYTES) {
                    file.sync_data()?;
                }
                file.write_all_at(chunk, offset)
            }
        })
    });
    let _ = stop.thread_unblock();
    result
}

/// Checks the space for each chunk, because the size of a sparse image is not known in advance.
fn ensure_room(file: impl AsFd, chunk: &[u8]) -> io::Result<()> {
    if files::spare_bytes(file)? < chunk.len() as u64 {
        return Err(Error::other(
            "the image would leave too little free space; free some, or use another file system",
        ));
    }
    Ok(())
}

/// Returns the size of the snapshot, or why the daemon does not send it.
fn read_reply(daemon: &mut Client) -> io::Result<u64> {
    let line = daemon
        .line()
        .map_err(|_| Error::other("the replication daemon has stopped; try again"))?;
    let reply: Value = serde_json::from_str(&line)?;
    reply["bytes"]
        .as_u64()
        .ok_or_else(|| Error::other(reply["reason"].as_str().unwrap_or(&line)))
}

/// The snapshot ends with the connection, so a killed command leaves nothing behind.
fn read_chunks(
    local: &LocalVolume,
    mut write: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<()> {
    let control = volume::path(&local.volume.name);
    let socket = control.with_extension("backup");
    files::remove(&socket)?;
    let listener = UnixListener::bind(&socket)?;
    let mut daemon = Client::connect(&control, "hotspare-replicate").map_err(Error::other)?;
    daemon
        .send(&json!({"op": "backup"}))
        .map_err(Error::other)?;
    let total = read_reply(&mut daemon)?;
    let (mut source, _) = listener.accept()?;
    files::remove(&socket)?;
    if getsockopt(&source, PeerCredentials)?.uid() != 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    if total != probe::capacity(local.backing()?)? {
        return Err(Error::other(
            "its disk has been enlarged; run `hotspare volume grow` first",
        ));
    }

    let mut bar = ProgressBar::new("copying the replica");
    let mut chunk = vec![0; image::CHUNK];
    for offset in (0..total).step_by(image::CHUNK) {
        chunk.truncate(usize::try_from(total - offset).unwrap_or(usize::MAX));
        source
            .read_exact(&mut chunk)
            .map_err(|error| read_reply(&mut daemon).err().unwrap_or(error))?;
        write(&chunk, offset)?;
        if io::stderr().is_terminal() {
            bar.set(100 * (offset + chunk.len() as u64) / total);
        }
    }
    Ok(())
}
