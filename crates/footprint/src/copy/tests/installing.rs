//! The installer and its backups, among links and stored journals.

use crate::copy::backup::{keep, prune};
use crate::copy::installer::{Installer, apply};
use crate::copy::obstacles;
use crate::files;
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_remote_protocol::footprint::{Replacement, Tree};
use hotspare_volume_steps::scope::LocalScope;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

/// Returns the step that makes `to` a copy of `from`.
fn copy(from: &Path, to: &Path) -> Replacement {
    let (new, content) = files::read(from).unwrap().unzip();
    Replacement {
        path: to.display().to_string(),
        old: files::entry(to).unwrap(),
        new,
        content: BASE64_STANDARD.encode(content.unwrap_or_default()),
    }
}

fn suffix(number: usize) -> String {
    format!(".20200101T000000.{number:03}Z")
}

#[test]
fn an_earlier_backup_neither_redirects_nor_blocks_a_later_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let back_up = |file: &Path| {
        keep(&path("backup"), &[copy(file, file)], &suffix(0))
            .unwrap()
            .remove(0)
    };
    fs::create_dir(path("outside")).unwrap();
    symlink(path("outside"), path("link")).unwrap();
    symlink(path("outside/missing"), path("dangling")).unwrap();
    fs::write(path("file"), "old").unwrap();

    for name in ["link", "dangling", "file"] {
        let earlier = back_up(&path(name));
        let key = directory
            .path()
            .join(earlier.file_name().unwrap())
            .join("sub/key");
        fs::create_dir_all(key.parent().unwrap()).unwrap();
        fs::write(&key, "key").unwrap();

        let later = back_up(&key);
        assert_eq!(fs::read_dir(path("outside")).unwrap().count(), 0);
        assert!(later.canonicalize().unwrap().starts_with(path("backup")));
        for (backup, original) in [(later, key), (earlier, path(name))] {
            assert_eq!(
                files::entry(&backup).unwrap(),
                files::entry(&original).unwrap()
            );
        }
    }
}

#[test]
fn pruning_removes_whole_changes_but_not_the_first_or_the_latest() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("backup");
    let steps = ["a", "b"].map(|name| {
        let file = directory.path().join(name);
        fs::write(&file, name).unwrap();
        copy(&file, &file)
    });
    let backups = [0, 1, 2, 3].map(|number| keep(&root, &steps, &suffix(number)).unwrap());
    let left = || {
        backups
            .each_ref()
            .map(|files| files.iter().filter(|it| it.exists()).count())
    };

    prune(&root, 7 * 4096).unwrap();
    assert_eq!(left(), [2, 0, 2, 2]);
    prune(&root, 0).unwrap();
    assert_eq!(left(), [2, 0, 0, 2]);
}

#[test]
fn nothing_is_written_through_a_link_or_over_another_version() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::create_dir(path("outside")).unwrap();
    fs::write(path("model"), "new").unwrap();
    symlink("outside", path("link")).unwrap();
    for target in ["link/file", "link"] {
        let step = Replacement {
            old: None,
            ..copy(&path("model"), &path(target))
        };
        assert!(apply(&[step]).is_err());
    }
    assert_eq!(fs::read_dir(path("outside")).unwrap().count(), 0);

    for name in ["model", "outside", "link"] {
        let mut step = copy(&path(name), &path(&format!("{name}2")));
        if hotspare_os::is_root() {
            step.new.as_mut().unwrap().user = "daemon".into();
        }
        apply(std::slice::from_ref(&step)).unwrap();
        assert_eq!(files::entry(Path::new(&step.path)).unwrap(), step.new);
    }
    assert_eq!(
        path("outside").metadata().unwrap().uid(),
        nix::unistd::geteuid().as_raw()
    );
}

#[test]
fn an_owner_without_a_name_is_not_given_to_another_account() {
    let mut entry = files::entry(Path::new("/")).unwrap().unwrap();
    let mut count = |user: &str| {
        entry.user = user.into();
        let tree = Tree {
            entries: [("/a".into(), entry.clone())].into(),
            ..Tree::default()
        };
        obstacles(&tree, &LocalScope::default()).len()
    };
    assert_eq!(
        ["root", "0", "1234567", "no-such-user"].map(&mut count),
        [0, 1, 0, 1]
    );
}

#[test]
fn a_change_that_the_previous_release_has_begun_is_completed() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let installer = Installer {
        undo_log: path("default.change"),
        backups: path("backup"),
    };
    for (name, text) in [("model", "new"), ("a", "old"), ("b", "old")] {
        fs::write(path(name), text).unwrap();
    }
    let steps = ["a", "b"].map(|name| copy(&path("model"), &path(name)));
    fs::write(path("a"), "new").unwrap();

    for (has_begun, expected) in [(false, "old"), (true, "new")] {
        let change = serde_json::json!({"has_begun": has_begun, "steps": steps});
        fs::write(&installer.undo_log, change.to_string()).unwrap();
        installer.undo().unwrap();
        assert_eq!(fs::read_to_string(path("b")).unwrap(), expected);
        assert!(!installer.undo_log.exists());
    }
}
