//! Names the files of a group that survive a reboot.

use hotspare_os::paths;
use std::path::PathBuf;

pub fn state_directory() -> PathBuf {
    std::env::var_os("STATE_DIRECTORY").map_or(paths::STATE.into(), PathBuf::from)
}

pub fn state_file(group: &str, extension: &str) -> PathBuf {
    state_directory().join(format!("{group}.{extension}"))
}
