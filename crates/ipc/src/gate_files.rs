//! The gate's files under `/run`.

use hotspare_os::paths::GATES;
use std::path::{Path, PathBuf};

/// The directory of the generated units, which systemd empties before it runs the generators.
pub const GENERATED: &str = "/run/systemd/generator";

/// Returns the generator's copy of the configuration that the group's units in `generated` come from.
pub fn unit_source(generated: &Path, group: &str) -> PathBuf {
    generated.join(format!("hotspare-sources/{group}.kdl"))
}

/// Returns the path of one of the group's state files.
pub fn file(group: &str, extension: &str) -> PathBuf {
    Path::new(GATES).join(format!("{group}.{extension}"))
}

/// Returns the file that must exist for the group's units to start (`AssertPathExists=`, see hotspare-generator).
pub fn open_file(group: &str) -> PathBuf {
    file(group, "open")
}

/// Returns the file that lists the group's cgroups outside its slice.
pub fn external_cgroups(group: &str) -> PathBuf {
    file(group, "outside")
}

/// Returns the directory that systemd keeps from the moment a suspendable group is up until it begins to stop.
pub fn suspendable_marker(group: &str) -> PathBuf {
    file(group, "suspendable")
}

/// Returns whether freezing the slice would halt the whole group, and delay no stop.
pub fn is_suspendable(group: &str) -> bool {
    let has_external = external_cgroups(group)
        .metadata()
        .is_ok_and(|list| list.len() > 0);
    suspendable_marker(group).exists() && !has_external
}

/// Returns the directory for the closed files that this node could not replicate before it lost the lease.
#[must_use]
pub fn unreplicated_directory(group: &str) -> PathBuf {
    format!("{}/{group}.unreplicated", hotspare_os::paths::GATE_STATE).into()
}
