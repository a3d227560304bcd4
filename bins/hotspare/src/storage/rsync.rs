//! Incremental copying of a directory that is being written to.

use crate::change::edit::refusal;
use crate::local::process;
use crate::remote::volume::{CopyPass, PROGRESS};
use hotspare_daemon::{Exit, Failure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

/// rsync's exit statuses for files that changed or vanished, which is expected while the service runs.
const SOURCE_CHANGED: [i32; 2] = [23, 24];

/// Makes `to` a copy of `from`, and returns the `since` of the next pass. `list` is the path of a scratch file.
///
/// Size and modification time do not reveal every change: a program can reset the time, and writes to a dirty
/// memory-mapped page do not update it. Each pass therefore flushes the source first, which makes the next write
/// update the inode's change time, and the next pass copies every file changed since then unconditionally.
pub fn copy(from: &str, to: &str, pass: CopyPass, list: &str) -> Result<u64, Failure> {
    // Inode timestamps come from a coarse clock.
    let started = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().saturating_sub(1);
    process::run("sync", &["--file-system", from])?;
    match pass.since.filter(|since| *since <= started) {
        Some(since) => {
            let found = process::run(
                "find",
                &[from, "-type", "f", "-newerct", &format!("@{since}"), "-fprintf", list, "%P\\0"],
            );
            let forced = found.and_then(|_| run(from, to, &["--ignore-times", "--from0", "--files-from", list], &[]));
            run(from, to, &["--delete"], if pass.last { &[] } else { &SOURCE_CHANGED })?;
            match forced {
                Ok(()) => {}
                Err(_) if pass.last => run(from, to, &["--checksum"], &[])?,
                Err(_) => return Ok(since), // The next pass covers the same files again.
            }
        }
        None => {
            let resumed =
                std::fs::read_dir(to).into_iter().flatten().flatten().any(|entry| entry.file_name() != "lost+found");
            let flags: &[&str] = if resumed { &["--delete", "--checksum"] } else { &["--delete"] };
            run(from, to, flags, if pass.last { &[] } else { &SOURCE_CHANGED })?;
        }
    }
    process::run("sync", &["--file-system", to])?;
    Ok(started)
}

fn run(from: &str, to: &str, flags: &[&str], tolerated: &[i32]) -> Result<(), Failure> {
    let mut rsync = Command::new("rsync");
    rsync.args(["-aHAXS", "--numeric-ids", "--force", "--modify-window=-1", "--no-inc-recursive", "--info=progress2"]);
    rsync.args(flags).arg(format!("{from}/")).arg(format!("{to}/"));
    let child = rsync.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.map_err(Exit::Unavailable.context("cannot run rsync"))?;
    let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
    let reporter = std::thread::spawn(move || {
        for update in stdout.split(b'\r').map_while(Result::ok) {
            let update = String::from_utf8_lossy(&update);
            let Some(percent) = update.split_whitespace().find_map(|word| word.strip_suffix('%')) else { continue };
            if !matches!(hotspare_daemon::try_print(format!("{PROGRESS}{percent}\n")), Ok(true)) {
                break; // The command was interrupted. Closing the pipe stops rsync.
            }
        }
    });
    let result = child.wait_with_output().map_err(Exit::OsErr.context("cannot wait for rsync"))?;
    let _ = reporter.join();
    if result.status.success() || result.status.code().is_some_and(|code| tolerated.contains(&code)) {
        return Ok(());
    }
    Err(refusal(format!("cannot copy {from} to {to}: {}", String::from_utf8_lossy(&result.stderr).trim())))
}
