//! Applies configuration changes to running groups.
//!
//! The generator holds back a group's additions while they are not safe. On each candidate, `monitor` exchanges reports
//! with the others and asks `decision` what is due. The primary then advances its running group in a `step`.

mod decision;
mod directories;
pub mod export;
mod gate;
mod monitor;
mod packages;
mod report;
pub mod step;
mod systemctl;
#[cfg(test)]
mod tests;
mod transition;
mod trial;
mod volumes;

use hotspare_config::{Config, PATH};
use hotspare_daemon::active_config;
use hotspare_ipc::NodeStatus;
use hotspare_node::{active, control, node};
use hotspare_os::files;
use hotspare_os::prelude::*;
use monitor::Monitor;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// The configuration that the lease client runs with.
#[derive(PartialEq)]
struct Active {
    config: Config,
    text: String,
    me: String,
}

impl Active {
    /// Returns `None` while the file has an edit that is not applied, because a daemon-reload would load that.
    fn load(status: &NodeStatus) -> Option<Active> {
        let text = active_config::text(Path::new(PATH), Some(&status.config)).ok()?;
        let text = hotspare_config::decode(&text);
        let config = Config::parse(PATH, &text).ok()?;
        let is_applied = format!("{:016x}", config.digest) == status.config
            && node::config()?.settings == config.settings;
        is_applied.then(|| Active {
            config,
            text,
            me: status.node.clone(),
        })
    }
}

/// Runs hotspare-converge.service, until the node has no configuration.
pub fn serve() -> Result<Exit> {
    let mut monitors = BTreeMap::<String, Monitor>::new();
    let mut source = None;
    let mut active = None;
    let mut is_exported = false;
    loop {
        let status = control::status(control::call);
        let current = status
            .as_ref()
            .map(|it| (active::file_text(), it.config.clone()));
        let was_exported = std::mem::replace(&mut is_exported, node::is_exported());
        if is_exported {
            monitors.clear();
        } else if was_exported {
            systemctl::daemon_reload()?; // it blocks the units and protects the mount points again
        } else if let Some(status) = &status {
            if source != current || active.is_none() {
                source = current;
                active = Active::load(status);
            }
            monitors.retain(|name, _| status.groups.iter().any(|it| it.name == *name));
            for group in &status.groups {
                let monitor = monitors.entry(group.name.clone()).or_default();
                monitor.poll(active.as_ref(), &status.node, group);
            }
        } else if node::config().is_none() {
            return Ok(Exit::Done);
        }
        std::thread::sleep(INTERVAL);
    }
}

/// Returns whether NixOS is activating a generation. Jobs of ours could cancel its own, which would fail the switch.
fn is_switching() -> bool {
    files::list("/proc").any(|process| {
        let command = files::read_or_empty(process.join("cmdline"));
        let mut words = command.split('\0').take(2);
        words.any(|word| word.ends_with("/bin/switch-to-configuration"))
    })
}

/// Makes the lease client re-execute itself, so that it learns which parts are in effect.
fn reload_lease_client() -> Result {
    systemctl::run(
        "kill --signal=HUP --kill-whom=main",
        "hotspare-leased.service",
    )
}
