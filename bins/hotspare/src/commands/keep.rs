//! What hotspare-keep.service runs when the daemons have read their file: a copy of it, for the day when it cannot be used. Generators can write
//! to no place that outlives a boot, and have no journal then, so what they found is said here as well.

use crate::local::node::unknown_node_message;
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure, Priority, identity, in_force, journal, message_id, modes, whole};
use std::fs::{Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// `hotspare keep`: this machine's cluster, and those that it only votes in.
pub fn keep() -> Result<Exit, Failure> {
    let others = modes::of_other_clusters();
    let all = std::iter::once(Path::new(PATH)).chain(others.iter().map(PathBuf::as_path));
    all.map(one).fold(Ok(Exit::Done), Result::and)
}

fn one(file: &Path) -> Result<Exit, Failure> {
    if !file.exists() && in_force::kept(file).iter().all(|kept| !kept.exists()) {
        return Ok(Exit::Done); // an arbiter may have other clusters only
    }
    let found = match in_force::find(file, hotspare_config::load) {
        Ok(found) => found,
        Err(error) => return Ok(say(format!("no units are made: {}", in_force::brief(&error)))),
    };
    if let Some(why) = &found.refused {
        say(in_force::not_in_force(file, &found.file, why));
    }
    if let Err(failure) = identity::this_node(&found.config, None) {
        return Ok(say(unknown_node_message(&failure)));
    }
    // What the daemons cannot read is not what they go by.
    if found.refused.is_none() && modes::unreadable(file).is_none() {
        let unread = || Exit::IoErr.why(format!("cannot read {}", file.display()));
        let text = hotspare_config::read(file).map_err(unread())?;
        let about = std::fs::metadata(file).map_err(unread())?;
        // Somebody may be writing it just now; then it is not in force yet.
        if hotspare_config::load(file).is_ok_and(|again| again.digest == found.config.digest) {
            copy(&text, &about, &in_force::kept(file))?;
        }
    }
    Ok(Exit::Done)
}

fn say(message: String) -> Exit {
    let fields = [("REASON", message.clone())];
    journal::record_now(message_id::CONFIG_REFUSED, Priority::Error, message, &fields);
    Exit::Done
}

/// Puts a copy in each of `places`: one folder may be closed to the daemons, and the other not mounted when process 1 makes units. An old copy
/// would count, so it goes where the new one cannot be written; unless there is no new one at all, since without any no gate is made.
fn copy(text: &[u8], about: &Metadata, places: &[PathBuf]) -> Result<(), Failure> {
    let failed: Vec<_> = places.iter().filter_map(|place| Some((place, write(place, text, about).err()?))).collect();
    if let Some((place, error)) = failed.first().filter(|_| failed.len() == places.len()) {
        return Err(Exit::CantCreate.why(format!("cannot write {}", place.display()))(error));
    }
    failed.iter().for_each(|(place, _)| drop(std::fs::remove_file(place)));
    Ok(())
}

/// Only root may change it, whoever may change the file itself. What not everybody may read there, only the daemons may read here.
fn write(place: &Path, text: &[u8], about: &Metadata) -> std::io::Result<()> {
    let (mode, group) = if about.mode() & 0o004 == 0 { (0o640, modes::group()) } else { (0o644, None) };
    let fits = |copy: Metadata| copy.uid() == nix::unistd::geteuid().as_raw() && copy.mode() & 0o7777 == mode;
    if hotspare_config::read(place).is_ok_and(|known| known == text) && std::fs::metadata(place).is_ok_and(fits) {
        return Ok(());
    }
    place.parent().map_or(Ok(()), whole::folder)?;
    whole::write_as(place, text, |file| {
        fchown(file, None, group)?;
        file.set_permissions(Permissions::from_mode(mode))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_copy_wherever_one_can_be_and_no_old_one() {
        let folder = tempfile::tempdir().unwrap();
        let (other, usual) = (folder.path().join("var/last-good"), folder.path().join("etc/last-good"));
        let places = [other.clone(), usual.clone()];
        let source = folder.path().join("cluster.kdl");
        std::fs::write(&source, "one").unwrap();
        std::fs::set_permissions(&source, Permissions::from_mode(0o640)).unwrap();
        let about = std::fs::metadata(&source).unwrap();
        copy(b"one", &about, &places).unwrap();
        for place in &places {
            assert_eq!(std::fs::read(place).unwrap(), b"one");
            assert_eq!(std::fs::metadata(place).unwrap().mode() & 0o777, 0o640);
        }
        std::fs::create_dir(usual.with_added_extension("new")).unwrap(); // nothing can be written beside it
        copy(b"two", &about, &places).unwrap();
        assert_eq!(std::fs::read(&other).unwrap(), b"two");
        assert!(!usual.exists(), "it would count");
        std::fs::create_dir(other.with_added_extension("new")).unwrap();
        assert!(copy(b"three", &about, &places).is_err());
        assert_eq!(std::fs::read(&other).unwrap(), b"two", "a full disk leaves the last one");
    }
}
