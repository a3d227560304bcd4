//! Executes drill requests on a node. The primary injects the fault, and another node runs the test client.

use super::{client, inject};
use hotspare_bus::{Unit, jobs};
use hotspare_config::{Config, Group};
use hotspare_daemon::cgroup;
use hotspare_daemon::say;
use hotspare_local_node::node;
use hotspare_os::files;
use hotspare_os::prelude::*;
use hotspare_os::process::output;
use hotspare_remote_protocol::{DrillAction, NodeReply};
use hotspare_rollout::switchover;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Time limit for the test client, in case the drill never stops it.
const CLIENT_TIME_LIMIT: Duration = Duration::from_secs(30 * 60);

/// Information about the primary that is needed to plan a drill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryInfo {
    /// How long the group's own units took to start.
    pub start_ms: u64,
    /// The TCP port that the group's services listen on.
    pub port: Option<u16>,
    /// Whether a disk needs a passphrase at boot.
    pub locked: bool,
    /// The reason why a link fault cannot be injected, if any.
    #[serde(rename = "uncut")]
    pub link_fault_error: Option<String>,
}

pub fn execute(act: DrillAction) -> Result<NodeReply> {
    let unknown = || {
        failure!(
            Config,
            "this node or group is not in the active configuration"
        )
    };
    let (config, me) = node::config_and_name().ok_or_else(unknown)?;

    match act {
        DrillAction::Inspect { group } => {
            let group = config.group(&group).ok_or_else(unknown)?;
            return Ok(NodeReply::json(&inspect(&config, &me, group)));
        }
        DrillAction::Probe { client } => client::check_once(&client::parse(&client)?)
            .map_err(|why| Failure::new(Exit::No, why))?,
        DrillAction::Sample { client } => {
            let client = client::parse(&client)?;
            say!("{}", client::READY_TOKEN);
            return Ok(NodeReply::json(&client::sample(&client, stop_requested())));
        }
        DrillAction::Switchover { group } => {
            switchover::switchover(group, None)?;
        }
        DrillAction::Power => inject::start(&["power"], 60)?,
        DrillAction::Link { seconds } => {
            let links =
                inject::link_fault_arguments(&config, config.node(&me).ok_or_else(unknown)?)?;
            let time = seconds.to_string();
            let mut arguments = vec!["link", &time];
            arguments.extend(links.iter().map(String::as_str));
            inject::start(&arguments, seconds)?;
        }
        DrillAction::Disk { group, seconds } => {
            for volume in &config.group(&group).ok_or_else(unknown)?.volumes {
                let name = &volume.name;
                ensure!(
                    output("hotspare-replicate", &["stall", name, &seconds.to_string()]).is_some(),
                    No,
                    "cannot stall the disk of {name}",
                    help = "Check: systemctl status hotspare-replicate@{name}"
                );
            }
        }
        DrillAction::Daemon => ensure!(
            jobs::kill("hotspare-leased.service", nix::libc::SIGKILL).is_ok(),
            No,
            "cannot kill hotspare-leased.service",
            help = "Check: systemctl status hotspare-leased"
        ),
    }
    Ok(NodeReply::Done)
}

/// Returns a predicate that becomes true when standard input closes or the time limit expires.
fn stop_requested() -> impl Fn() -> bool {
    let gone = Arc::new(AtomicBool::new(false));
    let began = Instant::now();
    let seen = gone.clone();
    std::thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        seen.store(true, Ordering::Relaxed);
    });
    move || gone.load(Ordering::Relaxed) || began.elapsed() > CLIENT_TIME_LIMIT
}

fn inspect(config: &Config, me: &str, group: &Group) -> PrimaryInfo {
    let units: Vec<String> = group
        .storage_units()
        .into_iter()
        .chain(group.units.iter().cloned())
        .collect();
    let crypttab = files::read_or_empty("/etc/crypttab");
    PrimaryInfo {
        start_ms: units.iter().filter_map(|unit| start_ms(unit)).sum(),
        port: port(&group.units),
        locked: needs_passphrase(&crypttab),
        link_fault_error: config
            .node(me)
            .and_then(|me| inject::link_fault_arguments(config, me).err())
            .map(String::from),
    }
}

/// Returns the duration of the unit's last start.
fn start_ms(unit: &str) -> Option<u64> {
    let last = Unit::read(unit).ok()?.last_invocation();
    Some(last.entered.saturating_sub(last.began) / 1000)
}

/// Returns whether a crypttab(5) entry prompts for a passphrase at boot.
fn needs_passphrase(crypttab: &str) -> bool {
    let lines = crypttab
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .any(|arguments| {
            let options = arguments.get(3).copied().unwrap_or_default();
            let by_itself = ["tpm2-device=", "fido2-device=", "pkcs11-uri=", "noauto"]
                .iter()
                .any(|word| options.contains(word));
            matches!(arguments.get(2), None | Some(&("none" | "-"))) && !by_itself
        })
}

/// Returns the lowest non-loopback TCP port that a process of `units` listens on.
fn port(units: &[String]) -> Option<u16> {
    let units = Unit::read_all(units).ok()?;
    let directories = units
        .iter()
        .filter_map(|unit| cgroup::unit_directory(unit.get("ControlGroup")));
    let processes: BTreeSet<String> = directories
        .flat_map(|directory| cgroup::processes(&directory))
        .map(|pid| pid.to_string())
        .collect();
    lowest_public_port(&output("ss", &["-Htlnp"])?, &processes)
}

fn lowest_public_port(printed: &str, processes: &BTreeSet<String>) -> Option<u16> {
    let port = |line: &str| {
        let (address, port) = line.split_whitespace().nth(3)?.rsplit_once(':')?;
        let own = line
            .split("pid=")
            .skip(1)
            .filter_map(|rest| rest.split(',').next())
            .any(|pid| processes.contains(pid));
        let for_others = !address.starts_with("127.") && !address.starts_with("[::1]");
        port.parse::<u16>().ok().filter(|_| own && for_others)
    };
    printed.lines().filter_map(port).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picks_the_lowest_public_port_of_the_service() {
        let printed = "\
LISTEN 0 511 0.0.0.0:443 0.0.0.0:* users:((\"nginx\",pid=12,fd=6),(\"nginx\",pid=11,fd=6))
LISTEN 0 511 [::]:80 [::]:* users:((\"nginx\",pid=12,fd=7))
LISTEN 0 128 0.0.0.0:22 0.0.0.0:* users:((\"sshd\",pid=7,fd=3))
LISTEN 0 511 127.0.0.1:25 0.0.0.0:* users:((\"nginx\",pid=12,fd=9))
";
        assert_eq!(
            lowest_public_port(printed, &["12".to_owned()].into()),
            Some(80)
        );
        assert_eq!(lowest_public_port(printed, &["1".to_owned()].into()), None);
    }

    #[test]
    fn detects_disks_that_need_a_passphrase() {
        assert!(
            needs_passphrase("# name device key\nroot UUID=ab none luks,discard\n")
                && needs_passphrase("data /dev/sdb\n")
        );
        assert!(
            !needs_passphrase(
                "root UUID=ab none tpm2-device=auto\ndata /dev/sdb /etc/keys/data luks\n"
            ) && !needs_passphrase("")
        );
    }
}
