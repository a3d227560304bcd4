//! Injects drill faults. Each runs as a transient unit, which reverts the fault when it times out or exits, regardless
//! of the command, the SSH connection and the daemons.

use hotspare_checks::host;
use hotspare_config::{Config, Node};
use hotspare_daemon::{Exit, Failure, reset};
use hotspare_node::process::output;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

pub const UNIT: &str = "hotspare-drill-fault";
/// Delay before the fault, so that the reply can reach the caller.
const START_DELAY: Duration = Duration::from_millis(500);
/// The nftables table that drops all packets.
const TABLE: &str = "hotspare_drill";

/// Starts `hotspare node ARGUMENTS` as a transient unit that reverts the fault after `seconds` at the latest.
pub fn start(arguments: &[&str], seconds: u64) -> Result<(), Failure> {
    let own = std::env::current_exe().map_err(Exit::OsErr.context("cannot find this program"))?;
    let own = own.display().to_string();
    let mut command = Command::new("systemd-run");
    command.args([
        "--quiet",
        "--collect",
        &format!("--unit={UNIT}"),
        "--description=hotspare drill fault",
    ]);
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
    let done = command.args(["--", &own, "node"]).args(arguments).output();
    let done = done.map_err(Exit::Unavailable.context("cannot run systemd-run"))?;
    let printed = String::from_utf8_lossy(&done.stderr);
    if !done.status.success() && output("systemctl", &["is-active", UNIT]).is_some() {
        return Err(Failure::new(
            Exit::No,
            format!("another drill is running on this node ({UNIT}.service)"),
        ));
    }
    if done.status.success() {
        Ok(())
    } else {
        Err(Failure::new(Exit::OsErr, printed.trim()))
    }
}

/// Implements `hotspare node ARGUMENTS`, which injects or reverts a fault.
pub fn run(arguments: &[String]) -> Result<Exit, Failure> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let wrong = || {
        Failure::new(
            Exit::Usage,
            format!("unknown fault \"{}\"", arguments.join(" ")),
        )
    };
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "this command requires root"));
    }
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
            block(tool, interfaces, false).map_err(|why| Failure::new(Exit::OsErr, why))?;
            std::thread::sleep(time);
        }
        _ => return Err(wrong()),
    }
    Ok(Exit::Done)
}

/// Returns the tool that can drop packets, followed by the interfaces of this node's cluster links.
pub fn link_fault_arguments(config: &Config, me: &Node) -> Result<Vec<String>, Failure> {
    let mut interfaces: Vec<String> = me.links.iter().filter_map(host::interface_of).collect();
    interfaces.sort();
    interfaces.dedup();
    if interfaces.is_empty() {
        return Err(Failure::new(
            Exit::No,
            format!(
                "no link address of {} is configured on this machine\nRun: hotspare doctor",
                me.name
            ),
        ));
    }
    let names: Vec<&str> = interfaces.iter().map(String::as_str).collect();
    let tool = if block("nft", &names, true).is_ok() {
        "nft"
    } else if block("tc", &names, true).is_ok() {
        "tc"
    } else {
        let why = format!(
            "{}: cannot drop packets with nft or tc\nInstall the nftables package.",
            config.cluster
        );
        return Err(Failure::new(Exit::No, why));
    };
    Ok([vec![tool.to_owned()], interfaces].concat())
}

/// Drops all traffic in both directions, including ARP. A dry run only checks that this is possible.
fn block(tool: &str, interfaces: &[&str], dry_run: bool) -> Result<(), String> {
    if tool == "nft" {
        return run_with_input(
            "nft",
            if dry_run {
                &["--check", "-f", "-"]
            } else {
                &["-f", "-"]
            },
            &rules(interfaces),
        );
    }
    for interface in interfaces {
        let there = output("tc", &["qdisc", "show", "dev", interface]).ok_or("tc does not work")?;
        // Reverting the fault would remove existing filters.
        if there.contains("clsact") || there.contains("ingress") {
            return Err(format!("{interface} already has tc filters"));
        }
    }
    for interface in interfaces.iter().filter(|_| !dry_run) {
        run_with_input("tc", &["qdisc", "add", "dev", interface, "clsact"], "")?;
        for direction in ["ingress", "egress"] {
            run_with_input(
                "tc",
                &[
                    "filter", "add", "dev", interface, direction, "matchall", "action", "drop",
                ],
                "",
            )?;
        }
    }
    Ok(())
}

fn rules(interfaces: &[&str]) -> String {
    let chain = |(n, interface): (usize, &&str)| {
        ["ingress", "egress"]
            .map(|direction| {
                format!("chain {direction}{n} {{ type filter hook {direction} device \"{interface}\" priority -500; policy drop; }}\n")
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
        let _ = run_with_input("nft", &["delete", "table", "netdev", TABLE], "");
        return;
    }
    for interface in interfaces {
        let _ = run_with_input("tc", &["qdisc", "del", "dev", interface, "clsact"], "");
    }
}

fn run_with_input(program: &str, arguments: &[&str], text: &str) -> Result<(), String> {
    let started = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = started.map_err(|error| format!("cannot run {program}: {error}"))?;
    let _ = child
        .stdin
        .take()
        .map(|mut stdin| stdin.write_all(text.as_bytes()));
    let done = child
        .wait_with_output()
        .map_err(|error| error.to_string())?;
    if done.status.success() {
        Ok(())
    } else {
        Err(format!(
            "{program}: {}",
            String::from_utf8_lossy(&done.stderr).trim()
        ))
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
