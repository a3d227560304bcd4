//! The findings that hotspare-health.service and the start check publish in files.

use hotspare_os::paths::GATE_STATE;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A findings file that has not been rewritten for this long indicates that the monitor is hung.
pub const STALE_AFTER: Duration = Duration::from_secs(60);

/// The severity of a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Grade {
    #[default]
    Good,
    /// The service works but is at risk.
    Warn,
    /// The service is affected or soon will be.
    Bad,
}

/// The causes of a finding that a program acts on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Code {
    /// A file system is short of space or inodes.
    LacksSpace,
    /// An interface is down or has no carrier.
    NoCarrier,
    /// The start check has failed.
    CannotStart,
    #[default]
    #[serde(other)]
    Other,
}

/// The result of one check by `doctor`, the health monitor or the start check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub grade: Grade,
    /// The label: a file system, disk, interface or check.
    pub what: String,
    /// The explanation for people. Programs use the other fields.
    pub text: String,
    /// The suggested action.
    pub next: String,
    /// The affected group, if only one is affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(default)]
    pub code: Code,
    /// The unit or program that has the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<Box<str>>,
}

impl Finding {
    pub fn new(grade: Grade, what: &str, text: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            grade,
            what: what.into(),
            text: text.into(),
            next: next.into(),
            ..Self::default()
        }
    }

    pub fn warn(what: &str, text: impl Into<String>, next: impl Into<String>) -> Self {
        Self::new(Grade::Warn, what, text, next)
    }

    pub fn bad(what: &str, text: impl Into<String>, next: impl Into<String>) -> Self {
        Self::new(Grade::Bad, what, text, next)
    }

    #[must_use]
    pub fn with_subject(mut self, subject: &str) -> Self {
        self.subject = Some(subject.into());
        self
    }

    /// Replaces the label.
    #[must_use]
    pub fn about(mut self, what: impl ToString) -> Self {
        self.what = what.to_string();
        self
    }

    /// Returns the finding for a monitor that has stopped updating its file.
    #[must_use]
    pub fn hung_monitor() -> Finding {
        Finding::bad(
            "hotspare-health.service",
            format!(
                "no update for more than {} s, so the other findings are stale",
                STALE_AFTER.as_secs()
            ),
            "check `journalctl -k` for a hung disk, then run `systemctl restart hotspare-health`",
        )
    }

    /// Formats the finding on one line.
    #[must_use]
    pub fn describe(&self) -> String {
        format!("{}: {}", self.what, self.text)
    }
}

/// A problem that no program needs to tell from others.
impl From<String> for Finding {
    fn from(text: String) -> Self {
        Self::bad("", text, "")
    }
}

/// Reads the findings, most severe first.
///
/// Fails if the health service is not running.
pub fn read(file: &Path) -> io::Result<Vec<Finding>> {
    Ok(serde_json::from_slice(&std::fs::read(file)?)?)
}

/// Returns the files with the findings of a group's last start check. The first is writable even if the disk is not,
/// and the second survives a reboot.
#[must_use]
pub fn start_check_files(group: &str) -> [PathBuf; 2] {
    [hotspare_os::paths::GATES, GATE_STATE]
        .map(|directory| Path::new(directory).join(format!("{group}.unfit")))
}

/// Returns whether `group` runs on this node, in which case it needs no start check.
#[must_use]
pub fn runs_here(group: &str) -> bool {
    crate::gate_files::open_file(group).exists()
}

/// Returns the problems that the last start check of `group` has found.
#[must_use]
pub fn start_findings(group: &str) -> Vec<Finding> {
    if runs_here(group) {
        Vec::new()
    } else {
        read_start_check(group, &start_check_files(group))
    }
}

/// Reads the first of `files` that exists. They exist only after a failed check, so an unreadable one is a finding.
fn read_start_check(group: &str, files: &[PathBuf]) -> Vec<Finding> {
    let Some(file) = files.iter().find(|file| file.exists()) else {
        return Vec::new();
    };
    read(file).unwrap_or_else(|error| {
        let text = format!("cannot read {}: {error}", file.display());
        vec![Finding {
            group: Some(group.into()),
            ..Finding::bad("start check", text, "hotspare doctor")
        }]
    })
}

/// Describes the worst critical finding for `group`; empty if there is none.
#[must_use]
pub fn bad_for(group: &str, found: &[Finding]) -> String {
    let concerns = |finding: &&Finding| finding.group.as_ref().is_none_or(|only| only == group);
    let bad = found
        .iter()
        .filter(|finding| finding.grade == Grade::Bad)
        .find(concerns);
    match bad {
        Some(full) if full.code == Code::LacksSpace && full.group.is_some() => {
            format!("{} ({})", full.describe(), full.next)
        }
        _ => bad.map_or_default(Finding::describe),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_start_check_survives_a_reboot_and_corruption() {
        let directory = tempfile::tempdir().unwrap();
        let files = ["volatile", "persistent"].map(|name| directory.path().join(name));
        assert_eq!(read_start_check("shop", &files), []);
        let found = vec![Finding {
            grade: Grade::Bad,
            ..Finding::default()
        }];
        std::fs::write(&files[1], serde_json::to_vec(&found).unwrap()).unwrap();
        assert_eq!(read_start_check("shop", &files), found);
        std::fs::write(&files[1], "[{").unwrap();
        assert!(bad_for("shop", &read_start_check("shop", &files)).contains("cannot read"));
    }

    #[test]
    fn a_missing_or_unknown_code_is_read() {
        for more in ["", r#","code":"later""#] {
            let saved = format!(r#"{{"grade":"bad","what":"","text":"full","next":""{more}}}"#);
            let read: Finding = serde_json::from_str(&saved).unwrap();
            assert_eq!(read, Finding::from("full".to_owned()));
        }
    }

    #[test]
    fn group_findings_affect_only_that_group() {
        let of = |grade, what: &str, group: Option<&str>| Finding {
            grade,
            what: what.into(),
            text: "full".into(),
            next: String::new(),
            group: group.map(str::to_owned),
            ..Finding::default()
        };
        let found = [
            of(Grade::Bad, "/srv", Some("shop")),
            of(Grade::Warn, "/", None),
        ];
        assert_eq!(
            (bad_for("shop", &found), bad_for("mail", &found)),
            ("/srv: full".into(), String::new())
        );
        assert_eq!(bad_for("mail", &[of(Grade::Bad, "/", None)]), "/: full");
    }
}
