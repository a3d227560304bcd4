//! Checks a backing from inside the sandbox of the replication daemon.

use hotspare_os::prelude::*;
use hotspare_os::systemctl;
use std::path::Path;

/// The beginnings of the settings that decide which files and devices a service can open.
const ACCESS_SETTINGS: [&str; 10] = [
    "Bind",
    "CapabilityBoundingSet",
    "Device",
    "InaccessiblePaths",
    "Private",
    "Protect",
    "ReadOnlyPaths",
    "ReadWritePaths",
    "TemporaryFileSystem",
    "User",
];

/// Fails if the daemon of `volume`, with its unit file and drop-ins, could not write to `path` once it exists.
pub fn ensure_writable(volume: &str, path: &Path) -> Result {
    let unit = format!("hotspare-replicate@{volume}.service");
    let text = systemctl::read("cat", &[&unit])?
        .replace("\\\n", " ")
        .replace("%i", volume);
    let settings = text
        .lines()
        .map(str::trim)
        .filter(|line| ACCESS_SETTINGS.iter().any(|it| line.starts_with(it)));
    let settings = settings
        .filter_map(|line| line.split_once('='))
        .filter(|(key, _)| key.trim() != "BindsTo");
    let properties =
        settings.map(|(key, value)| format!("--property={}={}", key.trim(), value.trim()));

    let existing = path.ancestors().find(|path| path.exists()).unwrap_or(path);
    let target = format!("--setenv=TARGET={}", existing.display());
    let open = if existing.is_dir() {
        ""
    } else {
        r#" && exec 3<> "$$TARGET""#
    };
    let script = format!(r#"test -w "$$TARGET"{open}"#);

    cmd!("systemd-run", "--quiet", "--wait", "--collect", target)
        .args(properties)
        .args(["/bin/sh", "-c", &script])
        .run()
        .map(drop)
        .map_err(|failure| {
            failure!(
                No,
                "{unit} cannot write to {} from its sandbox ({}); use a writable disk, or a \
                 file below /var/lib or /srv",
                path.display(),
                failure.message.trim_end_matches([':', ' '])
            )
        })
}
