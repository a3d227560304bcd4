//! Assigns TCP ports to volumes.
//!
//! Volumes without `port=` take the lowest unclaimed ports after the cluster's UDP ports, in file order.

use crate::fields::report;
use crate::problem::Problem;
use crate::schema::RawGroup;
use crate::{Config, syntax};
use std::collections::{BTreeMap, BTreeSet};

/// The number of UDP ports that precede the volumes' default TCP ports.
const UDP_PORTS: usize = 3;

fn free_ports(cluster_port: u16, claimed: BTreeSet<u16>) -> impl Iterator<Item = u16> {
    (cluster_port..=u16::MAX)
        .skip(UDP_PORTS)
        .filter(move |port| !claimed.contains(port))
}

impl Config {
    /// Lists the TCP ports on which the candidates of `group` replicate.
    pub fn tcp_ports(&self, group: &crate::Group) -> Vec<u16> {
        let tunnel = group.has_adapter().then_some(self.port);
        let volumes = group.volumes.iter().map(|volume| volume.port);
        volumes.chain(tunnel).collect()
    }
}

/// Returns the port of each volume by name.
pub fn assign<'a>(
    groups: &'a [RawGroup],
    cluster_port: u16,
    problems: &mut Vec<Problem>,
) -> BTreeMap<&'a str, u16> {
    let volumes = || groups.iter().flat_map(|group| &group.volumes);
    let mut ports = BTreeMap::new();
    for volume in volumes() {
        let Some(given) = &volume.port else { continue };
        let Some(port) = given.check_range("port", 1..=u16::MAX, "use 1 to 65535", problems) else {
            continue;
        };
        if let Some((other, _)) = ports.iter().find(|(_, used)| **used == port) {
            let message = format!("port {port} is already used by volume \"{other}\"");
            report(
                problems,
                given.span,
                message,
                "give each volume its own port",
            );
        }
        ports.insert(volume.name.value.as_str(), port);
    }
    let mut free = free_ports(cluster_port, ports.values().copied().collect());
    for volume in volumes().filter(|volume| volume.port.is_none()) {
        match free.next() {
            Some(port) => _ = ports.insert(&volume.name.value, port),
            None => report(
                problems,
                volume.name.span,
                "no TCP port is left for this volume",
                "lower the cluster's `port`",
            ),
        }
    }
    ports
}

/// Adds `port=` to each volume in `text` that would otherwise lose the port that it has in `active`.
///
/// The text is returned unchanged if no port would move, if it is invalid, or if it changes the cluster's port.
#[must_use]
pub fn keep_volume_ports(active: &Config, text: &str) -> String {
    let mut text = text.to_owned();
    // Pinning one volume can displace another.
    while let Some((offset, port)) = first_displaced_volume(active, &text) {
        text.insert_str(offset, &format!(" port={port}"));
    }
    text
}

/// Returns the offset after the name of a volume whose implicit port has changed, and its previous port.
fn first_displaced_volume(active: &Config, text: &str) -> Option<(usize, u16)> {
    let config = Config::parse("", text)
        .ok()
        .filter(|config| config.port == active.port)?;
    let raw = crate::schema::read(
        &syntax::parse(text, &mut syntax::repair(text))?,
        &mut Vec::new(),
    );
    raw.groups
        .iter()
        .flat_map(|group| &group.volumes)
        .filter(|volume| volume.port.is_none())
        .find_map(|volume| {
            let name = &volume.name;
            let (before, after) = (
                active.volume(&name.value)?.1.port,
                config.volume(&name.value)?.1.port,
            );
            (before != after).then_some((name.span.offset() + name.span.len(), before))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(volumes: &[&str]) -> String {
        let lines = volumes
            .iter()
            .enumerate()
            .map(|(n, volume)| format!("volume {volume} {{ backing \"/dev/d{n}\"; }}\n"));
        include_str!("../../../kdl-examples/vip-only.kdl")
            .replace("candidates", &(lines.collect::<String>() + "candidates"))
    }

    fn ports(text: &str) -> Vec<u16> {
        Config::parse("", text)
            .unwrap()
            .volumes()
            .map(|(_, volume)| volume.port)
            .collect()
    }

    #[test]
    fn explicit_ports_do_not_displace_other_volumes() {
        assert_eq!(ports(&text(&["data", "log"])), [7403, 7404]);
        assert_eq!(
            ports(&text(&["cache port=7405", "data", "log"])),
            [7405, 7403, 7404]
        );
        assert_eq!(ports(&text(&["data port=7403", "log"])), [7403, 7404]);
    }

    #[test]
    fn ports_survive_adding_removing_and_reordering() {
        let active = Config::parse("", &text(&["data", "log"])).unwrap();
        let kept = |volumes| keep_volume_ports(&active, &text(volumes));
        assert_eq!(ports(&kept(&["cache", "data", "log"])), [7405, 7403, 7404]);
        assert_eq!(ports(&kept(&["log"])), [7404]);
        assert_eq!(ports(&kept(&["log", "data"])), [7404, 7403]);
        assert_eq!(
            kept(&["data", "log", "cache"]),
            text(&["data", "log", "cache"])
        );
    }

    #[test]
    fn invalid_and_duplicate_ports_are_rejected() {
        let error = |volumes| {
            Config::parse("", &text(volumes))
                .unwrap_err()
                .problems
                .remove(0)
                .message
        };
        assert_eq!(error(&["a port=65536"]), "`port` is out of range");
        assert_eq!(
            error(&["a port=7500", "b port=7500"]),
            "port 7500 is already used by volume \"a\""
        );
    }
}
