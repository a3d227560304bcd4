//! Paths, and searches in directory trees.

use hotspare_config::parts::other_state_directory;
use hotspare_os::files::{self, if_exists};
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

/// The kernel's limit for symbolic links in one path.
const LINKS_MAX: u32 = 40;

/// Returns whether `path` is `tree` or below it.
pub fn is_within(path: &str, tree: &str) -> bool {
    Path::new(path).starts_with(tree)
}

/// Returns the path that a state directory has without `DynamicUser=`.
pub fn without_private(path: &str) -> String {
    path.replacen("/var/lib/private/", "/var/lib/", 1)
}

/// Returns `path`, and the path that it gets when `DynamicUser=` changes.
pub fn with_alias(path: &str) -> Vec<String> {
    let paths = [Some(path.to_owned()), other_state_directory(path)];
    paths.into_iter().flatten().collect()
}

/// Returns the file name under which a record of `path` is stored.
pub fn record_name(path: &str) -> String {
    path.replace('/', ":")
}

pub fn lines(file: &Path) -> Vec<String> {
    let text = files::read_or_empty(file);
    text.lines().map(str::to_owned).collect()
}

/// Returns whether `path` is a directory and not a link to one.
pub fn is_plain_directory(path: impl AsRef<Path>) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| it.is_dir())
}

pub fn is_same_file(first: impl AsRef<Path>, second: impl AsRef<Path>) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    identity(first.as_ref()).is_some_and(|it| Some(it) == identity(second.as_ref()))
}

/// Resolves `.` and `..` without accessing the file system.
pub fn normalize(path: &Path) -> PathBuf {
    follow(PathBuf::new(), path, &mut 0)
}

/// Also follows symbolic links. The path need not exist.
pub fn resolve(path: &Path) -> PathBuf {
    let mut links = LINKS_MAX;
    follow(PathBuf::new(), path, &mut links)
}

fn follow(mut result: PathBuf, path: &Path, links: &mut u32) -> PathBuf {
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir => drop(result.pop()),
            _ => result.push(component),
        }
        if *links > 0
            && let Ok(target) = fs::read_link(&result)
        {
            *links -= 1;
            result.pop();
            result = follow(result, &target, links);
        }
    }
    result
}

/// Returns whether `matches` accepts `path` or anything below it, except in the trees that `skips` accepts. It follows
/// no symbolic links.
pub fn find(
    path: &Path,
    skips: &dyn Fn(&Path) -> bool,
    matches: &mut dyn FnMut(&Path, &Metadata) -> bool,
) -> io::Result<bool> {
    if skips(path) {
        return Ok(false);
    }
    // A running service may delete files meanwhile.
    let Some(metadata) = if_exists(fs::symlink_metadata(path))? else {
        return Ok(false);
    };
    if matches(path, &metadata) {
        return Ok(true);
    }
    if metadata.is_dir() {
        for entry in if_exists(fs::read_dir(path))?.into_iter().flatten() {
            if find(&entry?.path(), skips, matches)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns whether a directory contains a regular file or is unreadable.
pub fn has_files(directory: &Path) -> bool {
    directory.is_dir() && find(directory, &|_| false, &mut |_, it| it.is_file()).unwrap_or(true)
}

/// Returns whether a directory contains a non-empty file outside the `skipped` trees, or is unreadable. The unchanged
/// `copies` of tmpfiles rules do not count, because even nixos-install makes them.
pub fn has_data(directory: &Path, copies: &[(String, String)], skipped: &[String]) -> bool {
    if let Ok(metadata) = fs::metadata(directory)
        && !metadata.is_dir()
    {
        return false;
    }
    let skips = |path: &Path| {
        let is_copy = |(copy, original): &(String, String)| {
            path == Path::new(copy) && has_same_content(path, Path::new(original))
        };
        skipped.iter().any(|it| path == Path::new(it)) || copies.iter().any(is_copy)
    };
    find(directory, &skips, &mut |_, it| it.is_file() && it.len() > 0).unwrap_or(true)
}

fn has_same_content(copy: &Path, original: &Path) -> bool {
    let (Ok(first), Ok(second)) = (fs::metadata(copy), fs::metadata(original)) else {
        return false;
    };
    if first.is_dir() && second.is_dir() {
        let is_same = |path: PathBuf| {
            let name = path.file_name().unwrap_or_default();
            has_same_content(&path, &original.join(name))
        };
        return files::list(copy).len() == files::list(original).len()
            && files::list(copy).all(is_same);
    }
    first.is_file()
        && first.len() == second.len()
        && fs::read(copy).is_ok_and(|bytes| fs::read(original).is_ok_and(|it| it == bytes))
}
