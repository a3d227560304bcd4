//! Could this machine start the role? Everything that a start needs is looked at, and nothing is started: each night by hotspare-doctor.timer, and
//! whenever root runs `hotspare doctor`. What stands in the way is bad for `hotspare health` until it is found to be mended.

mod own;
mod unit;

use super::Report;
use crate::local::process::output;
use hotspare_address::Link;
use hotspare_config::{Config, Group, Mount, Node};
use hotspare_daemon::whole;
use hotspare_local::GATES;
use hotspare_local::health::{Finding, Grade, read};
use std::path::{Path, PathBuf};

fn file(group: &Group, what: &str) -> PathBuf {
    Path::new(GATES).join(format!("{}.{what}", group.name))
}

/// Where the role is, its start has been proven.
fn is_here(group: &Group) -> bool {
    file(group, "open").exists()
}

/// What was in the way at the last look.
pub fn known(group: &Group) -> Vec<Finding> {
    if is_here(group) { Vec::new() } else { read(&file(group, "unfit")).unwrap_or_default() }
}

/// Looks, says, and keeps what it finds for `hotspare health`, if it may: root alone sees everything.
pub fn prove(config: &Config, me: &Node, report: &mut Report) {
    let root = nix::unistd::geteuid().is_root();
    for group in config.groups_of(&me.name).filter(|group| !group.is_lock()) {
        let name = &group.name;
        if !root {
            report.warn("start", format!("whether {name} could start here is for root to see: sudo hotspare doctor"));
            continue;
        }
        let (seen, found) = if is_here(group) { Default::default() } else { in_the_way(group, &me.name) };
        for finding in seen.iter().chain(&found) {
            report.bad("start", format!("{}; {}", finding.sentence(), finding.next));
        }
        if seen.is_empty() && found.is_empty() {
            report.fine("start", format!("{name} {}", if is_here(group) { "runs here" } else { "could start here" }));
        }
        if let Err(error) = keep(&file(group, "unfit"), &found) {
            report.warn("start", format!("hotspare health will not know of it: {error}"));
        }
    }
}

fn keep(file: &Path, found: &[Finding]) -> std::io::Result<()> {
    if found.is_empty() {
        return if file.exists() { std::fs::remove_file(file) } else { Ok(()) };
    }
    whole::folder(Path::new(GATES))?;
    whole::write(file, &serde_json::to_vec(found)?, 0o644)
}

/// First what the lease client sees as well, and tells for as long as it lasts; then what nobody else looks for.
fn in_the_way(group: &Group, me: &str) -> (Vec<Finding>, Vec<Finding>) {
    let bad = |what: &str, (text, next): unit::Lack| {
        let text = format!("could not start here: {text}");
        Finding { grade: Grade::Bad, what: what.into(), text, next, group: Some(group.name.clone()) }
    };
    let volumes = group.volumes.iter().filter_map(|volume| volume.mount.as_ref());
    let mounts: Vec<&Mount> = volumes.chain(group.shared.iter().filter_map(|disk| disk.mount.as_ref())).collect();
    // What is on a file system of the group is here with the role.
    let is_away = |path: &Path| mounts.iter().any(|mount| path.starts_with(&mount.place));
    let (mut seen, mut found) = (Vec::new(), Vec::new());
    for unit in &group.units {
        let shown = output("systemctl", &["show", "-p", unit::PROPERTIES, unit]).unwrap_or_default();
        let facts = unit::Facts::of(&shown, &output("systemctl", &["cat", unit]).unwrap_or_default());
        if let Some(lack) = facts.unloadable(unit) {
            seen.push(bad(unit, lack));
        } else {
            let lack = facts.lacks(unit, &is_away).or_else(|| own::test(&facts));
            found.extend(lack.map(|lack| bad(unit, lack)));
        }
    }
    for address in &group.addresses {
        let interface = address.interface_on(me);
        let text = match Link::of(interface) {
            Ok(link) if link.carrier => continue,
            Ok(_) => format!("{interface} is down or has no carrier"),
            Err(_) => format!("there is no interface {interface}"),
        };
        seen.push(bad(&address.net.to_string(), (text, format!("ip link; ip link set {interface} up"))));
    }
    let kernel = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    for mount in mounts.iter().filter(|mount| !kernel.split_whitespace().any(|kind| kind == mount.kind)) {
        if output("modinfo", &[&mount.kind]).is_none() {
            let next = format!("modprobe {}; another kernel may have it", mount.kind);
            found.push(bad(&mount.place, (format!("this kernel has no {}", mount.kind), next)));
        }
    }
    (seen, found)
}
