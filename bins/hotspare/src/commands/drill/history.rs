//! Drill results, stored in a file and in the journal of the node that ran the command.

use hotspare_daemon::{Exit, Failure, Priority, journal, message_id, print, whole};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// One JSON result per line, oldest first.
const FILE: &str = "/var/lib/hotspare/drills";
/// Number of results to retain.
const MOST: usize = 100;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Kept {
    /// Start time in milliseconds since the Unix epoch.
    pub began_ms: u64,
    pub what: String,
    pub group: String,
    /// The primary before the drill. `to` is the primary afterwards.
    pub from: String,
    pub to: String,
    /// The node that ran the test client. `client` is the target of its requests.
    pub asked_by: String,
    pub client: String,
    pub asked: u64,
    pub failed: u64,
    pub outage_ms: u64,
    pub allowed_ms: u64,
    pub passed: bool,
    /// Whether the group returned to OK.
    pub protected: bool,
    /// The reason for a failure.
    pub why: Option<String>,
    /// The phases of the outage, according to the journals.
    pub story: Option<String>,
}

impl Kept {
    /// Returns the one-line verdict.
    pub fn sum(&self) -> String {
        let why = self.why.iter().map(|why| format!(": {why}")).collect::<String>();
        let end = if self.passed { "passed" } else { "failed" };
        format!("outage {}, of {} allowed: {end}{why}", seconds(self.outage_ms), seconds(self.allowed_ms))
    }

    /// Appends the result to the history file and the journal.
    pub fn save(&self) -> Result<(), Failure> {
        let (group, what) = (&self.group, &self.what);
        let priority = if self.passed { Priority::Notice } else { Priority::Error };
        let fields =
            [("GROUP", group.clone()), ("NODE", self.to.clone()), ("PEER", self.from.clone()), ("REASON", self.sum())];
        let message = format!("{group}: drill {what}: {}", self.sum());
        if let Err(error) = journal::keep(message_id::DRILL, priority, message, &fields) {
            eprintln!("hotspare: cannot log the result to the journal: {error}");
        }
        let path = Path::new(FILE);
        let text = added(&read(path)?, self);
        let put = || {
            path.parent().map_or(Ok(()), whole::folder)?;
            whole::write(path, text.as_bytes(), 0o644)
        };
        put().map_err(Exit::CantCreate.why(format!("cannot save the result to {FILE}")))
    }
}

/// Formats milliseconds as seconds without trailing zeros: 2 s, 1.42 s.
pub fn seconds(ms: u64) -> String {
    let text = format!("{}.{:02}", ms / 1000, ms % 1000 / 10);
    format!("{} s", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Reads the history. Invalid UTF-8 affects only its own line, and an unreadable file is an error.
fn read(file: &Path) -> Result<String, Failure> {
    match std::fs::read(file) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Exit::IoErr.why(format!("cannot read {}", file.display()))(error))
        }
        read => Ok(String::from_utf8_lossy(&read.unwrap_or_default()).into_owned()),
    }
}

fn added(before: &str, kept: &Kept) -> String {
    let line = serde_json::to_string(kept).expect("plain data");
    // Copy only valid results, because root reads this path and writes a world-readable file.
    let known = before.lines().filter(|line| serde_json::from_str::<Kept>(line).is_ok());
    let lines: Vec<&str> = known.chain([line.as_str()]).collect();
    lines[lines.len().saturating_sub(MOST)..].iter().map(|line| format!("{line}\n")).collect()
}

/// `hotspare drill --list`
pub fn list(json: bool) -> Result<Exit, Failure> {
    let text = read(Path::new(FILE))?;
    let all: Vec<Kept> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    if json {
        print(format!("{}\n", serde_json::to_string_pretty(&all).map_err(Exit::Software.why("cannot encode JSON"))?));
    } else if all.is_empty() {
        print("no drill has been run from this node\n");
    } else {
        print(all.iter().map(line).collect::<String>());
    }
    Ok(Exit::Done)
}

fn line(kept: &Kept) -> String {
    let at = i64::try_from(kept.began_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let at = at.map(|at| at.to_zoned(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M").to_string());
    let Kept { what, group, from, to, .. } = kept;
    format!("{}  {what:<10}  {group}: {from} -> {to}  {}\n", at.unwrap_or_default(), kept.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(outage_ms: u64) -> Kept {
        Kept { what: "power".into(), outage_ms, allowed_ms: 2070, passed: outage_ms <= 2070, ..Kept::default() }
    }

    #[test]
    fn summary_is_one_line() {
        assert_eq!(kept(1425).sum(), "outage 1.42 s, of 2.07 s allowed: passed");
        let failed = Kept { why: Some("beta does not serve".into()), ..kept(2100) };
        assert_eq!(failed.sum(), "outage 2.1 s, of 2.07 s allowed: failed: beta does not serve");
        assert_eq!((seconds(2000), seconds(0), seconds(30)), ("2 s".into(), "0 s".into(), "0.03 s".into()));
    }

    #[test]
    fn retains_the_newest_results() {
        let mut text = "damaged\n".to_owned();
        for n in 0..150 {
            text = added(&text, &kept(n));
        }
        let read: Vec<Kept> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((read.len(), &read[0], &read[99]), (MOST, &kept(50), &kept(149)));
        let grown: Kept = serde_json::from_str(r#"{"what":"link","more":1}"#).unwrap();
        assert_eq!(grown.what, "link", "another release wrote it");
    }
}
