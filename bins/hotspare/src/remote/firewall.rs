//! Detects a host firewall that blocks cluster traffic, and opens the required ports.

use crate::local::process::output;
use hotspare_config::Config;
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
    /// Input chains with a drop policy, each as "family table name".
    Nftables(Vec<String>),
}

impl Firewall {
    pub fn name(&self) -> String {
        match self {
            Firewall::Firewalld => "firewalld".into(),
            Firewall::Ufw => "ufw".into(),
            Firewall::Nftables(chains) => format!("nftables ({})", chains.join(", ")),
        }
    }
}

/// Returns the firewall that blocks the three UDP ports starting at `port`.
pub fn blocking(port: u16) -> Option<Firewall> {
    let last = port + 2;
    if output("firewall-cmd", &["--state"]).is_some() {
        let open = output("firewall-cmd", &[&format!("--query-port={port}-{last}/udp")]).is_some();
        return (!open).then_some(Firewall::Firewalld);
    }
    if let Some(status) = output("ufw", &["status"]).filter(|status| status.contains("Status: active")) {
        return (!status.contains(&format!("{port}:{last}/udp"))).then_some(Firewall::Ufw);
    }
    find_drop_chains(&output("nft", &["-j", "list", "ruleset"])?)
}

/// Finds blocking chains in the JSON output of nft.
fn find_drop_chains(ruleset: &str) -> Option<Firewall> {
    let ruleset: Value = serde_json::from_str(ruleset).ok()?;
    let all = ruleset["nftables"].as_array()?;
    if all.iter().any(|item| item["rule"]["comment"] == MARK) {
        return None;
    }
    let drops = |chain: &&Value| chain["hook"] == "input" && chain["policy"] == "drop";
    let name = |chain: &Value| ["family", "table", "name"].map(|key| chain[key].as_str().unwrap_or_default()).join(" ");
    let chains: Vec<String> = all.iter().map(|item| &item["chain"]).filter(drops).map(name).collect();
    (!chains.is_empty()).then_some(Firewall::Nftables(chains))
}

fn all_succeed(mut results: impl Iterator<Item = bool>) -> Option<()> {
    results.all(|done| done).then_some(())
}

/// Opens the ports of the daemons and volumes, and returns a message for the operator.
pub fn open(firewall: &Firewall, config: &Config) -> Result<String, String> {
    let (port, last) = (config.port, config.port + 2);
    let tcp: Vec<String> = config.volumes().map(|(_, volume)| volume.port.to_string()).collect();
    let succeeds = |program: &str, arguments: &[&str]| output(program, arguments).is_some();
    let mut more = String::new();
    let done = match firewall {
        Firewall::Firewalld => {
            let ports =
                std::iter::once(format!("{port}-{last}/udp")).chain(tcp.iter().map(|port| format!("{port}/tcp")));
            all_succeed(ports.map(|ports| {
                let add = format!("--add-port={ports}");
                succeeds("firewall-cmd", &[&add]) && succeeds("firewall-cmd", &["--permanent", &add])
            }))
        }
        Firewall::Ufw => {
            let ports =
                std::iter::once(format!("{port}:{last}/udp")).chain(tcp.iter().map(|port| format!("{port}/tcp")));
            all_succeed(ports.map(|ports| succeeds("ufw", &["allow", &ports, "comment", MARK])))
        }
        Firewall::Nftables(chains) => {
            let mut rules = String::new();
            for chain in chains {
                rules.push_str(&format!("insert rule {chain} udp dport {port}-{last} accept comment \"{MARK}\"\n"));
                if !tcp.is_empty() {
                    let ports = tcp.join(", ");
                    rules.push_str(&format!("insert rule {chain} tcp dport {{ {ports} }} accept comment \"{MARK}\"\n"));
                }
            }
            if !persist_rules(&rules) {
                more = format!(
                    " until the next boot; add this to the persistent ruleset: {}",
                    rules.trim().replace('\n', "; ")
                );
            }
            all_succeed(rules.lines().map(|rule| succeeds("nft", &[rule])))
        }
    };
    done.map(|()| format!("opened the cluster ports in {}{more}", firewall.name()))
        .ok_or_else(|| format!("cannot open UDP ports {port} to {last} in {}", firewall.name()))
}

/// Appends `rules` to the boot-time ruleset, if nftables.service is enabled and the result is valid.
fn persist_rules(rules: &str) -> bool {
    let read = output("systemctl", &["is-enabled", "-q", "nftables.service"]).is_some();
    let Some(text) = std::fs::read_to_string(RULES).ok().filter(|_| read) else { return false };
    let good =
        std::fs::write(DRAFT, format!("{text}\n{rules}")).is_ok() && output("nft", &["-c", "-f", DRAFT]).is_some();
    let _ = std::fs::remove_file(DRAFT);
    good && crate::local::file::replace(Path::new(RULES), &format!("{text}\n{rules}")).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_chains_block_until_they_have_the_hotspare_rule() {
        let chain = r#"{"chain":{"family":"ip","table":"filter","name":"input","hook":"input","policy":"drop"}}"#;
        let other = chain.replace("\"ip\"", "\"ip6\"");
        let open = r#"{"chain":{"family":"inet","table":"nat","name":"in","hook":"input","policy":"accept"}}"#;
        let ours = r#"{"rule":{"family":"inet","table":"filter","chain":"input","comment":"hotspare"}}"#;
        let found = find_drop_chains(&format!("{{\"nftables\":[{open},{chain},{other}]}}"));
        assert_eq!(found.unwrap().name(), "nftables (ip filter input, ip6 filter input)");
        assert_eq!(find_drop_chains(&format!("{{\"nftables\":[{open}]}}")), None);
        assert_eq!(find_drop_chains(&format!("{{\"nftables\":[{chain},{ours}]}}")), None);
    }
}
