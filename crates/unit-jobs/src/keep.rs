//! `hotspare keep`, run by hotspare-keep.service: save the last known good configuration. It also logs configuration
//! errors on behalf of the generator, which has neither persistent storage nor a journal.

use hotspare_config::PATH;
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, active_config, identity, journal, message_id, permissions};
use hotspare_node::active::previous_path;
use hotspare_node::node::unknown_node_message;
use hotspare_os::{atomic_file, prelude::*};
use std::fs::{Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// Saves the configuration of this node's cluster and of every cluster for which it is a witness.
pub fn keep() -> Result<Exit> {
    let others = permissions::other_cluster_files();
    let all = std::iter::once(Path::new(PATH)).chain(others.iter().map(PathBuf::as_path));
    all.map(save_last_good).fold(Ok(Exit::Done), Result::and)
}

fn save_last_good(file: &Path) -> Result<Exit> {
    if !file.exists()
        && active_config::last_good_paths(file)
            .iter()
            .all(|kept| !kept.exists())
    {
        return Ok(Exit::Done); // A witness may belong only to other clusters.
    }

    let found = match active_config::find(file, hotspare_config::load) {
        Ok(found) => found,
        Err(error) => {
            return Ok(log_rejection(format!(
                "no units were generated: {}",
                active_config::truncate_error(&error)
            )));
        }
    };
    if let Some(why) = &found.refused {
        log_rejection(active_config::fallback_message(file, &found.file, why));
    }

    if let Err(failure) = identity::this_node(&found.config, None) {
        return Ok(log_rejection(unknown_node_message(&failure)));
    }

    // A file that the daemons cannot read is not active.
    if found.refused.is_none() && permissions::unreadable(file).is_none() {
        let text = hotspare_config::read(file).reading(file)?;
        let metadata = std::fs::metadata(file).reading(file)?;
        // Skip a file that is being edited; it is not active yet.
        if hotspare_config::digest(&text) == found.config.digest {
            if file == Path::new(PATH) {
                save_previous(file, &text, &metadata);
            }
            write_copies(&text, &metadata, &active_config::last_good_paths(file))?;
        }
    }
    Ok(Exit::Done)
}

/// Saves the copy that `text` is about to replace, or else updates the permissions of the one saved earlier. A failure
/// is not fatal, because status reports a configuration that it cannot find.
fn save_previous(file: &Path, text: &[u8], metadata: &Metadata) {
    let Some(place) = previous_path(file) else {
        return;
    };
    let last_good = active_config::last_good_paths(file)
        .iter()
        .find_map(|copy| hotspare_config::read(copy).ok());
    let previous = last_good
        .filter(|saved| saved.as_slice() != text)
        .or_else(|| hotspare_config::read(&place).ok());
    if let Some(previous) = previous
        && let Err(error) = write_copy(&place, &previous, metadata)
    {
        say_error!("hotspare: cannot write {}: {error}", place.display());
    }
}

fn log_rejection(message: String) -> Exit {
    let fields = [("REASON", message.clone())];
    journal::record_now(
        message_id::CONFIG_REFUSED,
        Priority::Error,
        message,
        &fields,
    );
    Exit::Done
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
    fn the_replaced_copy_is_kept_with_the_permissions_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cluster.kdl");
        let previous = previous_path(&file).unwrap();
        for (text, mode, expected) in [
            ("one", 0o644, None),
            ("two", 0o644, Some("one")),
            ("two", 0o644, Some("one")),
            ("three", 0o640, Some("two")),
        ] {
            std::fs::write(&file, text).unwrap();
            std::fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
            let metadata = std::fs::metadata(&file).unwrap();
            save_previous(&file, text.as_bytes(), &metadata);
            write_copies(
                text.as_bytes(),
                &metadata,
                &active_config::last_good_paths(&file),
            )
            .unwrap();
            assert_eq!(
                std::fs::read_to_string(&previous).ok().as_deref(),
                expected,
                "after saving {text}"
            );
        }
        assert_eq!(std::fs::metadata(&previous).unwrap().mode() & 0o777, 0o640);
    }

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
