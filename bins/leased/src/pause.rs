//! Persists the pause flag across reboots without blocking the lease on the disk.

use hotspare_core::message::Pause;
use hotspare_host::atomic_file;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

pub fn state_directory() -> PathBuf {
    std::env::var_os("STATE_DIRECTORY")
        .map_or_else(|| PathBuf::from("/var/lib/hotspare"), PathBuf::from)
}

/// Returns the path of the group's pause file.
pub fn state_file(group: &str) -> PathBuf {
    state_directory().join(format!("{group}.pause"))
}

pub fn load(group: &str) -> Pause {
    read(&state_file(group))
}

/// Saves the pause flag in the background.
pub fn save(group: &str, pause: Pause) {
    let path = state_file(group);
    let write = move || {
        if let Err(error) = write(&path, pause) {
            tracing::error!(
                "cannot write {}: {error}; after a restart this node asks the others whether it is paused",
                path.display()
            );
        }
    };
    if let Err(error) = std::thread::Builder::new()
        .name("pause".into())
        .spawn(write)
    {
        tracing::error!("cannot start a thread to save the pause state of {group}: {error}");
    }
}

fn read(path: &Path) -> Pause {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let word = text
        .trim()
        .split_once(' ')
        .and_then(|(version, on)| Some((version.parse().ok()?, on.parse().ok()?)));
    word.map_or_else(Pause::default, |(version, on)| Pause { version, on })
}

/// Writes the flag unless a newer version is stored, because threads can run out of order.
fn write(path: &Path, pause: Pause) -> std::io::Result<()> {
    static ONE: Mutex<()> = Mutex::new(());
    let _alone = ONE.lock().unwrap_or_else(PoisonError::into_inner);
    if read(path).version > pause.version {
        return Ok(());
    }
    atomic_file::write(
        path,
        format!("{} {}\n", pause.version, pause.on).as_bytes(),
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
            },
            Pause {
                version: 4,
                on: false,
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
