//! Saves the logs that MariaDB is about to discard, and replays them if this node is promoted.
//!
//! Two kinds of acknowledged commits can exist only in a log. A standby acknowledges what is in its relay log, but
//! deletes that log when replication restarts. A crashed primary can rejoin only if recovery truncates the commits that
//! were in doubt, but these can include acknowledged ones.

use super::binlog::{self, Extractor};
use super::client::SESSION_OPTIONS;
use super::gtid::Position;
use super::instance::{BINARY_LOG, Instance, RELAY_LOG, log_number};
use super::pipe;
use hotspare_daemon::say_error;
use hotspare_os::files::if_exists;
use hotspare_os::prelude::*;
use std::fs::{self, File, TryLockError};
use std::io::{BufReader, BufWriter, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The prefix of saved files. They are not in a directory, because MariaDB would take that for a schema.
const PREFIX: &str = "saved-";
/// The transactions to replay. The file exists from the first attempt until the saved logs are discarded.
const REPLAY: &str = "hotspare.replay";
/// The mark that the adapter or the operator has begun to apply [`REPLAY`].
const REPLAYING: &str = "hotspare.replaying";

fn saved_path(log: &Path) -> PathBuf {
    log.with_file_name(format!(
        "{PREFIX}{}",
        log.file_name().unwrap_or_default().display()
    ))
}

/// Returns the saved logs in the order of their transactions.
pub fn list(instance: &Instance) -> Result<Vec<PathBuf>> {
    Ok([
        instance.logs(&format!("{PREFIX}{BINARY_LOG}"))?,
        instance.logs(&format!("{PREFIX}{RELAY_LOG}"))?,
    ]
    .concat())
}

/// Saves the relay logs as hard links, because MariaDB only appends to them and deletes them. It reuses their names when
/// replication restarts, so the links have numbers of their own.
pub fn save_relay_logs(instance: &Instance) -> Result {
    let inode = |log: &PathBuf| log.metadata().map(|found| found.ino()).ok();
    let saved = instance.logs(&format!("{PREFIX}{RELAY_LOG}"))?;
    let known: Vec<_> = saved.iter().map(inode).collect();
    let last = saved
        .last()
        .and_then(|log| log_number(log.to_str()?))
        .unwrap_or(0);
    for (log, number) in instance
        .logs(RELAY_LOG)?
        .iter()
        .filter(|log| !known.contains(&inode(log)))
        .zip(last + 1..)
    {
        let link = saved_path(log).with_extension(format!("{number:06}"));
        // The SQL thread deletes a log that it has applied.
        instance
            .owner
            .access(log, |log| if_exists(fs::hard_link(log, link)))?;
    }
    instance.owner.sync(&instance.data)
}

/// Keeps the adapter's other service away from the saved logs. Returns `None` if that service is using them.
pub fn try_lock(instance: &Instance) -> Result<Option<File>> {
    instance.owner.access(&instance.data, |data| {
        let lock = File::open(data)?;
        match lock.try_lock() {
            Ok(()) => Ok(Some(lock)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(cause)) => Err(cause),
        }
    })
}

/// Returns the files that recovery can truncate or delete: those from `checkpoint` on, and at least the last two.
///
/// InnoDB makes a commit durable up to a second after its acknowledgement, and the log can rotate often in that time.
fn at_risk<'a>(logs: &'a [PathBuf], checkpoint: Option<&str>) -> &'a [PathBuf] {
    let last_two = logs.len().saturating_sub(2);
    let first = checkpoint.and_then(|name| logs.iter().position(|log| log.ends_with(name)));
    &logs[first.map_or(last_two, |first| first.min(last_two))..]
}

/// Copies the end of the binary log after a crash, and returns whether recovery may truncate it. It may not if an
/// earlier attempt has failed, because MariaDB refuses to start rather than truncate a non-transactional statement.
pub fn save_binary_log(instance: &Instance) -> Result<bool> {
    let logs = instance.logs(BINARY_LOG)?;
    let owner = &instance.owner;
    let Some(last) = logs.last().filter(|last| !saved_path(last).exists()) else {
        return Ok(false);
    };
    if !binlog::is_in_use(owner.access(last, |last| File::open(last))?) {
        return Ok(false);
    }

    if list(instance)?.is_empty() {
        instance.remove(REPLAYING)?; // the last `discard` may have been interrupted
    }
    let partial = instance.data.join("hotspare.partial");
    let checkpoint = owner.access(last, |last| binlog::first_checkpoint(File::open(last)?))?;
    for log in at_risk(&logs, checkpoint.as_deref())
        .iter()
        .filter(|log| !saved_path(log).exists())
    {
        owner.access(log, |log| {
            fs::copy(log, &partial)?;
            File::open(&partial)?.sync_all()?;
            fs::rename(&partial, saved_path(log))
        })?;
    }
    owner.sync(&instance.data).map(|()| true)
}

/// Returns whether a local statement has taken the GTID of a commit that crash recovery truncated. A replay would skip
/// that commit, and so would the replication from a new primary. Once a replay has begun, it takes these GTIDs itself.
pub fn has_displaced_commit(instance: &Instance, applied: &Position) -> Result<bool> {
    if instance.has(REPLAYING) {
        return Ok(false);
    }
    let number = |log: &PathBuf| log_number(log.to_str()?);
    let current = instance.logs(BINARY_LOG)?;
    // Recovery deletes only the newest files. Older ones may have expired.
    let oldest = current.first().and_then(number);
    for saved in instance
        .logs(&format!("{PREFIX}{BINARY_LOG}"))?
        .iter()
        .filter(|log| number(log) >= oldest)
    {
        let is_reused = instance.owner.access(saved, |path| {
            let kept: Box<dyn Read> = match current.iter().find(|log| number(log) == number(saved))
            {
                Some(log) => Box::new(BufReader::new(File::open(log)?)),
                None => Box::new(std::io::empty()),
            };
            binlog::has_reused_gtid(BufReader::new(File::open(path)?), kept, applied)
        })?;
        if is_reused {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Applies the saved transactions after `applied`, which keep their GTIDs.
pub fn replay(instance: &Instance, applied: Position) -> Result {
    let owner = &instance.owner;
    let path = instance.data.join(REPLAY);
    let mut output = BufWriter::new(owner.access(&path, |path| File::create(path))?);
    owner.access(&path, |_| output.write_all(binlog::MAGIC))?;
    let mut extractor = Extractor::new(applied.clone(), output);
    for log in list(instance)? {
        owner.access(&log, |log| extractor.read(BufReader::new(File::open(log)?)))?;
    }
    owner.access(&path, |_| extractor.output.flush())?;

    // After a split, the next transaction would count as applied. The file remains for the operator.
    ensure!(
        !extractor.has_split,
        No,
        "cannot replay the saved logs: they contain CREATE TABLE ... SELECT",
        help = "Start the other node, or see \"Replay a \
             saved log by hand\" in mariadb-replication.md."
    );

    if extractor.position != applied {
        instance.write(REPLAYING, "")?;
        owner.sync(&instance.data)?;
        say_error!(
            "replaying {} transactions from saved logs",
            extractor.position.count() - applied.count()
        );
        let mut decoder = instance.program("mariadb-binlog");
        decoder
            .args(["--no-defaults", "--verify-binlog-checksum"])
            .arg(&path);
        pipe::run(decoder, instance.local_client(SESSION_OPTIONS))?;
    }
    Ok(())
}

pub fn discard(instance: &Instance) -> Result {
    let logs = list(instance)?;
    for log in &logs {
        instance.owner.remove(log)?;
    }
    instance.remove(REPLAYING)?;
    instance.remove(REPLAY)?;
    if logs.is_empty() {
        Ok(())
    } else {
        instance.owner.sync(&instance.data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_log_since_the_checkpoint_is_saved() {
        let logs: Vec<PathBuf> = (1..=5)
            .map(|number| format!("/data/hotspare-bin.{number:06}").into())
            .collect();
        assert_eq!(at_risk(&logs, Some("hotspare-bin.000002")), &logs[1..]);
        assert_eq!(at_risk(&logs, Some("hotspare-bin.000005")), &logs[3..]);
        assert_eq!(at_risk(&logs, None), &logs[3..]);
        assert_eq!(at_risk(&logs[..1], None), &logs[..1]);
    }
}
