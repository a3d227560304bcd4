//! The configuration that the daemons are running with, and the changes that are still pending.

use hotspare_config::{Config, PATH};
use hotspare_daemon::{in_force, modes};
use hotspare_local::{Client, ControlRequest, GATES, NodeStatus};
use std::path::Path;
use std::time::Duration;

/// The file may have been changed in its place already: this is what the daemons go by.
pub fn running_config() -> Option<Config> {
    let text = in_force::text(Path::new(PATH), Some(&digest()?)).ok()?;
    Config::parse(PATH, &hotspare_config::decode(&text).ok()?.text).ok()
}

/// That of the configuration that the lease client goes by.
pub fn digest() -> Option<String> {
    std::fs::read_to_string(Path::new(hotspare_local::page::FOLDER).join("digest")).ok()
}

/// What the file says, or why it changes nothing.
pub fn load_file() -> Result<Config, String> {
    hotspare_config::load(Path::new(PATH)).map_err(|error| match error {
        hotspare_config::LoadError::Mistakes(_) => {
            format!("{PATH} has mistakes and changes nothing; `hotspare check` names them")
        }
        error => error.to_string(),
    })
}

/// What of the file is not in force on this node, one line each.
#[must_use]
pub fn pending(status: &NodeStatus) -> Vec<String> {
    let config = match load_file() {
        Ok(config) => config,
        Err(why) => return vec![why],
    };
    let mut lines = Vec::new();
    if format!("{:016x}", config.digest) != status.config {
        lines.push(format!("{PATH} has changed; `hotspare apply` puts it in force"));
    }
    lines.extend(modes::unreadable(Path::new(PATH)));
    lines.extend(deferred_changes(&config));
    let other = drift(&status.config).map(|(_, names)| names.join(", ")).filter(|names| !names.is_empty());
    lines.extend(
        other.map(|names| format!("{names} runs with another {PATH} than this node: hotspare apply there, or here")),
    );
    lines
}

/// Groups whose units are those of an older file, because the role is held here.
pub fn deferred_changes(config: &Config) -> Vec<String> {
    let changed = config.groups.iter().filter(|group| {
        let active = Path::new(GATES).join(format!("{}.kdl", group.name));
        let active = hotspare_config::load(&active).ok();
        active.is_some_and(|active| active.group(&group.name).is_some_and(|held| held != *group))
    });
    let line = |group: &hotspare_config::Group| {
        format!("{}: its change waits until the role moves (hotspare switchover {})", group.name, group.name)
    };
    changed.map(line).collect()
}

pub fn voters_of(status: &NodeStatus) -> Vec<&str> {
    let mut names: Vec<&str> =
        status.groups.iter().flat_map(|group| &group.voters).map(|voter| voter.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The voters do not go by the list that this node has in force: another one can only be better, and they see to it that it is.
pub fn has_voter_mismatch(status: &NodeStatus) -> bool {
    status.groups.iter().flat_map(|group| &group.voters).any(|voter| voter.refuses)
}

/// How many links were heard, and the nodes that run with another file than `own`: its digest rides in every heartbeat.
/// `None`: the heartbeat does not answer.
pub fn drift(own: &str) -> Option<(usize, Vec<String>)> {
    let mut client = Client::connect(Path::new(hotspare_local::HEARTBEAT), "hotspare-heartbeat").ok()?;
    let _ = client.patience(Some(Duration::from_secs(1)));
    client.send(&ControlRequest::Status).ok()?;
    let mut other: Vec<String> = Vec::new();
    let mut heard = 0;
    while let Ok(line) = client.line() {
        let Ok(link) = serde_json::from_str::<serde_json::Value>(&line) else { break };
        let Some(digest) = link["config"].as_str() else { continue };
        heard += 1;
        let name = link["peer"].as_str().unwrap_or_default().to_owned();
        if digest != own && !other.contains(&name) {
            other.push(name);
        }
    }
    Some((heard, other))
}
