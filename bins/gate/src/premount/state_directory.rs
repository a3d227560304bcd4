//! Lets a state directory keep its data when its service gains or loses `DynamicUser=`.
//!
//! systemd would move it between /var/lib and /var/lib/private, but cannot move a mount point. The data stays where it is
//! on the volume, so that a node with the other setting still finds it.

use hotspare_config::parts::other_state_directory;
use hotspare_ipc::mount_point;
use hotspare_os::prelude::*;
use std::fs;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::Path;

/// Makes sure that the directory `source` exists, and that nothing local is in the way of its mount on `place`.
pub fn prepare(source: &str, place: Option<&Path>) -> Result {
    link_source(source)?;
    let Some(place) = place else { return Ok(()) };
    let Some(other) = other_state_directory(&place.to_string_lossy()) else {
        return Ok(());
    };
    let other = Path::new(&other);

    if place.starts_with("/var/lib/private") {
        // systemd puts a link there. The directory has at most the original of an import.
        if other.is_dir() && !other.is_symlink() {
            mount_point::release(other)?;
            let aside = other.with_added_extension("hotspare-old");
            fs::remove_dir(other)
                .or_else(|_| fs::rename(other, &aside))
                .cannot(Exit::IoErr, "remove", other)?;
        }
    } else if place.canonicalize().is_ok_and(|target| target == other) {
        fs::remove_file(place).cannot(Exit::IoErr, "remove", place)?;
    }
    Ok(())
}

fn link_source(source: &str) -> Result {
    if Path::new(source).exists() {
        return Ok(());
    }
    let Some(other) = other_state_directory(source).filter(|it| Path::new(it).is_dir()) else {
        fail!(
            No,
            "{source} has disappeared from the volume",
            help = "Restore it, or create it to start with an empty directory."
        );
    };

    // The link is relative, because the volume's mount point can change.
    let (link, other) = (Path::new(source), Path::new(&other));
    let parent = link.parent().expect("it is below /var/lib");
    let common = parent
        .ancestors()
        .find(|it| other.starts_with(it))
        .expect("both are absolute");
    let up = parent.components().count() - common.components().count();
    let target =
        Path::new(&"../".repeat(up)).join(other.strip_prefix(common).expect("an ancestor"));
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(parent)
        .and_then(|()| symlink(target, link))
        .cannot(Exit::IoErr, "create", link)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_path_leads_to_the_data_and_none_is_made_up() {
        for (old, new) in [("app", "private/app"), ("private/a/b", "a/b")] {
            let volume = tempfile::tempdir().unwrap();
            let path = |name: &str| format!("{}/var/lib/{name}", volume.path().display());
            assert!(link_source(&path(new)).is_err());

            fs::create_dir_all(path(old)).unwrap();
            fs::write(path(old) + "/file", "data").unwrap();
            for name in [new, old, new] {
                link_source(&path(name)).unwrap();
                assert_eq!(fs::read(path(name) + "/file").unwrap(), b"data");
            }
        }
    }
}
