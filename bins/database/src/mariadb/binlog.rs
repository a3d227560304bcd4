//! Extracts the complete transactions that a server has not applied from binary logs and relay logs.
//!
//! `mariadb-binlog` cannot do this: a relay log can end in a torn event, and a transaction can span several files.

use super::gtid::{Gtid, Position};
use std::io::{Error, Read, Result, Write};

pub const MAGIC: &[u8] = b"\xfebin";
const HEADER: usize = 19;

const QUERY: u8 = 2;
const STOP: u8 = 3;
const ROTATE: u8 = 4;
const FORMAT: u8 = 15;
const XID: u8 = 16;
const TABLE_MAP: u8 = 19;
const XA_PREPARE: u8 = 38;
const CHECKPOINT: u8 = 161;
const GTID: u8 = 162;
const GTID_LIST: u8 = 163;
const ENCRYPTION: u8 = 164;
const QUERY_COMPRESSED: u8 = 165;

const FLAG_STANDALONE: u8 = 1;
const FLAG_DDL: u8 = 32;

/// Returns whether a binary log was left open by a crash.
pub fn is_in_use(mut log: impl Read) -> bool {
    let mut start = [0; MAGIC.len() + HEADER];
    log.read_exact(&mut start).is_ok() && start[MAGIC.len() + 17] & 1 != 0
}

/// Returns the name of the oldest file that crash recovery can need, which precedes a binary log's first transaction.
pub fn first_checkpoint(mut log: impl Read) -> Result<Option<String>> {
    skip_magic(&mut log)?;
    while let Some(event) = next_event(&mut log)? {
        match event[4] {
            FORMAT | GTID_LIST => {}
            CHECKPOINT => return Ok(checkpoint_name(&event)),
            _ => break,
        }
    }
    Ok(None)
}

fn checkpoint_name(event: &[u8]) -> Option<String> {
    let (length, rest) = event[HEADER..].split_first_chunk::<4>()?;
    let name = rest.get(..u32::from_le_bytes(*length) as usize)?;
    Some(String::from_utf8_lossy(name).into_owned())
}

/// Returns whether crash recovery has cut a transaction from a binary log whose number `applied` nevertheless covers.
/// `saved` is the file before the recovery. `kept` is what has its name now, which can be a new file or nothing.
pub fn has_reused_gtid(
    mut saved: impl Read,
    mut kept: impl Read,
    applied: &Position,
) -> Result<bool> {
    skip_magic(&mut saved)?;
    skip_magic(&mut kept)?;
    while let Some(event) = next_event(&mut saved)? {
        let is_kept = next_event(&mut kept)?.is_some_and(|other| other == event);
        if event[4] == GTID
            && !is_kept
            && begin(event)
                .is_some_and(|cut| cut.gtid.sequence <= applied.sequence(cut.gtid.domain))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

struct Transaction {
    gtid: Gtid,
    /// It is a single statement without a commit event.
    standalone: bool,
    /// It has changed the schema, or used a temporary table.
    is_ddl: bool,
    has_statement: bool,
    /// See [`Extractor::has_split`].
    splits: bool,
    events: Vec<u8>,
}

/// Writes each complete transaction after `position` to `output`, preceded by its format description.
pub struct Extractor<W> {
    pub position: Position,
    pub output: W,
    /// The output has a schema change that is followed by rows, as `CREATE TABLE ... SELECT` logs it. Only the SQL thread
    /// can apply that as one transaction. A client commits twice, so the rows take the GTID of the next transaction.
    pub has_split: bool,
    format: Vec<u8>,
    format_is_written: bool,
    open: Option<Transaction>,
}

impl<W: Write> Extractor<W> {
    pub fn new(position: Position, output: W) -> Extractor<W> {
        Extractor {
            position,
            output,
            has_split: false,
            format: Vec::new(),
            format_is_written: false,
            open: None,
        }
    }

    /// Processes the next file. Fails if a transaction is missing.
    pub fn read(&mut self, mut log: impl Read) -> Result<()> {
        skip_magic(&mut log)?;
        while let Some(event) = next_event(&mut log)? {
            match event[4] {
                FORMAT if self.open.is_none() => {
                    self.format = event;
                    self.format_is_written = false;
                }
                FORMAT | STOP | ROTATE | CHECKPOINT | GTID_LIST => {}
                ENCRYPTION => return Err(Error::other("the log is encrypted")),
                GTID => self.open = begin(event),
                _ => self.append(&event)?,
            }
        }
        Ok(())
    }

    fn append(&mut self, event: &[u8]) -> Result<()> {
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        if open.gtid.sequence > self.position.sequence(open.gtid.domain) {
            open.events.extend_from_slice(event);
        }
        open.has_statement |= matches!(event[4], QUERY | QUERY_COMPRESSED);
        open.splits |= event[4] == TABLE_MAP && open.is_ddl && open.has_statement;

        // The format description ends with the checksum algorithm and its own checksum.
        let checksum = if self.format.iter().rev().nth(4) == Some(&1) {
            4
        } else {
            0
        };
        let body = &event[..event.len() - checksum];
        let ends = |open: &mut Transaction| match event[4] {
            QUERY | QUERY_COMPRESSED => {
                open.standalone || body.ends_with(b"\0COMMIT") || body.ends_with(b"\0ROLLBACK")
            }
            kind => kind == XID || kind == XA_PREPARE,
        };
        let Some(Transaction {
            gtid,
            splits,
            events,
            ..
        }) = self.open.take_if(ends)
        else {
            return Ok(());
        };

        let last = self.position.sequence(gtid.domain);
        if gtid.sequence <= last {
            return Ok(());
        }
        if gtid.sequence != last + 1 {
            return Err(Error::other(format!(
                "transactions {} to {} are missing",
                last + 1,
                gtid.sequence - 1
            )));
        }

        if !std::mem::replace(&mut self.format_is_written, true) {
            self.output.write_all(&self.format)?;
        }
        self.position.advance(gtid);
        self.has_split |= splits;
        self.output.write_all(&events)
    }
}

fn begin(event: Vec<u8>) -> Option<Transaction> {
    let word = |at: usize| Some(u32::from_le_bytes(*event.get(at..)?.first_chunk()?));
    let sequence = u64::from_le_bytes(*event[HEADER..].first_chunk()?);
    let gtid = Gtid {
        domain: word(HEADER + 8)?,
        server: word(5)?,
        sequence,
    };
    let flags = *event.get(HEADER + 12)?;
    Some(Transaction {
        gtid,
        standalone: flags & FLAG_STANDALONE != 0,
        is_ddl: flags & FLAG_DDL != 0,
        has_statement: false,
        splits: false,
        events: event,
    })
}

/// Returns the next event, or `None` at the end of the file or at a torn event.
fn next_event(log: &mut impl Read) -> Result<Option<Vec<u8>>> {
    let mut event = Vec::new();
    if log.by_ref().take(HEADER as u64).read_to_end(&mut event)? < HEADER {
        return Ok(None);
    }
    let length = u32::from_le_bytes([event[9], event[10], event[11], event[12]]) as usize;
    log.by_ref()
        .take(length.saturating_sub(HEADER) as u64)
        .read_to_end(&mut event)?;
    Ok(Some(event).filter(|event| event.len() == length))
}

fn skip_magic(log: impl Read) -> Result<usize> {
    log.take(MAGIC.len() as u64).read_to_end(&mut Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: u8, body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(HEADER + body.len() + 4)
            .unwrap()
            .to_le_bytes();
        [
            &[0, 0, 0, 0, kind, 7, 0, 0, 0][..],
            &length,
            &[0; 6],
            body,
            b"crc!",
        ]
        .concat()
    }

    fn gtid(sequence: u64, standalone: bool) -> Vec<u8> {
        event(
            GTID,
            &[
                &sequence.to_le_bytes()[..],
                &[0; 4],
                &[u8::from(standalone)],
            ]
            .concat(),
        )
    }

    fn insert(sequence: u64) -> Vec<u8> {
        [gtid(sequence, false), event(23, b"row"), event(XID, b"")].concat()
    }

    fn extract(applied: &str, files: &[&[u8]]) -> Result<(String, Vec<u8>)> {
        let (mut extractor, format) = (
            Extractor::new(Position::parse(applied), Vec::new()),
            event(FORMAT, &[1]),
        );
        files
            .iter()
            .try_for_each(|file| extractor.read([MAGIC, &format, file].concat().as_slice()))?;
        Ok((
            extractor.position.to_string(),
            extractor
                .output
                .get(format.len()..)
                .unwrap_or_default()
                .to_vec(),
        ))
    }

    #[test]
    fn only_complete_unapplied_transactions_are_extracted() {
        let ddl = [gtid(3, true), event(QUERY, b"\0DROP TABLE t")].concat();
        let myisam = [
            gtid(4, false),
            event(QUERY, b"\0INSERT"),
            event(QUERY, b"\0COMMIT"),
        ]
        .concat();
        let (wanted, last) = ([insert(2), ddl, myisam].concat(), insert(5));
        for torn in 0..last.len() {
            let file = [&insert(1)[..], &wanted, &last[..torn]].concat();
            assert_eq!(
                extract("0-7-1", &[&file]).unwrap(),
                ("0-7-4".into(), wanted.clone())
            );
        }
    }

    #[test]
    fn a_transaction_can_span_files_or_be_received_again() {
        let start = [gtid(1, false), event(23, b"row"), event(ROTATE, b"next")].concat();
        assert_eq!(
            extract("", &[&start, &event(XID, b"")]).unwrap().1,
            insert(1)
        );
        assert_eq!(
            extract("", &[&start, &insert(1), &insert(1)]).unwrap().1,
            insert(1)
        );
    }

    #[test]
    fn a_table_that_is_created_with_rows_is_noticed_until_it_is_applied() {
        let has_split = |applied: &str, flags: u8, kinds: &[u8]| {
            let mut log = [MAGIC.to_vec(), event(FORMAT, &[1])].concat();
            log.extend(event(
                GTID,
                &[&1_u64.to_le_bytes()[..], &[0; 4], &[flags]].concat(),
            ));
            log.extend(kinds.iter().flat_map(|kind| event(*kind, b"body")));
            let mut extractor = Extractor::new(Position::parse(applied), Vec::<u8>::new());
            extractor.read(log.as_slice()).unwrap();
            extractor.has_split
        };
        assert!(has_split("", FLAG_DDL, &[QUERY, TABLE_MAP, 23, XID]));
        assert!(has_split(
            "",
            FLAG_DDL,
            &[QUERY_COMPRESSED, TABLE_MAP, 23, XID]
        ));
        assert!(
            !has_split("0-7-1", FLAG_DDL, &[QUERY, TABLE_MAP, 23, XID]),
            "it is applied"
        );
        assert!(
            !has_split("", FLAG_DDL, &[QUERY, TABLE_MAP, 23]),
            "it is incomplete"
        );
        assert!(
            !has_split("", FLAG_DDL, &[QUERY, XID]),
            "the table is empty"
        );
        assert!(
            !has_split("", FLAG_DDL, &[TABLE_MAP, 23, XID]),
            "a temporary table"
        );
        assert!(
            !has_split("", 0, &[QUERY, TABLE_MAP, 23, XID]),
            "a savepoint"
        );
    }

    #[test]
    fn the_checkpoint_is_read_from_the_start_of_a_log() {
        let start = [
            MAGIC.to_vec(),
            event(FORMAT, &[1]),
            event(GTID_LIST, &[0; 4]),
        ]
        .concat();
        let read =
            |rest: &[u8]| first_checkpoint([start.as_slice(), rest].concat().as_slice()).unwrap();
        let checkpoint = event(CHECKPOINT, b"\x13\0\0\0hotspare-bin.000007");
        assert_eq!(read(&checkpoint).as_deref(), Some("hotspare-bin.000007"));
        assert_eq!(read(&checkpoint[..HEADER + 6]), None, "it is torn");
        assert_eq!(read(&insert(1)), None);
    }

    #[test]
    fn a_truncated_commit_whose_number_is_taken_is_noticed() {
        let log =
            |events: &[Vec<u8>]| [MAGIC.to_vec(), event(FORMAT, &[1]), events.concat()].concat();
        let saved = log(&[insert(1), insert(2)]);
        let is_reused = |kept: &[u8], applied: &str| {
            has_reused_gtid(saved.as_slice(), kept, &Position::parse(applied)).unwrap()
        };
        assert!(!is_reused(&saved, "0-7-3"), "nothing was truncated");
        assert!(
            !is_reused(&log(&[insert(1)]), "0-7-1,1-7-9"),
            "nothing was written in its domain"
        );
        assert!(is_reused(&log(&[insert(1)]), "0-7-2"));
        assert!(
            is_reused(&log(&[gtid(1, true)]), "0-7-1"),
            "a new file has its name"
        );
        assert!(
            is_reused(&[], "0-7-1") && !is_reused(&[], ""),
            "the file was deleted"
        );
    }

    #[test]
    fn a_gap_is_an_error() {
        assert_eq!(
            extract("0-7-1", &[&insert(4)]).unwrap_err().to_string(),
            "transactions 2 to 3 are missing"
        );
    }
}
