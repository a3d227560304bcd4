//! The location of the installed manual.

use std::path::Path;

/// Documentation directories of distribution packages, local installations and NixOS.
const DIRECTORIES: [&str; 3] = [
    "/usr/share/doc/hotspare",
    "/usr/local/share/doc/hotspare",
    "/run/current-system/sw/share/doc/hotspare",
];

/// Returns the path of a manual page on this host, or a description of it if it is not installed.
pub fn page(name: &str) -> String {
    let installed = DIRECTORIES
        .iter()
        .map(|dir| format!("{dir}/{name}"))
        .find(|path| Path::new(path).exists());
    installed.unwrap_or_else(|| format!("{name} in hotspare's documentation"))
}
