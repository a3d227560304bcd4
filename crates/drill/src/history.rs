//! Drill results, stored in a file and in the journal of the node that ran the command.
//!
//! The file has one JSON result per line, oldest first.

use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, journal, message_id, print};
use hotspare_os::paths::DRILLS;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, process};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// Number of results to retain.
const HISTORY_MAX: usize = 100;

/// One entry of the drill log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DrillResult {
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
    #[serde(rename = "story")]
    pub timeline: Option<String>,
}

impl DrillResult {
    /// Returns the one-line verdict.
    pub fn summary(&self) -> String {
        let why = self
            .why
            .iter()
            .map(|why| format!(": {why}"))
            .collect::<String>();
        let end = if self.passed { "passed" } else { "failed" };
        format!(
            "outage {}, of {} allowed: {end}{why}",
            seconds(self.outage_ms),
            seconds(self.allowed_ms)
        )
    }

    /// Appends the result to the history file and the journal.
    pub fn save(&self) -> Result {
        let Self { group, what, .. } = self;
        let priority = if self.passed {
            Priority::Notice
        } else {
            Priority::Error
        };
        let fields = [
            ("GROUP", group.clone()),
            ("NODE", self.to.clone()),
            ("PEER", self.from.clone()),
            ("REASON", self.summary()),
        ];
        let message = format!("{group}: drill {what}: {}", self.summary());
        if let Err(error) =
            journal::record_operator_action(message_id::DRILL, priority, message, &fields)
        {
            say_error!("hotspare: cannot log the result to the journal: {error}");
        }

        let path = Path::new(DRILLS);
        let text = append(&read(path)?, self);
        let put = || {
            path.parent()
                .map_or(Ok(()), atomic_file::create_directory)?;
            atomic_file::write(path, text.as_bytes(), 0o644)
        };
        put().cannot(Exit::CantCreate, "save the result to", DRILLS)
    }
}

/// Formats milliseconds as seconds without trailing zeros: 2 s, 1.42 s.
pub fn seconds(ms: u64) -> String {
    let text = format!("{}.{:02}", ms / 1000, ms % 1000 / 10);
    format!("{} s", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Reads the history. Invalid UTF-8 affects only its own line, and an unreadable file is an error.
fn read(file: &Path) -> Result<String> {
    let bytes = files::if_exists(std::fs::read(file)).reading(file)?;
    Ok(process::text(&bytes.unwrap_or_default()))
}

pub fn print_json(value: &impl Serialize) -> Result {
    let text = serde_json::to_string_pretty(value).context(Exit::Software, "cannot encode JSON")?;
    print(text + "\n");
    Ok(())
}

fn append(before: &str, result: &DrillResult) -> String {
    let line = serde_json::to_string(result).expect("plain data");
    // Copy only valid results, because root reads this path and writes a world-readable file.
    let known = before
        .lines()
        .filter(|line| serde_json::from_str::<DrillResult>(line).is_ok());
    let lines: Vec<&str> = known.chain([line.as_str()]).collect();
    lines[lines.len().saturating_sub(HISTORY_MAX)..]
        .iter()
        .map(|line| format!("{line}\n"))
        .collect()
}

/// `hotspare drill --list`
pub fn list(json: bool) -> Result<Exit> {
    let text = read(Path::new(DRILLS))?;
    let all: Vec<DrillResult> = text
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    if json {
        print_json(&all)?;
    } else if all.is_empty() {
        print("no drill has been run from this node\n");
    } else {
        print(all.iter().map(line).collect::<String>());
    }
    Ok(Exit::Done)
}

fn line(result: &DrillResult) -> String {
    let at = i64::try_from(result.began_ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let at = at.map(|at| {
        at.to_zoned_datetime(jiff::tz::TimeZone::system())
            .strftime("%Y-%m-%d %H:%M")
            .to_string()
    });
    let DrillResult {
        what,
        group,
        from,
        to,
        ..
    } = result;
    format!(
        "{}  {what:<10}  {group}: {from} -> {to}  {}\n",
        at.unwrap_or_default(),
        result.summary()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(outage_ms: u64) -> DrillResult {
        DrillResult {
            what: "power".into(),
            outage_ms,
            allowed_ms: 2070,
            passed: outage_ms <= 2070,
            ..DrillResult::default()
        }
    }

    #[test]
    fn summary_is_one_line() {
        assert_eq!(
            result(1425).summary(),
            "outage 1.42 s, of 2.07 s allowed: passed"
        );
        let failed = DrillResult {
            why: Some("beta does not serve".into()),
            ..result(2100)
        };
        assert_eq!(
            failed.summary(),
            "outage 2.1 s, of 2.07 s allowed: failed: beta does not serve"
        );
        assert_eq!(
            (seconds(2000), seconds(0), seconds(30)),
            ("2 s".into(), "0 s".into(), "0.03 s".into())
        );
    }

    #[test]
    fn retains_the_newest_results() {
        let mut text = "damaged\n".to_owned();
        for n in 0..150 {
            text = append(&text, &result(n));
        }
        let read: Vec<DrillResult> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(
            (read.len(), &read[0], &read[99]),
            (HISTORY_MAX, &result(50), &result(149))
        );
        let grown: DrillResult = serde_json::from_str(r#"{"what":"link","more":1}"#).unwrap();
        assert_eq!(grown.what, "link", "another release wrote it");
    }
}
