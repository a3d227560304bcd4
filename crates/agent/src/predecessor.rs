//! Finds the cluster software that `setup --adopt` replaces, and stops keepalived.

use hotspare_bus::unit::is_active;
use hotspare_os::prelude::*;
use hotspare_os::{files, process, systemctl};
use hotspare_protocol::adoption::Predecessor;
use std::path::Path;

const KEEPALIVED: &str = "keepalived.service";
const DEFAULT_FILE: &str = "/etc/keepalived/keepalived.conf";
const MANAGERS: [&str; 3] = [
    "pacemaker.service",
    "heartbeat.service",
    "drbd-reactor.service",
];
const INCLUDE_DEPTH_MAX: u8 = 4;

pub fn inspect() -> Result<Predecessor> {
    let is_used = |unit: &str| is_active(unit) || systemctl::is_enabled(unit);
    let pid: u32 = hotspare_bus::Unit::read(KEEPALIVED)
        .unwrap_or_default()
        .value("MainPID");
    let command = files::read_or_empty(format!("/proc/{pid}/cmdline"));
    let mut arguments = command
        .split(['\0', '='])
        .skip_while(|it| !["-f", "--use-file"].contains(it));
    let file = Path::new(arguments.nth(1).unwrap_or(DEFAULT_FILE));
    let has_keepalived = is_active(KEEPALIVED) || (is_used(KEEPALIVED) && file.exists());
    Ok(Predecessor {
        keepalived: has_keepalived
            .then(|| read_with_includes(file, INCLUDE_DEPTH_MAX))
            .transpose()?,
        managers: MANAGERS
            .into_iter()
            .filter(|it| is_used(it))
            .map(String::from)
            .collect(),
        resources: hotspare_volume_steps::drbd::resources()?,
    })
}

/// Reads keepalived's configuration. An `include` that is not followed stays in the text.
fn read_with_includes(file: &Path, depth: u8) -> Result<String> {
    let mut text = String::new();
    for line in process::text(&std::fs::read(file).reading(file)?).lines() {
        let Some(pattern) = line
            .trim()
            .strip_prefix("include ")
            .filter(|it| depth > 0 && !it.contains(['{', '$']))
        else {
            text += &format!("{line}\n");
            continue;
        };
        let pattern = file.with_file_name(pattern.trim().trim_matches('"'));
        for path in cmd!("sh", "-c", "printf '%s\\n' $0", pattern)
            .run()?
            .lines()
            .map(Path::new)
        {
            if path.is_file() {
                text += &read_with_includes(path, depth - 1)?;
            }
        }
    }
    Ok(text)
}

pub fn retire_keepalived() -> Result {
    systemctl::run("disable --no-reload", KEEPALIVED)?;
    if is_active(KEEPALIVED) {
        // A child would otherwise notice the death of its parent, and remove the addresses.
        systemctl::run("kill --signal=STOP", KEEPALIVED)?;
        let _ = systemctl::run("kill --signal=KILL", KEEPALIVED);
    }
    systemctl::run("stop", KEEPALIVED)?;
    let _ = systemctl::run("reset-failed", KEEPALIVED);
    for family in ["ip", "ip6"] {
        let _ = process::run("nft", &["delete", "table", family, "keepalived"]); // Only `vrrp_strict` leaves one.
    }
    Ok(())
}

pub fn reinstate(keepalived: bool, addresses: &[(String, String)]) -> Result {
    if keepalived {
        return systemctl::run("enable --now", KEEPALIVED);
    }
    for (interface, net) in addresses {
        process::run("ip", &["address", "replace", net, "dev", interface])?;
    }
    Ok(())
}
