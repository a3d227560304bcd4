//! The last good copy on a standalone witness. Its voter loads this copy instead of the file.

use hotspare_config::Config;
use hotspare_daemon::active_config::{last_good_paths, with_records_of};
use hotspare_daemon::admission::{self, Facts, Origin};
use hotspare_ipc::ControlError;
use hotspare_ipc::status::voter;
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::path::{Path, PathBuf};
use std::time::Duration;

const VOTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the path of the copy beside `file`, because only that directory is known to be durable.
pub fn path(file: &Path) -> PathBuf {
    last_good_paths(file)
        .pop()
        .expect("an installed file has a copy")
}

/// Returns the copy, or `file` itself if none has been saved yet.
pub fn active(file: &Path) -> PathBuf {
    let copy = path(file);
    if copy.exists() { copy } else { file.into() }
}

/// Refuses an unsafe change. This may be the only reachable voter that knows of a lease.
pub fn check(file: &Path, after: &Config, origin: Origin) -> Result {
    let Ok(before) = hotspare_config::load(&active(file)) else {
        return Ok(());
    };
    let voter = match voter::query(&before.cluster, VOTER_TIMEOUT) {
        Err(ControlError::Absent { .. }) => None,
        reply => reply
            .context(
                Exit::No,
                "cannot check the change: the voter does not answer",
            )
            .help("Try again, or restart `hotspare witness`.")?,
    };

    let facts = Facts {
        origin,
        voter,
        ..Facts::stored(file, &before, after)
    };
    admission::check(&before, after, &facts)
}

/// Saves `file` with the cluster's records as its last good copy, if that differs and `accept` agrees.
pub fn save(file: &Path, accept: impl FnOnce(&Config) -> Result) -> Result {
    // The supervisor and a request may save at the same time.
    let directory = std::fs::File::open(file.with_file_name(".")).reading(file)?;
    directory.lock().cannot(Exit::IoErr, "lock", file)?;

    let mut text = hotspare_config::read(file).reading(file)?;
    if let Ok(before) = hotspare_config::load(&path(file)) {
        // An edit cannot begin a change of the voters here, because nothing would take the next stage.
        let completed = with_records_of(&before, text.clone());
        let after = hotspare_config::load_from(file, &completed);
        if after.is_ok_and(|it| it.unfinished_voter_change().is_none()) {
            text = completed;
        }
    }
    if hotspare_config::read(&path(file)).is_ok_and(|saved| saved == text) {
        return Ok(());
    }
    accept(&hotspare_config::load_from(file, &text)?)?;
    files::write(path(file), text, 0o600)
}
