//! What this machine is for, by the configuration: nobody is told to start a daemon that has nothing to do here.

use hotspare_config::{Config, Node, PATH};
use hotspare_daemon::{Exit, Failure, identity, in_force};
use std::path::Path;

/// The configuration in force, and this node's name in it.
pub fn config_and_name() -> Option<(Config, String)> {
    let config = config()?;
    let me = identity::this_node(&config, None).ok()?.name.clone();
    Some((config, me))
}

/// The configuration in force.
pub fn config() -> Option<Config> {
    in_force::find(Path::new(PATH), hotspare_config::load).ok().map(|found| found.config)
}

/// The names of all that is `what`, one on a line; nothing where there is no configuration.
pub fn names(what: &str) -> String {
    let Some(config) = config() else { return String::new() };
    let names: Vec<&str> = match what {
        "nodes" => config.nodes.iter().map(|node| node.name.as_str()).collect(),
        "groups" => config.groups.iter().map(|group| group.name.as_str()).collect(),
        "volumes" => config.volumes().map(|(_, volume)| volume.name.as_str()).collect(),
        _ => Vec::new(),
    };
    names.iter().map(|name| format!("{name}\n")).collect()
}

/// Whether this machine votes and leads nothing, so that only its arbiter can tell something.
pub fn is_witness() -> bool {
    let is_witness = |config: Config| {
        let me = identity::this_node(&config, None).ok()?;
        Some(config.voters.contains(&me.name) && config.groups_of(&me.name).next().is_none())
    };
    config().and_then(is_witness).unwrap_or_default()
}

/// What it means that the lease client does not run here, if it should.
pub fn missing_leased_message() -> Option<String> {
    let config = config()?;
    let me = identity::this_node(&config, None).ok()?;
    config.groups_of(&me.name).next()?;
    let why = cause().unwrap_or_else(|| "systemctl enable --now hotspare.target".into());
    Some(format!("hotspare-leased does not run here, so {} can take nothing over: {why}", me.name))
}

/// What it means that neither daemon answers on a node that votes, and where to look instead.
pub fn no_daemons_message() -> Option<String> {
    let (config, me) = config_and_name().filter(|(config, me)| config.voters.contains(me))?;
    let (dead, units) = match config.groups_of(&me).next() {
        Some(_) => ("hotspare-leased and hotspare-arbiter are", "hotspare-leased.service hotspare-arbiter.service"),
        None => ("hotspare-arbiter is", "hotspare-arbiter.service"),
    };
    let mut text = format!("{dead} not running here, so {me} has no vote and knows nothing of the cluster");
    text.extend(cause().map(|why| format!("\n  why    {why}")));
    text += &format!("\n  next   systemctl start {units}");
    text.extend(config.voters.iter().find(|voter| **voter != me).map(|other| format!("; hotspare status on {other}")));
    Some(text)
}

/// What keeps every daemon from starting on this machine, as far as the caller may see it.
pub fn cause() -> Option<String> {
    if nix::unistd::User::from_name("hotspare").is_ok_and(|user| user.is_none()) {
        return Some("there is no user hotspare: systemd-sysusers makes it; then start the daemon again".into());
    }
    if !Path::new(PATH).exists() && in_force::kept(Path::new(PATH)).iter().all(|kept| !kept.exists()) {
        return Some(format!("this machine is in no cluster: `hotspare setup` makes one, or write {PATH}"));
    }
    let config = config()?;
    let me = identity::this_node(&config, None).ok()?;
    identity::key_of(&config, me).err().filter(|failure| failure.exit != Exit::NoPerm).map(|failure| failure.message)
}

/// Why `daemon` does not run here, if that is as it should be.
pub fn not_needed(daemon: &str) -> Option<String> {
    let config = config()?;
    match identity::this_node(&config, None) {
        Ok(me) => has_no_use(&config, me, daemon),
        // Only root can read the key that might say which one it is.
        Err(nobody) => nix::unistd::geteuid().is_root().then(|| unknown_node_message(&nobody)),
    }
}

fn has_no_use(config: &Config, me: &Node, daemon: &str) -> Option<String> {
    let mut leaders: Vec<&str> = config.groups.iter().flat_map(|group| &group.candidates).map(String::as_str).collect();
    leaders.sort_unstable();
    leaders.dedup();
    let comes_back = config.forced.iter().any(|forced| forced.back.contains(&me.name));
    match daemon {
        "hotspare-leased" if !leaders.contains(&me.name.as_str()) => {
            Some(format!("{} leads nothing and has no lease client: run this on {}", me.name, leaders.join(" or ")))
        }
        "hotspare-arbiter" if !config.voters.contains(&me.name) && !comes_back => {
            Some(format!("{} does not vote and has no arbiter: run this on {}", me.name, config.voters.join(" or ")))
        }
        _ => None,
    }
}

/// What a machine without a name in the cluster means.
pub fn unknown_node_message(failure: &Failure) -> String {
    format!("the services of all groups stay down here: {}", failure.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_no_use_for_a_daemon_is_sent_to_those_who_have() {
        let text = include_str!("../../../../kdl-examples/three-node.kdl");
        let text = text.replace("voters \"alpha\" \"beta\" \"witness\"", "voters \"witness\"");
        let config = Config::parse("three-node.kdl", &text).unwrap();
        let told = |name: &str, daemon| has_no_use(&config, config.node(name).unwrap(), daemon);
        assert!(told("witness", "hotspare-leased").is_some_and(|told| told.ends_with("run this on alpha or beta")));
        assert!(told("alpha", "hotspare-arbiter").is_some_and(|told| told.ends_with("run this on witness")));
        assert_eq!(told("alpha", "hotspare-leased"), None);
        assert_eq!(told("witness", "hotspare-arbiter"), None);
    }
}
