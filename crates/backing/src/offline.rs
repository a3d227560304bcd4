//! Access to a backing or an image without the replication daemon, for the `hotspare volume` commands.

use super::backing::Backing;
use super::external::ExternalMetadata;
use super::length;
use hotspare_config::BackingConfig;
use hotspare_core::{Epoch, NodeId};
use hotspare_os::prelude::*;
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::history::History;
use hotspare_volume::layout::{self, METADATA_BLOCK, PEERS_MAX};
use hotspare_volume::{SectorSizes, Superblock};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

pub use super::backing::data_bytes;
pub use super::fingerprint::discard as discard_fingerprint;
pub use crate::signatures::{PROBE_LEN, Signature, describe, scan};

/// The generation of a replica between [`adopt_data`] and `create --first`.
pub const ADOPTED: u64 = u64::MAX;

fn superblock_at(file: &File, offset: u64) -> io::Result<Option<Superblock>> {
    let mut bytes = [0; 2 * METADATA_BLOCK];
    match file.read_exact_at(&mut bytes, offset) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        result => result.map(|()| layout::either_superblock(&bytes)),
    }
}

/// Reads the metadata of an image: at its end, or else in the file `IMAGE.metadata`.
pub fn image_superblock(image: &str) -> io::Result<Option<Superblock>> {
    match (
        internal_superblock(Path::new(image))?,
        File::open(format!("{image}.metadata")),
    ) {
        (None, Ok(file)) => superblock_at(&file, ExternalMetadata::BASE),
        (found, _) => Ok(found),
    }
}

fn internal_superblock(path: &Path) -> io::Result<Option<Superblock>> {
    let mut file = File::open(path)?;
    let total = file.seek(SeekFrom::End(0))?;
    superblock_at(&file, data_bytes(total))
}

/// Reads the metadata that belongs to the disk at `place`, which may have grown since it was written.
pub fn superblock(place: &BackingConfig, volume: &str) -> io::Result<Option<Superblock>> {
    let external = place
        .metadata
        .as_ref()
        .and_then(|file| ExternalMetadata::open(file, &place.path).ok());
    if let Some(external) = external.filter(|it| it.exists() && it.check_owner().is_ok()) {
        return superblock_at(external.file(), ExternalMetadata::BASE);
    }
    match (
        internal_superblock(&place.path)?,
        length::recorded(&length::directory(), volume),
    ) {
        (None, Some(former)) => superblock_at(&File::open(&place.path)?, data_bytes(former)),
        (found, _) => Ok(found),
    }
}

/// Returns whether `matches` accepts the pages for internal superblocks at the end of a disk, or at its former end at
/// `noted` bytes. Works while the disk is in use.
pub fn has_superblocks(path: &Path, noted: Option<u64>, matches: impl Fn(&[u8]) -> bool) -> bool {
    let Ok(mut disk) = File::open(path) else {
        return false;
    };
    disk.seek(SeekFrom::End(0))
        .into_iter()
        .chain(noted)
        .any(|size| {
            let mut pages = [0; 2 * METADATA_BLOCK];
            disk.read_exact_at(&mut pages, data_bytes(size)).is_ok() && matches(&pages)
        })
}

/// Erases the internal superblocks and the size record, so that the daemon waits until a replica is created again.
pub fn erase_metadata(path: &Path, volume: &str) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let total = file.seek(SeekFrom::End(0))?;
    file.write_all_at(&[0; 2 * METADATA_BLOCK], data_bytes(total))?;
    file.sync_all()?;
    length::forget(&length::directory(), volume)
}

/// Records that what was copied onto an empty replica is a volume's data, with these sector sizes. `create --first`
/// then keeps it even if it cannot tell where it ends. The replica stays inconsistent until then.
///
/// Fails if the backing is in use, has no metadata or cannot be written.
pub fn adopt_data(place: &BackingConfig, sectors: Option<SectorSizes>) -> Result {
    let backing = Backing::open(place)?;
    let update = || {
        let (sequence, content) = backing
            .superblock()?
            .map_err(|why| io::Error::other(why.to_string()))?;
        backing
            .write_superblock(
                sequence,
                &Superblock {
                    generation: ADOPTED,
                    sectors,
                    ..content
                },
            )
            .map(drop)
    };
    update().context(
        Exit::IoErr,
        format!("{}: cannot write the metadata", place.path.display()),
    )
}

/// Returns the superblock of a new replica.
pub fn new_superblock(
    backing: &Backing,
    volume: u64,
    node: NodeId,
    peers: [NodeId; PEERS_MAX],
    consistent: bool,
) -> Superblock {
    Superblock {
        volume,
        node,
        peers,
        size: backing.capacity,
        block: BLOCK,
        generation: 0,
        min_epoch: Epoch(0),
        consistent,
        history: History::default(),
        sectors: None,
    }
}
