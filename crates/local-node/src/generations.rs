//! Stores the active configuration. Nothing else writes it or its copies, and every writer holds the [`Lock`].

use hotspare_config::{Config, PATH};
use hotspare_daemon::{active_config, permissions, say_error};
use hotspare_ipc::activation::{LOCK_IS_BUSY, Rejection};
use hotspare_os::paths::{ACTIVATION_LOCK, ACTIVE, CHANGE_LOCK, PREVIOUS, REJECTION};
use hotspare_os::{atomic_file, files, prelude::*, wait};
use std::fs::{File, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// It exceeds the time for which an activation waits for a switchover.
const LOCK_TIMEOUT: Duration = Duration::from_secs(150);

/// A text that can become active. It is read once, because its file may change.
pub struct Generation {
    pub config: Config,
    pub text: Vec<u8>,
    /// It belongs to a NixOS generation, which also brings its own units and interfaces.
    pub is_generated: bool,
    metadata: Metadata,
}

impl Generation {
    pub fn read(file: &Path) -> Result<Generation> {
        let text = active_config::read(file).cannot(Exit::Config, "read", file)?;
        Ok(Generation {
            config: hotspare_config::load_from(file, &text)?,
            is_generated: active_config::is_generated(file),
            metadata: file.metadata().reading(file)?,
            text,
        })
    }

    pub fn active() -> Result<Generation> {
        Generation::read(&active_config::find(PATH.as_ref(), active_config::parse)?.file)
    }

    /// Returns the successor of this active generation, whose `text` differs only in the cluster's records.
    ///
    /// If the file has no other edit, the result is exactly what the file stands for afterwards.
    pub fn with_records(self, text: String) -> Result<Generation> {
        let file = hotspare_config::read(PATH.as_ref()).ok();
        let file = file.filter(|it| active_config::with_records(it.clone()) == self.text);
        let next = self.with_text(text.into_bytes())?;
        let has_settings = |it: &Vec<u8>| {
            active_config::settings_of(&hotspare_config::decode(it)) == Some(next.config.settings)
        };
        let file = file.map(|it| active_config::with_records_of(&next.config, it));
        match file.filter(has_settings) {
            Some(text) => next.with_text(text),
            None => Ok(next),
        }
    }

    /// Returns this generation with another text.
    pub fn with_text(self, text: Vec<u8>) -> Result<Generation> {
        Ok(Generation {
            config: hotspare_config::load_from(PATH.as_ref(), &text)?,
            text,
            ..self
        })
    }

    /// Returns the generation that the active one has replaced, until the change is committed.
    #[must_use]
    pub fn previous() -> Option<Generation> {
        Generation::read(PREVIOUS.as_ref()).ok()
    }
}

/// Returns a value that changes with every activation, also of the same text, and with every commit.
#[must_use]
pub fn last_activation() -> Option<SystemTime> {
    Path::new(ACTIVATION_LOCK).metadata().ok()?.modified().ok()
}

/// Excludes the commands that change the whole cluster, or fails if one of them is running.
pub fn lock_changes() -> Result<File> {
    let file = open_lock(CHANGE_LOCK.as_ref())?;
    file.try_lock()
        .map_err(|_| Failure::new(Exit::TempFail, LOCK_IS_BUSY))?;
    Ok(file)
}

/// Like [`lock_changes`], but waits for an activation that this node has begun by itself.
pub fn await_changes() -> Result<File> {
    lock_changes().or_else(|_| Lock::acquire().and_then(|_lock| lock_changes()))
}

fn open_lock(path: &Path) -> Result<File> {
    let mut options = File::options();
    options.append(true).create(true).mode(0o600);
    let directory = atomic_file::create_directory(&path.with_file_name(""));
    directory
        .and_then(|()| options.open(path))
        .cannot(Exit::CantCreate, "open", path)
}

/// Excludes every other activation on this node.
pub struct Lock(File);

impl Lock {
    /// Waits for the activation that is in progress.
    pub fn acquire() -> Result<Lock> {
        let file = open_lock(ACTIVATION_LOCK.as_ref())?;
        if file.try_lock().is_err() {
            say_error!("hotspare: waiting for another change of this node's configuration");
            ensure!(
                wait::until(LOCK_TIMEOUT, 50, || file.try_lock().is_ok()),
                TempFail,
                "that change has not finished",
                help = "To see what it waits for, run: systemctl list-jobs"
            );
        }
        Ok(Lock(file))
    }

    #[must_use]
    pub fn try_acquire() -> Option<Lock> {
        let file = open_lock(ACTIVATION_LOCK.as_ref()).ok()?;
        file.try_lock().is_ok().then_some(Lock(file))
    }

    /// Makes `generation` the active one of `file`. The daemons load it when they next start or reload.
    pub fn activate(&self, file: &Path, generation: &Generation) -> Result {
        let Generation { text, metadata, .. } = generation;
        let mut places = active_config::last_good_paths(file);
        if file != Path::new(PATH) {
            return write_copies(text, metadata, &places);
        }

        let replaced = active_config::copies(file).find_map(|it| Generation::read(&it).ok());
        if let Some(replaced) = replaced.filter(|it| it.text != *text) {
            write_copy(PREVIOUS.as_ref(), &replaced.text, &replaced.metadata)
                .or_else(|_| files::remove(PREVIOUS))
                .writing(PREVIOUS)?;
        }
        if Rejection::stored().is_some_and(|it| it.settings == generation.config.settings) {
            files::remove(REJECTION).writing(REJECTION)?;
        }
        places.push(ACTIVE.into());
        write_copies(text, metadata, &places)?;
        let _ = self.0.set_modified(SystemTime::now());
        Ok(())
    }

    /// Keeps the last activation from being undone.
    pub fn commit(&self) -> Result {
        files::remove(PREVIOUS).writing(PREVIOUS)?;
        let _ = self.0.set_modified(SystemTime::now());
        Ok(())
    }

    /// Removes the configuration's copies, when the node leaves its cluster.
    pub fn clear(&self) {
        let others = [ACTIVE, PREVIOUS, REJECTION].map(PathBuf::from);
        for file in active_config::last_good_paths(PATH.as_ref())
            .iter()
            .chain(&others)
        {
            let _ = files::remove(file);
        }
    }
}

/// Writes a copy to each of `places`, because one directory may be unreadable for the daemons and the other unmounted
/// when generators run. A stale copy that cannot be updated is removed, unless every write failed: without any copy, no
/// gate would be generated.
fn write_copies(text: &[u8], metadata: &Metadata, places: &[PathBuf]) -> Result {
    let failed: Vec<_> = places
        .iter()
        .filter_map(|place| Some((place, write_copy(place, text, metadata).err()?)))
        .collect();
    if let Some((place, error)) = failed.first().filter(|_| failed.len() == places.len()) {
        return Err(error).writing(place);
    }
    for (place, _) in failed {
        let _ = std::fs::remove_file(place);
    }
    Ok(())
}

/// Writes a copy that only root can modify. If the original is not world-readable, only the daemons can read it.
fn write_copy(place: &Path, text: &[u8], metadata: &Metadata) -> std::io::Result<()> {
    let (mode, group) = if metadata.mode() & 0o004 == 0 {
        (0o640, permissions::group())
    } else {
        (0o644, None)
    };
    let fits = |copy: Metadata| {
        copy.uid() == nix::unistd::geteuid().as_raw() && copy.mode() & 0o7777 == mode
    };
    if hotspare_config::read(place).is_ok_and(|known| known == text)
        && std::fs::metadata(place).is_ok_and(fits)
    {
        return Ok(());
    }

    place
        .parent()
        .map_or(Ok(()), atomic_file::create_directory)?;
    atomic_file::write_as(place, text, |file| {
        fchown(file, None, group)?;
        file.set_permissions(Permissions::from_mode(mode))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_updated_and_stale_ones_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (other, usual) = (
            dir.path().join("var/last-good"),
            dir.path().join("etc/last-good"),
        );
        let places = [other.clone(), usual.clone()];
        let source = dir.path().join("cluster.kdl");
        std::fs::write(&source, "one").unwrap();
        std::fs::set_permissions(&source, Permissions::from_mode(0o640)).unwrap();
        let metadata = std::fs::metadata(&source).unwrap();
        write_copies(b"one", &metadata, &places).unwrap();
        for place in &places {
            assert_eq!(std::fs::read(place).unwrap(), b"one");
            assert_eq!(std::fs::metadata(place).unwrap().mode() & 0o777, 0o640);
        }
        std::fs::create_dir(usual.with_added_extension("new")).unwrap(); // Makes the write fail.
        write_copies(b"two", &metadata, &places).unwrap();
        assert_eq!(std::fs::read(&other).unwrap(), b"two");
        assert!(!usual.exists(), "a stale copy must not be used");
        std::fs::create_dir(other.with_added_extension("new")).unwrap();
        assert!(write_copies(b"three", &metadata, &places).is_err());
        assert_eq!(
            std::fs::read(&other).unwrap(),
            b"two",
            "a full disk leaves the last one"
        );
    }
}
