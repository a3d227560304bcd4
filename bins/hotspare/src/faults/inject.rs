//! Injects drill faults. Each runs as a transient unit, which reverts the fault when it times out or exits, regardless
//! of the command, the SSH connection and the daemons.

use crate::checks::host;
use crate::local::process::output;
use hotspare_config::{Config, Node};
use hotspare_daemon::{Exit, Failure, reset};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

pub const UNIT: &str = "hotspare-drill-fault";
/// Delay before the fault, so that the reply can reach the caller.
const AHEAD: Duration = Duration::from_millis(500);
/// The nftables table that drops all packets.
const TABLE: &str = "hotspare_drill";

/// Starts `hotspare node ARGUMENTS` as a transient unit that reverts the fault after `seconds` at the latest.
pub fn begin(words: &[&str], seconds: u64) -> Result<(), Failure> {
    let own = std::env::current_exe().map_err(Exit::OsErr.why("cannot find this program"))?;
    let own = own.display().to_string();
    let mut command = Command::new("systemd-run");
    command.args(["--quiet", "--collect", &format!("--unit={UNIT}"), "--description=hotspare drill fault"]);
    command.arg(format!("--property=RuntimeMaxSec={}", seconds + 5));
    let heal = [&own, "node", "heal"].into_iter().chain(words.iter().copied()).map(hotspare_generator::text::word);
    command.arg(format!("--property=ExecStopPost={}", heal.collect::<Vec<_>>().join(" ")));
    let done = command.args(["--", &own, "node"]).args(words).output();
    let done = done.map_err(Exit::Unavailable.why("cannot run systemd-run"))?;
    let said = String::from_utf8_lossy(&done.stderr);
    if !done.status.success() && output("systemctl", &["is-active", UNIT]).is_some() {
        return Err(Failure::new(Exit::No, format!("another drill is running on this node ({UNIT}.service)")));
    }
    if done.status.success() { Ok(()) } else { Err(Failure::new(Exit::OsErr, said.trim())) }
}

/// Implements `hotspare node ARGUMENTS`, which injects or reverts a fault.
pub fn play(words: &[String]) -> Result<Exit, Failure> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let wrong = || Failure::new(Exit::Usage, format!("unknown fault \"{}\"", words.join(" ")));
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "this command requires root"));
    }
    match words.as_slice() {
        ["heal", "power", ..] => {}
        ["heal", "link", _, tool, cards @ ..] => mend(tool, cards),
        ["power"] => {
            std::thread::sleep(AHEAD);
            reset::reboot();
        }
        ["link", seconds, tool, cards @ ..] => {
            let time = Duration::from_secs(seconds.parse().map_err(|_| wrong())?);
            std::thread::sleep(AHEAD);
            cut(tool, cards, false).map_err(|why| Failure::new(Exit::OsErr, why))?;
            std::thread::sleep(time);
        }
        _ => return Err(wrong()),
    }
    Ok(Exit::Done)
}

/// Returns the tool that can drop packets, followed by the interfaces of this node's cluster links.
pub fn cutter(config: &Config, me: &Node) -> Result<Vec<String>, Failure> {
    let here = host::interfaces();
    let mut cards: Vec<String> =
        me.links.iter().filter_map(|link| Some(here.iter().find(|(_, ip)| ip == link)?.0.clone())).collect();
    cards.sort();
    cards.dedup();
    if cards.is_empty() {
        return Err(Failure::new(
            Exit::No,
            format!("no link address of {} is configured on this machine\nRun: hotspare doctor", me.name),
        ));
    }
    let names: Vec<&str> = cards.iter().map(String::as_str).collect();
    let tool = if cut("nft", &names, true).is_ok() {
        "nft"
    } else if cut("tc", &names, true).is_ok() {
        "tc"
    } else {
        let why = format!("{}: cannot drop packets with nft or tc\nInstall the nftables package.", config.cluster);
        return Err(Failure::new(Exit::No, why));
    };
    Ok([vec![tool.to_owned()], cards].concat())
}

/// Drops all traffic in both directions, including ARP. A dry run only checks that this is possible.
fn cut(tool: &str, cards: &[&str], dry_run: bool) -> Result<(), String> {
    if tool == "nft" {
        return feed("nft", if dry_run { &["--check", "-f", "-"] } else { &["-f", "-"] }, &rules(cards));
    }
    for card in cards {
        let there = output("tc", &["qdisc", "show", "dev", card]).ok_or("tc does not work")?;
        // Reverting the fault would remove existing filters.
        if there.contains("clsact") || there.contains("ingress") {
            return Err(format!("{card} already has tc filters"));
        }
    }
    for card in cards.iter().filter(|_| !dry_run) {
        feed("tc", &["qdisc", "add", "dev", card, "clsact"], "")?;
        for way in ["ingress", "egress"] {
            feed("tc", &["filter", "add", "dev", card, way, "matchall", "action", "drop"], "")?;
        }
    }
    Ok(())
}

fn rules(cards: &[&str]) -> String {
    let chain = |(n, card): (usize, &&str)| {
        ["ingress", "egress"]
            .map(|way| {
                format!("chain {way}{n} {{ type filter hook {way} device \"{card}\" priority -500; policy drop; }}\n")
            })
            .concat()
    };
    format!("table netdev {TABLE} {{\n{}}}\n", cards.iter().enumerate().map(chain).collect::<String>())
}

/// Removes the packet filters. Errors are ignored, because they may never have been installed.
fn mend(tool: &str, cards: &[&str]) {
    if tool == "nft" {
        let _ = feed("nft", &["delete", "table", "netdev", TABLE], "");
        return;
    }
    for card in cards {
        let _ = feed("tc", &["qdisc", "del", "dev", card, "clsact"], "");
    }
}

fn feed(program: &str, words: &[&str], text: &str) -> Result<(), String> {
    let started =
        Command::new(program).args(words).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut child = started.map_err(|error| format!("cannot run {program}: {error}"))?;
    let _ = child.stdin.take().map(|mut stdin| stdin.write_all(text.as_bytes()));
    let done = child.wait_with_output().map_err(|error| error.to_string())?;
    if done.status.success() {
        Ok(())
    } else {
        Err(format!("{program}: {}", String::from_utf8_lossy(&done.stderr).trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_every_interface_in_both_directions() {
        let text = rules(&["eth0", "bond1.7"]);
        assert_eq!(text.matches("policy drop").count(), 4);
        assert!(text.contains("hook egress device \"bond1.7\"") && text.contains("chain ingress0 "), "{text}");
    }

    #[test]
    fn rejects_unknown_faults() {
        for words in [&["poweroff"][..], &["link", "soon", "nft"], &[]] {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            let exit = play(&words).unwrap_err().exit;
            assert!(matches!(exit, Exit::Usage | Exit::NoPerm), "{exit:?}"); // Depends on the user.
        }
    }
}
