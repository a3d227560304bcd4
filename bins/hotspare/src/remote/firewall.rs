//! Opens and closes the cluster's ports in the host firewall. Whether they need opening is decided by test packets.
//!
//! The rules accept any source, because a peer behind NAT has no fixed address. All traffic on these ports is
//! authenticated.

use crate::checks::host::interface_of;
use crate::local::process::output;
use hotspare_config::Config;
use hotspare_daemon::identity;
use serde_json::Value;
use std::path::Path;

/// The ruleset that Debian's nftables.service loads.
const RULES: &str = "/etc/nftables.conf";
/// A copy of the ruleset with hotspare's rules added, for a syntax check.
const DRAFT: &str = "/run/hotspare-nftables.conf";
/// The comment that identifies hotspare's rules.
const MARK: &str = "hotspare";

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
        let tcp = config.volumes().map(|(_, volume)| Ports { protocol: "tcp", first: volume.port, last: volume.port });
        [Ports { protocol: "udp", first: config.port, last: config.port + 2 }].into_iter().chain(tcp).collect()
    }

    fn range(&self, separator: char) -> String {
        if self.first == self.last { self.first.to_string() } else { format!("{}{separator}{}", self.first, self.last) }
    }
}

/// Runs a command whose words contain no spaces.
fn succeeds(command: &str) -> bool {
    let words: Vec<&str> = command.split(' ').collect();
    output(words[0], &words[1..]).is_some()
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
        let uses_iptables = output("iptables", &["-S", "INPUT"]).is_some_and(|rules| rules.trim() != "-P INPUT ACCEPT");
        let mut chains = filtering_chains(&ruleset());
        chains.retain(|chain| !uses_iptables || !chain.ends_with(" filter INPUT"));
        if chains.is_empty() { uses_iptables.then_some(Firewall::Iptables) } else { Some(Firewall::Nftables(chains)) }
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
    pub fn open(&self, config: &Config) -> Result<String, String> {
        let commands = self.commands(config, true);
        let mut limit = String::new();
        match self {
            Firewall::Nftables(_) => {
                remove_marked_rules();
                let rules: String = commands.iter().map(|line| format!("{}\n", &line["nft ".len()..])).collect();
                if !persist_rules(&rules) {
                    let rules = rules.trim().replace('\n', "; ");
                    limit = format!(" until the next boot; add this to the persistent ruleset: {rules}");
                }
            }
            Firewall::Iptables => {
                self.close(config);
                limit = " until the next boot; save the rules, for example with `netfilter-persistent save`".into();
            }
            Firewall::Firewalld | Firewall::Ufw => {}
        }
        // A host may have IPv6 disabled.
        match commands.iter().find(|command| !succeeds(command) && !command.starts_with("ip6tables")) {
            Some(failed) => Err(format!("cannot open the cluster ports: `{failed}` failed")),
            None => Ok(format!("opened the cluster ports in {}{limit}", self.name())),
        }
    }

    /// Removes the rules that [`Firewall::open`] has added.
    pub fn close(&self, config: &Config) {
        if let Firewall::Nftables(_) = self {
            remove_marked_rules();
            persist_rules("");
        } else {
            self.commands(config, false).iter().for_each(|command| _ = succeeds(command));
        }
    }

    /// Returns the commands that add or remove the rules.
    fn commands(&self, config: &Config, add: bool) -> Vec<String> {
        let zones = if *self == Firewall::Firewalld { link_zones(config) } else { Vec::new() };
        let mut commands = Vec::new();
        for ports in Ports::all(config) {
            let (protocol, dashed, colon) = (ports.protocol, ports.range('-'), ports.range(':'));
            match self {
                Firewall::Firewalld => {
                    let verb = if add { "add" } else { "remove" };
                    for (zone, scope) in zones.iter().flat_map(|zone| [(zone, ""), (zone, " --permanent")]) {
                        commands.push(format!("firewall-cmd{zone}{scope} --{verb}-port={dashed}/{protocol}"));
                    }
                }
                Firewall::Ufw if add => commands.push(format!("ufw allow {colon}/{protocol} comment {MARK}")),
                Firewall::Ufw => commands.push(format!("ufw delete allow {colon}/{protocol}")),
                Firewall::Iptables => commands.extend(["iptables", "ip6tables"].map(|tool| {
                    let verb = if add { "-I" } else { "-D" };
                    format!(
                        "{tool} -w {verb} INPUT -p {protocol} --dport {colon} -m comment --comment {MARK} -j ACCEPT"
                    )
                })),
                Firewall::Nftables(chains) => commands.extend(chains.iter().map(|chain| {
                    format!("nft insert rule {chain} {protocol} dport {dashed} accept comment \"{MARK}\"")
                })),
            }
        }
        commands
    }
}

/// Returns firewalld's `--zone` option for each link of this node. It is empty for the default zone.
fn link_zones(config: &Config) -> Vec<String> {
    let links = identity::this_node(config, None).map(|me| me.links.clone()).unwrap_or_default();
    let zone = |interface: String| {
        let zone = output("firewall-cmd", &[&format!("--get-zone-of-interface={interface}")]);
        zone.map(|zone| format!(" --zone={}", zone.trim())).unwrap_or_default()
    };
    let mut zones: Vec<String> = links.iter().filter_map(interface_of).map(zone).collect();
    zones.dedup();
    if zones.is_empty() { vec![String::new()] } else { zones }
}

fn ruleset() -> Vec<Value> {
    let text = output("nft", &["-j", "list", "ruleset"]).unwrap_or_default();
    serde_json::from_str::<Value>(&text).ok().and_then(|all| all["nftables"].as_array().cloned()).unwrap_or_default()
}

fn chain_name(item: &Value, key: &str) -> String {
    ["family", "table", key].map(|key| item[key].as_str().unwrap_or_default()).join(" ")
}

/// Lists the input filter chains that drop by policy or have rules, any of which may lead to a drop.
fn filtering_chains(ruleset: &[Value]) -> Vec<String> {
    let has_rules = |name: &str| ruleset.iter().any(|item| chain_name(&item["rule"], "chain") == name);
    let inputs = ruleset.iter().map(|item| &item["chain"]).filter(|it| it["hook"] == "input" && it["type"] == "filter");
    let filtering = inputs.filter(|chain| chain["policy"] == "drop" || has_rules(&chain_name(chain, "name")));
    filtering.map(|chain| chain_name(chain, "name")).collect()
}

fn remove_marked_rules() {
    for rule in ruleset().iter().map(|item| &item["rule"]).filter(|rule| rule["comment"] == MARK) {
        succeeds(&format!("nft delete rule {} handle {}", chain_name(rule, "chain"), rule["handle"]));
    }
}

/// Replaces hotspare's rules in the boot-time ruleset, if nftables.service is enabled and the result is valid.
fn persist_rules(rules: &str) -> bool {
    let is_enabled = succeeds("systemctl is-enabled -q nftables.service");
    let Some(before) = std::fs::read_to_string(RULES).ok().filter(|_| is_enabled) else { return false };
    let is_ours = |line: &str| line.starts_with("insert rule ") && line.ends_with(&format!("comment \"{MARK}\""));
    let text = before.lines().filter(|line| !is_ours(line)).flat_map(|line| [line, "\n"]).collect::<String>() + rules;
    let is_valid = std::fs::write(DRAFT, &text).is_ok() && succeeds(&format!("nft -c -f {DRAFT}"));
    let _ = std::fs::remove_file(DRAFT);
    is_valid && (text == before || crate::local::file::replace(Path::new(RULES), &text).is_ok())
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
        let ruleset = [policy, last, rule("last"), empty, chain("nat", "nat", "accept"), rule("nat")];
        assert_eq!(filtering_chains(&ruleset), ["ip t policy", "ip t last"]);
    }
}
