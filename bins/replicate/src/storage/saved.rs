//! Copy-on-write snapshots of a replica that differed from the primary (R14).
//!
//! A version begins with the first block that the protocol requires to be saved. Blocks that are overwritten later are
//! added as far as the limits allow, because a file system is only readable as a whole.

use hotspare_backing::backing::Backing;
use hotspare_os::files;
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::{Range, layout};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The limit for later overwrites, which are slower while they are saved.
const LATER_BYTES_MAX: u64 = 256 << 20;
/// The offset of an entry which records that later overwrites are no longer saved.
const END: u64 = u64::MAX;

/// The version, offset, length and checksum of a block. Entry n of the index describes block n of the data file.
type Entry = [u64; 4];

/// The saved versions of the local replica.
#[derive(Default)]
pub struct SavedVersions {
    pub path: PathBuf,
    entries: Vec<Entry>,
    /// The offsets in the newest version.
    offsets: BTreeSet<u64>,
    later_bytes: u64,
    is_synced: bool,
    /// Why a required block could not be saved.
    pub error: Option<String>,
}

fn blocks(range: Range) -> impl Iterator<Item = u64> {
    (range.at / BLOCK..range.end().div_ceil(BLOCK)).map(|block| block * BLOCK)
}

fn open(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
}

impl SavedVersions {
    pub fn load(directory: &Path, volume: &str) -> io::Result<Self> {
        let mut saved = Self {
            path: directory.join(format!("{volume}.saved")),
            ..Self::default()
        };
        let index = files::if_exists(fs::read(saved.index()))?.unwrap_or_default();
        for entry in index.as_chunks().0.as_chunks().0 {
            saved.push(entry.map(u64::from_be_bytes));
        }
        Ok(saved)
    }

    fn index(&self) -> PathBuf {
        self.path.with_extension("saved-index")
    }

    pub fn newest(&self) -> Option<u64> {
        self.entries.last().map(|[version, ..]| *version)
    }

    fn push(&mut self, entry @ [version, at, ..]: Entry) {
        if self.newest() != Some(version) {
            self.offsets.clear();
            self.later_bytes = 0;
        }
        self.offsets.insert(at);
        self.entries.push(entry);
    }

    /// Returns the entries of each version, oldest first.
    pub fn versions(&self) -> impl Iterator<Item = &[Entry]> {
        self.entries.chunk_by(|a, b| a[0] == b[0])
    }

    /// Whether a write to `range` would change the newest version.
    pub fn needs(&self, range: Range) -> bool {
        !self.offsets.is_empty()
            && !self.offsets.contains(&END)
            && blocks(range).any(|at| !self.offsets.contains(&at))
    }

    /// Saves a range durably, using at most half of the available space.
    pub fn save(&mut self, backing: &Backing, range: Range, version: u64) -> io::Result<()> {
        let before = self.entries.len();
        let result = self.copy(backing, range, version, true);
        if result.is_err() || self.entries.len() > before {
            self.error = result.as_ref().err().map(ToString::to_string);
        }
        result
    }

    /// Saves the blocks that a peer lacks, before the replica is created again.
    pub fn save_unreplicated(
        &mut self,
        backing: &Backing,
        content: &hotspare_volume::Superblock,
    ) -> io::Result<()> {
        let bits = backing.bits(content);
        let shape = content.geometry(content.size);
        let mut ranges: Vec<Range> = Vec::new();
        for block in (0..shape.blocks()).map(|number| shape.block_at(number)) {
            let is_dirty = |peer| {
                shape
                    .touched(block)
                    .any(|(extent, mask)| bits.for_peer(peer)[extent] & mask != 0)
            };
            match ranges.last_mut() {
                _ if !(0..content.peer_count()).any(is_dirty) => {}
                Some(last) if last.end() == block.at => last.len += block.len,
                _ => ranges.push(block),
            }
        }
        // The signatures at the start are erased next.
        ranges.extend(ranges.first().map(|_| Range {
            at: 0,
            len: content.size.min(1 << 20),
        }));
        ranges
            .into_iter()
            .try_for_each(|range| self.save(backing, range, content.generation))
    }

    /// Saves a range before an ordinary write, which proceeds in any case.
    pub fn save_later(&mut self, backing: &Backing, range: Range) {
        if let Some(version) = self.newest().filter(|_| self.needs(range))
            && (self.later_bytes >= LATER_BYTES_MAX
                || self.copy(backing, range, version, false).is_err())
        {
            self.end();
        }
    }

    /// Stops saving later overwrites.
    pub fn end(&mut self) {
        if let Some(version) = self.newest()
            && self.offsets.insert(END)
            && let Err(error) = self.append([version, END, 0, 0])
        {
            tracing::warn!("cannot write {}: {error}", self.index().display());
        }
    }

    fn append(&mut self, entry: Entry) -> io::Result<()> {
        let at = size_of_val(&self.entries[..]) as u64;
        open(&self.index())?.write_all_at(entry.map(u64::to_be_bytes).as_flattened(), at)?;
        self.push(entry);
        Ok(())
    }

    fn copy(
        &mut self,
        backing: &Backing,
        range: Range,
        version: u64,
        is_required: bool,
    ) -> io::Result<()> {
        let data = open(&self.path)?;
        let mut added = Vec::new();
        for at in blocks(range) {
            if self.newest() == Some(version) && self.offsets.contains(&at) {
                continue;
            }
            let used = (self.entries.len() + added.len()) as u64 * BLOCK;
            let space = rustix::fs::fstatvfs(&data)?;
            if space.f_bavail * space.f_frsize < used * if is_required { 1 } else { 4 } {
                return Err(io::ErrorKind::StorageFull.into());
            }

            // An unreadable block has nothing to lose.
            let len = BLOCK.min(backing.capacity - at);
            if let Ok(block) = backing.read(Range { at, len }) {
                self.is_synced = false;
                data.write_all_at(block.bytes(), used)?;
                added.push([version, at, len, layout::sum(block.bytes()).into()]);
                self.later_bytes += if is_required { 0 } else { len };
            }
        }

        let must_sync = is_required && !self.is_synced;
        if must_sync {
            data.sync_data()?;
        }
        added.into_iter().try_for_each(|entry| self.append(entry))?;
        if must_sync {
            open(&self.index())?.sync_data()?;
            File::open(self.path.with_file_name(""))?.sync_all()?;
            self.is_synced = true;
        }
        Ok(())
    }

    /// Turns a copy of the replica into version `number`, counted from 1. Returns whether the result is exact.
    pub fn overlay(&self, number: usize, image: &File) -> io::Result<bool> {
        let data = File::open(&self.path)?;
        let first = self.versions().take(number - 1).map(<[_]>::len).sum();
        let mut is_exact = true;
        for (slot, &[_, at, len, sum]) in self.entries.iter().enumerate().skip(first).rev() {
            let mut block = vec![0; len.min(BLOCK) as usize];
            let read = data.read_exact_at(&mut block, slot as u64 * BLOCK);
            if len > 0 && read.is_ok() && u64::from(layout::sum(&block)) == sum {
                image.write_all_at(&block, at)?;
            } else {
                is_exact = false;
            }
        }
        Ok(is_exact)
    }

    /// Deletes all versions.
    pub fn discard(&mut self) -> io::Result<()> {
        files::remove(self.index())?;
        *self = Self {
            path: self.path.clone(),
            ..Self::default()
        };
        files::remove(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_backing::backing::internal_metadata;

    fn sector(block: u64) -> Range {
        Range {
            at: block * BLOCK + 4096,
            len: 4096,
        }
    }

    fn replica(directory: &Path) -> (Backing, SavedVersions) {
        let path = directory.join("disk");
        fs::write(&path, vec![1; 8 << 20]).unwrap();
        (
            Backing::open(&internal_metadata(&path)).unwrap(),
            SavedVersions::load(directory, "data").unwrap(),
        )
    }

    fn write(backing: &Backing, saved: &mut SavedVersions, block: u64, byte: u8) {
        saved.save_later(backing, sector(block));
        let bytes = hotspare_backing::buffer::Buffer::from(&[byte; 4096][..]);
        backing
            .disk()
            .write(sector(block), bytes.bytes(), true)
            .unwrap();
    }

    /// Returns one byte of each of the first three blocks in a version, and whether it is exact.
    fn export(directory: &Path, number: usize) -> ([u8; 3], bool) {
        let image = directory.join("image");
        fs::copy(directory.join("disk"), &image).unwrap();
        let saved = SavedVersions::load(directory, "data").unwrap();
        let is_exact = saved.overlay(number, &open(&image).unwrap()).unwrap();
        let bytes = fs::read(image).unwrap();
        (
            [0, 1, 2].map(|block| bytes[sector(block).at as usize]),
            is_exact,
        )
    }

    #[test]
    fn each_version_survives_later_writes_and_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let (backing, mut saved) = replica(directory);
        assert!(!saved.needs(sector(0)));
        saved.save(&backing, sector(0), 7).unwrap();
        write(&backing, &mut saved, 0, 2);
        write(&backing, &mut saved, 1, 2);

        let mut saved = SavedVersions::load(directory, "data").unwrap();
        saved.save(&backing, sector(0), 7).unwrap();
        assert_eq!(saved.entries.len(), 2);
        saved.save(&backing, sector(0), 8).unwrap();
        (0..3).for_each(|block| write(&backing, &mut saved, block, 3));
        assert_eq!(export(directory, 1), ([1, 1, 1], true));
        assert_eq!(export(directory, 2), ([2, 2, 1], true));

        open(&saved.path).unwrap().write_all_at(&[9], 0).unwrap();
        assert_eq!(export(directory, 1), ([2, 1, 1], false));
        saved.discard().unwrap();
        assert_eq!(
            SavedVersions::load(directory, "data").unwrap().newest(),
            None
        );
    }

    #[test]
    fn required_blocks_are_saved_beyond_the_limit_for_later_writes() {
        let directory = tempfile::tempdir().unwrap();
        let (backing, mut saved) = replica(directory.path());
        saved.save(&backing, sector(0), 7).unwrap();
        saved.later_bytes = LATER_BYTES_MAX;
        write(&backing, &mut saved, 1, 2);
        saved.save(&backing, sector(2), 7).unwrap();
        write(&backing, &mut saved, 2, 2);
        assert_eq!(export(directory.path(), 1), ([1, 2, 1], false));
    }
}
