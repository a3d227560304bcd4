//! Tells from the kernel's counters whether the disk is busy, which the writes of other programs can cause.

use hotspare_volume::geometry::SECTOR;
use std::path::Path;

/// A disk is busy if it has stored this many bytes between two samples, which are a second apart.
const BUSY_BYTES: u64 = 4 << 20;
/// The index of the written sectors in a `stat` file. See the kernel's admin-guide/iostats.
const WRITTEN_SECTORS: usize = 6;

#[derive(Default)]
pub struct DiskActivity {
    written_sectors: Option<u64>,
}

impl DiskActivity {
    /// Returns whether the disk was busy since the last call. One without counters never is.
    pub fn sample(&mut self, counters: &Path) -> bool {
        let text = std::fs::read_to_string(counters).unwrap_or_default();
        let field = text.split_whitespace().nth(WRITTEN_SECTORS);
        let now = field.and_then(|sectors| sectors.parse().ok());
        let before = std::mem::replace(&mut self.written_sectors, now);
        now.zip(before)
            .is_some_and(|(now, before)| now.saturating_sub(before) >= BUSY_BYTES / SECTOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_writes_make_a_disk_busy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut activity = DiskActivity::default();
        let mut sample = |read: u64, written: u64| {
            std::fs::write(
                file.path(),
                format!("  1 0 {read} 1  1 0 {written} 1 0 1 1\n"),
            )
            .unwrap();
            activity.sample(file.path())
        };
        assert!(!sample(0, 100_000), "the first sample has no interval");
        assert!(sample(0, 108_192));
        assert!(!sample(900_000, 109_000));
        assert!(!sample(0, 0), "the counters were reset");
        assert!(!activity.sample(Path::new("/nonexistent")));
    }
}
