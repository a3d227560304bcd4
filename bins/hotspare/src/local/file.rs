//! Atomic replacement of configuration files.

use hotspare_daemon::whole;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// Atomically replaces the file's content, preserving its owner and mode. A symbolic link is followed, unless it points
/// into the read-only Nix store: then the link itself is replaced, and its former target is returned.
pub fn replace(path: &Path, text: &str) -> io::Result<Option<PathBuf>> {
    let real = std::fs::canonicalize(path)?;
    let before = std::fs::metadata(&real)?;
    let (target, store_path) =
        if real.starts_with("/nix/store") { (path.to_owned(), Some(real)) } else { (real, None) };
    let mode = if store_path.is_some() { 0o644 } else { before.mode() & 0o7777 };
    whole::write_as(&target, text.as_bytes(), |file| {
        fchown(file, Some(before.uid()), Some(before.gid()))?;
        file.set_permissions(Permissions::from_mode(mode))
    })?;
    Ok(store_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_symbolic_link_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (kept, link) = (dir.path().join("kept.kdl"), dir.path().join("cluster.kdl"));
        std::fs::write(&kept, "before").unwrap();
        std::os::unix::fs::symlink(&kept, &link).unwrap();
        assert_eq!(replace(&link, "after").unwrap(), None);
        assert!(link.is_symlink());
        assert_eq!(std::fs::read_to_string(&kept).unwrap(), "after");
    }

    #[test]
    fn the_mode_is_preserved_and_a_failed_write_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cluster.kdl");
        std::fs::write(&file, "before").unwrap();
        for mode in [0o644, 0o640, 0o600] {
            std::fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
            replace(&file, "after").unwrap();
            assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o7777, mode);
        }
        let fresh = file.with_added_extension("new");
        std::fs::create_dir(&fresh).unwrap();
        assert!(replace(&file, "never").is_err());
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "after");
    }
}
