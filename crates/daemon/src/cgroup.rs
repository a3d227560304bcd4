//! Locates the cgroup v2 directories of systemd units.

use std::path::{Path, PathBuf};

/// Returns the mount point of the unified hierarchy.
#[must_use]
pub fn root() -> &'static Path {
    let unified = Path::new("/sys/fs/cgroup/unified");
    if unified.join("cgroup.controllers").exists() {
        unified
    } else {
        Path::new("/sys/fs/cgroup")
    }
}

/// Returns the directory of `slice`. systemd nests `a-b.slice` in `a.slice`.
#[must_use]
pub fn slice_directory(slice: &str) -> PathBuf {
    let stem = slice.strip_suffix(".slice").unwrap_or(slice);
    let mut path = root().to_owned();
    for (place, _) in stem.match_indices('-') {
        path.push(format!("{}.slice", &stem[..place]));
    }
    path.join(format!("{stem}.slice"))
}

/// Returns the directory for a `ControlGroup=` value, which is empty for a unit without processes.
#[must_use]
pub fn unit_directory(group: &str) -> Option<PathBuf> {
    let group = group.strip_prefix('/').filter(|group| !group.is_empty())?;
    Some(root().join(group))
}

/// Whether the cgroup or a descendant contains a process. A missing cgroup is empty.
#[must_use]
pub fn populated(directory: &Path) -> bool {
    std::fs::read_to_string(directory.join("cgroup.events"))
        .is_ok_and(|events| events.contains("populated 1"))
}

/// Lists the processes of a cgroup and of its descendants.
#[must_use]
pub fn processes(directory: &Path) -> Vec<u32> {
    let own = std::fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let below = children.flat_map(|child| processes(&child.path()));
    own.lines().flat_map(str::parse).chain(below).collect()
}

/// Whether the gate unit has a running process. A file lock would not do, because any user who can read the file could
/// hold it.
#[must_use]
pub fn is_gate_running(unit: &str) -> bool {
    populated(&slice_directory("hotspare.slice").join(unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dashes_nest_slices() {
        assert!(
            slice_directory("cluster-default.slice")
                .ends_with("cluster.slice/cluster-default.slice")
        );
        assert_eq!(
            slice_directory("cluster.slice"),
            root().join("cluster.slice")
        );
    }

    #[test]
    fn a_unit_without_processes_has_no_directory() {
        assert_eq!(unit_directory(""), None);
        assert_eq!(unit_directory("/"), None, "the root cgroup is not a unit");
        assert_eq!(
            unit_directory("/system.slice/x.service"),
            Some(root().join("system.slice/x.service"))
        );
    }
}
