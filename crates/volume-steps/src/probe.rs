//! Identifies the disk at a path and describes what is on it.

use super::context::LocalVolume;
use super::writers;
use hotspare_backing::offline;
use hotspare_daemon::block;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::volume::{DiskFacts, DiskIdentity, ReplicaFacts};
use nix::sys::stat::{major, minor};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

/// How much of a disk without a known signature must be zero for it to count as blank.
pub const BLANK_PREFIX: u64 = 1 << 20;

/// The [`last_mount`] of a pass that has not recorded the new digest of its copy yet.
pub const COPYING: &str = "copying";

/// Returns the size of a block device or file.
pub fn capacity(path: &str) -> Result<u64> {
    let kind = fs::metadata(path).reading(path)?.file_type();
    if !kind.is_file() && !kind.is_block_device() {
        fail!(No, "{path} is neither a block device nor a file");
    }
    File::open(path)
        .and_then(|mut file| file.seek(SeekFrom::End(0)))
        .reading(path)
}

pub fn head(path: &str, length: u64) -> Result<Vec<u8>> {
    let mut head = Vec::new();
    File::open(path)
        .and_then(|file| file.take(length).read_to_end(&mut head))
        .reading(path)?;
    Ok(head)
}

pub fn head_digest(path: &str) -> Result<u64> {
    head(path, offline::PROBE_LEN).map(|bytes| hotspare_core::id::fnv1a(&bytes))
}

/// Returns the time and count of the last mount, from the `head` of an ext4 file system. Others do not record them.
pub fn last_mount(head: &[u8]) -> Option<Vec<u8>> {
    let superblock = head.get(1024..2048)?;
    let is_ext4 = superblock[0x38..0x3a] == [0x53, 0xef];
    is_ext4.then(|| [&superblock[0x2c..0x30], &superblock[0x34..0x36]].concat())
}

/// Identifies the file or device at `path` until the next boot. The kernel reuses inode and device numbers, but not a
/// birth time or a disk's sequence number.
pub fn device_id(path: &str) -> Result<String> {
    let file = fs::metadata(path).reading(path)?;
    if !file.file_type().is_block_device() {
        return Ok(format!(
            "{} {} {:?}",
            file.dev(),
            file.ino(),
            file.created().ok()
        ));
    }
    let device = format!(
        "/sys/dev/block/{}:{}",
        major(file.rdev()),
        minor(file.rdev())
    );
    let sequence = ["", "/.."]
        .iter()
        .find_map(|up| fs::read_to_string(format!("{device}{up}/diskseq")).ok());
    Ok(format!("{device} {sequence:?}"))
}

/// Describes this node's backing, which may be a file that does not exist yet.
pub fn survey(local: &LocalVolume) -> Result<DiskFacts> {
    let path = local.backing()?;
    let warning = hotspare_checks::volumes::unreserved_space(&local.place()?.path);
    if !Path::new(path).exists() && !path.starts_with("/dev/") {
        return Ok(DiskFacts {
            warning,
            ..DiskFacts::default()
        });
    }

    let capacity = Some(capacity(path)?);
    let signatures = offline::scan(Path::new(path))?;
    let uuids: Vec<String> = signatures
        .iter()
        .map(|it| it.uuid.as_ref().unwrap_or(&it.kind).clone())
        .collect();

    let superblock = offline::superblock(local.place()?, &local.volume.name).reading(path)?;
    // Internal metadata can survive an mkfs over the whole disk.
    let start = head(path, offline::PROBE_LEN)?;
    let is_overwritten = local.place()?.metadata.is_none()
        && signatures
            .iter()
            .any(|signature| signature.end(&start) > capacity.map(offline::data_bytes));
    let superblock = superblock.filter(|_| !is_overwritten);
    let own = superblock
        .as_ref()
        .filter(|it| it.volume == local.volume.id && it.node == local.node_id());
    let replica = own.map(|it| ReplicaFacts {
        generation: it.generation,
        consistent: it.consistent,
    });

    let was_used = superblock.as_ref().is_some_and(|it| it.generation != 0);
    let marker = local
        .marker()
        .filter(|marker| !was_used && !uuids.is_empty() && marker.uuids == uuids);
    let digest = Some(head_digest(path)?);
    let was_killed = last_mount(&start).is_some_and(|it| local.recall(COPYING) == Some(it));
    let is_staged = marker.is_some_and(|marker| marker.head == digest || was_killed);

    let data = if !signatures.is_empty() {
        Some(offline::describe(&signatures))
    } else if was_used || head(path, BLANK_PREFIX)?.iter().any(|byte| *byte != 0) {
        Some("unknown data".into())
    } else {
        None
    };
    let content = data.map(|data| match (replica, &superblock) {
        _ if is_staged => format!("the unfinished copy of an earlier run, with {data}"),
        (Some(_), _) => format!("a replica of {}, with {data}", local.volume.name),
        (None, Some(_)) => format!("a replica of another volume or node, with {data}"),
        (None, None) => data,
    });

    let identity = DiskIdentity {
        device: device_id(path)?,
        uuids,
    };
    Ok(DiskFacts {
        warning,
        identity,
        capacity,
        content,
        replica,
        is_staged,
    })
}

/// Describes the backing, and fails unless it is still the disk that the plan described.
pub fn verify(local: &LocalVolume) -> Result<DiskFacts> {
    let disk = survey(local)?;
    if local
        .planned
        .as_ref()
        .is_some_and(|planned| *planned != disk.identity)
    {
        return Err(changed(local.backing()?));
    }
    Ok(disk)
}

pub fn changed(path: &str) -> Failure {
    failure!(
        No,
        "{path} has changed since the plan was made",
        help = "Check what it refers to now."
    )
}

/// Fails if the disk is open for writing.
pub fn ensure_no_writer(path: &str) -> Result {
    let file = fs::metadata(path).reading(path)?;
    if let Some(holder) = writers::holders().get(&(file.dev(), file.ino())) {
        fail!(No, "{holder} {path}");
    }
    Ok(())
}

/// Fails if the disk is mounted, is part of another device, or is open for writing.
pub fn ensure_unused(path: &str) -> Result {
    ensure_no_writer(path)?;
    match File::options()
        .read(true)
        .custom_flags(nix::libc::O_EXCL)
        .open(path)
    {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
            let user = block::users(Path::new(path))
                .into_iter()
                .next()
                .unwrap_or_else(|| error.to_string());
            Err(failure!(No, "{path} is in use: {user}"))
        }
        result => result.map(drop).reading(path),
    }
}
