//! Tests with real packets that every candidate reaches the ports it needs, and opens firewalls that block them.

use hotspare_config::{Config, Link, Node};
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use hotspare_remote::{Facts, Hosts, NodeReply, NodeRequest, login};
use hotspare_remote_protocol::ports::Probe;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, ToSocketAddrs, UdpSocket};

/// A port of node `to` that node `from` needs, with one probe for each link.
struct Requirement<'a> {
    from: &'a str,
    to: &'a str,
    probes: Vec<Probe>,
}

/// The result of a port test.
#[derive(Default)]
pub struct PortTest {
    /// The nodes that could take part.
    tested: BTreeSet<String>,
    /// The other nodes, each with the reason.
    pub skipped: Vec<(String, String)>,
    /// The firewall of each node that has a blocked port.
    firewalls: BTreeMap<String, String>,
    /// Ports that are blocked on every link, with their node.
    blocked: Vec<(String, String)>,
    /// Ports that are blocked on only some links, or that only carry heartbeats.
    pub warnings: Vec<String>,
}

/// Lists the ports of `to` that `from` sends to first, each with whether it is a TCP port. A witness only replies.
fn needed_ports(config: &Config, from: &Node, to: &Node) -> BTreeSet<(u16, bool)> {
    let mut ports = BTreeSet::new();
    for group in config.groups_of(&from.name) {
        if config.runs_voter(&to.name) {
            ports.extend([(config.port, false), (config.port + 1, false)]);
        }
        if group.candidates.contains(&to.name) {
            ports.extend([(config.port, false), (config.port + 2, false)]);
            ports.extend(config.tcp_ports(group).into_iter().map(|port| (port, true)));
        }
    }
    ports
}

fn requirements<'a>(config: &'a Config, nodes: &BTreeSet<String>) -> Vec<Requirement<'a>> {
    let mut all = Vec::new();
    let mut ids = 0..;
    let present = || {
        config
            .nodes
            .iter()
            .filter(|node| nodes.contains(&node.name))
    };
    for (from, to) in present()
        .flat_map(|from| present().map(move |to| (from, to)))
        .filter(|(a, b)| a.id != b.id)
    {
        for (port, tcp) in needed_ports(config, from, to) {
            let probe = |(link, id): (&Link, u32)| Probe {
                id,
                host: link.to_string(),
                port,
                tcp,
            };
            let probes = to.links.iter().zip(&mut ids).map(probe).collect();
            all.push(Requirement {
                from: &from.name,
                to: &to.name,
                probes,
            });
        }
    }
    all
}

impl PortTest {
    /// Tests the ports between `nodes`.
    pub fn run(hosts: &'static dyn Hosts, config: &Config, nodes: &[String]) -> PortTest {
        let token = RandomState::new().hash_one(());
        let mut listeners = BTreeMap::new();
        let mut skipped = Vec::new();
        for name in nodes {
            let groups = config.groups_of(name);
            let request = NodeRequest::Listen {
                token,
                tcp_ports: groups.flat_map(|it| config.tcp_ports(it)).collect(),
            };
            match hosts.hold(name, &request) {
                Ok(Some(listener)) => listeners.extend([(name.clone(), listener)]),
                Ok(None) => skipped.push((name.clone(), "it does not support the test".into())),
                Err(error) => skipped.push((name.clone(), error.reason)),
            }
        }

        let mut test = PortTest {
            tested: listeners.keys().cloned().collect(),
            skipped,
            ..PortTest::default()
        };
        let required = requirements(config, &test.tested);
        let mut passed = BTreeSet::new();
        for name in &test.tested {
            let own = required.iter().filter(|it| it.from == name);
            let probes: Vec<Probe> = own.flat_map(|it| it.probes.clone()).collect();
            if !probes.is_empty()
                && let Ok(NodeReply::Probes { arrived, .. }) =
                    hosts.call(name, &NodeRequest::SendProbes { token, probes })
            {
                passed.extend(arrived);
            }
        }

        let mut firewalls = BTreeMap::new();
        for (name, listener) in listeners {
            if let Ok(NodeReply::Probes { arrived, firewall }) = listener.finish() {
                passed.extend(arrived);
                firewalls.extend(firewall.map(|firewall| (name, firewall)));
            }
        }

        for Requirement { from, to, probes } in required {
            let failed: Vec<&Probe> = probes
                .iter()
                .filter(|probe| !passed.contains(&probe.id))
                .collect();
            let Some(first) = failed.first() else {
                continue;
            };
            let links: Vec<&str> = failed.iter().map(|probe| probe.host.as_str()).collect();
            let protocol = if first.tcp { "TCP" } else { "UDP" };
            let port = first.port;
            let text = format!(
                "{from} cannot reach {protocol} port {port} of {to} at {}",
                links.join(" or ")
            );
            if failed.len() < probes.len() || (port, first.tcp) == (config.port, false) {
                test.warnings.push(text);
            } else {
                test.firewalls.extend(firewalls.remove_entry(to));
                test.blocked.push((to.into(), text));
            }
        }
        test
    }

    /// Returns whether the node's ports were left untested, so that it has to judge its firewall itself.
    pub fn has_skipped(&self, node: &str) -> bool {
        !self.tested.contains(node)
    }

    /// Lists the blocked ports that opening a host firewall cannot fix.
    pub fn problems(&self) -> Vec<String> {
        let lasting = self
            .blocked
            .iter()
            .filter(|(node, _)| !self.firewalls.contains_key(node));
        lasting
            .map(|(_, text)| format!("{text}; check the address and the firewalls in between"))
            .collect()
    }

    /// Lists all blocked ports, each with its fix.
    pub fn blocked(&self) -> Vec<String> {
        let fixable = self.blocked.iter().filter_map(|(node, text)| {
            Some(format!(
                "{text}; open it in {} on {node}, or run `hotspare push`",
                self.firewalls.get(node)?
            ))
        });
        fixable.chain(self.problems()).collect()
    }

    /// Describes what [`PortTest::open`] would do.
    pub fn plan(&self) -> String {
        let open = self
            .firewalls
            .iter()
            .map(|(node, it)| format!("{node}: the cluster ports will be opened in {it}.\n"));
        // Opening a firewall probably resolves the warnings too.
        let warnings = self.warnings.iter().filter(|_| self.firewalls.is_empty());
        warnings
            .map(|text| format!("warning: {text}\n"))
            .chain(open)
            .collect()
    }

    /// Opens the firewalls that block a port, and repeats the test.
    pub fn open(&self, hosts: &'static dyn Hosts, config: &Config, text: &str) -> Result {
        if self.firewalls.is_empty() {
            return Ok(());
        }
        for node in self.firewalls.keys() {
            hosts.call(node, &NodeRequest::OpenPorts { text: text.into() })?;
        }
        let mut again = PortTest::run(
            hosts,
            config,
            &self.tested.iter().cloned().collect::<Vec<_>>(),
        );
        again.firewalls.clear();
        again
            .warnings
            .iter()
            .for_each(|text| say_error!("hotspare: warning: {text}"));
        match again.problems().as_slice() {
            [] => Ok(()),
            lines => fail!(
                No,
                "the configuration was not changed:\n  {}",
                lines.join("\n  ")
            ),
        }
    }
}

/// Finds the new node's address in each of the cluster's networks, in link order.
pub fn find_links(known: &Node, facts: &Facts, config: &Config) -> Option<Vec<IpAddr>> {
    let taken = |ip: &IpAddr| {
        config
            .nodes
            .iter()
            .any(|node| node.link_addresses().any(|link| link == *ip))
    };
    let beside = |link: &Link| {
        let addresses = hotspare_daemon::resolver::lookup(link).ok()?;
        let mut nets = facts.networks().into_iter().map(|(_, net)| net);
        nets.find(|net| addresses.iter().any(|ip| net.contains(*ip)) && !taken(&net.ip()))
            .map(|net| net.ip())
    };
    known.links.iter().map(beside).collect()
}

/// Returns the address at which ssh reached a node. For a witness elsewhere, it is the one that the others can use.
pub fn ssh_address(name: &str) -> Option<IpAddr> {
    let settings = login::ssh_settings(name)?;
    let host = settings
        .lines()
        .find_map(|line| line.strip_prefix("hostname "))?;
    let mut all: Vec<IpAddr> = (host, 0)
        .to_socket_addrs()
        .ok()?
        .map(|address| address.ip())
        .collect();
    all.sort_by_key(IpAddr::is_ipv6);
    all.into_iter().find(|address| !address.is_loopback())
}

/// Returns this host's source address towards `peer`. No packet is sent.
pub fn source_address(peer: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if peer.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    })
    .ok()?;
    socket.connect((peer, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_candidates_send_first() {
        let config = Config::parse(
            "volume.kdl",
            include_str!("../../../kdl-examples/volume.kdl"),
        )
        .unwrap();
        let ports = |from, to| {
            Vec::from_iter(needed_ports(
                &config,
                config.node(from).unwrap(),
                config.node(to).unwrap(),
            ))
        };
        assert_eq!(
            ports("alpha", "beta"),
            [(7400, false), (7401, false), (7402, false), (7403, true)]
        );
        assert_eq!(ports("alpha", "witness"), [(7400, false), (7401, false)]);
        assert_eq!(ports("witness", "alpha"), []);
    }
}
