//! Persists the pause flag across reboots without blocking the lease on the disk.

use crate::background;
use crate::state_files::state_file;
use hotspare_core::message::Pause;
use hotspare_os::{Result, files};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

pub fn load(group: &str) -> Pause {
    read(&state_file(group, "pause"))
}

/// Saves the pause flag in the background.
pub fn save(group: &str, pause: Pause) {
    let path = state_file(group, "pause");
    let consequence = "; after a restart this node asks the others whether it is paused";
    if let Err(error) = background::write("pause", consequence, move || write(&path, pause)) {
        tracing::error!("cannot start a thread to save the pause state of {group}: {error}");
    }
}

fn read(path: &Path) -> Pause {
    let text = files::read_or_empty(path);
    let parse = || {
        let mut words = text.split_whitespace();
        Some(Pause {
            version: words.next()?.parse().ok()?,
            on: words.next()?.parse().ok()?,
            is_stopped: words.next() == Some("stopped"),
        })
    };
    parse().unwrap_or_default()
}

/// Writes the flag unless a newer version is stored, because threads can run out of order.
fn write(path: &Path, pause: Pause) -> Result {
    static ONE: Mutex<()> = Mutex::new(());
    let _alone = ONE.lock().unwrap_or_else(PoisonError::into_inner);
    if read(path).version > pause.version {
        return Ok(());
    }
    let stop = if pause.is_stopped { " stopped" } else { "" };
    files::write(
        path,
        format!("{} {}{stop}\n", pause.version, pause.on),
        0o644,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_newest_version_and_ignores_truncated_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.pause");
        assert_eq!(read(&path), Pause::default());
        let (old, new) = (
            Pause {
                version: 3,
                on: true,
                is_stopped: false,
            },
            Pause {
                version: 4,
                on: false,
                is_stopped: true,
            },
        );
        write(&path, new).unwrap();
        write(&path, old).unwrap();
        assert_eq!(read(&path), new);
        std::fs::write(&path, "4").unwrap();
        assert_eq!(read(&path), Pause::default());
        write(&path, old).unwrap();
        assert_eq!(read(&path), old);
    }
}
