//! The actions that several findings share. Commands are in backticks and can be run as printed.

use crate::action::{Action, ActionKind};
use crate::explanation::Explanation;
use crate::failure;
use crate::group::{CandidateState, GroupState};
use crate::select;
use hotspare_config::{Config, Group};
use hotspare_core::eligibility::{Cause, Subcause};
use hotspare_local_node::active;

/// Says how the nodes get the newest configuration. NixOS refuses the commands that distribute it, here and below.
pub fn sync_config() -> &'static str {
    match active::is_generated() {
        true => "deploy the newest configuration to every node",
        false => "run `hotspare config sync --yes`",
    }
}

/// Says how a reinstalled machine takes the place of `node`.
pub fn replace_node(node: &str) -> String {
    match active::is_generated() {
        true => format!(
            "put its new key in services.hotspare.nodes.{node}.key, and deploy that to every node"
        ),
        false => format!("run `hotspare replace-node {node} --yes`"),
    }
}

pub fn add_candidate(group: &str) -> String {
    match active::is_generated() {
        true => format!("add a second node to services.hotspare.groups.{group}.candidates"),
        false => "add a second candidate (see `hotspare add-node --help`)".into(),
    }
}

pub fn add_voters() -> &'static str {
    match active::is_generated() {
        true => "add a witness to services.hotspare.nodes, and use three voters",
        false => "use three voters (see `hotspare voters --help`)",
    }
}

pub fn run(node: &str, command: &str) -> Action {
    let kind = ActionKind::Run {
        node: node.into(),
        command: command.into(),
    };
    kind.with_text(format!("on {node}, run `{command}`"))
}

pub fn run_doctor(node: &str) -> Action {
    run(node, "hotspare doctor")
}

fn check_power(nodes: &[String]) -> String {
    format!("check the power and network of {}", nodes.join(" and "))
}

/// Like [`check_power`], for voters that may include a quorum disk.
fn check_voters(config: &Config, voters: &[String]) -> Action {
    let (disks, nodes): (Vec<String>, Vec<String>) = voters
        .iter()
        .cloned()
        .partition(|name| config.quorum_disk(name).is_some());
    let for_disks = disks.iter().map(|disk| check_quorum_disk(disk));
    let text = (!nodes.is_empty())
        .then(|| check_power(&nodes))
        .into_iter()
        .chain(for_disks)
        .collect::<Vec<_>>()
        .join("; ");
    find(nodes.first(), text)
}

fn find(node: Option<&String>, text: impl Into<String>) -> Action {
    node.cloned()
        .map_or(ActionKind::Other, ActionKind::Find)
        .with_text(text)
}

/// Returns the reasons and actions for voters that do not answer, starting with those that may be off.
pub fn missing_voters(
    config: &Config,
    state: &GroupState,
    voters: &[String],
) -> Vec<(Explanation, Action)> {
    // A candidate that does not report either gets one explanation for both.
    let absence = |name: &String| match state.candidate(name).filter(|it| it.condition.is_none()) {
        Some(candidate) => candidate.absence.as_ref(),
        None => state.absent_voters.get(name),
    };
    let silent = select(voters, |name| absence(name).is_none());

    let mut pairs = Vec::new();
    if !silent.is_empty() {
        pairs.push((
            Explanation::Unreachable(silent.clone()),
            check_voters(config, &silent),
        ));
    }
    pairs.extend(voters.iter().filter_map(|name| {
        let absence = absence(name)?;
        Some((
            absence.reason.clone().into(),
            find(Some(name), &absence.action),
        ))
    }));
    pairs
}

/// Returns the action for candidates that do not report.
pub fn find_candidates(state: &GroupState, names: &[String]) -> Action {
    let known = |name| {
        Some(find(
            Some(name),
            &state.candidate(name)?.absence.as_ref()?.action,
        ))
    };
    let known = names.iter().find_map(known);
    known.unwrap_or_else(|| find(names.first(), check_power(names)))
}

/// Returns the command that shows why `what` has failed.
pub fn log_command(what: &str) -> String {
    failure::failed_unit(what).map_or("hotspare events".into(), |unit| {
        format!("journalctl -u {}", hotspare_daemon::shell_quote(unit))
    })
}

pub fn check_quorum_disk(disk: &str) -> String {
    format!(
        "check the storage of {disk}, and `journalctl -u hotspare-quorum-disk@{disk}` on both nodes"
    )
}

/// Returns the nodes that were declared lost and do not vote again yet.
pub fn excluded_voters(config: &Config) -> Vec<String> {
    config
        .forced
        .iter()
        .flat_map(|forced| &forced.lost)
        .filter(|node| !config.voters.contains(node))
        .cloned()
        .collect()
}

/// Returns the next step in undoing a quorum override. Nodes return one at a time.
pub fn restore_lost_node(config: &Config) -> Option<String> {
    let node = excluded_voters(config)
        .into_iter()
        .min_by_key(|node| config.is_lost(node))?;
    if config.quorum_disk(&node).is_some() {
        let flag = if config.is_lost(&node) {
            format!("--back {node}")
        } else {
            "--vote".to_owned()
        };
        return Some(format!(
            "to restore the vote of {node}, run `hotspare force {flag}`"
        ));
    }
    let is_fenced = config.node(&node).is_some_and(|it| !it.fences.is_empty());
    Some(match (config.is_lost(&node), active::is_generated()) {
        (true, true) if is_fenced => format!(
            "reinstall {node}, then {}, check its fence devices, and run `hotspare force --back {node}`",
            replace_node(&node)
        ),
        (true, _) => format!("reinstall {node}, then {}", replace_node(&node)),
        (false, _) => format!(
            "wait until {node} has caught up, which takes about a minute; if it still has no vote then, {}",
            sync_config()
        ),
    })
}

/// Returns the actions that are most likely to make a node healthy.
pub fn repair(config: &Config, group: &Group, node: &CandidateState) -> Vec<Action> {
    let name = &node.name;
    if node.condition.is_none() {
        let mut actions = vec![node.absence.as_ref().map_or_else(
            || check_power(std::slice::from_ref(name)),
            |it| it.action.clone(),
        )];
        if config.forced.is_some() {
            actions.push(format!(
                "if {name} is running, it may have missed an override: {}",
                sync_config()
            ));
            actions.push(format!(
                "if {name} is gone for good, reinstall it, then {}",
                replace_node(name)
            ));
        }
        return actions.into_iter().map(Action::from).collect();
    }

    if node.has_subcause(Subcause::AddressConflict) {
        let lost = select(&excluded_voters(config), |node| config.is_lost(node));
        return vec![match lost.is_empty() {
            true => "remove the address from the other host; if that host has declared \
                this node lost, power this node off now"
                .into(),
            false => format!(
                "power off {} now: a lost node must not run with its old disks",
                lost.join(" and ")
            )
            .into(),
        }];
    }

    let specific = node.faults().into_iter().find_map(|reason| {
        Some(match reason.cause {
            Cause::Out => run(name, "hotspare back"),
            Cause::Full => {
                format!("raise `room` on {name}, or move one of its groups to another node").into()
            }
            Cause::Promised => "wait until the nodes agree on the pin, which needs every \
                candidate and a majority of the voters"
                .into(),
            Cause::NoQuorum => run(name, "hotspare status"),
            Cause::Unreachable => format!("reconnect {name} to the service network").into(),
            Cause::ConfigDiffers => active::sync_advice().into(),
            Cause::OlderService if active::is_generated() => format!("upgrade the service on {name}").into(),
            Cause::OlderService => format!(
                "upgrade the service on {name} (if the primary is lost and that is impossible: hotspare force \
                 --older-service {} --reason TEXT)",
                group.name
            ).into(),
            Cause::Unhealthy => run(name, "hotspare health"),
            Cause::LinkQuality => {
                "check the cable, switch port and interface errors (ip -s link)".into()
            }
            Cause::SlowDisk if active::is_generated() => "check the disk, or replace it with a blank one".into(),
            Cause::SlowDisk => "check the disk, or replace it (see `hotspare volume replace-disk \
                --help`)"
                .into(),
            Cause::Diverged => {
                let commands = group
                    .volumes
                    .iter()
                    .map(|it| format!("`hotspare volume saved {}`", it.name));
                format!(
                    "on {name}, run {}",
                    commands.collect::<Vec<_>>().join(" and ")
                ).into()
            }
            Cause::OtherMachine => "follow \"A node may be a copy\" in troubleshooting.md".into(),
            Cause::StartBlocked if reason.details.command.is_none() => {
                let mut action = run_doctor(name);
action.text += ", and check `systemctl list-jobs`";
action
            }
            Cause::ClonedMachine => "power off the cloned machine".into(),
            _ => run(name, &reason.details.command?),
        })
    });

    let volumes = group
        .volumes
        .iter()
        .filter(|it| has_bad_replica(node) && (config.forced.is_some() || it.abandon.is_some()));
    let rebuild = volumes.map(|volume| {
        let volume = &volume.name;
        let how = match active::is_generated() {
            true => "follow \"Recreate a replica\" in volumes.md".into(),
            false => format!("run `hotspare volume replace-disk {volume} {name} --overwrite --yes`"),
        };
        format!(
            "if the replica on {name} is missing or refused, erase and rebuild it: {how}; writes that only this \
             replica has may be lost"
        )
    });
    let log = node.failed.as_ref().map(|failed| {
        format!(
            "on {name}, check `{}` and fix the cause",
            log_command(&failed.what)
        )
    });
    let first = log.map(Action::from).or(specific);
    [first.unwrap_or_else(|| run_doctor(name))]
        .into_iter()
        .chain(rebuild.map(Action::from))
        .collect()
}

/// Returns whether a replica is unusable or outdated, unless a backup is only holding it.
pub fn has_bad_replica(node: &CandidateState) -> bool {
    node.has(Cause::Replica) && !node.has(Cause::ResourceInUse)
}
