//! Detects a disk that was restored without its external metadata, or the reverse, by comparing the disk with the
//! checksums of recent writes in the metadata (`hotspare_volume::samples`).

use crate::backing::Backing;
use blake2::{Blake2s256, Digest};
use hotspare_volume::Superblock;
use hotspare_volume::layout::{self, METADATA_BLOCK};
use hotspare_volume::samples::Sample;
use std::io;

impl Backing {
    /// Returns the recorded samples with their page numbers.
    pub fn samples(&self, content: &Superblock) -> Vec<(usize, Sample)> {
        let geometry = content.geometry(self.capacity);
        let pages = if self.external().is_some() {
            geometry.pages()
        } else {
            0
        };
        let of = |page| {
            let sheet = self.read_meta(layout::page_at(&geometry, 0, page), METADATA_BLOCK);
            let samples = sheet
                .map(|sheet| layout::read_samples(content.volume, &geometry, page, sheet.bytes()));
            samples
                .unwrap_or_default()
                .into_iter()
                .map(move |sample| (page, sample)) // skip unreadable pages
        };
        (0..pages).flat_map(of).collect()
    }

    /// Marks the replica as rolled back if the disk does not match its samples (R11). Returns the sequence number.
    pub fn detect_rollback(&mut self, sequence: u64, content: &mut Superblock) -> io::Result<u64> {
        let differs = |sample: &Sample| {
            let bytes = self.read(sample.range);
            bytes.is_ok_and(|bytes| !sample.fits(&Blake2s256::digest(bytes.bytes()).into()))
        };
        let Some((_, sample)) = self
            .samples(content)
            .into_iter()
            .find(|(_, sample)| differs(sample))
        else {
            return Ok(sequence);
        };
        tracing::error!(
            "{} does not match its metadata at offset {}; one of them may have been restored from a backup. This \
             node is not eligible until a full resync has finished",
            self.path().display(),
            sample.range.at
        );
        self.invalidate(sequence, content)
    }

    /// Marks the replica as rolled back and every block as dirty. Returns the new sequence number.
    pub fn invalidate(&mut self, sequence: u64, content: &mut Superblock) -> io::Result<u64> {
        content.mark_rolled_back();
        if self.external().is_some() {
            self.begin()?;
        }
        self.write_all(sequence, content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offline::new_superblock;
    use hotspare_config::BackingConfig;
    use hotspare_core::NodeId;
    use hotspare_volume::bitmap::DirtyBitmaps;
    use hotspare_volume::layout::{PAGE_WORDS, PEERS_MAX};
    use hotspare_volume::{Geometry, Range};
    use std::fs::File;
    use std::path::Path;

    const SAMPLED: Range = Range {
        at: 65536 + 512,
        len: 1024,
    };

    fn open(dir: &Path) -> Backing {
        let place = BackingConfig {
            path: dir.join("disk"),
            metadata: Some(dir.join("data.metadata")),
        };
        Backing::open(&place).unwrap()
    }

    /// Creates an in-sync replica with one sample.
    fn used(dir: &Path) -> (Backing, Superblock) {
        File::create(dir.join("disk"))
            .unwrap()
            .set_len(4 << 20)
            .unwrap();
        let mut backing = open(dir);
        backing.disk().write(SAMPLED, &[7; 1024], true).unwrap();
        let mut peers = [NodeId::default(); PEERS_MAX];
        peers[0] = NodeId(7);
        backing.begin().unwrap();
        let content = Superblock {
            generation: 9,
            ..new_superblock(&backing, 1, NodeId(3), peers, true)
        };
        assert_eq!(backing.write_all(0, &content).unwrap(), 2);
        let geometry = content.geometry(backing.capacity);
        let digest = Blake2s256::digest([7; 1024]);
        let sample = Sample {
            range: SAMPLED,
            sum: u32::from_be_bytes(digest[..4].try_into().unwrap()),
        };
        backing
            .write_meta(layout::page_at(&geometry, 0, 0), &page(&geometry, sample))
            .unwrap();
        (backing, content)
    }

    fn page(geometry: &Geometry, sample: Sample) -> Vec<u8> {
        let equal = DirtyBitmaps::new(*geometry, 1, |_, _| Some(vec![0; PAGE_WORDS]));
        layout::with_samples(equal.page(1, 0, 0), geometry, 0, &[sample])
    }

    #[test]
    fn disk_restored_without_its_metadata_is_marked_rolled_back() {
        let dir = tempfile::tempdir().unwrap();
        let (mut backing, mut content) = used(dir.path());
        let before = content;
        assert_eq!(
            (backing.detect_rollback(2, &mut content).unwrap(), content),
            (2, before),
            "unchanged"
        );
        assert_eq!(backing.bits(&content).count(0), 0);
        backing.disk().write(SAMPLED, &[6; 1024], true).unwrap();
        drop(backing);
        let mut backing = open(dir.path());
        assert_eq!(backing.detect_rollback(2, &mut content).unwrap(), 4);
        assert!(!content.consistent && content.history.restored);
        drop(backing);
        let mut backing = open(dir.path());
        assert_eq!(
            backing.superblock().unwrap(),
            Ok((4, content)),
            "the mark is persistent"
        );
        assert_eq!(backing.bits(&content).count(0), 64, "every block is dirty");
        assert_eq!(
            backing.detect_rollback(4, &mut content).unwrap(),
            4,
            "detected only once"
        );
    }

    #[test]
    fn inconsistent_replica_is_not_marked_as_restored() {
        let dir = tempfile::tempdir().unwrap();
        let (mut backing, mut content) = used(dir.path());
        content.consistent = false;
        backing.disk().write(SAMPLED, &[6; 1024], true).unwrap();
        assert_eq!(backing.detect_rollback(2, &mut content).unwrap(), 4);
        assert!(!content.consistent && !content.history.restored);
    }

    #[test]
    fn samples_survive_growth() {
        let dir = tempfile::tempdir().unwrap();
        let content = used(dir.path()).1;
        File::options()
            .write(true)
            .open(dir.path().join("disk"))
            .unwrap()
            .set_len(3 << 30)
            .unwrap();
        let mut backing = open(dir.path());
        backing.find(Some(4 << 20)).unwrap().unwrap();
        assert_eq!(
            backing.move_to_end(2, &content, Some(4 << 20)).unwrap(),
            (4, true)
        );
        assert_eq!(
            backing
                .samples(&content)
                .iter()
                .map(|(_, one)| one.range)
                .collect::<Vec<_>>(),
            [SAMPLED]
        );
    }
}
