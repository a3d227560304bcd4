//! `hotspare out` and `hotspare back`: node maintenance mode, which persists across reboots.

use crate::args::WhatIf;
use crate::change::switchover::wait_for_start;
use crate::local::control::{call, into_result};
use crate::state::assessment::assess;
use crate::state::snapshot::Snapshot;
use crate::state::{forecast, group};
use hotspare_core::NodeId;
use hotspare_core::takeover::{Loss, VoteEvidence};
use hotspare_daemon::{Exit, Failure, atomic_file};
use hotspare_local::{ControlReply, ControlRequest, NodeStatus, OUT_FILE, Role};
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a refused switchover is retried. Standbys need a moment to learn that this node is leaving.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Enters maintenance mode and switches all groups away. Leaves it again if a switchover fails.
pub fn enter() -> Result<Exit, Failure> {
    let status = node_status()?;
    // hotspare-leased reads this file at startup.
    let failed = || format!("cannot write {OUT_FILE}");
    atomic_file::write(Path::new(OUT_FILE), b"", 0o644).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => Failure::new(Exit::NoPerm, "only root can run this command"),
        _ => Exit::CantCreate.context(failed())(error),
    })?;
    let noted = call(&ControlRequest::Out { on: true }).and_then(into_result);
    if let Err(failure) = noted.and_then(|_| evacuate(&status)) {
        clear_maintenance()?;
        return Err(Failure::new(
            failure.exit,
            format!(
                "cannot put {} into maintenance: {}",
                status.node, failure.message
            ),
        ));
    }
    say!(
        "{} is in maintenance: it still votes, but cannot become primary until you run `hotspare back`",
        status.node
    );
    if let Some(warning) = Snapshot::collect().ok().as_ref().and_then(shutdown_warning) {
        eprintln!("{warning}");
    }
    Ok(Exit::Done)
}

/// Leaves maintenance mode.
pub fn leave() -> Result<Exit, Failure> {
    say!("{}", clear_maintenance()?);
    Ok(Exit::Done)
}

fn clear_maintenance() -> Result<String, Failure> {
    match std::fs::remove_file(OUT_FILE) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(Failure::new(Exit::NoPerm, "only root can run this command"));
        }
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(Exit::CantCreate
                .context(format!("cannot remove {OUT_FILE}"))(
                error
            ));
        }
        _ => {}
    }
    into_result(call(&ControlRequest::Out { on: false })?)
}

fn node_status() -> Result<Box<NodeStatus>, Failure> {
    match call(&ControlRequest::Status)? {
        ControlReply::Status(status) => Ok(status),
        _ => Err(Failure::new(Exit::Protocol, "unexpected reply")),
    }
}

/// Moves all groups away. Followers go last, so that they can join the group that they follow.
fn evacuate(status: &NodeStatus) -> Result<(), Failure> {
    let config = Snapshot::collect()?.config;
    let follows = |name: &str| {
        config
            .groups
            .iter()
            .find(|group| group.name == name)?
            .follows
            .as_deref()
    };
    let mut groups: Vec<_> = status
        .groups
        .iter()
        .filter(|group| matches!(group.role, Role::Primary | Role::Starting))
        .collect();
    groups.sort_by_key(|group| follows(&group.name).is_some());
    groups
        .into_iter()
        .try_for_each(|group| move_away(&group.name, follows(&group.name)))
}

/// Moves one group away. Placement rules may move it at the same time, so its state is checked before each attempt.
fn move_away(name: &str, follows: Option<&str>) -> Result<(), Failure> {
    let mut deadline = Instant::now() + RETRY_PERIOD;
    loop {
        let status = node_status()?;
        let find = |name: &str| status.groups.iter().find(|group| group.name == name);
        let Some(group) = find(name) else {
            return Ok(());
        };
        match &group.holder {
            _ if group.stopping.is_some() => deadline = Instant::now() + RETRY_PERIOD,
            Some(holder) if *holder != status.node => {
                return wait_for_start(
                    name.into(),
                    Some(holder.clone()),
                    format!("{name} has moved to {holder}"),
                )
                .map(drop);
            }
            Some(_) => {
                let is_ready = |node: &String| {
                    group
                        .candidates
                        .iter()
                        .any(|peer| peer.name == *node && peer.ready)
                };
                let to = follows
                    .and_then(find)
                    .and_then(|followed| followed.holder.clone())
                    .filter(is_ready);
                match into_result(call(&ControlRequest::Switchover {
                    group: name.into(),
                    to: to.clone(),
                })?) {
                    Ok(moved) => return wait_for_start(name.into(), to, moved).map(drop),
                    Err(failure) if Instant::now() > deadline => return Err(failure),
                    Err(_) => {}
                }
            }
            None if Instant::now() > deadline => {
                return Err(Failure::new(Exit::No, format!("no node took over {name}")));
            }
            None => {}
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Implements `hotspare out --check`, which also runs at shutdown.
pub fn check_quorum() -> Result<Exit, Failure> {
    let snapshot = Snapshot::collect()?;
    let Some(warning) = shutdown_warning(&snapshot) else {
        return assess(&snapshot).unknown().map_or(Ok(Exit::Done), |it| {
            Err(Failure::new(Exit::Unavailable, &it.text))
        });
    };
    say!("{warning}");
    Ok(Exit::No)
}

/// Returns a warning if shutting this node down would stop a service.
fn shutdown_warning(snapshot: &Snapshot) -> Option<String> {
    let Snapshot { config, me, .. } = snapshot;
    let all = snapshot.groups();
    // A manual pair continues only through the handover at shutdown.
    let loss = Loss {
        is_switchover: config.is_manual_pair(),
        ..Loss::of(NodeId::from_name(me))
    };
    let outlooks = group::facts(config, &all).forecast(&loss);
    let event = WhatIf::Lost {
        nodes: vec![me.clone()],
    };

    let mut lines = Vec::new();
    for state in all
        .iter()
        .filter(|state| state.primary().is_some() && state.cut_off.is_none())
    {
        let is_moving = snapshot
            .local_group(&state.group.name)
            .is_some_and(|here| here.stopping.is_some());
        if !is_moving && outlooks[&state.group.id].primary.is_none() {
            lines.push(format!(
                "warning: shutting {me} down stops {}",
                forecast::predict(config, &all, state, &event)
            ));
        }
    }
    quorum_warning(snapshot).or((!lines.is_empty()).then(|| lines.join("\n")))
}

/// Returns a warning if another node has quorum only with this node's vote.
fn quorum_warning(snapshot: &Snapshot) -> Option<String> {
    let (config, me) = (&snapshot.config, &snapshot.me);
    // The survivor of a fence pair continues after fencing, and the primary of a manual pair needs no quorum.
    if config.is_pair() {
        return None;
    }
    let majority = hotspare_core::majority(config.voters.len());
    snapshot.groups().iter().find_map(|group| {
        let others = group.primary().into_iter().chain(&group.candidates);
        let other = others.filter(|node| node.name != *me).find(|node| node.voters.is_some())?;
        let mut reachable = other.voters.clone().filter(|_| !other.has(hotspare_core::eligibility::Cause::Pinned))?;
        // The evidence, on which the forecast relies, can be newer than that list.
        reachable.retain(|voter| other.evidence().vote(voter) != VoteEvidence::Unreachable);
        let waiting = other.voters_not_renewing();
        let usable: Vec<&String> = reachable.iter().filter(|voter| !waiting.contains(voter)).collect();
        let missing: Vec<_> = config.voters.iter().filter(|voter| !reachable.contains(voter)).cloned().collect();
        let cause = match missing.is_empty() {
            true if !waiting.is_empty() => {
                format!("voters that do not renew the lease in time: {}", waiting.join(", "))
            }
            true => "there is no spare voter".into(),
            false => format!("unreachable voters: {}", missing.join(", ")),
        };
        (usable.contains(&me) && usable.len() == majority)
            .then(|| format!("warning: the cluster loses quorum and its services stop while {me} is down ({cause})"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::{healthy, witness_is_quarantined};

    #[test]
    fn a_quarantined_voter_is_no_spare_vote() {
        let mut snapshot = healthy();
        assert_eq!(shutdown_warning(&snapshot), None);
        witness_is_quarantined(&mut snapshot);
        assert!(
            quorum_warning(&snapshot)
                .unwrap()
                .contains("do not renew the lease in time: witness")
        );
    }
}
