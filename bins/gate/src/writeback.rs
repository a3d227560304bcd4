//! Writes each closed file and each changed directory to the group's storage at once, although the service has not
//! asked for that. The kernel would wait for half a minute, and a failover discards its cache.
//!
//! A primary that is losing its lease cannot complete those writes, so it copies the files to its local disk.

mod changes;

use changes::{Change, Changes};
use hotspare_daemon::{clock, say_error};
use hotspare_ipc::gate_files::unreplicated_directory;
use hotspare_ipc::page::{self, PageReader};
use hotspare_os::{files, prelude::*};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Changes are collected for this long, so that one commit covers many and temporary files are not written.
const DELAY: Duration = Duration::from_millis(100);
/// The interval for writing everything, if the kernel does not report changes.
const BLIND_INTERVAL: Duration = Duration::from_millis(250);
/// For more changes than this, it is faster to write the whole file system.
const FEW: usize = 16;
/// Batches overlap, so that a large file does not delay the files that are closed after it.
const BATCHES_MAX: usize = 4;
/// The kernel has written a file that has not changed for this long.
const UNWRITTEN_AGE_MAX: Duration = Duration::from_secs(40);

/// Changes that are being written.
struct Batch {
    writer: JoinHandle<io::Result<()>>,
    /// Those that have not been copied.
    changes: BTreeSet<Change>,
    copies: Vec<PathBuf>,
}

/// Runs until it is stopped. No file of a file system that `is_encrypted` is copied.
pub fn run(group: &str, root: &Path, is_encrypted: bool) -> Result<Exit> {
    let mut changes = match Changes::watch(root) {
        Ok(changes) => changes,
        Err(error) => {
            say_error!("cannot watch {}, so it is polled: {error}", root.display());
            loop {
                let _ = write(root, &[Change::Unknown].into());
                thread::sleep(BLIND_INTERVAL);
            }
        }
    };

    let mut batches = vec![Batch::start(root, [Change::Unknown].into())];
    loop {
        if batches.is_empty() {
            changes.wait();
        }
        thread::sleep(DELAY);
        for batch in batches.extract_if(.., |it| it.writer.is_finished()) {
            batch.finish();
        }

        let expiring = expiring_epoch(group).filter(|_| !is_encrypted);
        if let Some(epoch) = expiring {
            let directory = unreplicated_directory(group).join(format!("epoch-{epoch}"));
            batches.iter_mut().for_each(|it| it.keep(root, &directory));
        }
        if batches.len() < BATCHES_MAX || expiring.is_some() {
            let new = changes.take().reading(root)?;
            batches.extend((!new.is_empty()).then(|| Batch::start(root, new)));
        }
    }
}

/// Returns the epoch of a lease that has missed its renewal, until the gate kills the group.
fn expiring_epoch(group: &str) -> Option<hotspare_core::Epoch> {
    let term = PageReader::open(&page::path(group)).ok()?.read()?;
    let now = clock::now();
    let is_late = now.any_past(term.sent.plus(term.lease / 2));
    (term.held && is_late && !now.any_past(term.kill_at())).then_some(term.value.epoch)
}

fn write(root: &Path, changes: &BTreeSet<Change>) -> io::Result<()> {
    let root = File::open(root)?;
    let opened = changes.iter().map(|it| it.open(&root));
    let few = (changes.len() <= FEW).then(|| opened.collect::<io::Result<Vec<_>>>());
    match few {
        Some(Ok(files)) => files.iter().flatten().try_for_each(File::sync_all),
        _ => Ok(nix::unistd::syncfs(&root)?),
    }
}

impl Batch {
    fn start(root: &Path, changes: BTreeSet<Change>) -> Batch {
        let root = root.to_owned();
        let written = changes.clone();
        Batch {
            writer: thread::spawn(move || write(&root, &written)),
            changes,
            copies: Vec::new(),
        }
    }

    fn keep(&mut self, root: &Path, directory: &Path) {
        for change in std::mem::take(&mut self.changes) {
            let file = File::open(root).and_then(|root| change.open(&root));
            match file.and_then(|file| file.map_or(Ok(None), |it| copy(it, directory))) {
                Ok(copy) => self.copies.extend(copy),
                Err(error) => say_error!("cannot keep a file of {}: {error}", root.display()),
            }
        }
    }

    /// Removes the copies, and the directories that this empties, if the files have reached the storage after all.
    fn finish(self) {
        if matches!(self.writer.join(), Ok(Ok(()))) {
            for copy in self.copies {
                let _ = fs::remove_file(&copy);
                let mut parents = copy.ancestors().skip(1);
                parents.all(|it| fs::remove_dir(it).is_ok());
            }
        }
    }
}

/// Copies a regular file that may have unwritten data to its own path below `directory`, and returns the copy.
fn copy(mut file: File, directory: &Path) -> io::Result<Option<PathBuf>> {
    let status = file.metadata()?;
    let changed = std::time::UNIX_EPOCH + Duration::from_secs(status.ctime().unsigned_abs());
    if !status.is_file() || changed.elapsed().is_ok_and(|age| age > UNWRITTEN_AGE_MAX) {
        return Ok(None);
    }

    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    let copy = directory.join(path.strip_prefix("/").map_err(io::Error::other)?);
    let parent = copy.with_file_name("");
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&parent)?;
    if files::spare_bytes(File::open(parent)?)? / 2 < status.len() {
        return Err(io::ErrorKind::StorageFull.into());
    }
    // It gets its name only when it is complete.
    let partial = copy.with_added_extension("partial");
    let mut target = File::create(&partial)?;
    io::copy(&mut file, &mut target)?;
    fchown(&target, Some(status.uid()), Some(status.gid()))?;
    target.set_permissions(status.permissions())?;
    fs::rename(partial, &copy).map(|()| Some(copy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_lasts_only_if_its_write_fails() {
        for is_written in [false, true] {
            let local = tempfile::tempdir().unwrap();
            let upload = local.path().canonicalize().unwrap().join("upload");
            fs::write(&upload, "accepted").unwrap();
            let kept = local.path().join("kept");
            let copy = copy(File::open(&upload).unwrap(), &kept).unwrap().unwrap();
            assert!(copy.ends_with(upload.strip_prefix("/").unwrap()));
            assert_eq!(kept.metadata().unwrap().mode() & 0o777, 0o700);

            let result = is_written.then_some(()).ok_or(io::Error::other("fenced"));
            let batch = Batch {
                writer: thread::spawn(|| result),
                changes: BTreeSet::new(),
                copies: vec![copy.clone()],
            };
            batch.finish();
            assert_eq!(kept.exists(), !is_written);
            assert_eq!(files::read_or_empty(copy) == "accepted", !is_written);
        }
    }
}
