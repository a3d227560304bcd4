//! Compares paths through symbolic links whose targets may exist only on the primary.

use std::path::{Component, Path, PathBuf};

/// The number of links that the kernel follows in one lookup.
const LINKS_MAX: usize = 40;

/// Returns whether `path` is in one of the `directories`, directly or through links such as /var/run.
pub fn leads_into(path: &Path, directories: &[impl AsRef<Path>]) -> bool {
    let mut path = path.to_path_buf();
    for _ in 0..LINKS_MAX {
        if directories
            .iter()
            .any(|directory| path.starts_with(directory))
        {
            return true;
        }
        let Some(next) = follow_first_link(&path) else {
            break;
        };
        path = next;
    }
    false
}

/// Replaces the first link in an absolute `path` by its target.
fn follow_first_link(path: &Path) -> Option<PathBuf> {
    let ancestors: Vec<&Path> = path.ancestors().filter(|it| it.is_absolute()).collect();
    let (link, target) = ancestors
        .into_iter()
        .rev()
        .find_map(|it| Some((it, it.read_link().ok()?)))?;
    let mut followed = link.parent()?.to_path_buf();
    for component in target
        .components()
        .chain(path.strip_prefix(link).ok()?.components())
    {
        if component == Component::ParentDir {
            followed.pop();
        } else {
            followed.push(component);
        }
    }
    Some(followed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn follows_links_whose_targets_are_missing() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        std::fs::create_dir(root.join("var")).unwrap();
        symlink("../run", root.join("var/run")).unwrap();
        symlink(root.join("var/run/app"), root.join("app")).unwrap();
        symlink("loop", root.join("loop")).unwrap();
        for (path, expected) in [
            ("run/app/pid", true),
            ("var/run/app", true),
            ("app/pid", true),
            ("var/run/other", false),
            ("loop/app", false),
        ] {
            assert_eq!(
                leads_into(&root.join(path), &[root.join("run/app")]),
                expected,
                "{path}"
            );
        }
    }
}
