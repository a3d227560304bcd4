//! Locates and reads a voter's register files.

use hotspare_core::id::fnv1a;
use hotspare_wire::register::{self, StoredRegister};
use std::path::{Path, PathBuf};

/// Returns the path of the register of `group`.
pub fn path(directory: &Path, group: &str) -> PathBuf {
    directory.join(format!("{group}.register"))
}

/// Returns the string that identifies the registers of `node` in `cluster`.
pub fn owner(node: &str, cluster: &str) -> String {
    format!("{node}\0{cluster}")
}

pub fn owner_digest(owner: &str, group: &str) -> u64 {
    fnv1a(format!("{owner}\0{group}").as_bytes())
}

/// Reads the register of `group` without creating it. Returns `None` if there is none that a voter could use.
pub fn read(directory: &Path, group: &str, owner: &str) -> Option<StoredRegister> {
    let bytes = std::fs::read(path(directory, group)).ok()?;
    register::read(&bytes, owner_digest(owner, group))
        .ok()
        .map(|(_, stored)| stored)
}
