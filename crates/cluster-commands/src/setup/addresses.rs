//! Chooses the interfaces of the service addresses and renders their `address` lines.

use super::{FactsByNode, SetupOptions};
use hotspare_config::quoted;
use hotspare_remote::Facts;
use hotspare_remote_protocol::interface_for;
use ipnetwork::IpNetwork;

/// Returns whether `net` is a single address, which a provider or a routing protocol may deliver from anywhere.
fn is_routed(net: &IpNetwork) -> bool {
    *net == IpNetwork::from(net.ip())
}

/// Returns the interface in the subnet of `net`, the one that the user named, or that of the default route.
fn interface<'a>(options: &'a SetupOptions, facts: &'a Facts, net: &IpNetwork) -> Option<&'a str> {
    let routed = || facts.default_interface(net.ip()).filter(|_| is_routed(net));
    interface_for(facts, net)
        .or(options.args.interface.as_deref())
        .or_else(routed)
}

/// Lists the addresses for which the candidate `name` has no interface.
pub fn problems(options: &SetupOptions, name: &str, facts: &Facts) -> Vec<String> {
    let problem = |net: &IpNetwork| {
        let fix = if hotspare_address::is_link_scoped(net.ip()) || is_routed(net) {
            "name one with --interface"
        } else {
            "give it an address in that subnet, or name an interface with --interface"
        };
        format!("{name} has no interface for {net}; {fix}")
    };
    options
        .args
        .addresses
        .iter()
        .filter(|net| interface(options, facts, net).is_none())
        .map(problem)
        .collect()
}

/// Describes the addresses that ARP alone does not move.
pub fn summary(options: &SetupOptions, candidates: &[String], all: &FactsByNode) -> String {
    let is_outside = |net: &IpNetwork| {
        is_routed(net)
            && candidates
                .iter()
                .any(|name| interface_for(&all[name], net).is_none())
    };
    let line = |net: &IpNetwork| {
        match &options.args.attach {
        Some(program) => Some(format!("The primary will run {program} to attach {}.\n", net.ip())),
        None => is_outside(net).then(|| {
            format!(
                "warning: {} is outside the nodes' subnets, so your network must route it to the primary. \
                 If that takes an API call, add --attach.\n",
                net.ip()
            )
        }),
    }
    };
    options.args.addresses.iter().filter_map(line).collect()
}

/// Renders the line of one address that applies to all nodes.
pub fn default_line(options: &SetupOptions, net: &IpNetwork, interface: &str) -> String {
    let block = options
        .args
        .attach
        .as_ref()
        .map(|program| format!(" {{ attach {}; }}", quoted(program)));
    format!(
        "    address \"{net}\" interface={}{}\n",
        quoted(interface),
        block.unwrap_or_default()
    )
}

/// Renders the `address` lines, with overrides for nodes whose interface has a different name.
pub fn render(
    options: &SetupOptions,
    nets: &[IpNetwork],
    candidates: &[String],
    all: &FactsByNode,
) -> String {
    let mut text = String::new();
    for net in nets {
        let on = |name: &String| interface(options, &all[name], net).unwrap_or_default();
        let usual = on(&candidates[0]);
        text += &default_line(options, net, usual);
        for name in candidates.iter().filter(|name| on(name) != usual) {
            text += &format!(
                "    address \"{net}\" interface={} node={}\n",
                quoted(on(name)),
                quoted(name)
            );
        }
    }
    text
}
