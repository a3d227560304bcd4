//! Atomic replacement of configuration files.

use hotspare_daemon::whole;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// Puts `text` in place of the file, whole or not at all, with the owner and the mode that it had. A link is followed; one into the Nix store,
/// which nobody writes to, is replaced, and where it led is returned.
pub fn replace(path: &Path, text: &str) -> io::Result<Option<PathBuf>> {
    let real = std::fs::canonicalize(path)?;
    let before = std::fs::metadata(&real)?;
    let (place, built) = if real.starts_with("/nix/store") { (path.to_owned(), Some(real)) } else { (real, None) };
    let mode = if built.is_some() { 0o644 } else { before.mode() & 0o7777 };
    whole::write_as(&place, text.as_bytes(), |file| {
        fchown(file, Some(before.uid()), Some(before.gid()))?;
        file.set_permissions(Permissions::from_mode(mode))
    })?;
    Ok(built)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_kept_elsewhere_is_changed_there() {
        let folder = tempfile::tempdir().unwrap();
        let (kept, link) = (folder.path().join("kept.kdl"), folder.path().join("cluster.kdl"));
        std::fs::write(&kept, "before").unwrap();
        std::os::unix::fs::symlink(&kept, &link).unwrap();
        assert_eq!(replace(&link, "after").unwrap(), None);
        assert!(link.is_symlink());
        assert_eq!(std::fs::read_to_string(&kept).unwrap(), "after");
    }

    #[test]
    fn an_edit_keeps_the_mode_and_the_old_file_if_it_fails() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("cluster.kdl");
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
