//! Checks a backup image, and copies images to and from a stopped replica.

use super::context::LocalVolume;
use super::{disk, probe, service};
use hotspare_backing::offline;
use hotspare_bus::jobs::Job;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, process};
use hotspare_remote_protocol::volume::{ImageFacts, report_progress};
use hotspare_ui::format::bytes;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

pub const CHUNK: usize = 1 << 20;
/// The fact that [`write()`] has passed its checks.
const OVERWRITING: &str = "overwriting";
/// Takes the place of the image's id in the marker while the replica is being written.
const INCOMPLETE: &str = "incomplete";

/// Returns how many bytes of the backing can hold data.
fn usable(local: &LocalVolume) -> Result<u64> {
    let total = probe::capacity(local.backing()?)?;
    Ok(if local.place()?.metadata.is_some() {
        total
    } else {
        offline::data_bytes(total)
    })
}

/// Checks that `image` is a complete copy of a volume like this one.
pub fn check(local: &LocalVolume, image: &str) -> Result<ImageFacts> {
    let reject = |reason: &str| Err(failure!(No, "cannot restore from {image}: {reason}"));
    let backing = local.backing()?;
    let size = probe::capacity(image)?;
    let total = probe::capacity(backing)?;
    let usable = usable(local)?;
    let device = probe::device_id(image)?;
    if device == probe::device_id(backing)? {
        return reject("it is the volume's own backing");
    }
    if let Some(mount) = local.mount_containing(image) {
        return reject(&format!(
            "{mount} is unmounted during the restore; copy the image elsewhere"
        ));
    }
    if size == 0 {
        return reject("it is empty");
    }

    let signatures = offline::scan(Path::new(image))?;
    let stack = &local.volume.stack;
    let expected = match local.mount() {
        Ok(mount) => Some(mount.kind.as_str()),
        Err(_) if stack.key_file.is_some() => Some("crypto_LUKS"),
        Err(_) => stack.has_devices().then_some("LVM2_member"),
    };
    if let Some(kind) =
        expected.filter(|kind| *kind != "auto" && !signatures.iter().any(|it| it.is(kind)))
    {
        return reject(&format!("it contains no {kind} signature"));
    }

    let superblock = offline::image_superblock(image).reading(image)?;
    if let Some(superblock) = &superblock {
        if !superblock.consistent && !superblock.history.restored {
            return reject("it was copied from a replica that was resyncing; use another backup");
        }
        if let Some(name) = local.other_volume(superblock.volume) {
            return reject(&format!("it is an image of volume {name}"));
        }
    } else if size == total && usable < total {
        return reject("the replica's metadata at its end is missing, so the copy is incomplete");
    }

    let head = probe::head(image, offline::PROBE_LEN)?;
    let recorded = signatures
        .iter()
        .filter_map(|it| it.end(&head))
        .chain(superblock.as_ref().map(|it| it.size))
        .max();
    // Without a recorded size, only an image that fills the volume is known to be complete.
    let length = recorded.unwrap_or(size.max(usable));
    if size < length {
        let advice = match recorded {
            Some(_) => "Copy the backup again.".into(),
            None => {
                format!("If you know that it is complete, extend it with: truncate --size {length}")
            }
        };
        return reject(&format!(
            "it is truncated to {} of {}\n{advice}",
            bytes(size),
            bytes(length)
        ));
    }
    if length > usable {
        return reject(&format!(
            "it needs {}, and {backing} has room for {}",
            bytes(length),
            bytes(usable)
        ));
    }

    probe::ensure_unused(image)?;
    let modified = fs::metadata(image)
        .ok()
        .filter(fs::Metadata::is_file)
        .and_then(|file| file.modified().ok());
    let version = modified.map_or(device, |time| format!("{time:?}"));
    let mut content = if signatures.is_empty() {
        "unknown data".into()
    } else {
        offline::describe(&signatures)
    };
    content += match superblock {
        None => "; it has no replica metadata, so its origin cannot be checked",
        Some(it) if it.volume != local.volume.id => {
            "; WARNING: it comes from a volume with another name"
        }
        Some(_) => "",
    };
    Ok(ImageFacts {
        id: format!("{size} {version} {:x}", hotspare_core::id::fnv1a(&head)),
        content,
    })
}

/// Returns an unused path in `directory` for an image of the replica, after checking that it fits there.
pub fn choose_path(local: &LocalVolume, directory: &str) -> Result<String> {
    let path = disk::unused_path(&format!("{directory}/{}.before-restore", local.volume.name));
    if let Some(mount) = local.mount_containing(&path) {
        fail!(No, "{mount} is unmounted during the restore");
    }
    let backing = local.backing()?;
    if local.place()?.metadata.is_none()
        && offline::image_superblock(backing)
            .reading(backing)?
            .is_none()
    {
        let unit = format!("hotspare-replicate@{}", local.volume.name);
        fail!(
            No,
            "{backing} has been enlarged; first run: systemctl restart {unit}"
        );
    }

    disk::ensure_persistent(&path)?;
    let leftover = disk::allocated(&format!("{path}.part")).unwrap_or_default();
    // A sparse backing on the same file system can also grow to its full size.
    let device = |path: &str| {
        Path::new(path)
            .ancestors()
            .find_map(|it| fs::metadata(it).ok())
            .map(|it| it.dev())
    };
    let needed = if device(&path) == device(backing) {
        probe::capacity(backing)?
    } else {
        disk::allocated(backing)?
    };
    disk::ensure_free_space(&path, needed.saturating_sub(leftover))?;
    Ok(path)
}

/// Saves the replica, with its metadata, in the new file `image`. That name appears only when the copy is verified.
pub fn save(local: &LocalVolume, image: &str) -> Result {
    let backing = local.backing()?;
    let size = probe::verify(local)?.capacity.unwrap_or_default();
    probe::ensure_unused(backing)?;
    create(local, image, |_, path| {
        copy(backing, path, size, report_progress)
    })
}

/// Creates or replaces `image` atomically. `fill` gets a sparse file of the backing's size, and its path.
pub fn create(
    local: &LocalVolume,
    image: &str,
    fill: impl Fn(&File, &str) -> io::Result<()>,
) -> Result {
    let backing = local.backing()?;
    let size = probe::capacity(backing)?;
    let metadata = &local.place()?.metadata;
    let partial = format!("{image}.part");

    let attempt = || {
        let directory = Path::new(image).with_file_name("");
        fs::create_dir_all(&directory)?;
        let _ = fs::remove_file(&partial);
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&partial)?;
        file.set_len(size)?;
        let metadata = metadata.as_ref().map(fs::read).transpose()?; // a running replica changes it
        fill(&file, &partial)?;
        file.sync_all()?;
        if let Some(bytes) = metadata {
            atomic_file::write(format!("{image}.metadata").as_ref(), &bytes, 0o600)?;
        }
        fs::rename(&partial, image)?;
        File::open(directory)?.sync_all()
    };
    attempt()
        .inspect_err(|_: &io::Error| drop(fs::remove_file(&partial)))
        .context(Exit::IoErr, format!("cannot copy {backing} to {image}"))
}

/// Overwrites the replica with `image`, which must still have the identity `id`, and declares it to be the volume's data.
pub fn write(local: &LocalVolume, image: &str, id: Option<&str>) -> Result {
    local.remember(OVERWRITING, &false)?;
    let facts = check(local, image)?;
    if id.is_some_and(|id| id != facts.id) {
        return Err(probe::changed(image));
    }

    let backing = local.backing()?;
    probe::verify(local)?;
    let superblocks = [
        offline::image_superblock(image),
        offline::superblock(local.place()?, &local.volume.name),
    ];
    let sectors = superblocks
        .into_iter()
        .flatten()
        .flatten()
        .next()
        .and_then(|superblock| superblock.sectors);

    probe::ensure_unused(backing)?;
    local.remember(OVERWRITING, &true)?;
    local.set_restoring(Some(INCOMPLETE))?;
    // The replica is invalid until the end, so that a partly written image can never be promoted.
    disk::erase(local, &["--destroy", "last-copy"])?;
    copy(
        image,
        backing,
        probe::capacity(image)?.min(usable(local)?),
        report_progress,
    )
    .context(Exit::IoErr, format!("cannot copy {image} to {backing}"))?;
    offline::adopt_data(local.place()?, sectors)?;
    local.create_replica(&["--first", "--again"])?;

    // This ends a `volume repair`, which would keep the service from starting on the backup.
    let _ = fs::remove_file(hotspare_ipc::gate_files::file(
        &local.group.name,
        "maintenance",
    ));
    let _ = fs::remove_file(hotspare_ipc::unfinished::repair_path(&local.group.name));
    local.set_restoring(Some(&facts.id))
}

/// Undoes [`write()`]: puts back the `saved` replica, or else leaves an empty one that another node can resync.
pub fn revert(local: &LocalVolume, saved: Option<&str>) -> Result {
    // A reboot leaves only the marker.
    if !local
        .recall(OVERWRITING)
        .unwrap_or(local.restoring().is_some())
    {
        return Ok(());
    }
    let _ = local.set_restoring(Some(INCOMPLETE)); // The disk may be full.
    // Applying a configuration, as a failed commit does, starts the daemon.
    service::control_replicas(Job::Stop, [&local.volume.name])?;
    write_back(local, saved)?;
    local.set_restoring(None)
}

fn write_back(local: &LocalVolume, saved: Option<&str>) -> Result {
    let backing = local.backing()?;
    let disk = probe::survey(local)?;
    // Device numbers change at boot. The replica's metadata then identifies the disk.
    let has_rebooted = local.recall::<bool>(OVERWRITING).is_none();
    let planned = local.planned.as_ref();
    let is_same = has_rebooted || planned.is_some_and(|it| it.device == disk.identity.device);
    match disk.replica.filter(|_| is_same).map(|it| it.generation) {
        Some(0 | offline::ADOPTED) => {}
        None if planned != Some(&disk.identity) => return Err(probe::changed(backing)),
        _ => return Ok(()), // Nothing was written, or the replica has been used since.
    }

    disk::erase(local, &["--destroy", "last-copy"])?;
    let Some(saved) = saved else {
        say!("the replica on {backing} was partly overwritten and is now empty");
        return Ok(());
    };
    let failed = || Exit::IoErr.context(format!("cannot copy {saved} to {backing}"));
    offline::discard_fingerprint(&local.volume.name).map_err(failed())?;
    // The data is durable before the metadata that vouches for it.
    for length in [usable(local)?, probe::capacity(saved)?] {
        copy(saved, backing, length, |_| true).map_err(failed())?;
    }
    if let Some(file) = &local.place()?.metadata {
        fs::copy(format!("{saved}.metadata"), file).map_err(failed())?;
        process::run("sync", &[&file.to_string_lossy()])?;
    }
    Ok(())
}

/// Copies the chunks that differ, which keeps a file sparse, and then compares everything again from the disk. Stops if
/// `report` returns false.
fn copy(from: &str, to: &str, length: u64, report: impl Fn(u64) -> bool) -> io::Result<()> {
    let source = File::open(from)?;
    let target = File::options()
        .read(true)
        .write(true)
        .custom_flags(nix::libc::O_EXCL)
        .open(to)?;
    let mut wanted = vec![0; CHUNK];
    let mut found = vec![0; CHUNK];

    for is_verifying in [false, true] {
        for offset in (0..length).step_by(CHUNK) {
            let count = usize::try_from(length - offset).map_or(CHUNK, |rest| rest.min(CHUNK));
            source.read_exact_at(&mut wanted[..count], offset)?;
            target.read_exact_at(&mut found[..count], offset)?;
            if wanted[..count] != found[..count] {
                if is_verifying {
                    return Err(io::Error::other(format!(
                        "the copy differs after byte {offset}"
                    )));
                }
                target.write_all_at(&wanted[..count], offset)?;
            }
            if offset.is_multiple_of(16 * CHUNK as u64) {
                target.sync_data()?;
                if !report(50 * u64::from(is_verifying) + 50 * offset / length) {
                    return Err(io::Error::other("the command was interrupted"));
                }
            }
        }
        target.sync_all()?;
        posix_fadvise(&target, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    }
    Ok(())
}
