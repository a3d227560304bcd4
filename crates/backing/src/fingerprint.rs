//! Detects a backing that was modified while its daemon was stopped, for example by fsck or a direct mount. Such writes
//! bypass the bitmaps, so the replica would otherwise still count as in sync.
//!
//! A clean stop records a fingerprint, and the next start consumes it.

use crate::backing::Backing;
use crate::length;
use blake2::{Blake2s256, Digest};
use hotspare_os::files;
use hotspare_volume::Range;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// Covers the superblocks of ext4, XFS and Btrfs, and the headers of GPT, LUKS and LVM.
const HEAD_BYTES: u64 = 128 << 10;

/// The state of a backing when its daemon stopped, used to detect later modifications.
#[derive(Serialize, Deserialize)]
struct Fingerprint {
    /// The generation and sequence number of the superblock. If they differ, hotspare itself has used the replica since.
    generation: u64,
    sequence: u64,
    /// A hash of the start of the data. It survives reboots, but only shows changes that touch a superblock.
    head: [u8; 32],
    counter: Option<WriteCounter>,
}

/// A value that changes with every write: a file's modification time, or the sectors written to a device.
#[derive(Serialize, Deserialize)]
struct WriteCounter {
    /// Values are comparable only within one scope: the same file and size, or the same device during the same boot.
    scope: String,
    value: String,
}

impl WriteCounter {
    fn read(backing: &Backing) -> Option<WriteCounter> {
        let file = backing.disk().file().metadata().ok()?;
        if file.is_file() {
            if file.uid() != rustix::process::geteuid().as_raw() {
                return None; // opening the backing changes its time, which only the owner can restore
            }
            let scope = format!("{} {} {:?}", file.ino(), file.len(), file.created().ok());
            return Some(WriteCounter {
                scope,
                value: format!("{}.{}", file.mtime(), file.mtime_nsec()),
            });
        }

        let device = crate::direct::sysfs_directory(file.rdev());
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        // A device that is created again gets a new sysfs inode along with new counters.
        let scope = format!("{} {}", boot.trim(), fs::metadata(&device).ok()?.ino());
        let stat = fs::read_to_string(format!("{device}/stat")).ok()?;
        let fields: Vec<&str> = stat.split_whitespace().collect();
        let written = fields.get(6)?;
        let discarded = fields.get(13)?;
        Some(WriteCounter {
            scope,
            value: format!("{written} {discarded}"),
        })
    }
}

impl Fingerprint {
    /// Returns `None` for a replica that was never used. Its backing may still be prepared by hand.
    fn read(backing: &Backing) -> io::Result<Option<Fingerprint>> {
        let Some((sequence, content)) = backing
            .superblock()?
            .ok()
            .filter(|(_, content)| content.generation != 0)
        else {
            return Ok(None);
        };
        let head = Blake2s256::digest(
            backing
                .read(Range {
                    at: 0,
                    len: HEAD_BYTES.min(content.size),
                })?
                .bytes(),
        )
        .into();
        Ok(Some(Fingerprint {
            generation: content.generation,
            sequence,
            head,
            counter: WriteCounter::read(backing),
        }))
    }
}

/// Returns a value that changes when the backing is replaced or attached again.
pub fn scope(backing: &Backing) -> Option<String> {
    WriteCounter::read(backing).map(|counter| counter.scope)
}

fn path(volume: &str) -> PathBuf {
    length::directory().join(format!("{volume}.fingerprint"))
}

/// Records the fingerprint. No I/O may be in flight.
pub fn record(backing: &Backing, volume: &str) -> io::Result<()> {
    backing.disk().file().sync_all()?; // or a power loss could change the data or the modification time
    let Some(fingerprint) = Fingerprint::read(backing)? else {
        return Ok(());
    };
    let mut file = File::create(path(volume))?;
    file.write_all(&serde_json::to_vec(&fingerprint)?)?;
    file.sync_all()
}

/// Returns whether the backing is known to have changed since [`record`].
pub fn was_modified(backing: &Backing, volume: &str) -> bool {
    let recorded = files::read_json::<Fingerprint>(path(volume)).ok();
    let (Some(old), Ok(Some(new))) = (recorded, Fingerprint::read(backing)) else {
        return false;
    };
    let written = old
        .counter
        .zip(new.counter)
        .is_some_and(|(old, new)| old.scope == new.scope && old.value != new.value);
    (old.generation, old.sequence) == (new.generation, new.sequence)
        && (written || old.head != new.head)
}

/// Removes the fingerprint durably, before the daemon writes to the backing.
pub fn discard(volume: &str) -> io::Result<()> {
    match fs::remove_file(path(volume)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| File::open(length::directory())?.sync_all()),
    }
}
