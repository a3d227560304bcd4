//! Injects drill faults. Each runs as a transient unit, which reverts the fault when it times out or exits, regardless
//! of the command, the SSH connection and the daemons.

use hotspare_checks::host;
use hotspare_config::{Config, Node};
use hotspare_daemon::reset;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_os::process::output;
use std::process::Command;
use std::time::Duration;

pub const UNIT: &str = "hotspare-drill-fault";
/// Delay before the fault, so that the reply can reach the caller.
const START_DELAY: Duration = Duration::from_millis(500);
/// The nftables table that drops all packets.
const TABLE: &str = "hotspare_drill";

/// Starts `hotspare node ARGUMENTS` as a transient unit that reverts the fault after `seconds` at the latest.
pub fn start(arguments: &[&str], seconds: u64) -> Result {
    let own = process::current_exe()?.display().to_string();
    let mut command = cmd!(
        "systemd-run",
        "--quiet",
        "--collect",
        format!("--unit={UNIT}"),
        "--description=hotspare drill fault"
    );
    command.arg(format!("--property=RuntimeMaxSec={}", seconds + 5));
    // On NixOS, systemd's own PATH has neither nft nor tc.
    command.arg("--setenv=PATH");
    let heal = [&own, "node", "heal"]
        .into_iter()
        .chain(arguments.iter().copied())
        .map(hotspare_units::text::word);
    command.arg(format!(
        "--property=ExecStopPost={}",
        heal.collect::<Vec<_>>().join(" ")
    ));

    let done = command
        .args(["--", &own, "node"])
        .args(arguments)
        .capture()?;
    if !done.status.success() {
        ensure!(
            !hotspare_bus::unit::is_active(UNIT),
            No,
            "another drill is running on this node ({UNIT}.service)"
        );
        fail!(OsErr, "{}", process::text(&done.stderr).trim());
    }
    Ok(())
}

/// Implements `hotspare node ARGUMENTS`, which injects or reverts a fault.
pub fn run(arguments: &[String]) -> Result<Exit> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let wrong = || failure!(Usage, "unknown fault \"{}\"", arguments.join(" "));
    ensure!(hotspare_os::is_root(), NoPerm, "this command requires root");

    match arguments.as_slice() {
        ["heal", "power", ..] => {}
        ["heal", "link", _, tool, interfaces @ ..] => unblock(tool, interfaces),
        ["power"] => {
            std::thread::sleep(START_DELAY);
            reset::reboot();
        }
        ["link", seconds, tool, interfaces @ ..] => {
            let time = Duration::from_secs(seconds.parse().map_err(|_| wrong())?);
            std::thread::sleep(START_DELAY);
            block(tool, interfaces, false).with_exit(Exit::OsErr)?;
            std::thread::sleep(time);
        }
        _ => return Err(wrong()),
    }
    Ok(Exit::Done)
}

/// Returns the tool that can drop packets, followed by the interfaces of this node's cluster links.
pub fn link_fault_arguments(config: &Config, me: &Node) -> Result<Vec<String>> {
    let mut interfaces: Vec<String> = me.links.iter().filter_map(host::interface_of).collect();
    interfaces.sort();
    interfaces.dedup();
    if interfaces.is_empty() {
        fail!(
            No,
            "no link address of {} is configured on this machine",
            me.name,
            help = "Run: hotspare doctor"
        );
    }

    let names: Vec<&str> = interfaces.iter().map(String::as_str).collect();
    let tool = if block("nft", &names, true).is_ok() {
        "nft"
    } else if block("tc", &names, true).is_ok() {
        "tc"
    } else {
        fail!(
            No,
            "{}: cannot drop packets with nft or tc",
            config.cluster,
            help = "Install the nftables package."
        );
    };
    Ok([vec![tool.to_owned()], interfaces].concat())
}

/// Drops all traffic in both directions, including ARP. A dry run only checks that this is possible.
fn block(tool: &str, interfaces: &[&str], dry_run: bool) -> Result {
    if tool == "nft" {
        return Command::new("nft")
            .args(dry_run.then_some("--check"))
            .args(["-f", "-"])
            .feed(&rules(interfaces))
            .map(drop);
    }

    for interface in interfaces {
        let qdiscs = output("tc", &["qdisc", "show", "dev", interface])
            .context(Exit::No, "tc does not work")?;
        // Reverting the fault would remove existing filters.
        if qdiscs.contains("clsact") || qdiscs.contains("ingress") {
            fail!(No, "{interface} already has tc filters");
        }
    }

    for interface in interfaces.iter().filter(|_| !dry_run) {
        process::run("tc", &["qdisc", "add", "dev", interface, "clsact"])?;
        for direction in ["ingress", "egress"] {
            process::run(
                "tc",
                &[
                    "filter", "add", "dev", interface, direction, "matchall", "action", "drop",
                ],
            )?;
        }
    }
    Ok(())
}

fn rules(interfaces: &[&str]) -> String {
    let chain = |(n, interface): (usize, &&str)| {
        ["ingress", "egress"]
            .map(|direction| {
                format!(
                    "chain {direction}{n} {{ type filter hook {direction} device \
                     \"{interface}\" priority -500; policy drop; }}\n"
                )
            })
            .concat()
    };
    format!(
        "table netdev {TABLE} {{\n{}}}\n",
        interfaces.iter().enumerate().map(chain).collect::<String>()
    )
}

/// Removes the packet filters. Errors are ignored, because they may never have been installed.
fn unblock(tool: &str, interfaces: &[&str]) {
    if tool == "nft" {
        let _ = process::run("nft", &["delete", "table", "netdev", TABLE]);
        return;
    }
    for interface in interfaces {
        let _ = process::run("tc", &["qdisc", "del", "dev", interface, "clsact"]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_every_interface_in_both_directions() {
        let text = rules(&["eth0", "bond1.7"]);
        assert_eq!(text.matches("policy drop").count(), 4);
        assert!(
            text.contains("hook egress device \"bond1.7\"") && text.contains("chain ingress0 "),
            "{text}"
        );
    }

    #[test]
    fn rejects_unknown_faults() {
        for arguments in [&["poweroff"][..], &["link", "soon", "nft"], &[]] {
            let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
            let exit = run(&arguments).unwrap_err().exit;
            assert!(matches!(exit, Exit::Usage | Exit::NoPerm), "{exit:?}"); // Depends on the user.
        }
    }
}
