//! This node's part in the active configuration, and diagnostics for daemons that are not running.

use hotspare_config::{Config, Group, Node, PATH};
use hotspare_daemon::say_error;
use hotspare_daemon::{active_config, identity};
use hotspare_ipc::deployment::Deployed;
use hotspare_ipc::gate_files;
use hotspare_os::prelude::*;
use std::path::Path;

/// Returns the active configuration and this node's name in it.
pub fn config_and_name() -> Option<(Config, String)> {
    let config = config()?;
    let me = identity::this_node(&config, None).ok()?.name.clone();
    Some((config, me))
}

/// Returns the active configuration.
pub fn config() -> Option<Config> {
    active_config::find(Path::new(PATH), active_config::parse)
        .ok()
        .map(|found| found.config)
}

/// Returns `groups` as their units describe them. A group that is primary here has those of its lease term.
pub fn as_generated<'a>(groups: impl Iterator<Item = &'a Group>) -> Vec<Group> {
    // Each group has a copy of the whole configuration, so parsing them all would take quadratic time.
    let mut parsed = std::collections::BTreeMap::new();
    let mut saved = |name: &str| {
        let path = gate_files::file(name, "kdl");
        let text = hotspare_config::read(&path).ok()?;
        let config = parsed
            .entry(text)
            .or_insert_with_key(|text| hotspare_config::load_from(&path, text).ok());
        config.as_ref()?.group(name).cloned()
    };
    groups
        .map(|group| {
            let deployed = Deployed::generated(&group.name).unwrap_or_default();
            let saved = saved(&group.name);
            saved.as_ref().unwrap_or(group).without(&deployed.held_back)
        })
        .collect()
}

/// Returns the file that `hotspare export` leaves.
#[must_use]
pub fn export_marker() -> std::path::PathBuf {
    gate_files::file("all", "exported")
}

/// Returns whether the units and mount points must stay as `hotspare export` has left them. That ends with its pause.
pub fn is_exported() -> bool {
    let is_resumed = || crate::control::status(crate::control::call).is_some_and(|it| !it.paused);
    export_marker().exists() && !(is_resumed() && std::fs::remove_file(export_marker()).is_ok())
}

/// Returns the active configuration for `file`, with a warning if that is not the file itself.
pub fn load(file: &Path) -> Result<Config> {
    let found = active_config::find(file, active_config::parse)?;
    if let Some(why) = &found.refused {
        say_error!(
            "hotspare: warning: {}",
            active_config::fallback_message(file, &found.file, why)
        );
    }
    Ok(found.config)
}

/// Lists the configured `nodes`, `groups` or `volumes`, one per line.
pub fn names(what: &str) -> String {
    let Some(config) = config() else {
        return String::new();
    };
    let names: Vec<&str> = match what {
        "nodes" => config.nodes.iter().map(|node| node.name.as_str()).collect(),
        "groups" => config
            .groups
            .iter()
            .map(|group| group.name.as_str())
            .collect(),
        "volumes" => config
            .volumes()
            .map(|(_, volume)| volume.name.as_str())
            .collect(),
        _ => Vec::new(),
    };
    names.iter().map(|name| format!("{name}\n")).collect()
}

/// Checks whether this node is a voter but not a candidate, in which case only its arbiter has a status.
pub fn is_witness() -> bool {
    let is_witness = |config: Config| {
        let me = identity::this_node(&config, None).ok()?;
        Some(config.runs_voter(&me.name) && config.groups_of(&me.name).next().is_none())
    };
    config().and_then(is_witness).unwrap_or_default()
}

/// Explains that no daemon responds on this voter, and where to get the status instead.
pub fn no_daemons_message() -> Option<String> {
    let (config, me) = config_and_name().filter(|(config, me)| config.voters.contains(me))?;
    let (dead, units) = match config.groups_of(&me).next() {
        Some(_) => (
            "hotspare-leased and hotspare-arbiter are",
            "hotspare-leased.service hotspare-arbiter.service",
        ),
        None => ("hotspare-arbiter is", "hotspare-arbiter.service"),
    };
    let mut text = format!("{dead} not running, so {me} cannot vote or report the cluster status");
    text.extend(startup_problem().map(|why| format!("\n  reason: {why}")));
    text += &format!("\n  action: systemctl start {units}");
    text.extend(
        config
            .voters
            .iter()
            .find(|voter| **voter != me)
            .map(|other| format!("\nFor the cluster status, run on {other}: hotspare status")),
    );
    Some(text)
}

/// Returns a problem that prevents all daemons from starting, if the caller has permission to detect it.
pub fn startup_problem() -> Option<String> {
    if nix::unistd::User::from_name("hotspare").is_ok_and(|user| user.is_none()) {
        return Some(
            "the user hotspare does not exist; run `systemd-sysusers` and start the daemon again"
                .into(),
        );
    }
    if !Path::new(PATH).exists()
        && active_config::last_good_paths(Path::new(PATH))
            .iter()
            .all(|kept| !kept.exists())
    {
        return Some(format!(
            "this host is not in a cluster; run `hotspare setup` or create {PATH}. If it was reinstalled, run \
             `hotspare replace-node` on another node instead"
        ));
    }
    let config = config()?;
    let me = identity::this_node(&config, None).ok()?;
    identity::load_key(&config, me)
        .err()
        .filter(|failure| failure.exit != Exit::NoPerm)
        .map(String::from)
}

/// Explains why `daemon` is not expected to run on this node.
pub fn unused_daemon_message(daemon: &str) -> Option<String> {
    let config = config()?;
    match identity::this_node(&config, None) {
        Ok(me) => redirect_message(&config, me, daemon),
        // Only root can read the key that might identify the node.
        Err(failure) => nix::unistd::geteuid()
            .is_root()
            .then(|| unknown_node_message(&failure)),
    }
}

fn redirect_message(config: &Config, me: &Node, daemon: &str) -> Option<String> {
    let mut candidates: Vec<&str> = config
        .groups
        .iter()
        .flat_map(|group| &group.candidates)
        .map(String::as_str)
        .collect();
    candidates.sort_unstable();
    candidates.dedup();
    match daemon {
        "hotspare-leased" if !candidates.contains(&me.name.as_str()) => Some(format!(
            "{} is not a candidate and does not run hotspare-leased; run this on {}",
            me.name,
            candidates.join(" or ")
        )),
        "hotspare-arbiter" if !config.runs_voter(&me.name) => Some(format!(
            "{} is not a voter and does not run hotspare-arbiter; run this on {}",
            me.name,
            config.voters.join(" or ")
        )),
        _ => None,
    }
}

/// Explains the effect of this host not matching any configured node.
pub fn unknown_node_message(failure: &Failure) -> String {
    format!("all cluster services are blocked on this host: {failure}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_daemon_names_the_nodes_that_run_it() {
        let text = include_str!("../../../kdl-examples/three-node.kdl");
        let text = text.replace(
            "voters \"alpha\" \"beta\" \"witness\"",
            "voters \"witness\"",
        );
        let config = Config::parse("three-node.kdl", &text).unwrap();
        let message =
            |name: &str, daemon| redirect_message(&config, config.node(name).unwrap(), daemon);
        assert!(
            message("witness", "hotspare-leased")
                .is_some_and(|message| message.ends_with("run this on alpha or beta"))
        );
        assert!(
            message("alpha", "hotspare-arbiter")
                .is_some_and(|message| message.ends_with("run this on witness"))
        );
        assert_eq!(message("alpha", "hotspare-leased"), None);
        assert_eq!(message("witness", "hotspare-arbiter"), None);
    }
}
