//! The processes of a group's services.

use hotspare_config::is_own_unit;
use hotspare_daemon::cgroup;
use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A file or socket that a process has open.
pub struct Descriptor {
    pub target: PathBuf,
    pub is_writable: bool,
}

/// Lists what the group's services have open, without accessing any of it.
pub fn descriptors(group: &str) -> Vec<Descriptor> {
    let mut found = Vec::new();
    collect(
        &cgroup::slice_directory(&format!("cluster-{group}.slice")),
        &mut found,
    );
    found
}

/// Lists what a unit has open, whether or not it is in a group.
pub fn unit_descriptors(unit: &str) -> Vec<Descriptor> {
    let mut found = Vec::new();
    if let Some(directory) = cgroup::unit_directory(&super::units::property(unit, "ControlGroup")) {
        collect(&directory, &mut found);
    }
    found
}

/// Lists the real uids of a unit's processes. Nested cgroups hold containers, which have their own users.
pub fn unit_uids(unit: &str) -> Vec<u32> {
    let directory = cgroup::unit_directory(&super::units::property(unit, "ControlGroup"));
    let pids = directory
        .and_then(|it| fs::read_to_string(it.join("cgroup.procs")).ok())
        .unwrap_or_default();
    pids.lines()
        .filter_map(hotspare_os::procfs::real_uid)
        .collect()
}

/// Processes and cgroups can disappear at any time, so errors are skipped.
fn collect(cgroup: &Path, found: &mut Vec<Descriptor>) {
    let list = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    for pid in fs::read_to_string(cgroup.join("cgroup.procs"))
        .unwrap_or_default()
        .lines()
        .filter(|pid| !is_in_container(pid))
    {
        found.extend(
            list(Path::new(&format!("/proc/{pid}/fd"))).filter_map(|link| {
                Some(Descriptor {
                    target: link.path().read_link().ok()?,
                    is_writable: link.metadata().ok()?.mode() & 0o200 != 0,
                })
            }),
        );
    }
    for child in list(cgroup).filter(|child| child.file_type().is_ok_and(|kind| kind.is_dir())) {
        if !is_own_unit(&child.file_name().to_string_lossy()) {
            collect(&child.path(), found);
        }
    }
}

/// Returns the group of whose services the process is a part, unless it runs in a container.
pub fn group_of(pid: i32) -> Option<String> {
    parse_group(&fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?)
        .filter(|_| !is_in_container(pid))
        .map(str::to_owned)
}

/// Checks whether a process has an overlay of its own as its root, so that its paths mean nothing on the host.
fn is_in_container(pid: impl std::fmt::Display) -> bool {
    let root = format!("/proc/{pid}/root");
    let device = |path: &str| fs::metadata(path).map(|it| it.dev()).ok();
    device(&root) != device("/")
        && statfs(root.as_str()).is_ok_and(|it| it.filesystem_type() == OVERLAYFS_SUPER_MAGIC)
}

fn parse_group(cgroups: &str) -> Option<&str> {
    let path = cgroups
        .lines()
        .find_map(|line| line.strip_prefix("0::/cluster.slice/cluster-"))?;
    path.split_once(".slice/")
        .filter(|(_, unit)| !is_own_unit(unit))
        .map(|(group, _)| group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_services_of_the_user_belong_to_a_group() {
        assert_eq!(
            parse_group("1:cpu:/\n0::/cluster.slice/cluster-web.slice/a.service/worker\n"),
            Some("web")
        );
        assert_eq!(
            parse_group("0::/cluster.slice/cluster-web.slice/cluster-promote@web.service\n"),
            None
        );
        assert_eq!(
            parse_group("0::/user.slice/cluster.slice/cluster-web.slice/a.service\n"),
            None
        );
    }
}
