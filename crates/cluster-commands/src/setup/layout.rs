//! Chooses the candidates and links of a new cluster.

use super::{FactsByNode, SetupOptions, addresses, database, has_same_nodes};
use hotspare_checks::host::SYSTEMD_MIN;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use hotspare_remote::login;
use hotspare_rollout::ensure_no_problems;
use hotspare_rollout::network::{source_address, ssh_address};
use ipnetwork::IpNetwork;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The clock skew, in seconds, above which the nodes' logs are hard to correlate. Failover is not affected.
const CLOCK_SKEW_MAX: u64 = 5;

/// The cluster layout derived from the options and the nodes' facts.
pub struct Layout {
    pub candidates: Vec<String>,
    /// For each shared network, the address of every node.
    pub links: Vec<BTreeMap<String, IpAddr>>,
    pub database: Option<database::DatabasePlan>,
}

/// Chooses the candidates and links, or reports every problem found.
pub fn plan(options: &SetupOptions, all: &FactsByNode) -> Result<Layout> {
    let args = &options.args;
    let mut problems = Vec::new();
    let required = options.required_units();
    let mut candidates = args.nodes.clone();
    candidates.retain(|name| options.is_candidate(name, &all[name]));
    // Prefer a node that already runs the service.
    candidates.sort_by_key(|name| {
        !args
            .units
            .iter()
            .any(|unit| all[name].active.contains(unit))
    });
    candidates.sort_by_key(|name| Some(name) != args.copy_from.as_ref());
    candidates.sort_by_key(|name| {
        options
            .adoption
            .as_ref()
            .is_some_and(|it| it.source != *name)
    });
    if candidates.len() < 2 {
        let mut lacking = required.clone();
        lacking.retain(|unit| {
            all.values()
                .filter(|it| it.installed.contains(unit))
                .count()
                < 2
        });
        let there = if candidates.is_empty() {
            "no node".into()
        } else {
            format!("{} only", candidates[0])
        };
        problems.push(format!(
            "{} is installed on {there}; install it on at least two nodes, or copy your own unit files with --copy-from",
            if lacking.is_empty() { &required } else { &lacking }.join(" and ")
        ));
    }
    if let Some(name) = args
        .witnesses
        .iter()
        .find(|name| !args.nodes.contains(name))
    {
        problems.push(format!(
            "the witness {name} must also be in the list of nodes"
        ));
    }

    let clocks: Vec<u64> = all.values().map(|facts| facts.clock).collect();
    if clocks
        .iter()
        .max()
        .zip(clocks.iter().min())
        .is_some_and(|(most, least)| most - least > CLOCK_SKEW_MAX + args.nodes.len() as u64)
    {
        say_error!(
            "hotspare: warning: the nodes' clocks differ. Failover is not affected, but log timestamps will not \
             line up. Enable NTP with `timedatectl set-ntp true`."
        );
    }

    for (name, facts) in all {
        if facts.version != env!("CARGO_PKG_VERSION") {
            problems.push(format!(
                "{name} has hotspare {}, but this host has {}",
                facts.version,
                env!("CARGO_PKG_VERSION")
            ));
        }
        if facts.systemd < SYSTEMD_MIN && !facts.standalone {
            problems.push(format!(
                "{name} has systemd {}, but {SYSTEMD_MIN} or later is required",
                facts.systemd
            ));
        }
        if let Some(port) = facts.busy.first() {
            problems.push(format!(
                "{name}: UDP port {port} is in use (see `ss -lunp`)"
            ));
        }
        if facts.runs
            && facts
                .text
                .as_ref()
                .is_some_and(|text| !has_same_nodes(text, &args.nodes))
        {
            problems.push(format!(
                "{name} belongs to a cluster with other nodes; to let it vote in this one too, add --witness {name}. \
                 To change its cluster, use `hotspare push` there."
            ));
        }
        if let Some(ip) = facts
            .taken
            .first()
            .filter(|_| !args.adopt && !all.values().any(|facts| facts.runs))
        {
            problems.push(format!(
                "{ip} is already in use (seen from {name}); release it, choose another address, or add --adopt"
            ));
        }
        if candidates.contains(name) {
            problems.extend(addresses::problems(options, name, facts));
        }
    }

    let mut links = shared_networks(&args.nodes, all);
    if links.is_empty() {
        links.extend(routed_network(&args.nodes, &candidates, all));
    }
    if links.is_empty() {
        problems.push(
            "cannot find an address of every node; write the configuration manually \
             (see --by-hand)"
                .into(),
        );
    }

    problems.dedup();
    ensure_no_problems(&problems)?;
    Ok(Layout {
        candidates,
        links,
        database: None,
    })
}

/// Finds the networks in which every node has its own address, at most one per interface.
fn shared_networks(nodes: &[String], all: &FactsByNode) -> Vec<BTreeMap<String, IpAddr>> {
    let mut found = Vec::new();
    let mut interfaces = Vec::new();
    for (interface, net) in all[&nodes[0]].networks() {
        let mut members = BTreeMap::from([(nodes[0].clone(), net.ip())]);
        for name in &nodes[1..] {
            let own = |(_, other): &(&str, IpNetwork)| {
                other.network() == net.network()
                    && other.prefix() == net.prefix()
                    && !members.values().any(|ip| *ip == other.ip())
            };
            let Some((_, other)) = all[name].networks().into_iter().find(own) else {
                break;
            };
            members.insert(name.clone(), other.ip());
        }
        if members.len() == nodes.len() && !interfaces.contains(&interface) {
            interfaces.push(interface);
            found.push(members);
        }
    }
    found
}

/// Chooses one address for each node when they share no subnet: in the candidates' subnet, or the one that ssh used.
fn routed_network(
    nodes: &[String],
    candidates: &[String],
    all: &FactsByNode,
) -> Option<BTreeMap<String, IpAddr>> {
    let peer = nodes.iter().find_map(|name| ssh_address(name));
    let mut shared = if candidates.len() > 1 {
        shared_networks(candidates, all)
    } else {
        Vec::new()
    };
    shared.truncate(1);
    let address = |name: &String| {
        let routed = || {
            if login::is_local(name) {
                source_address(peer?)
            } else {
                ssh_address(name)
            }
        };
        Some((
            name.clone(),
            shared
                .first()
                .and_then(|network| network.get(name).copied())
                .or_else(routed)?,
        ))
    };
    nodes.iter().map(address).collect()
}
