//! Starts `hotspare-footprint`, and waits for its work.

use super::copy::{ancestors, history::History};
use super::files::fingerprint;
use super::{UNIT, tree};
use hotspare_config::Group;
use hotspare_daemon::{clock, say_error};
use hotspare_ipc::health::runs_here;
use hotspare_os::failure;
use hotspare_os::{prelude::*, wait};
use hotspare_volume_steps::scope::LocalScope;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

/// A change reaches the standbys within this time, if it can.
const COPY_TIME: Duration = Duration::from_secs(30);
/// While this file exists in the state directory, somebody waits for a new round.
pub const REQUEST: &str = "request";
/// How long a requested round may take. It is shorter than the timeout of a remote request.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// Makes the monitor start a round now, and waits until it has saved the result.
pub(super) fn request_round(directory: &Path, timeout: Duration) -> io::Result<()> {
    let request = directory.join(REQUEST);
    std::fs::write(&request, "").writing(&request)?;
    for () in wait::attempts(timeout, 100) {
        if !request.try_exists()? {
            return Ok(());
        }
    }
    Err(failure!(
        IoErr,
        "{UNIT} does not answer",
        help = "See: journalctl -u {UNIT}"
    )
    .into())
}

/// Before a switchover, waits for the files that have just been edited on this primary to reach the standbys.
pub fn await_copies() {
    let Some(((config, me), scope)) =
        hotspare_local_node::node::config_and_name().zip(LocalScope::read().ok())
    else {
        return;
    };
    let is_recent = |path: &str| {
        let file = ancestors(path).find_map(|it| std::fs::symlink_metadata(it).ok());
        let changed = file.map_or(0, |it| it.ctime().cast_unsigned());
        clock::unix_time().abs_diff(changed) < COPY_TIME.as_secs()
    };
    let is_pending = |group: &Group| -> io::Result<bool> {
        let (tree, _) = tree::read(&tree::list(&group.sync_paths, &scope))?;
        let history = History::load(group)?;
        let mut peers = history
            .agreed
            .iter()
            .filter(|(peer, _)| group.candidates.contains(peer));
        Ok(peers.any(|(peer, base)| {
            tree.entries.keys().chain(base.keys()).any(|path| {
                let current = fingerprint(tree.entries.get(path));
                history.is_on_its_way(peer, path, current) && is_recent(path)
            })
        }))
    };

    for group in config
        .groups_of(&me)
        .filter(|it| !it.sync_paths.is_empty() && runs_here(&it.name))
    {
        let is_done = || !is_pending(group).unwrap_or(false);
        if !is_done() {
            say_error!(
                "hotspare: waiting for the changed files of {} to reach the standby",
                group.name
            );
            let _ = wait::until(COPY_TIME, 500, is_done);
        }
    }
}

/// Replaces this process with the monitor.
pub fn run(every: Duration) -> Result<Exit> {
    Err(hotspare_checks::components::exec_monitor(
        "hotspare-footprint",
        every,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requested_round_must_be_confirmed() {
        let directory = tempfile::tempdir().unwrap();
        let request = directory.path().join(REQUEST);
        let error = request_round(directory.path(), Duration::ZERO).unwrap_err();
        assert!(error.to_string().contains("does not answer"));
        std::fs::remove_file(&request).unwrap();
        std::thread::scope(|threads| {
            let waiter = threads.spawn(|| request_round(directory.path(), ROUND_TIMEOUT));
            while !waiter.is_finished() {
                let _ = std::fs::remove_file(&request);
                std::thread::sleep(Duration::from_millis(10));
            }
            waiter.join().unwrap().unwrap();
        });
    }
}
