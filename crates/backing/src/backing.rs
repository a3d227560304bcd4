//! The backing of a replica: a block device or a file. Data starts at offset 0, so it can be mounted read-only without
//! hotspare. Metadata is at the end, or in an external file (`external`).
//!
//! ```text
//!  | data: the volume as its user sees it ................. | superblocks, pages (slots for up to seven peers) |
//!  0                                                        room                                              end
//! ```
//! After the backing has grown, the metadata first moves to the new end ([`Backing::move_to_end`]).

use crate::buffer::{ALIGN, Buffer};
use crate::direct::DirectFile;
use crate::external::ExternalMetadata;
use hotspare_config::BackingConfig;
use hotspare_os::prelude::*;
use hotspare_volume::bitmap::DirtyBitmaps;
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::layout::{
    self, METADATA_BLOCK, MetadataError, PAGE_WORDS, PEERS_MAX, Superblock,
};
use hotspare_volume::{Geometry, Range};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// An exclusively opened backing.
pub struct Backing {
    path: PathBuf,
    disk: DirectFile,
    /// Total size in bytes.
    pub total: u64,
    /// The data capacity in bytes, which is also the offset of internal metadata.
    pub capacity: u64,
    /// The external metadata file, if one is configured.
    external: Option<ExternalMetadata>,
}

/// Returns the data capacity of `total` bytes with internal metadata.
pub fn data_bytes(total: u64) -> u64 {
    let metadata = |size: u64| layout::metadata_bytes(&geometry(size), PEERS_MAX);
    // Metadata sized for the whole backing is large enough for its data area.
    let size = total.saturating_sub(metadata(total.max(BLOCK)));
    size - size % ALIGN as u64
}

fn geometry(size: u64) -> Geometry {
    Geometry {
        size,
        block: BLOCK,
        page_extents: PAGE_WORDS,
    }
}

impl Backing {
    /// Opens the backing exclusively.
    ///
    /// Fails if it is missing, too small or in use.
    pub fn open(place: &BackingConfig) -> Result<Backing> {
        let path = place.path.as_path();
        let shown = path.display();
        let disk = DirectFile::open(path)?;
        let total = disk
            .length()
            .context(Exit::IoErr, format!("cannot determine the size of {shown}"))?;
        let external = place
            .metadata
            .as_ref()
            .map(|file| ExternalMetadata::open(file, path))
            .transpose()?;

        let mut backing = Backing {
            path: path.to_owned(),
            disk,
            total,
            capacity: 0,
            external,
        };
        backing.capacity = backing.capacity_of(total);
        if backing.capacity < BLOCK {
            let metadata = if backing.external.is_some() {
                0
            } else {
                layout::metadata_bytes(&geometry(BLOCK), PEERS_MAX)
            };
            let least = BLOCK + metadata;
            fail!(
                DataErr,
                "{shown} has {total} bytes, but a replica needs at least {least}"
            );
        }
        Ok(backing)
    }

    /// Returns the data capacity for a backing of `total` bytes.
    pub fn capacity_of(&self, total: u64) -> u64 {
        if self.external.is_some() {
            total - total % ALIGN as u64
        } else {
            data_bytes(total)
        }
    }

    /// Returns the external metadata file, if one is configured.
    pub fn external(&self) -> Option<&ExternalMetadata> {
        self.external.as_ref()
    }

    /// Returns the backing's size when its metadata was written. For internal metadata, that is `noted`.
    pub fn length(&self, noted: Option<u64>) -> Option<u64> {
        self.external
            .as_ref()
            .map_or(noted, ExternalMetadata::length)
    }

    /// Reads metadata.
    pub fn read_meta(&self, at: u64, length: usize) -> io::Result<Buffer> {
        let Some(external) = &self.external else {
            return self.disk.read(Range {
                at: self.capacity + at,
                len: length as u64,
            });
        };
        let mut sheets = Buffer::for_overwrite(length);
        external
            .file()
            .read_exact_at(sheets.bytes_mut(), ExternalMetadata::BASE + at)?;
        Ok(sheets)
    }

    /// Starts writing new metadata for the current size. The old metadata remains until [`Backing::finish`].
    pub fn begin(&mut self) -> io::Result<()> {
        self.capacity = self.capacity_of(self.total);
        self.external
            .as_mut()
            .map_or(Ok(()), |external| external.begin(self.total))
    }

    /// Writes fresh metadata that marks every block out of sync on every peer. Continues after the sequence number
    /// `last` and returns the new one.
    pub fn write_all(&self, last: u64, content: &Superblock) -> io::Result<u64> {
        let geometry = content.geometry(self.capacity);
        // An invalid bitmap page counts as entirely dirty.
        let zeros = Buffer::zeros(1 << 20);
        let end = layout::metadata_bytes(&geometry, content.peer_count());
        for at in (layout::page_at(&geometry, 0, 0)..end).step_by(zeros.bytes().len()) {
            let length = usize::try_from(end - at)
                .unwrap_or(usize::MAX)
                .min(zeros.bytes().len());
            self.write_meta(at, &zeros.bytes()[..length])?;
        }

        let sequence = self.write_superblocks(last, content)?;
        self.finish()?;
        Ok(sequence)
    }

    /// Writes the superblock that follows the sequence number `last`, and returns its number.
    pub fn write_superblock(&self, last: u64, content: &Superblock) -> io::Result<u64> {
        let (at, bytes) = layout::superblock(last + 1, content);
        self.write_meta(at, &bytes)?;
        Ok(last + 1)
    }

    /// Replaces both superblocks.
    fn write_superblocks(&self, last: u64, content: &Superblock) -> io::Result<u64> {
        self.write_superblock(self.write_superblock(last, content)?, content)
    }

    /// Commits the new metadata.
    pub fn finish(&self) -> io::Result<()> {
        self.external
            .as_ref()
            .map_or(Ok(()), ExternalMetadata::finish)
    }

    /// Erases internal metadata after a switch to an external file, so that it is not trusted if that file is removed.
    /// Anything other than valid superblocks is user data and is left alone.
    pub fn erase_internal_metadata(&self) -> io::Result<()> {
        let sheets = Range {
            at: data_bytes(self.total),
            len: 2 * METADATA_BLOCK as u64,
        };
        if layout::read_superblocks(self.disk.read(sheets)?.bytes()).is_ok() {
            self.disk.write(sheets, &[0; 2 * METADATA_BLOCK], true)?;
        }
        Ok(())
    }

    /// Returns the underlying disk.
    pub fn disk(&self) -> &DirectFile {
        &self.disk
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the superblock. Returns [`MetadataError::Absent`] if there is none.
    ///
    /// The outer error is an I/O error, and the inner one means invalid metadata.
    pub fn superblock(&self) -> io::Result<Result<(u64, Superblock), MetadataError>> {
        if self
            .external
            .as_ref()
            .is_some_and(|external| !external.exists())
        {
            return Ok(Err(MetadataError::Absent));
        }
        Ok(layout::read_superblocks(
            self.read_meta(0, 2 * METADATA_BLOCK)?.bytes(),
        ))
    }

    /// Reads the superblock of a backing that may have grown from `noted` bytes. Returns the newer of those at the old
    /// and the new end.
    pub fn find(
        &mut self,
        noted: Option<u64>,
    ) -> io::Result<Result<(u64, Superblock), MetadataError>> {
        let at_end = self.superblock()?;
        let end = self.capacity;
        let former = noted
            .filter(|noted| *noted < self.total)
            .map(|noted| self.capacity_of(noted));
        let Some(former) = former.filter(|capacity| *capacity >= BLOCK) else {
            return Ok(at_end);
        };

        self.capacity = former;
        if self.external.is_some() {
            return Ok(at_end); // external metadata does not move
        }

        let there = self.superblock()?;
        let older = matches!((&at_end, &there), (Ok((end, _)), Ok((there, _))) if end >= there);
        if older || there.is_err() {
            self.capacity = end;
            return Ok(at_end);
        }
        Ok(there)
    }

    /// Moves the metadata to the end of a grown backing. This is crash-safe, because the old copy is not touched.
    /// Returns the sequence number and whether anything moved.
    pub fn move_to_end(
        &mut self,
        sequence: u64,
        content: &Superblock,
        noted: Option<u64>,
    ) -> io::Result<(u64, bool)> {
        let end = self.capacity_of(self.total);
        // The old and new locations must not overlap. External files never do.
        if self.capacity == end || self.external.is_none() && noted.is_none_or(|noted| end < noted)
        {
            return Ok((sequence, false));
        }
        let former = self.bits(content);
        self.begin()?;
        let sequence = self.rewrite_metadata(sequence, content, &former)?;
        self.finish()?;
        Ok((sequence, true))
    }

    /// Rewrites all metadata with the bitmaps and samples of `former`. Returns the new sequence number.
    pub fn rewrite_metadata(
        &self,
        sequence: u64,
        content: &Superblock,
        former: &DirtyBitmaps,
    ) -> io::Result<u64> {
        let geometry = content.geometry(self.capacity);
        for peer in 0..content.peer_count() {
            for page in 0..geometry.pages() {
                let words = former
                    .for_peer(peer)
                    .iter()
                    .copied()
                    .chain(std::iter::repeat(0))
                    .skip(page * PAGE_WORDS);
                let sheet = layout::page(content.volume, peer, page, words.take(PAGE_WORDS));
                let samples = if peer == 0 {
                    former.samples.for_page(page)
                } else {
                    Vec::new()
                };
                let newest = &samples[samples
                    .len()
                    .saturating_sub(layout::spare_words(&geometry, page))..];
                let sheet = layout::with_samples(sheet, &geometry, page, newest);
                self.write_meta(layout::page_at(&geometry, peer, page), &sheet)?;
            }
        }
        self.write_superblocks(sequence, content)
    }

    /// Reads the peers' bitmaps. An unreadable page counts as entirely dirty.
    pub fn bits(&self, content: &Superblock) -> DirtyBitmaps {
        let geometry = content.geometry(self.capacity);
        let read = |peer, page| {
            let sheet = self
                .read_meta(layout::page_at(&geometry, peer, page), METADATA_BLOCK)
                .ok()?;
            layout::read_page(content.volume, peer, page, sheet.bytes())
        };
        let bits = DirtyBitmaps::new(geometry, content.peer_count(), read);
        if self.external.is_some() {
            bits.with_samples(self.samples(content))
        } else {
            bits
        }
    }

    /// Writes metadata, durably.
    pub fn write_meta(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        match &self.external {
            Some(external) => external
                .file()
                .write_all_at(bytes, ExternalMetadata::BASE + at),
            None => self.disk.write(
                Range {
                    at: self.capacity + at,
                    len: bytes.len() as u64,
                },
                bytes,
                true,
            ),
        }
    }

    /// Returns where a block of metadata is on the disk, if it is internal and shares no sector with another.
    pub fn direct_meta(&self, at: u64, bytes: &[u8]) -> Option<Range> {
        let range = Range {
            at: self.capacity + at,
            len: bytes.len() as u64,
        };
        (self.external.is_none() && self.disk.is_aligned(range)).then_some(range)
    }

    pub fn read(&self, range: Range) -> io::Result<Buffer> {
        self.disk.read(range)
    }
}

/// Returns a backing location with internal metadata.
pub fn internal_metadata(path: &Path) -> BackingConfig {
    BackingConfig {
        path: path.to_owned(),
        metadata: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::{Epoch, NodeId};
    use std::fs::{File, OpenOptions};

    #[test]
    fn data_and_metadata_fit_and_little_is_wasted() {
        for total in [1 << 20, 100 << 20, (1 << 40) + 12345] {
            let size = data_bytes(total);
            let metadata = layout::metadata_bytes(&geometry(size), PEERS_MAX);
            assert!(
                size + metadata <= total && size.is_multiple_of(4096),
                "{total}"
            );
            assert!(
                total - size - metadata < 64 << 10,
                "{total}: {}",
                total - size - metadata
            );
        }
        assert_eq!(data_bytes(1000), 0);
    }

    #[test]
    fn backing_is_exclusive_and_reads_back_writes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let backing = Backing::open(&internal_metadata(file.path())).unwrap();
        assert_eq!(
            Backing::open(&internal_metadata(file.path()))
                .err()
                .map(|failure| failure.exit),
            Some(Exit::TempFail)
        );
        assert!(matches!(
            backing.superblock(),
            Ok(Err(MetadataError::Absent))
        ));
        for (range, durable) in [
            (Range { at: 0, len: 8192 }, false),
            (Range { at: 512, len: 1024 }, true),
            (Range { at: 3584, len: 512 }, false),
        ] {
            let bytes = Buffer::from(vec![7; usize::try_from(range.len).unwrap()].as_slice());
            backing.disk.write(range, bytes.bytes(), durable).unwrap();
            assert_eq!(backing.read(range).unwrap().bytes(), bytes.bytes());
        }
        backing
            .disk
            .zero(Range { at: 0, len: 4096 }, true, false)
            .unwrap();
        assert_eq!(
            backing.read(Range { at: 0, len: 8192 }).unwrap().bytes(),
            [[0; 4096], [7; 4096]].concat()
        );
        backing.disk.flush().unwrap();
    }

    #[test]
    fn metadata_moves_after_growth_and_survives_interruption() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (small, large) = (4 << 20, 600 << 20);
        file.as_file().set_len(small).unwrap();
        let mut backing = Backing::open(&internal_metadata(file.path())).unwrap();
        let mut peers = [NodeId::default(); PEERS_MAX];
        peers[..2].copy_from_slice(&[NodeId(7), NodeId(8)]);
        let (size, node, min_epoch) = (backing.capacity, NodeId(3), Epoch(5));
        let (volume, block, generation, whole, past) = (1, BLOCK, 9, true, Default::default());
        let content = Superblock {
            volume,
            node,
            peers,
            size,
            block,
            generation,
            min_epoch,
            consistent: whole,
            history: past,
            sectors: None,
        };
        let geometry = content.geometry(size);
        let marked = DirtyBitmaps::new(geometry, 2, |peer, _| {
            Some(vec![if peer == 0 { 6 } else { 0 }; PAGE_WORDS])
        });
        for peer in [0, 1] {
            backing
                .write_meta(
                    layout::page_at(&geometry, peer, 0),
                    &marked.page(1, peer, 0),
                )
                .unwrap();
        }
        for sequence in [4, 5] {
            let (at, bytes) = layout::superblock(sequence, &content);
            backing.write_meta(at, &bytes).unwrap();
        }
        assert_eq!(backing.find(Some(small)).unwrap(), Ok((5, content)));
        assert_eq!(
            backing.move_to_end(5, &content, Some(small)).unwrap(),
            (5, false),
            "already at the end"
        );
        drop(backing);
        file.as_file().set_len(large).unwrap();
        let mut lost = Backing::open(&internal_metadata(file.path())).unwrap();
        assert!(lost.find(None).unwrap().is_err(), "the old size is unknown");
        drop(lost);
        for cut_off in [true, false] {
            let mut backing = Backing::open(&internal_metadata(file.path())).unwrap();
            assert_eq!(backing.find(Some(small)).unwrap(), Ok((5, content)));
            assert_eq!(
                backing.move_to_end(5, &content, Some(small)).unwrap(),
                (7, true)
            );
            let end = backing.capacity;
            assert!(end > 590 << 20);
            if cut_off {
                backing
                    .disk
                    .write(
                        Range {
                            at: end + METADATA_BLOCK as u64,
                            len: METADATA_BLOCK as u64,
                        },
                        &[0x5a; METADATA_BLOCK],
                        true,
                    )
                    .unwrap(); // its second superblock
            }
        }
        for noted in [small, large] {
            let mut backing = Backing::open(&internal_metadata(file.path())).unwrap();
            assert_eq!(
                backing.find(Some(noted)).unwrap(),
                Ok((7, content)),
                "the newer superblock wins"
            );
            let bits = backing.bits(&content);
            assert_eq!(
                (bits.count(0), bits.count(1), bits.for_peer(0)[0]),
                (2, 0, 6),
                "old marks are kept and the new space is clean"
            );
        }
        file.as_file().set_len(large + 4096).unwrap();
        let mut backing = Backing::open(&internal_metadata(file.path())).unwrap();
        backing.find(Some(large)).unwrap().unwrap();
        assert_eq!(
            backing.move_to_end(7, &content, Some(large)).unwrap(),
            (7, false),
            "the locations would overlap"
        );
    }

    #[test]
    fn small_or_missing_backing_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(1000).unwrap();
        let failure = Backing::open(&internal_metadata(file.path()))
            .err()
            .unwrap();
        assert!(
            failure.message.contains("at least") && failure.exit == Exit::DataErr,
            "{}",
            failure.message
        );
        assert!(
            Backing::open(&internal_metadata(Path::new("/nonexistent/disk")))
                .err()
                .unwrap()
                .message
                .contains("cannot open")
        );
        assert!(
            Backing::open(&internal_metadata(Path::new("/dev/null")))
                .err()
                .unwrap()
                .message
                .contains("neither")
        );
    }

    #[test]
    fn external_metadata_leaves_the_whole_disk_for_data_and_follows_growth() {
        let dir = tempfile::tempdir().unwrap();
        let (path, metadata) = (dir.path().join("disk"), dir.path().join("data.metadata"));
        let place = BackingConfig {
            path: path.clone(),
            metadata: Some(metadata.clone()),
        };
        let (small, large) = (4 << 20, 600 << 20);
        File::create(&path).unwrap().set_len(small).unwrap();
        let mut peers = [NodeId::default(); PEERS_MAX];
        peers[0] = NodeId(7);
        let (node, min_epoch) = (NodeId(3), Epoch(5));
        let content = Superblock {
            volume: 1,
            node,
            peers,
            size: small,
            block: BLOCK,
            generation: 9,
            min_epoch,
            consistent: true,
            history: Default::default(),
            sectors: None,
        };
        let mut backing = Backing::open(&place).unwrap();
        assert_eq!(
            backing.find(backing.length(None)).unwrap(),
            Err(MetadataError::Absent)
        );
        assert_eq!(backing.capacity, small, "the whole disk is data");
        let geometry = content.geometry(small);
        let marked = DirtyBitmaps::new(geometry, 1, |_, _| {
            Some([vec![6], vec![0; PAGE_WORDS - 1]].concat())
        });
        backing.begin().unwrap();
        backing
            .write_meta(layout::page_at(&geometry, 0, 0), &marked.page(1, 0, 0))
            .unwrap();
        for sequence in [1, 2] {
            let (at, bytes) = layout::superblock(sequence, &content);
            backing.write_meta(at, &bytes).unwrap();
        }
        backing.finish().unwrap();
        let bytes = Buffer::from(vec![7; ALIGN].as_slice());
        backing
            .disk
            .write(
                Range {
                    at: small - ALIGN as u64,
                    len: ALIGN as u64,
                },
                bytes.bytes(),
                true,
            )
            .unwrap();
        drop(backing);
        OpenOptions::new()
            .write(true)
            .open(&path)
            .unwrap()
            .set_len(large)
            .unwrap();
        let before = std::fs::read(&metadata).unwrap();
        for cut_off in [true, false] {
            let mut backing = Backing::open(&place).unwrap();
            let length = backing.length(None);
            assert_eq!(
                (length, backing.find(length).unwrap()),
                (Some(small), Ok((2, content)))
            );
            assert_eq!(backing.bits(&content).for_peer(0)[0], 6);
            assert_eq!(backing.move_to_end(2, &content, length).unwrap(), (4, true));
            if cut_off {
                std::fs::write(&metadata, &before).unwrap(); // simulate a crash before the rename
            }
        }
        let mut backing = Backing::open(&place).unwrap();
        assert_eq!(
            (backing.length(None), backing.capacity),
            (Some(large), large)
        );
        assert_eq!(backing.find(Some(large)).unwrap(), Ok((4, content)));
        assert_eq!(backing.bits(&content).for_peer(0)[0], 6);
        let last = Range {
            at: small - ALIGN as u64,
            len: ALIGN as u64,
        };
        assert!(backing.read(last).unwrap().bytes() == [7; ALIGN]);
    }

    #[test]
    fn switch_to_external_metadata_erases_only_internal_superblocks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let backing = Backing::open(&internal_metadata(file.path())).unwrap();
        let (peers, size, node) = ([NodeId::default(); PEERS_MAX], backing.capacity, NodeId(3));
        let content = Superblock {
            volume: 1,
            node,
            peers,
            size,
            block: BLOCK,
            generation: 9,
            min_epoch: Epoch(5),
            consistent: true,
            history: Default::default(),
            sectors: None,
        };
        for sequence in [1, 2] {
            let (at, bytes) = layout::superblock(sequence, &content);
            backing.write_meta(at, &bytes).unwrap();
        }
        assert_eq!(backing.superblock().unwrap(), Ok((2, content)));
        backing.erase_internal_metadata().unwrap();
        assert_eq!(backing.superblock().unwrap(), Err(MetadataError::Absent));
        backing
            .disk
            .write(
                Range {
                    at: backing.capacity,
                    len: 512,
                },
                &[9; 512],
                true,
            )
            .unwrap(); // user data
        backing.erase_internal_metadata().unwrap();
        assert_eq!(
            backing
                .read(Range {
                    at: backing.capacity,
                    len: 512
                })
                .unwrap()
                .bytes(),
            [9; 512]
        );
    }
}
