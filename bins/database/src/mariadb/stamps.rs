//! The session for replicated stamps. They wait for the standby, so the adapter does not wait for them.

use super::client::{Client, Values};
use super::instance::{BINARY_LOG, Instance};
use crate::adapter::LOCAL_TIMEOUT;
use hotspare_os::prelude::*;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How often the reason for a pending stamp is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A durable write that changes nothing. It avoids the replicated row, which a stamp that waits for the standby locks.
pub const TEST_WRITE: &str = "BEGIN; UPDATE mysql.hotspare_stamp SET number = number ^ 1 WHERE replicated = 0; \
    UPDATE mysql.hotspare_stamp SET number = number ^ 1 WHERE replicated = 0; COMMIT;";

/// Selects what [`Stamps::check_progress`] needs.
pub const SELECT_WAITS: &str = "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'; \
    SELECT COUNT(*) > 0 AS locked FROM information_schema.processlist \
    WHERE info LIKE 'REPLACE mysql.hotspare_stamp%' AND state LIKE 'Waiting for%lock';";

/// Returns the statements that void the stamps that a dump has loaded. The standby has received these too and would take
/// them for abandoned data, so the change is replicated.
pub fn void_loaded(generation: &str) -> String {
    format!(
        "SET sql_log_bin = 1; UPDATE mysql.hotspare_stamp SET generation = '{generation}', number = 0 \
         WHERE generation <> '{generation}'; SET sql_log_bin = 0;"
    )
}

/// Returns the last file of the binary log and its size. `SHOW MASTER STATUS` would wait for blocked commits.
pub fn log_end(instance: &Instance) -> Result<Option<(PathBuf, u64)>> {
    let size = |log: PathBuf| std::fs::metadata(&log).ok().map(|found| (log, found.len()));
    Ok(instance.logs(BINARY_LOG)?.pop().and_then(size))
}

pub struct Stamps {
    client: Client,
    /// The number of statements that have not completed.
    pending: usize,
    checked_at: Instant,
    /// The last time that the pending stamp had a good reason to wait.
    progress_at: Instant,
    /// The last file of the binary log and its size, at the last check.
    log_end: Option<(PathBuf, u64)>,
}

impl Stamps {
    pub fn open(instance: &Instance) -> Result<Self> {
        let client = instance.connect()?;
        let now = Instant::now();
        let mut stamps = Self {
            client,
            pending: 0,
            checked_at: now,
            progress_at: now,
            log_end: None,
        };
        stamps.send("SET sql_log_bin = 1;");
        Ok(stamps)
    }

    pub fn send(&mut self, sql: &str) {
        self.client.0.send(sql);
        self.pending += 1;
        self.checked_at = Instant::now();
        self.progress_at = self.checked_at;
    }

    /// Notes the stamps that have completed. Fails if the server has refused one.
    pub fn poll(&mut self) -> Result {
        self.pending -= self.client.0.completed()?;
        Ok(())
    }

    pub fn is_pending(&self) -> bool {
        self.pending > 0
    }

    pub fn needs_check(&self) -> bool {
        self.is_pending() && self.checked_at.elapsed() >= CHECK_INTERVAL
    }

    /// Fails if the stamp waits neither for the standby, nor for a backup's lock, nor for other writes to the log.
    pub fn check_progress(&mut self, instance: &Instance, waits: &Values) -> Result {
        let log_end = log_end(instance)?;
        self.checked_at = Instant::now();
        if waits.number("Rpl_semi_sync_master_wait_sessions") > 0
            || waits.is_on("locked")
            || log_end != self.log_end
        {
            self.progress_at = self.checked_at;
        }
        self.log_end = log_end;
        if self.progress_at.elapsed() > LOCAL_TIMEOUT {
            fail!(
                No,
                "MariaDB has not completed a write for {} s",
                LOCAL_TIMEOUT.as_secs()
            );
        }
        Ok(())
    }
}
