//! Opens and closes the cluster's ports in the host firewall. Whether they need opening is decided by test packets.
//!
//! The rules accept any source, because a peer behind NAT has no fixed address. All traffic on these ports is
//! authenticated.

use hotspare_checks::host::interface_of;
use hotspare_config::Config;
use hotspare_daemon::{clusters, identity};
use hotspare_local_node::nftables::{self, MARK};
use hotspare_os::prelude::*;
use hotspare_os::process::output;
use serde_json::Value;

/// The tool that manages a host's packet filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Firewall {
    Firewalld,
    Ufw,
    Iptables,
    /// The input chains that can drop packets, each as "family table name".
    Nftables(Vec<String>),
}

/// A range of ports of one protocol.
struct Ports {
    protocol: &'static str,
    first: u16,
    last: u16,
}

impl Ports {
    fn all(config: &Config) -> Vec<Ports> {
        let mut tcp = Vec::from_iter(config.groups.iter().flat_map(|it| config.tcp_ports(it)));
        tcp.sort_unstable();
        tcp.dedup();
        let tcp = tcp.into_iter().map(|port| Ports {
            protocol: "tcp",
            first: port,
            last: port,
        });
        [Ports {
            protocol: "udp",
            first: config.port,
            last: config.port + 2,
        }]
        .into_iter()
        .chain(tcp)
        .collect()
    }

    fn range(&self, separator: char) -> String {
        if self.first == self.last {
            self.first.to_string()
        } else {
            format!("{}{separator}{}", self.first, self.last)
        }
    }
}

/// Runs a command whose words contain no spaces.
fn succeeds(command: &str) -> bool {
    let words: Vec<&str> = command.split(' ').collect();
    output(words[0], &words[1..]).is_some()
}

fn uses_iptables() -> bool {
    output("iptables", &["-S", "INPUT"]).is_some_and(|rules| rules.trim() != "-P INPUT ACCEPT")
}

impl Firewall {
    /// Returns the firewall that filters this host's input.
    pub fn active() -> Option<Firewall> {
        if succeeds("firewall-cmd --state") {
            return Some(Firewall::Firewalld);
        }
        if output("ufw", &["status"]).is_some_and(|status| status.contains("Status: active")) {
            return Some(Firewall::Ufw);
        }

        let uses_iptables = uses_iptables();
        let mut chains = filtering_chains(&ruleset());
        chains.retain(|chain| !uses_iptables || !chain.ends_with(" filter INPUT"));
        if chains.is_empty() {
            uses_iptables.then_some(Firewall::Iptables)
        } else {
            Some(Firewall::Nftables(chains))
        }
    }

    pub fn name(&self) -> String {
        match self {
            Firewall::Firewalld => "firewalld".into(),
            Firewall::Ufw => "ufw".into(),
            Firewall::Iptables => "iptables".into(),
            Firewall::Nftables(chains) => format!("nftables ({})", chains.join(", ")),
        }
    }

    /// Opens the ports of the daemons and volumes, and returns a message for the operator.
    pub fn open(&self, config: &Config) -> Result<String> {
        let commands = self.commands(config, true);
        if matches!(self, Firewall::Nftables(_) | Firewall::Iptables) {
            self.remove_rules(config);
        }
        // A host may have IPv6 disabled.
        if let Some(failed) = commands
            .iter()
            .find(|command| !succeeds(command) && !command.starts_with("ip6tables"))
        {
            fail!(No, "cannot open the cluster ports: `{failed}` failed");
        }

        let mut message = format!("opened the cluster ports in {}", self.name());
        match self {
            Firewall::Nftables(_) => {
                let rules: Vec<&str> = commands.iter().map(|line| &line["nft ".len()..]).collect();
                let temporary = nftables::store(&rules).join("; ");
                if !temporary.is_empty() {
                    message += &format!(
                        "\nthese rules last until the next boot; if their chain blocks the \
                         ports, add them where that chain is created: {temporary}"
                    );
                }
                // A packet has to pass both, as when fail2ban uses nftables beside an iptables firewall.
                if uses_iptables() {
                    message += &format!("\n{}", Firewall::Iptables.open(config)?);
                }
            }
            Firewall::Iptables => {
                message += " until the next boot; add them to the saved rules (`netfilter-persistent \
                     save` does, but it also saves the temporary rules of programs such as \
                     fail2ban)";
            }
            Firewall::Firewalld | Firewall::Ufw => {}
        }
        Ok(message)
    }

    /// Removes the rules that [`Firewall::open`] has added.
    pub fn close(&self, config: &Config) {
        self.remove_rules(config);
        nftables::clear();
    }

    fn remove_rules(&self, config: &Config) {
        if let Firewall::Nftables(_) = self {
            if uses_iptables() {
                Firewall::Iptables.remove_rules(config);
            }
            remove_marked_rules();
        } else {
            for command in self.commands(config, false) {
                succeeds(&command);
            }
        }
    }

    /// Returns the commands that add or remove the rules.
    fn commands(&self, config: &Config, add: bool) -> Vec<String> {
        let zones = if *self == Firewall::Firewalld {
            zone_options(config)
        } else {
            Vec::new()
        };
        let mut commands = Vec::new();
        let mut all = Ports::all(config);
        if let Firewall::Nftables(_) = self {
            // These rules replace all marked ones, including those of the machine's other clusters.
            let others = clusters::installed()
                .into_iter()
                .filter(|it| it.config.cluster != config.cluster);
            all.extend(others.flat_map(|it| Ports::all(&it.config)));
        }

        for ports in all {
            let protocol = ports.protocol;
            let dashed = ports.range('-');
            let colon = ports.range(':');
            match self {
                Firewall::Firewalld => {
                    let verb = if add { "add" } else { "remove" };
                    for zone in &zones {
                        commands.push(format!(
                            "firewall-cmd{zone} --{verb}-port={dashed}/{protocol}"
                        ));
                    }
                }
                Firewall::Ufw if add => {
                    commands.push(format!("ufw allow {colon}/{protocol} comment {MARK}"))
                }
                Firewall::Ufw => commands.push(format!("ufw delete allow {colon}/{protocol}")),
                Firewall::Iptables => commands.extend(["iptables", "ip6tables"].map(|tool| {
                    let verb = if add { "-I" } else { "-D" };
                    format!(
                        "{tool} -w {verb} INPUT -p {protocol} --dport {colon} -m comment \
                         --comment {MARK} -j ACCEPT"
                    )
                })),
                Firewall::Nftables(chains) => commands.extend(chains.iter().map(|chain| {
                    format!(
                        "nft insert rule {chain} {protocol} dport {dashed} accept comment \
                         \"{MARK}\""
                    )
                })),
            }
        }
        commands
    }
}

/// Returns the options that select each firewalld zone to change. An interface may be in another zone after a reboot.
fn zone_options(config: &Config) -> Vec<String> {
    let current = link_zones(config, &[]);
    let at_boot = link_zones(config, &["--permanent"]);
    let permanent = current
        .iter()
        .chain(at_boot.iter().filter(|zone| !current.contains(zone)));
    current
        .iter()
        .cloned()
        .chain(permanent.map(|zone| format!("{zone} --permanent")))
        .collect()
}

/// Returns firewalld's `--zone` option for each link of this node. It is empty for the default zone.
fn link_zones(config: &Config, scope: &[&str]) -> Vec<String> {
    let links = identity::this_node(config, None).map_or_default(|me| me.links.clone());
    let zone = |interface: String| {
        let zone = output(
            "firewall-cmd",
            &[scope, &[&format!("--get-zone-of-interface={interface}")]].concat(),
        );
        zone.map_or_default(|zone| format!(" --zone={}", zone.trim()))
    };
    let mut zones: Vec<String> = links.iter().filter_map(interface_of).map(zone).collect();
    zones.dedup();
    if zones.is_empty() {
        vec![String::new()]
    } else {
        zones
    }
}

fn ruleset() -> Vec<Value> {
    let text = output("nft", &["-j", "list", "ruleset"]).unwrap_or_default();
    serde_json::from_str::<Value>(&text)
        .ok()
        .and_then(|all| all["nftables"].as_array().cloned())
        .unwrap_or_default()
}

fn chain_name(item: &Value, key: &str) -> String {
    ["family", "table", key]
        .map(|key| item[key].as_str().unwrap_or_default())
        .join(" ")
}

/// Lists the input filter chains that drop by policy or have rules, any of which may lead to a drop.
fn filtering_chains(ruleset: &[Value]) -> Vec<String> {
    let has_rules = |name: &str| {
        ruleset
            .iter()
            .any(|item| chain_name(&item["rule"], "chain") == name)
    };
    let inputs = ruleset
        .iter()
        .map(|item| &item["chain"])
        .filter(|it| it["hook"] == "input" && it["type"] == "filter");
    let filtering =
        inputs.filter(|chain| chain["policy"] == "drop" || has_rules(&chain_name(chain, "name")));
    filtering.map(|chain| chain_name(chain, "name")).collect()
}

fn remove_marked_rules() {
    for rule in ruleset()
        .iter()
        .map(|item| &item["rule"])
        .filter(|rule| rule["comment"] == MARK)
    {
        succeeds(&format!(
            "nft delete rule {} handle {}",
            chain_name(rule, "chain"),
            rule["handle"]
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_chain_filters_by_its_policy_or_its_rules() {
        let chain = |name: &str, kind: &str, policy: &str| json!({"chain": {"family": "ip", "table": "t", "name": name, "type": kind, "hook": "input", "policy": policy}});
        let rule = |chain: &str| json!({"rule": {"family": "ip", "table": "t", "chain": chain}});
        let [policy, last, empty] = [("policy", "drop"), ("last", "accept"), ("empty", "accept")]
            .map(|(name, policy)| chain(name, "filter", policy));
        let ruleset = [
            policy,
            last,
            rule("last"),
            empty,
            chain("nat", "nat", "accept"),
            rule("nat"),
        ];
        assert_eq!(filtering_chains(&ruleset), ["ip t policy", "ip t last"]);
    }
}
