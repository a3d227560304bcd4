//! Finds the data that one node has in a directory and another lacks. A fresh installation has none.

use super::tree;
use hotspare_os::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Only this many files are compared. A service that has been used has written its newest ones for its clients.
const FILES_MAX: usize = 500;
/// A file that is only this much larger may differ in a name or a number.
const SLACK_BYTES: u64 = 1024;
/// The words in the names of files and directories that hold no lasting data, or that a running server rotates.
const TRANSIENT: &str =
    "aria cache flag ib ibtmp1 init lock log logs pid shm sock stat temp tmp wal";

fn is_transient(relative: &Path) -> bool {
    let path = relative.to_string_lossy();
    let mut words = path.split(['/', '.', '_', '-']);
    words.any(|word| TRANSIENT.split(' ').any(|it| it == word))
}

/// Returns the sizes of the newest lasting files in `directory`, by path.
pub fn newest_files(directory: &str) -> Result<BTreeMap<String, u64>> {
    let mut newest = BTreeSet::new();
    tree::walk(directory, |relative, file| {
        let path = Path::new(directory).join(relative);
        if file.is_file() && file.len() > 0 && !is_transient(relative) {
            newest.extend(
                path.to_str()
                    .map(|it| (file.mtime(), it.into(), file.len())),
            );
        }
        if newest.len() > FILES_MAX {
            newest.pop_first();
        }
    })?;
    Ok(BTreeMap::from_iter(
        newest.into_iter().map(|(_, path, size)| (path, size)),
    ))
}

/// Returns the first of another node's `files` that is missing or smaller here.
pub fn find_missing(files: BTreeMap<String, u64>) -> Option<String> {
    let is_missing = |path: &String, size| {
        !std::fs::metadata(path).is_ok_and(|it| it.len() > 0 && it.len() + SLACK_BYTES > size)
    };
    let mut files = files.into_iter();
    files.find_map(|(path, size)| is_missing(&path, size).then_some(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn only_lasting_data_that_is_missing_or_larger_counts() {
        for (name, size_there, size_here, is_data) in [
            ("16384", 8192, None, true),
            ("app.db", 8192, Some(4096), true),
            ("app.db", 4096, Some(8192), false),
            ("postmaster.opts", 131, Some(130), false),
            ("pgstat.stat", 8192, None, false),
            ("empty", 0, None, false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let file = directory.path().join(name);
            fs::write(&file, vec![1; size_there]).unwrap();
            let there = newest_files(directory.path().to_str().unwrap()).unwrap();
            fs::remove_file(&file).unwrap();
            if let Some(size) = size_here {
                fs::write(&file, vec![1; size]).unwrap();
            }
            assert_eq!(find_missing(there).is_some(), is_data, "{name}");
        }
    }
}
