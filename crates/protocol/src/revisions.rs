//! The numbers and digests of the configurations that a witness has had. With them, a candidate notices that
//! it has missed a change even while the other candidate is down.

use hotspare_daemon::{Exit, Failure, active_config};
use hotspare_host::atomic_file;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const FILE: &str = "/etc/hotspare/revisions.json";
const REVISIONS_MAX: usize = 100;

/// One applied configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    pub number: u64,
    pub digest: String,
    /// The digest of the settings. `None` from releases up to 0.4.0.
    pub settings: Option<u64>,
    /// In Unix seconds.
    pub time: u64,
}

/// Returns the file with the revisions of the configuration `config`.
#[must_use]
pub fn path(config: &Path) -> PathBuf {
    if config == Path::new(hotspare_config::PATH) {
        FILE.into()
    } else {
        config.with_extension("revisions")
    }
}

/// Records `text` as the latest revision, and returns all of them, oldest first. Without a `number`, a new text gets
/// the next one.
///
/// # Errors
/// Fails if `file` is invalid or cannot be written.
pub fn record(file: &Path, number: Option<u64>, text: &str) -> Result<Vec<Revision>, Failure> {
    let what = format!("cannot update {}", file.display());
    let mut all: Vec<Revision> = match std::fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => serde_json::from_slice(&read.map_err(Exit::IoErr.context(&what))?)
            .map_err(Exit::DataErr.context(&what))?,
    };
    let digest = active_config::digest_of(text.as_bytes());
    if number.is_none() && all.last().is_some_and(|latest| latest.digest == digest) {
        return Ok(all);
    }
    let number = number.unwrap_or_else(|| all.last().map_or(1, |latest| latest.number + 1));
    all.retain(|revision| revision.number < number);
    all.push(Revision {
        number,
        digest,
        settings: active_config::settings_of(text),
        time: hotspare_daemon::clock::unix_time(),
    });
    all.drain(..all.len().saturating_sub(REVISIONS_MAX));
    atomic_file::write(file, serde_json::json!(all).to_string().as_bytes(), 0o600)
        .map_err(Exit::IoErr.context(what))?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_change_follows_the_number_that_the_cluster_gave() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("revisions.json");
        let numbers = |number, text| {
            Vec::from_iter(
                record(&file, number, text)
                    .unwrap()
                    .iter()
                    .map(|it| it.number),
            )
        };
        assert_eq!(numbers(Some(7), "a"), [7]);
        assert_eq!(numbers(None, "a"), [7]);
        assert_eq!(numbers(None, "b"), [7, 8]);
        assert_eq!(numbers(Some(8), "c"), [7, 8]);
    }
}
