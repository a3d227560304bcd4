//! Detects with one system call that no file in a directory has been created, replaced or removed.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

/// Timestamps are coarse, and a new file may not have its content yet.
const SETTLE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct DirectoryWatch {
    modified: Vec<Option<SystemTime>>,
    changed_at: Option<Instant>,
}

impl DirectoryWatch {
    /// Returns whether the caller must read its files in `directories` again.
    pub fn has_changed(&mut self, directories: &[&str]) -> bool {
        let read = |path| Path::new(path).metadata().ok()?.modified().ok();
        let modified: Vec<_> = directories.iter().map(read).collect();
        if modified != self.modified {
            self.modified = modified;
            self.changed_at = Some(Instant::now());
        }

        let has_changed = self.changed_at.is_some();
        self.changed_at.take_if(|at| at.elapsed() > SETTLE_TIME);
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_change_until_one_check_after_it_has_settled() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("gates");
        let mut watch = DirectoryWatch::default();
        let mut expect_change = || {
            let mut check = || watch.has_changed(&[path.to_str().unwrap()]);
            assert!(check());
            std::thread::sleep(SETTLE_TIME);
            assert_eq!([check(), check()], [true, false]);
        };

        expect_change();
        std::fs::create_dir(&path).unwrap();
        expect_change();
        std::fs::write(path.join("web.open"), "").unwrap();
        expect_change();
    }
}
