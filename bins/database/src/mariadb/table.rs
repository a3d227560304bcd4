//! Copies the rows of a table without changing a value, and verifies the copy.
//!
//! `mariadb-dump` cannot do that: it rounds FLOAT to six digits, converts text to another character set and back, and
//! loses invalid dates.

use super::client::RowClient;
use crate::{Result, error};
use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

/// The size at which an INSERT statement is sent.
const BATCH_BYTES: usize = 1 << 20;
/// Omits the system tables that the dump provides, and engines whose rows are stored elsewhere.
const LIST: &str = "SELECT table_schema, table_name, table_type, create_time FROM information_schema.tables \
    WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') \
    AND BINARY table_schema NOT IN ('sys', 'information_schema', 'performance_schema') \
    AND IFNULL(engine, '') NOT IN ('MRG_MyISAM', 'CONNECT', 'OQGRAPH', 'SPIDER', 'FEDERATED') \
    AND (BINARY table_schema <> 'mysql' OR table_name = 'event' OR engine = 'InnoDB' AND table_name NOT IN \
    ('gtid_slave_pos', 'innodb_index_stats', 'innodb_table_stats', 'transaction_registry'))";

/// The form in which the values of a column are transferred.
#[derive(Clone, Copy)]
enum Encoding {
    /// The stored bytes.
    Bytes,
    /// The server's text form, where that is exact.
    Text,
    /// All digits of a floating-point number.
    Double,
    /// The number behind an ENUM or a SET, whose labels can be ambiguous.
    Ordinal,
}

impl Encoding {
    fn of(data_type: &str) -> Encoding {
        match data_type {
            "float" | "double" => Encoding::Double,
            "enum" | "set" => Encoding::Ordinal,
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "date" | "time" | "datetime"
            | "timestamp" | "year" | "inet4" | "inet6" | "uuid" => Encoding::Text,
            _ => Encoding::Bytes,
        }
    }

    fn expression(self, column: &str) -> String {
        match self {
            Encoding::Bytes | Encoding::Text => column.into(),
            // The server prints a negative zero without its sign.
            Encoding::Double => format!("IF({column} = 0 AND ATAN2({column}, -1) < 0, '-0', CAST({column} AS DOUBLE))"),
            Encoding::Ordinal => format!("CAST({column} AS UNSIGNED)"),
        }
    }

    fn literal(self, value: &[u8]) -> String {
        let is_plain = || value.iter().all(|byte| byte.is_ascii_hexdigit() || b" +-.:".contains(byte));
        match self {
            Encoding::Ordinal if value.iter().all(u8::is_ascii_digit) => String::from_utf8_lossy(value).into(),
            // The server stores a negative zero only when a FLOAT underflows.
            Encoding::Double if value == b"-0" => "-1e-60".into(),
            Encoding::Text | Encoding::Double if is_plain() => format!("'{}'", String::from_utf8_lossy(value)),
            _ => hex_literal(value),
        }
    }
}

struct Column {
    identifier: String,
    encoding: Encoding,
    /// The server computes the stored value, so it is only verified.
    generated: bool,
}

/// A checksum of rows that does not depend on their order.
#[derive(Default, PartialEq, Eq)]
struct Checksum(u128);

impl Checksum {
    fn add(&mut self, row: &[u8]) {
        let mut hasher = DefaultHasher::new();
        hasher.write(row);
        self.0 += u128::from(hasher.finish());
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Table {
    schema: String,
    name: String,
    versioned: bool,
    /// Changes when the table is altered or renamed.
    defined_at: String,
}

/// Returns the tables whose rows must be copied.
pub fn list(server: &mut RowClient) -> Result<Vec<Table>> {
    list_where(server, "TRUE")
}

fn list_where(server: &mut RowClient, condition: &str) -> Result<Vec<Table>> {
    let mut tables = Vec::new();
    for [schema, name, kind, defined_at] in server.rows(&format!("{LIST} AND {condition};"))? {
        tables.push(Table { schema, name, versioned: kind == "SYSTEM VERSIONED", defined_at });
    }
    tables.sort();
    Ok(tables)
}

impl Table {
    pub fn identifier(&self) -> String {
        format!("{}.{}", identifier(&self.schema), identifier(&self.name))
    }

    /// Returns the condition that selects this table in `information_schema`.
    fn condition(&self) -> String {
        let [schema, name] = [&self.schema, &self.name].map(|text| hex_literal(text.as_bytes()));
        format!("table_schema = _utf8mb3 {schema} AND table_name = _utf8mb3 {name}")
    }

    fn stored_columns(&self, server: &mut RowClient) -> Result<Vec<Column>> {
        let rows = server.rows(&format!(
            "SELECT column_name, data_type, generation_expression IN ('ROW START', 'ROW END'), is_generated \
             FROM information_schema.columns WHERE {} AND extra NOT LIKE '%VIRTUAL%' ORDER BY ordinal_position;",
            self.condition()
        ))?;
        let mut columns = Vec::new();
        if self.versioned && !rows.iter().any(|[_, _, is_period, _]| is_period == "1") {
            let implicit = |name| Column { identifier: identifier(name), encoding: Encoding::Text, generated: false };
            columns.extend(["row_start", "row_end"].map(implicit));
        }
        columns.extend(rows.iter().map(|[name, data_type, is_period, generated]| Column {
            identifier: identifier(name),
            encoding: Encoding::of(data_type),
            generated: generated == "ALWAYS" && is_period != "1",
        }));
        Ok(columns)
    }

    /// Selects two fields for each column, because the client prints NULL like the text "NULL".
    fn select(&self, columns: &[Column]) -> String {
        let fields = |it: &Column| format!("{}, {} <=> NULL", it.encoding.expression(&it.identifier), it.identifier);
        let fields = columns.iter().map(fields).collect::<Vec<_>>().join(", ");
        let history = if self.versioned { " FOR SYSTEM_TIME ALL" } else { "" };
        format!("SELECT SQL_NO_CACHE {fields} FROM {}{history};", self.identifier())
    }

    /// Copies the rows that the transaction of `source` sees, reads them back, and fails if they differ.
    pub fn copy(&self, source: &mut RowClient, target: &mut RowClient, bytes: &AtomicU64) -> Result<()> {
        let columns = self.stored_columns(target)?;
        let select = self.select(&columns);
        let names: Vec<&str> = columns.iter().filter(|it| !it.generated).map(|it| it.identifier.as_str()).collect();
        let insert = format!("INSERT INTO {} ({}) VALUES", self.identifier(), names.join(", "));
        let mut batch = String::new();
        let mut sent = Checksum::default();
        // The dump has filled the tables in `mysql`, but not from this snapshot.
        target.execute(&format!("DELETE FROM {};", self.identifier()))?;
        source.execute("SAVEPOINT unlocked;")?;
        source.stream(&select, &mut |row| {
            sent.add(row);
            bytes.fetch_add(row.len() as u64, Ordering::Relaxed);
            batch.push_str(if batch.is_empty() { &insert } else { "," });
            batch.push_str(&tuple(&columns, row));
            if batch.len() < BATCH_BYTES { Ok(()) } else { target.execute(&(std::mem::take(&mut batch) + ";")) }
        })?;
        if !list_where(source, &self.condition())?.contains(self) {
            return Err(error("it was altered or renamed during the clone"));
        }
        source.execute("ROLLBACK TO unlocked;")?;
        if !batch.is_empty() {
            target.execute(&(batch + ";"))?;
        }
        let mut stored = Checksum::default();
        target.stream(&select, &mut |row| {
            stored.add(row);
            Ok(())
        })?;
        if stored != sent {
            return Err(error(
                "the copy differs from the original; if a stored generated column depends on the time zone or another \
                 session setting, make it an ordinary column",
            ));
        }
        Ok(())
    }
}

/// Renders a row of [`Table::select`] for an INSERT statement.
fn tuple(columns: &[Column], row: &[u8]) -> String {
    let fields = RowClient::fields(row);
    let values = columns.iter().zip(fields.chunks_exact(2)).filter(|(column, _)| !column.generated);
    let literals =
        values.map(|(column, pair)| if pair[1] == b"1" { "NULL".into() } else { column.encoding.literal(&pair[0]) });
    format!("({})", literals.collect::<Vec<_>>().join(","))
}

fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

fn hex_literal(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut literal = String::with_capacity(2 * bytes.len() + 3);
    literal.push_str("x'");
    for byte in bytes {
        literal.push(DIGITS[usize::from(byte >> 4)].into());
        literal.push(DIGITS[usize::from(byte & 15)].into());
    }
    literal + "'"
}
