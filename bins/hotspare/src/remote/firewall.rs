//! A firewall of this machine that keeps the other nodes out: is there one, and how is it told.

use crate::local::process::output;
use hotspare_config::Config;
use serde_json::Value;
use std::path::Path;

/// Where Debian keeps the rules of nftables.service.
const RULES: &str = "/etc/nftables.conf";
/// The same with ours, to see whether nft would read it.
const DRAFT: &str = "/run/hotspare-nftables.conf";
/// By which our rules are known again.
const MARK: &str = "hotspare";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Firewall {
    Firewalld,
    Ufw,
    /// Chains that drop what no rule lets in: family, table, name.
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

/// The firewall that does not let in UDP to the three ports from `port` on.
pub fn blocking(port: u16) -> Option<Firewall> {
    let last = port + 2;
    if output("firewall-cmd", &["--state"]).is_some() {
        let open = output("firewall-cmd", &[&format!("--query-port={port}-{last}/udp")]).is_some();
        return (!open).then_some(Firewall::Firewalld);
    }
    if let Some(status) = output("ufw", &["status"]).filter(|status| status.contains("Status: active")) {
        return (!status.contains(&format!("{port}:{last}/udp"))).then_some(Firewall::Ufw);
    }
    dropping(&output("nft", &["-j", "list", "ruleset"])?)
}

/// Finds it in what nft says in JSON.
fn dropping(ruleset: &str) -> Option<Firewall> {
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

fn all(mut orders: impl Iterator<Item = bool>) -> Option<()> {
    orders.all(|done| done).then_some(())
}

/// Lets the other nodes in, to the daemons and to the volumes; what a person has to know of it.
///
/// # Errors
/// If the firewall does not take it.
pub fn open(firewall: &Firewall, config: &Config) -> Result<String, String> {
    let (port, last) = (config.port, config.port + 2);
    let tcp: Vec<String> = config.volumes().map(|(_, volume)| volume.port.to_string()).collect();
    let said = |program: &str, words: &[&str]| output(program, words).is_some();
    let mut more = String::new();
    let done = match firewall {
        Firewall::Firewalld => {
            let ports =
                std::iter::once(format!("{port}-{last}/udp")).chain(tcp.iter().map(|port| format!("{port}/tcp")));
            all(ports.map(|ports| {
                let add = format!("--add-port={ports}");
                said("firewall-cmd", &[&add]) && said("firewall-cmd", &["--permanent", &add])
            }))
        }
        Firewall::Ufw => {
            let ports =
                std::iter::once(format!("{port}:{last}/udp")).chain(tcp.iter().map(|port| format!("{port}/tcp")));
            all(ports.map(|ports| said("ufw", &["allow", &ports, "comment", MARK])))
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
            if !lasts(&rules) {
                more = format!(
                    ", until the next boot: write this where its rules are kept: {}",
                    rules.trim().replace('\n', "; ")
                );
            }
            all(rules.lines().map(|rule| said("nft", &[rule])))
        }
    };
    done.map(|()| format!("{} lets the other nodes in{more}", firewall.name()))
        .ok_or_else(|| format!("{} did not open UDP {port} to {last}", firewall.name()))
}

/// Adds `rules` to those that are read at boot, if these are read there, and still can be with them.
fn lasts(rules: &str) -> bool {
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
    fn chains_that_drop_are_found_until_they_have_our_rule() {
        let chain = r#"{"chain":{"family":"ip","table":"filter","name":"input","hook":"input","policy":"drop"}}"#;
        let other = chain.replace("\"ip\"", "\"ip6\"");
        let open = r#"{"chain":{"family":"inet","table":"nat","name":"in","hook":"input","policy":"accept"}}"#;
        let ours = r#"{"rule":{"family":"inet","table":"filter","chain":"input","comment":"hotspare"}}"#;
        let found = dropping(&format!("{{\"nftables\":[{open},{chain},{other}]}}"));
        assert_eq!(found.unwrap().name(), "nftables (ip filter input, ip6 filter input)");
        assert_eq!(dropping(&format!("{{\"nftables\":[{open}]}}")), None);
        assert_eq!(dropping(&format!("{{\"nftables\":[{chain},{ours}]}}")), None);
    }
}
