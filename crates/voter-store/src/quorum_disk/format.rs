//! `--format-disk`, `--test-disk`, and the inspection that precedes them in `hotspare setup` and `hotspare voters`.

use super::scsi::ScsiDisk;
use super::store::{SCRATCH, read_header};
use hotspare_config::{limits, quoted};
use hotspare_core::quorum_disk::GROUPS_MAX;
use hotspare_daemon::{clock, say};
use hotspare_os::prelude::*;
use hotspare_wire::quorum_disk::{Header, decode_header, encode_header};
use serde::{Deserialize, Serialize};
use std::io::{self, Error, ErrorKind};
use std::path::Path;

/// This much at each end of a new disk must be zero. File systems, RAID, LVM and LUKS keep their signatures there.
const BLANK_BYTES: usize = 8 << 20;
const CHUNK_BYTES: usize = 64 << 10;

/// A device that is a quorum disk or can become one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskState {
    /// A digest of the SCSI identifier, which is the same on every node.
    pub identifier: u64,
    pub content: DiskContent,
}

/// What a device holds. A formatted disk counts as used once a voter has written a register to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskContent {
    Blank,
    Formatted {
        name: String,
        cluster: String,
        is_used: bool,
    },
}

/// Reads the state of a device without writing to it.
pub fn inspect_disk(device: &Path) -> Result<DiskState> {
    read_state(device).map_err(|error| explain("use", device, &error))
}

fn read_state(device: &Path) -> io::Result<DiskState> {
    let disk = open_exclusively(device)?;
    let identifier = disk.identifier()?;
    let bytes = disk.read(0, 1 + GROUPS_MAX)?;
    let (first, sectors) = bytes.split_at(disk.block_size);
    if matches!(decode_header(first), Ok(None)) {
        check_blank(&disk)?;
        return Ok(DiskState {
            identifier,
            content: DiskContent::Blank,
        });
    }

    let Header { name, cluster, .. } = read_header(first, identifier)?;
    let is_used = sectors.iter().any(|byte| *byte != 0);
    Ok(DiskState {
        identifier,
        content: DiskContent::Formatted {
            name,
            cluster,
            is_used,
        },
    })
}

/// Makes an empty device a quorum disk of `cluster`, and prints its line for the configuration.
pub fn format_disk(device: &Path, cluster: &str) -> Result<Exit> {
    if cluster.trim().is_empty() || cluster.len() > limits::CLUSTER {
        fail!(
            Usage,
            "invalid cluster name",
            help = "Use the name on the `cluster` line."
        );
    }
    print_line("format", device, write_header(device, cluster))
}

/// Tests an existing quorum disk, and prints its line for the configuration.
pub fn test_disk(device: &Path) -> Result<Exit> {
    let tested = ScsiDisk::open(device, false).and_then(|mut disk| {
        let header = read_header(&disk.read(0, 1)?, disk.identifier()?)?;
        test_compare_and_write(&mut disk).map(|()| header)
    });
    print_line("use", device, tested)
}

fn explain(verb: &str, device: &Path, error: &Error) -> Failure {
    let (exit, help) = match error.kind() {
        ErrorKind::PermissionDenied => (Exit::NoPerm, "Run this command as root."),
        ErrorKind::ResourceBusy => (
            Exit::No,
            "The device is in use. For a path of a multipath device, name the map.",
        ),
        _ => (
            Exit::No,
            "A quorum disk needs a whole SCSI disk of its own that supports COMPARE AND WRITE.",
        ),
    };
    Failure::new(exit, format!("cannot {verb} {}: {error}", device.display())).help(help)
}

fn print_line(verb: &str, device: &Path, result: io::Result<Header>) -> Result<Exit> {
    let header = result.map_err(|error| explain(verb, device, &error))?;
    say!(
        "quorum-disk {} device={}",
        quoted(&header.name),
        quoted(&device.to_string_lossy())
    );
    Ok(Exit::Done)
}

fn open_exclusively(device: &Path) -> io::Result<ScsiDisk> {
    let disk = ScsiDisk::open(device, true)?;
    if disk.blocks < SCRATCH + 2 {
        return Err(Error::other("it is too small"));
    }
    Ok(disk)
}

fn write_header(device: &Path, cluster: &str) -> io::Result<Header> {
    let mut disk = open_exclusively(device)?;
    if let Ok(Some(old)) = decode_header(&disk.read(0, 1)?) {
        return Err(Error::other(format!(
            "it already is quorum disk {} of cluster {}",
            old.name, old.cluster
        )));
    }
    check_blank(&disk)?;

    let name = format!("disk-{:08x}", clock::seed() >> 32);
    let header = Header {
        identifier: disk.identifier()?,
        name,
        cluster: cluster.into(),
    };
    test_compare_and_write(&mut disk)?;
    let size = disk.block_size;
    if !disk.compare_and_write(0, &vec![0; size], &encode_header(&header, size))? {
        return Err(Error::other("another node is writing to it"));
    }
    Ok(header)
}

fn check_blank(disk: &ScsiDisk) -> io::Result<()> {
    let span = disk.blocks.min((BLANK_BYTES / disk.block_size) as u64);
    let chunk = CHUNK_BYTES / disk.block_size;
    for start in [0, disk.blocks - span] {
        for offset in (0..span).step_by(chunk) {
            let count = (span - offset).min(chunk as u64) as usize;
            if disk
                .read(start + offset, count)?
                .iter()
                .any(|byte| *byte != 0)
            {
                return Err(Error::other(
                    "it contains data; if no node needs that, zero its first and last 8 MiB",
                ));
            }
        }
    }
    Ok(())
}

/// Verifies both outcomes of the command on a scratch block, and then restores that block.
fn test_compare_and_write(disk: &mut ScsiDisk) -> io::Result<()> {
    let block = SCRATCH + 1;
    let require = |holds: bool, fault: &str| {
        if holds {
            Ok(())
        } else {
            Err(Error::other(format!("its COMPARE AND WRITE {fault}")))
        }
    };

    let original = disk.read(block, 1)?;
    let pattern = clock::seed().to_be_bytes().repeat(disk.block_size / 8);
    require(
        disk.compare_and_write(block, &original, &pattern)?,
        "rejects matching data",
    )?;
    require(disk.read(block, 1)? == pattern, "does not write")?;

    for at in [0, disk.block_size - 1] {
        let mut other = pattern.clone();
        other[at] ^= 1;
        require(
            !disk.compare_and_write(block, &other, &original)?,
            "does not report a mismatch",
        )?;
        require(disk.read(block, 1)? == pattern, "writes despite a mismatch")?;
    }
    require(
        disk.compare_and_write(block, &pattern, &original)?,
        "rejects matching data",
    )
}
