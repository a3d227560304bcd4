//! Queries through the `mariadb` client, and the stamp table.

use crate::adapter::Stamp;
use crate::session::Session;
use crate::{Result, error};
use hotspare_daemon::Failure;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

/// Makes the adapter's local sessions independent of the user's defaults, and keeps their statements out of all logs.
pub const LOCAL_OPTIONS: &str = "--init-command=SET sql_log_off = 1, slow_query_log = 0, sql_log_bin = 0, \
    autocommit = 1, sql_mode = '', max_statement_time = 0, wait_timeout = 31536000, \
    binlog_format = STATEMENT, tx_isolation = 'REPEATABLE-READ'";

/// A standby answers this before the primary has created the table.
pub const CREATE_STAMP_TABLE: &str = "CREATE TABLE IF NOT EXISTS mysql.hotspare_stamp \
    (replicated BOOL PRIMARY KEY, generation VARCHAR(32) NOT NULL, number BIGINT UNSIGNED NOT NULL) ENGINE = InnoDB;";

/// Selects the latest stamp. One row is replicated, and the other holds the stamps of a primary without a standby.
pub const SELECT_STAMP: &str =
    "SELECT replicated, generation, number FROM mysql.hotspare_stamp ORDER BY number DESC, replicated LIMIT 1;";

/// The columns of several single-row results, and the rows of `SHOW STATUS`.
#[derive(Clone, Debug, Default)]
pub struct Values(BTreeMap<String, String>);

impl Values {
    fn parse(text: &str) -> Values {
        let (mut values, mut variable) = (BTreeMap::new(), "");
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            match (name.trim(), value.trim()) {
                ("Variable_name", name) => variable = name,
                ("Value", value) => drop(values.insert(variable.to_owned(), value.to_owned())),
                (name, value) => drop(values.entry(name.to_owned()).or_insert_with(|| value.to_owned())),
            }
        }
        Values(values)
    }

    /// Returns a value; a missing one and NULL are empty.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map(String::as_str).filter(|value| *value != "NULL").unwrap_or_default()
    }

    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    pub fn is_on(&self, name: &str) -> bool {
        matches!(self.text(name), "1" | "ON" | "Yes")
    }

    /// Returns the result of [`SELECT_STAMP`].
    pub fn stamp(&self) -> Option<Stamp> {
        self.0
            .get("generation")
            .map(|generation| Stamp { generation: generation.clone(), number: self.number("number") })
    }
}

pub struct Client(pub Session);

impl Client {
    pub fn open(mut command: Command, timeout: Duration) -> Result<Client> {
        command.args(["--batch", "--vertical", "--unbuffered", "--skip-reconnect", "--connect-timeout=2"]);
        Ok(Client(Session::open(command, "SELECT '{}' AS marker;")?.with_timeout(timeout)))
    }

    pub fn query(&mut self, sql: &str) -> Result<Values> {
        self.0.query(sql).map(|text| Values::parse(&text)).map_err(|failure| without_statement(&failure))
    }
}

/// Removes the client's echo of a failed statement, which may contain a password or the user's data.
fn without_statement(failure: &Failure) -> Failure {
    let message = failure.message.rsplit("--------------").next().unwrap_or_default();
    error(message.split(" near '").next().unwrap_or_default().trim())
}

/// A session that reads and writes any number of rows, whose values the server neither converts nor rejects.
pub struct RowClient(Session);

impl RowClient {
    pub fn open(mut command: Command, timeout: Duration) -> Result<RowClient> {
        command.args(["--batch", "--quick", "--skip-column-names", "--unbuffered", "--skip-reconnect"]);
        command.args(["--binary-mode", "--default-character-set=utf8mb4", "--max-allowed-packet=1G"]);
        let mut client = RowClient(Session::open(command, "SELECT '{}';")?.with_timeout(timeout));
        client.execute(
            "SET NAMES utf8mb4; SET character_set_results = binary, time_zone = '+00:00', autocommit = 1, \
             sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', tx_isolation = 'REPEATABLE-READ', \
             foreign_key_checks = 0, check_constraint_checks = 0, system_versioning_insert_history = 1, \
             sql_safe_updates = 0, sql_select_limit = 18446744073709551615, sql_big_selects = 1, \
             max_statement_time = 0, net_write_timeout = 3600, wait_timeout = 86400, idle_transaction_timeout = 0, \
             idle_readonly_transaction_timeout = 0;",
        )?;
        Ok(client)
    }

    pub fn execute(&mut self, sql: &str) -> Result<()> {
        self.stream(sql, &mut |_| Ok(()))
    }

    /// Passes each row to `consume`. The last field must not be the user's text, which could imitate the end marker.
    pub fn stream(&mut self, sql: &str, consume: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.0.stream(sql, consume).map_err(|failure| without_statement(&failure))
    }

    /// Returns a small result as text.
    pub fn rows<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        let mut rows = Vec::new();
        self.stream(sql, &mut |row| {
            let fields: Vec<String> = Self::fields(row).iter().map(|it| String::from_utf8_lossy(it).into()).collect();
            rows.push(fields.try_into().map_err(|_| error("MariaDB returned an unexpected number of columns"))?);
            Ok(())
        })?;
        Ok(rows)
    }

    /// Splits a row, and undoes the client's escaping.
    pub fn fields(row: &[u8]) -> Vec<Vec<u8>> {
        row.split(|byte| *byte == b'\t').map(unescape).collect()
    }
}

fn unescape(field: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(field.len());
    let mut bytes = field.iter();
    while let Some(&byte) = bytes.next() {
        value.push(match if byte == b'\\' { bytes.next() } else { None } {
            Some(b'0') => 0,
            Some(b't') => b'\t',
            Some(b'n') => b'\n',
            _ => byte,
        });
    }
    value
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_and_status_variables_are_parsed() {
        let text =
            "*** 1. row ***\n  Slave_IO_Running: Yes\nLast_Error: a: b\nDelay: NULL\nVariable_name: x\n Value: 7";
        let values = super::Values::parse(text);
        assert!(values.is_on("Slave_IO_Running") && values.stamp().is_none());
        assert_eq!((values.text("Last_Error"), values.text("Delay"), values.number("x")), ("a: b", "", 7));
    }
}
