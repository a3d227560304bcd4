//! Incremental, verified copying of a directory that is being written to.

use super::tree;
use hotspare_os::prelude::*;
use hotspare_os::{files, process};
use hotspare_remote_protocol::volume::CopyPass;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const OPTIONS: [&str; 4] = ["-aHAXS", "--numeric-ids", "--force", "--modify-window=-1"];
/// rsync's exit statuses for files that changed or vanished, which is expected while the service runs.
const SOURCE_CHANGED: [i32; 2] = [23, 24];

/// Makes one directory a copy of another.
pub struct DirectoryCopy<'a> {
    pub from: &'a str,
    pub to: &'a str,
    /// The prefix of the files that one pass leaves for the next.
    pub scratch: &'a str,
    /// A directory for the files that are replaced or deleted in `to`.
    pub backup: Option<&'a str>,
    /// Receives the percentage of a pass, and returns whether to go on.
    pub progress: &'a (dyn Fn(u64) -> bool + Sync),
}

impl DirectoryCopy<'_> {
    /// Runs one pass, and returns the time at which it started. After the last pass, every file has been compared.
    ///
    /// Size and modification time do not reveal every change: a program can reset the time, rename a directory, or
    /// write to a dirty memory-mapped page. Each pass therefore flushes the source, which makes the next write update
    /// the inode's change time, and compares each file unless it has compared the same two inodes since they changed.
    pub fn run(&self, pass: CopyPass) -> Result<u64> {
        // Inode timestamps come from a coarse clock.
        let started = hotspare_daemon::clock::unix_time().saturating_sub(1);
        process::run("sync", &["--file-system", self.from])?;

        let record = format!("{}.verified", self.scratch);
        let mut verified: HashSet<u64> = pass
            .since
            .and_then(|_| files::read_json(&record).ok())
            .unwrap_or_default();
        self.rsync(&["--delete"], pass)?;
        let different = self.compare(&mut verified, started)?;

        if pass.last && !different.is_empty() {
            let list = format!("{}.list", self.scratch);
            let names: Vec<&[u8]> = different
                .iter()
                .map(|path| path.as_os_str().as_bytes())
                .collect();
            // The prefix keeps rsync from reading a name as a comment.
            let names = [&b"./"[..], &names.join(&b"\0./"[..])].concat();
            fs::write(&list, names).writing(&list)?;
            self.rsync(&["--ignore-times", "--from0", "--files-from", &list], pass)?;
            self.rsync(&["--delete"], pass)?; // Restores the times of directories.
            if let Some(path) = self.compare(&mut verified, started)?.first() {
                fail!(
                    No,
                    "the copy of {}/{} differs from it",
                    self.from,
                    path.display(),
                    help = "Check both disks, and that no program writes to that file."
                );
            }
        }

        let bytes = serde_json::to_vec(&verified).expect("serialization cannot fail");
        fs::write(&record, bytes).writing(&record)?;
        Ok(started)
    }

    /// Deletes the copies that rsync will replace, so that a large file does not need its space twice. Also deletes
    /// hard links that the source no longer has, which rsync would keep.
    fn remove_outdated(&self) -> Result {
        if self.backup.is_some() || !Path::new(self.to).exists() {
            return Ok(());
        }
        let version = |file: &Metadata| (file.len(), file.mtime(), file.mtime_nsec());
        let mut linked = HashMap::new();
        tree::walk(self.to, |path, copy| {
            let original = fs::symlink_metadata(Path::new(self.from).join(path));
            let Some(original) = original.ok().filter(|_| copy.is_file()) else {
                return;
            };
            let is_split = copy.nlink() > 1
                && *linked.entry(copy.ino()).or_insert(original.ino()) != original.ino();
            if is_split || version(&original) != version(copy) {
                let _ = fs::remove_file(Path::new(self.to).join(path));
            }
        })
    }

    /// Returns the files whose copy differs, and adds the others to `verified` unless they changed after `started`.
    fn compare(&self, verified: &mut HashSet<u64>, started: u64) -> Result<Vec<PathBuf>> {
        process::run("sync", &["--file-system", self.to])?;
        let version = |file: &Metadata| (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
        let mut different = Vec::new();
        tree::walk(self.from, |path, file| {
            let target = Path::new(self.to).join(path);
            let copy = fs::symlink_metadata(&target).ok();
            let stamp = tree::hash((path, version(file), copy.as_ref().map(version)));
            if !file.is_file() || verified.contains(&stamp) {
                return;
            }

            let attributes = |file: &Metadata| (file.mode(), file.uid(), file.gid(), file.len());
            let is_equal = copy.as_ref().map(attributes) == Some(attributes(file))
                && has_same_content(&Path::new(self.from).join(path), &target).unwrap_or(false);
            if !is_equal {
                different.push(path.to_owned());
            } else if file.ctime() < started.cast_signed() {
                verified.insert(stamp);
            }
        })?;
        Ok(different)
    }

    fn rsync(&self, flags: &[&str], pass: CopyPass) -> Result {
        self.remove_outdated()?;
        let DirectoryCopy { from, to, .. } = self;
        let mut rsync = Command::new("rsync");
        rsync
            .args(OPTIONS)
            .args(["--no-inc-recursive", "--info=progress2"])
            .args(flags);
        rsync.args(
            self.backup
                .into_iter()
                .flat_map(|directory| ["--backup", "--backup-dir", directory]),
        );
        rsync.arg(format!("{from}/")).arg(format!("{to}/"));

        let mut child = rsync
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context(Exit::Unavailable, "cannot run rsync")?;
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let result = std::thread::scope(|scope| {
            scope.spawn(|| relay_progress(stdout, self.progress));
            child.wait_with_output()
        });
        let result = result.context(Exit::OsErr, "cannot wait for rsync")?;

        if result.status.success()
            || result
                .status
                .code()
                .is_some_and(|it| !pass.last && SOURCE_CHANGED.contains(&it))
        {
            return Ok(());
        }
        Err(failure!(
            No,
            "cannot copy {from} to {to}: {}",
            process::text(&result.stderr).trim()
        ))
    }
}

fn relay_progress(stdout: impl BufRead, progress: &dyn Fn(u64) -> bool) {
    for update in stdout.split(b'\r').map_while(Result::ok) {
        let update = String::from_utf8_lossy(&update);
        let percent = update
            .split_whitespace()
            .find_map(|word| word.strip_suffix('%')?.parse().ok());
        if !percent.is_none_or(progress) {
            break; // Closing the pipe stops rsync.
        }
    }
}

fn has_same_content(original: &Path, copy: &Path) -> io::Result<bool> {
    let open = |path| {
        File::options()
            .read(true)
            .custom_flags(nix::libc::O_NOFOLLOW | nix::libc::O_NONBLOCK)
            .open(path)
    };
    let files = [open(original)?, open(copy)?];
    posix_fadvise(&files[1], 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?; // Read the copy from the disk.
    let mut chunks = [Vec::new(), Vec::new()];
    loop {
        for (file, chunk) in files.iter().zip(&mut chunks) {
            chunk.clear();
            file.take(1 << 20).read_to_end(chunk)?;
        }
        if chunks[0] != chunks[1] || chunks[0].is_empty() {
            return Ok(chunks[0] == chunks[1]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separated_hard_links_are_separated_in_the_copy() {
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let root = root.path().display();
        let script = "mkdir from; echo 1 > from/a; ln from/a from/b; cp -a from to; cp -p from/b c; mv c from/b";
        process::run("sh", &["-ec", &format!("cd {root}; {script}")]).unwrap();
        let [from, to, scratch] = ["from", "to", "scratch"].map(|name| format!("{root}/{name}"));
        let copy = DirectoryCopy {
            from: &from,
            to: &to,
            scratch: &scratch,
            backup: None,
            progress: &|_| true,
        };
        copy.run(CopyPass {
            since: None,
            last: true,
        })
        .unwrap();
        assert_eq!(fs::metadata(format!("{to}/a")).unwrap().nlink(), 1);
    }

    #[test]
    fn changes_that_keep_size_and_time_are_copied() {
        for change in [
            "cd from; mv '#a' c; mv b '#a'; mv c b",
            "echo 3 > from/b/f; touch -d @1 from/b/f",
            "echo 3 > to/b/f; touch -d @1 to/b/f",
        ] {
            let root = tempfile::tempdir_in("/dev/shm").unwrap();
            let root = root.path().display();
            let shell = |script: &str| {
                process::run("sh", &["-ec", &format!("cd {root}; {script}")]).unwrap()
            };
            shell(
                "mkdir -p from/#a from/b; echo 1 > from/#a/f; echo 2 > from/b/f; touch -d @1 from/*/f",
            );
            let [from, to, scratch] =
                ["from", "to", "scratch"].map(|name| format!("{root}/{name}"));
            let copy = DirectoryCopy {
                from: &from,
                to: &to,
                scratch: &scratch,
                backup: None,
                progress: &|_| true,
            };
            let since = Some(
                copy.run(CopyPass {
                    since: None,
                    last: false,
                })
                .unwrap(),
            );
            // Record both files as verified, as if they were older than the pass.
            let mut verified = HashSet::new();
            copy.compare(&mut verified, u64::MAX >> 1).unwrap();
            assert_eq!(verified.len(), 2);
            fs::write(
                format!("{scratch}.verified"),
                serde_json::to_vec(&verified).unwrap(),
            )
            .unwrap();
            shell(change);
            copy.run(CopyPass { since, last: true }).unwrap();
            assert_eq!(shell("cat to/*/f"), shell("cat from/*/f"), "{change}");
        }
    }
}
