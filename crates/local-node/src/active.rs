//! The configuration that the daemons are running with, and the changes that are still pending.

use crate::generations::Generation;
use hotspare_config::{Config, Group, PATH, decode};
use hotspare_daemon::renumbering::missing_link;
use hotspare_daemon::voter_records::{record_of, stages};
use hotspare_daemon::{active_config, identity, permissions};
use hotspare_ipc::activation::{Progress, Published, Rejection};
use hotspare_ipc::status::links::{self, LinkStatus};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_os::paths::GATES;
use std::path::Path;
use std::time::Duration;

/// Returns the configuration with the `digest` of a running daemon, which may not have followed a change yet.
pub fn loaded_config(digest: &str) -> Option<Config> {
    let text = active_config::text(Path::new(PATH), Some(digest)).ok()?;
    let config = hotspare_config::load_from(Path::new(PATH), &text).ok()?;
    (format!("{:016x}", config.digest) == digest).then_some(config)
}

/// Returns the configuration that a changed file would replace. A new node has none.
pub fn last_applied() -> Option<Config> {
    active_config::copies(Path::new(PATH)).find_map(|copy| hotspare_config::load(&copy).ok())
}

/// Returns the text of the active configuration. It is empty on a new node.
pub fn text() -> String {
    let found = active_config::find(Path::new(PATH), active_config::parse).ok();
    let text = found.and_then(|it| active_config::read(&it.file).ok());
    decode(&text.unwrap_or_default())
}

/// Returns how far the configuration with these `settings` has come, unless no group of this node follows it.
pub fn progress(settings: u64) -> Option<Progress> {
    let (config, me) = super::node::config_and_name()?;
    let has_groups = config.groups_of(&me).any(|it| !it.is_lock());
    let units = ["hotspare-converge.service", "hotspare-leased.service"];
    let follows = has_groups
        && units.into_iter().all(super::units::is_running)
        && !super::node::is_exported();
    let published =
        Published::read().filter(|it| it.activation == super::generations::last_activation());
    let progress = follows.then(|| published.unwrap_or_default().progress);
    if config.settings == settings {
        return progress;
    }

    // An undo is complete when the previous configuration is in effect again.
    Some(
        match Rejection::stored().filter(|it| it.settings == settings) {
            Some(_) if matches!(progress, Some(Progress::Applying | Progress::AwaitsNode(_))) => {
                Progress::Applying
            }
            Some(rejection) => Progress::Undone(rejection),
            None => Progress::Failed("another change has replaced it".into()),
        },
    )
}

/// Returns the text of the configuration file, which need not be valid or applied.
pub fn file_text() -> Option<String> {
    active_config::read(Path::new(PATH))
        .ok()
        .map(|bytes| decode(&bytes))
}

/// Returns whether the file needs no change for `text`, which differs from it at most in the cluster's records.
#[must_use]
pub fn file_stands_for(text: &str) -> bool {
    let config = hotspare_config::load_from(PATH.as_ref(), text.as_bytes()).ok();
    let file = hotspare_config::read(PATH.as_ref()).ok();
    config.zip(file).is_some_and(|(config, file)| {
        active_config::with_records_of(&config, file) == text.as_bytes()
    })
}

/// Returns the local arbiter's status for this node's own cluster.
pub fn voter_status() -> Option<ClusterStatus> {
    voter_status_of(&super::node::config()?.cluster)
}

/// Returns the local arbiter's status for `cluster`, which an edit of the file may have renamed.
pub fn voter_status_of(cluster: &str) -> Option<ClusterStatus> {
    super::control::arbiter_status()
        .ok()?
        .into_iter()
        .find(|status| status.cluster == cluster)
}

/// Names the nodes that run with another configuration, from `known` and the status of the local voter.
pub fn describe_differences(
    mut known: Vec<String>,
    voter: Option<&ClusterStatus>,
) -> Option<String> {
    known.extend(
        voter
            .into_iter()
            .flat_map(|status| status.config_differs.clone()),
    );
    known.sort();
    known.dedup();
    let names = known.join(", ");
    (!known.is_empty()).then(|| format!("{PATH} differs on {names}; {}", sync_advice()))
}

/// Checks whether NixOS generates the configuration.
#[must_use]
pub fn is_generated() -> bool {
    active_config::is_generated(Path::new(PATH))
}

/// Says how the nodes get the same configuration. NixOS refuses the command that does it elsewhere.
#[must_use]
pub fn sync_advice() -> &'static str {
    if is_generated() {
        "deploy the same configuration to every node"
    } else {
        "on any node, run `hotspare config sync`"
    }
}

/// Returns the digest of the configuration that hotspare-leased runs with.
pub fn digest() -> Option<String> {
    std::fs::read_to_string(Path::new(hotspare_os::paths::RUNTIME).join("digest")).ok()
}

/// Loads the configuration file, or explains why it is ignored.
pub fn load_file() -> Result<Config, String> {
    hotspare_config::load(Path::new(PATH)).map_err(|error| match error {
        hotspare_config::LoadError::Invalid(_) => {
            format!("{PATH} has errors and is ignored; run `hotspare check` to list them")
        }
        error => error.to_string(),
    })?;
    active_config::load_admitted(Path::new(PATH)).map_err(String::from)
}

/// Describes the changes in the file that are not active on this node. `loaded` is the configuration of its daemons,
/// and `voter` the local arbiter's status.
#[must_use]
pub fn pending(
    loaded: &Config,
    voter: Option<&ClusterStatus>,
    links: &[LinkStatus],
) -> Vec<String> {
    let config = match load_file() {
        Ok(config) => config,
        Err(why) => return vec![why],
    };
    let mut lines = Vec::new();
    if config.settings != loaded.settings {
        let action = match is_generated() {
            true => "run `hotspare apply` to activate it",
            false => {
                "run `hotspare push` to activate it on all nodes (without SSH: hotspare apply)"
            }
        };
        lines.push(format!("{PATH} has changed; {action}"));
    }
    lines.extend(permissions::unreadable(Path::new(PATH)));
    lines.extend(removed_groups(&config));
    if let (Some(previous), Ok(me)) = (Generation::previous(), identity::this_node(loaded, None)) {
        lines.extend(missing_link(&previous.config, loaded, &me.name));
    }
    lines.extend(describe_voter_change(loaded, voter));
    let by_heartbeat = differing_peers(links, &format!("{:016x}", loaded.digest));
    lines.extend(describe_differences(by_heartbeat, voter));
    lines
}

fn describe_voter_change(config: &Config, voter: Option<&ClusterStatus>) -> Option<String> {
    let stage = config.unfinished_voter_change()?.stage.as_str();
    let awaited = voter.map(|it| stages::awaited(&record_of(config), &it.voter_changes));
    let awaited = awaited.filter(|it| !it.is_empty());
    let waits = awaited.map_or(String::new(), |it| {
        format!(", waiting for {}", it.join(" and "))
    });
    Some(format!(
        "the voters are changing (stage {stage}{waits}); see `hotspare voters`"
    ))
}

/// Returns whether the nodes take the stages of a change of the voters by themselves, because the file names none.
#[must_use]
pub fn takes_stages(active: &Config) -> bool {
    let file = hotspare_config::load(PATH.as_ref());
    !file.is_ok_and(|it| stages::is_manual(&it.voter_lines, &active.voter_lines))
}

/// Checks whether a change affects a group's units. A new backing only restarts the replica daemon.
pub fn needs_restart(running: &Group, wanted: &Group) -> bool {
    let [mut running, mut wanted] = [running.clone(), wanted.clone()];
    running
        .volumes
        .iter_mut()
        .chain(&mut wanted.volumes)
        .for_each(|volume| volume.backings.clear());
    running.sync_paths.clone_from(&wanted.sync_paths);
    running.candidates.clone_from(&wanted.candidates);
    running != wanted
}

/// Returns the change that only a new lease term can make, if there is one.
pub fn needs_new_term(before: &Group, after: &Group) -> Option<&'static str> {
    let has_other_devices = before.volumes.iter().any(|old| {
        let new = after.volumes.iter().find(|it| it.name == old.name);
        new.is_some_and(|new| {
            (new.frontend, &new.stack.key_file, &new.stack.volume_group)
                != (old.frontend, &old.stack.key_file, &old.stack.volume_group)
        })
    });
    let unit = |group: &Group| {
        group
            .replica
            .as_ref()
            .map(|it| (it.unit.clone(), it.adapter.clone(), it.strict))
    };
    if unit(before) != unit(after) {
        Some("replica")
    } else if before.shared != after.shared {
        Some("shared disks")
    } else {
        has_other_devices.then_some("volumes")
    }
}

/// Describes the groups that have left `config` and still run on this node.
pub fn removed_groups(config: &Config) -> Vec<String> {
    let names = hotspare_os::files::names(GATES);
    let running = names.filter_map(|name| Some(name.strip_suffix(".kdl")?.to_owned()));
    running
        .filter(|name| config.group(name).is_none())
        .map(|name| format!("{name}: this node keeps the lease of the removed group until the other candidates have the change"))
        .collect()
}

/// Returns the number of links with heartbeats, and the nodes whose configuration digest differs from `own`. Returns
/// `None` if hotspare-heartbeat does not respond.
pub fn drift(own: &str) -> Option<(usize, Vec<String>)> {
    let links = links::query(Duration::from_secs(1)).ok()?;
    Some((
        links.iter().filter(|link| link.config.is_some()).count(),
        differing_peers(&links, own),
    ))
}

fn differing_peers(links: &[LinkStatus], own: &str) -> Vec<String> {
    let differing = links
        .iter()
        .filter(|link| link.config.as_ref().is_some_and(|digest| digest != own));
    let mut names: Vec<String> = differing.map(|link| link.peer.clone()).collect();
    names.dedup();
    names
}

#[cfg(test)]
mod tests;
