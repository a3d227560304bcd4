//! The findings that hotspare-health.service publishes in a file.

use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

/// The findings file. It is removed when the service stops.
pub const FINDINGS_FILE: &str = "/run/hotspare-health/found";
/// Precedes the health problem in a `state` sentence. Older releases match on this text, so it must not change.
pub const NOT_WELL: &str = "; not well: ";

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

/// A health problem of this node, with the suggested action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub grade: Grade,
    /// The subject: a file system, disk, interface or check.
    pub what: String,
    pub text: String,
    /// The suggested action.
    pub next: String,
    /// The affected group, if only one is affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

impl Finding {
    /// Formats the finding on one line.
    #[must_use]
    pub fn describe(&self) -> String {
        format!("{}: {}", self.what, self.text)
    }
}

/// Reads the findings, most severe first.
///
/// # Errors
/// Fails if the health service is not running.
pub fn read(file: &Path) -> io::Result<Vec<Finding>> {
    Ok(serde_json::from_slice(&std::fs::read(file)?)?)
}

/// Describes the worst critical finding for `group`; empty if there is none.
#[must_use]
pub fn bad_for(group: &str, found: &[Finding]) -> String {
    let concerns = |finding: &&Finding| finding.group.as_ref().is_none_or(|only| only == group);
    let bad = found.iter().filter(|finding| finding.grade == Grade::Bad).find(concerns);
    bad.map(Finding::describe).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_findings_affect_only_that_group() {
        let of = |grade, what: &str, group: Option<&str>| Finding {
            grade,
            what: what.into(),
            text: "full".into(),
            next: String::new(),
            group: group.map(str::to_owned),
        };
        let found = [of(Grade::Bad, "/srv", Some("shop")), of(Grade::Warn, "/", None)];
        assert_eq!((bad_for("shop", &found), bad_for("mail", &found)), ("/srv: full".into(), String::new()));
        assert_eq!(bad_for("mail", &[of(Grade::Bad, "/", None)]), "/: full");
    }
}
