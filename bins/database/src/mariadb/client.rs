//! Queries through the `mariadb` client, and the stamp table.

use crate::adapter::Stamp;
use crate::error;
use crate::session::Session;
use hotspare_os::prelude::*;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

pub const REMOTE_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes the adapter's local sessions independent of the user's defaults, and keeps their statements out of all logs.
pub const LOCAL_OPTIONS: &str = "--init-command=SET sql_log_off = 1, slow_query_log = 0, sql_log_bin = 0, \
    autocommit = 1, sql_mode = '', lock_wait_timeout = 31536000, sql_safe_updates = 0, \
    max_statement_time = 0, wait_timeout = 31536000, \
    binlog_format = STATEMENT, tx_isolation = 'REPEATABLE-READ'";

/// Makes the other sessions independent of the user's defaults.
pub const SESSION_OPTIONS: &str = "--init-command=SET autocommit = 1, sql_mode = '', lock_wait_timeout = 31536000, \
    sql_safe_updates = 0, max_statement_time = 0, wait_timeout = 31536000";

/// A standby answers this before the primary has created the table.
pub const CREATE_STAMP_TABLE: &str = "CREATE TABLE IF NOT EXISTS mysql.hotspare_stamp \
    (replicated BOOL PRIMARY KEY, generation VARCHAR(32) NOT NULL, number BIGINT UNSIGNED NOT NULL) ENGINE = InnoDB;";

/// Selects the latest stamp. One row is replicated, and the other holds the stamps of a primary without a standby.
pub const SELECT_STAMP: &str = "SELECT replicated, generation, number FROM mysql.hotspare_stamp ORDER BY number DESC, replicated LIMIT 1;";

/// A worker that is idle, or waits for a lock or for an earlier transaction, has a state that starts with "Waiting".
const SELECT_BUSY_WORKERS: &str = "SELECT COUNT(*) AS busy_workers FROM information_schema.processlist \
    WHERE command = 'Slave_worker' AND state NOT LIKE 'Waiting%';";

/// The columns of several single-row results, and the rows of `SHOW STATUS`.
#[derive(Clone, Debug, Default)]
pub struct Values(BTreeMap<String, String>);

impl Values {
    pub fn parse(text: &str) -> Self {
        let mut values = BTreeMap::new();
        let mut variable = "";
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            match (name.trim(), value.trim()) {
                ("Variable_name", name) => variable = name,
                ("Value", value) => drop(values.insert(variable.to_owned(), value.to_owned())),
                (name, value) => drop(
                    values
                        .entry(name.to_owned())
                        .or_insert_with(|| value.to_owned()),
                ),
            }
        }
        Self(values)
    }

    /// Returns a value; a missing one and NULL are empty.
    pub fn text(&self, name: &str) -> &str {
        self.0
            .get(name)
            .map(String::as_str)
            .filter(|value| *value != "NULL")
            .unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    pub fn is_on(&self, name: &str) -> bool {
        matches!(self.text(name), "1" | "ON" | "Yes")
    }

    /// Adds the state of the parallel workers, if the column `workers` says that there are any.
    pub fn with_workers(mut self, query: impl FnOnce(&str) -> Result<Self>) -> Result<Self> {
        if self.number("workers") > 0 {
            self.0.extend(query(SELECT_BUSY_WORKERS)?.0);
        }
        Ok(self)
    }

    /// Returns whether the SQL thread in `SHOW SLAVE STATUS`, or one of its workers, is neither idle nor blocked.
    pub fn is_applying(&self) -> bool {
        let state = self.text("Slave_SQL_Running_State");
        let is_blocked = state.starts_with("Waiting for")
            && (state.ends_with("lock") || state.contains("worker"));
        let is_busy = !is_blocked && !state.contains("has read all relay log");
        self.is_on("Slave_SQL_Running") && (is_busy || self.number("busy_workers") > 0)
    }

    /// Returns the result of [`SELECT_STAMP`].
    pub fn stamp(&self) -> Option<Stamp> {
        self.0.get("generation").map(|generation| Stamp {
            generation: generation.clone(),
            number: self.number("number"),
        })
    }
}

pub struct Client(pub Session);

impl Client {
    pub fn open(mut command: Command, timeout: Duration) -> Result<Self> {
        command.args([
            "--batch",
            "--vertical",
            "--unbuffered",
            "--skip-reconnect",
            "--column-names",
        ]);
        Ok(Self(Session::open(
            command,
            "SELECT '{}' AS marker;",
            timeout,
        )?))
    }

    pub fn query(&mut self, sql: &str) -> Result<Values> {
        self.query_patiently(sql, || false)
    }

    pub fn query_patiently(&mut self, sql: &str, is_busy: impl Fn() -> bool) -> Result<Values> {
        let text = self.0.query(sql, is_busy).map_err(without_statement)?;
        Ok(Values::parse(&text))
    }
}

/// Removes the client's echo of a failed statement, which may contain a password or the user's data.
fn without_statement(failure: Failure) -> Failure {
    let message = failure
        .message
        .rsplit("--------------")
        .next()
        .unwrap_or_default();
    error(message.split(" near '").next().unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use super::Values;

    #[test]
    fn parallel_replication_is_applying_only_while_a_worker_is_busy() {
        let is_applying = |state: &str, workers: u8, busy: u8| {
            let text = format!(
                "Slave_SQL_Running: Yes\nSlave_SQL_Running_State: {state}\nworkers: {workers}"
            );
            let values = Values::parse(&text)
                .with_workers(|_| Ok(Values::parse(&format!("busy_workers: {busy}"))));
            values.unwrap().is_applying()
        };
        for state in [
            "Slave has read all relay log",
            "Waiting for room in worker thread event queue",
        ] {
            assert!(
                is_applying(state, 2, 1) && !is_applying(state, 2, 0),
                "{state}"
            );
        }
        assert!(
            is_applying("copy to tmp table", 0, 0)
                && !is_applying("Waiting for table metadata lock", 0, 0)
        );
    }

    #[test]
    fn columns_and_status_variables_are_parsed() {
        let text = "*** 1. row ***\n  Slave_IO_Running: Yes\nLast_Error: a: b\nDelay: NULL\nVariable_name: x\n Value: 7";
        let values = Values::parse(text);
        assert!(values.is_on("Slave_IO_Running") && values.stamp().is_none());
        assert_eq!(
            (
                values.text("Last_Error"),
                values.text("Delay"),
                values.number("x")
            ),
            ("a: b", "", 7)
        );
    }
}
