//! Refuses symbolic links to local data, because an import copies only the link.

use crate::import::local_directory;
use crate::tree::{self, without_private};
use crate::{Refusals, Spec};
use hotspare_os::prelude::*;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

/// How far a link is followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// The destination is not accessed. At boot, an automounted network file system would wait for sysinit.target.
    FirstHop,
    Complete,
}

impl Spec {
    /// Fails if a symbolic link in the local `directory` leads to data that is not replicated.
    pub fn check_links(&self, directory: &str) -> Result {
        let directory = local_directory(Path::new(directory));
        let refusals = check(self, &directory, Depth::Complete)?;
        refusals.into_iter().next().map_or(Ok(()), Err)
    }
}

pub fn check(spec: &Spec, directory: &Path, depth: Depth) -> Result<Refusals> {
    if !directory.is_dir() {
        return Ok(Refusals::new());
    }
    let mut destinations = BTreeSet::new();
    let searched = tree::find(directory, &is_in_guest, &mut |path, metadata| {
        if metadata.is_symlink()
            && let Ok(target) = fs::read_link(path)
        {
            // The first hop may be a link that only this node has.
            destinations.insert(tree::normalize(&path.with_file_name(target)));
            destinations.extend((depth == Depth::Complete).then(|| tree::resolve(path)));
        }
        false
    });
    searched.reading(directory)?;

    let mut trees = spec.link_targets.clone();
    trees.extend(spec.directories.iter().flat_map(|it| tree::with_alias(it)));
    trees.extend(spec.directories.iter().map(|it| without_private(it)));
    destinations.retain(|destination| !trees.iter().any(|tree| covers(tree, destination)));

    let refuse = |destination: PathBuf| {
        let destination = destination.display();
        let option = spec.option();
        failure!(
            No,
            "a symbolic link in {} on {} leads to {destination}, which is not replicated",
            directory.display(),
            spec.host,
            help = "Add its directory to {option}.state. If each node may have its own, add: {option}.exclude = [ \"{destination}\" ];"
        )
    };
    Ok(destinations.into_iter().map(refuse).collect())
}

/// Returns whether `tree` makes a link to `destination` harmless. Disks hold data, unlike the rest of /dev and /run.
fn covers(tree: &str, destination: &Path) -> bool {
    destination.starts_with(tree)
        && match tree {
            "/dev" => !fs::metadata(destination).is_ok_and(|it| it.file_type().is_block_device()),
            "/run" => !destination
                .parent()
                .is_some_and(|it| it.starts_with("/run/media")),
            _ => true,
        }
}

/// Returns whether `path` is below the root of a container, where links do not refer to the host.
fn is_in_guest(path: &Path) -> bool {
    let starts_in_layer = |names: &[&str]| match names {
        ["diff" | "merged" | "rootfs" | "_data" | "subvolumes", _, ..] | ["vfs", "dir", _, ..] => {
            true
        }
        ["snapshots", number, "fs", _, ..] => number.parse::<u64>().is_ok(),
        _ => false,
    };
    let path = path.to_string_lossy();
    let names = Vec::from_iter(path.split('/'));
    (0..names.len()).any(|start| match &names[start..] {
        ["var", "lib", "machines" | "nixos-containers", _, _, ..] => true,
        ["var", "lib", "containers" | "docker" | "incus", rest @ ..] => {
            (0..rest.len()).any(|start| starts_in_layer(&rest[start..]))
        }
        _ => false,
    })
}
