//! Saves the logs that MariaDB is about to discard, and replays them if this node is promoted.
//!
//! Two kinds of acknowledged commits can exist only in a log. A standby acknowledges what is in its relay log, but
//! deletes that log when replication restarts. A crashed primary can rejoin only if recovery truncates the commits that
//! were in doubt, but these can include acknowledged ones.

use super::binlog::{self, Extractor};
use super::gtid::Position;
use super::instance::{BINARY_LOG, Instance, RELAY_LOG};
use super::pipe;
use crate::Result;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

/// The prefix of saved files. They are not in a directory, because MariaDB would take that for a schema.
const PREFIX: &str = "saved-";

fn saved_path(log: &Path) -> PathBuf {
    log.with_file_name(format!("{PREFIX}{}", log.file_name().unwrap_or_default().display()))
}

/// Returns the saved logs in the order of their transactions.
pub fn list(instance: &Instance) -> Result<Vec<PathBuf>> {
    Ok([instance.logs(&format!("{PREFIX}{BINARY_LOG}"))?, instance.logs(&format!("{PREFIX}{RELAY_LOG}"))?].concat())
}

/// Saves the relay logs as hard links, because MariaDB only appends to them and deletes them.
pub fn save_relay_logs(instance: &Instance) -> Result<()> {
    for log in instance.logs(RELAY_LOG)?.iter().filter(|log| !saved_path(log).exists()) {
        instance.owner.access(log, |log| std::fs::hard_link(log, saved_path(log)))?;
    }
    instance.owner.sync(&instance.data)
}

/// Copies the end of the binary log after a crash, and returns whether recovery may truncate it. It may not if an
/// earlier attempt has failed, because MariaDB refuses to start rather than truncate a non-transactional statement.
pub fn save_binary_log(instance: &Instance) -> Result<bool> {
    let (logs, owner) = (instance.logs(BINARY_LOG)?, &instance.owner);
    let Some(last) = logs.last().filter(|last| !saved_path(last).exists()) else { return Ok(false) };
    if !binlog::is_in_use(owner.access(last, |last| File::open(last))?) {
        return Ok(false);
    }
    let partial = instance.data.join("hotspare.partial");
    for log in logs[logs.len().saturating_sub(2)..].iter().filter(|log| !saved_path(log).exists()) {
        owner.access(log, |log| {
            std::fs::copy(log, &partial)?;
            File::open(&partial)?.sync_all()?;
            std::fs::rename(&partial, saved_path(log))
        })?;
    }
    owner.sync(&instance.data).map(|()| true)
}

/// Applies the saved transactions after `applied`, which keep their GTIDs.
pub fn replay(instance: &Instance, applied: Position) -> Result<()> {
    let (owner, path) = (&instance.owner, instance.data.join("hotspare.replay"));
    let mut output = BufWriter::new(owner.access(&path, |path| File::create(path))?);
    owner.access(&path, |_| output.write_all(binlog::MAGIC))?;
    let mut extractor = Extractor::new(applied.clone(), output);
    for log in list(instance)? {
        owner.access(&log, |log| extractor.read(BufReader::new(File::open(log)?)))?;
    }
    owner.access(&path, |_| extractor.output.flush())?;
    if extractor.position != applied {
        eprintln!("replaying {} transactions from saved logs", extractor.position.count() - applied.count());
        let mut decoder = instance.program("mariadb-binlog");
        decoder.args(["--no-defaults", "--verify-binlog-checksum"]).arg(&path);
        pipe::run(decoder, instance.local_client(), &mut || {
            hotspare_daemon::notify::ping_watchdog();
            std::thread::sleep(std::time::Duration::from_millis(10));
        })?;
    }
    owner.remove(&path)
}

pub fn discard(instance: &Instance) -> Result<()> {
    let logs = list(instance)?;
    logs.iter().try_for_each(|log| instance.owner.remove(log))?;
    if logs.is_empty() { Ok(()) } else { instance.owner.sync(&instance.data) }
}
