//! `hotspare pause` and `hotspare resume`.

use hotspare_config::Config;
use hotspare_daemon::say;
use hotspare_ipc::{ControlRequest, GroupStatus, NodeStatus};
use hotspare_local_node::control::{self, call, into_result};
use hotspare_os::prelude::*;
use hotspare_os::wait;
use hotspare_status::snapshot::{Snapshot, query_lease_client};
use hotspare_ui::{args::Confirmation, outcome};
use std::time::Duration;

/// How long the other candidates may take to report a change.
pub(crate) const REPORT_TIME: Duration = Duration::from_secs(2);
/// The time for the candidates' synced writes, in addition to the rounds of messages.
const PIN_MARGIN: Duration = Duration::from_secs(10);

/// Pauses or resumes `group`, or else all groups of this node.
pub fn set_paused(group: Option<&String>, on: bool, confirmation: Confirmation) -> Result<Exit> {
    let mut groups = query_lease_client()?.groups;
    groups.retain(|it| group.is_none_or(|name| *name == it.name));
    let is_change = groups.iter().any(|it| it.paused != on);
    let (action, result) = if on {
        ("pause", "paused")
    } else {
        ("resume", "resumed")
    };
    if let Some(name) = group.filter(|_| groups.is_empty()) {
        fail!(Usage, "there is no group \"{name}\"");
    }
    if !on {
        crate::storage_maintenance::ensure_no_repair(group)?;
    }

    outcome::note_change(is_change);
    if confirmation.dry_run {
        confirmation.proceeds(is_change, &format!("{action} automatic failover"));
        return Ok(Exit::Done);
    }
    request_pause(group, on)?;
    // Status would otherwise show the old reports of the other candidates.
    let has_spread = |snapshot: Snapshot| {
        let mut states = snapshot.groups();
        states.retain(|it| group.is_none_or(|name| *name == it.group.name));
        states
            .iter()
            .flat_map(|it| it.reporting())
            .all(|it| it.paused == on)
    };
    let _ = wait::until(REPORT_TIME, 50, || {
        !is_change || Snapshot::collect().is_ok_and(has_spread)
    });
    say!("{result}");
    if !on {
        crate::storage_maintenance::forget_interrupted(group);
    }
    Ok(Exit::Done)
}

pub(crate) fn request_pause(group: Option<&String>, on: bool) -> Result {
    let request = match group.cloned() {
        Some(group) => ControlRequest::PauseGroup { group, on },
        None => ControlRequest::Pause { on },
    };
    into_result(call(&request)?).map(drop)
}

/// `--pin`: pauses, and waits until the primaries of this node's groups need no quorum.
pub fn pin(confirmation: Confirmation) -> Result<Exit> {
    let Snapshot { config, leased, .. } = Snapshot::collect()?;
    let before = leased?;
    if let Some(problem) = obstacle(&config, &before) {
        fail!(No, "cannot pin the primary: {problem}");
    }

    let is_change = unpinned(&config, &before).next().is_some();
    outcome::note_change(is_change);
    if confirmation.dry_run {
        confirmation.proceeds(is_change, "pin the primaries");
        return Ok(Exit::Done);
    }
    into_result(call(&ControlRequest::Pin)?)?;
    let lease = services(&config, &before)
        .map(|group| Duration::from_millis(group.lease_ms))
        .max();
    let timeout = lease.unwrap_or_default() * 2 + PIN_MARGIN;
    let status = wait::poll(
        timeout,
        100,
        || control::status(call),
        |status| {
            status
                .as_ref()
                .is_none_or(|it| unpinned(&config, it).next().is_none())
        },
    )
    .context(Exit::Unavailable, "hotspare-leased does not answer")?;
    if let Some(pending) = unpinned(&config, &status).next() {
        fail!(
            TempFail,
            "{} is paused, but not pinned: {}",
            pending.name,
            delay(pending),
            help = "Fix the cause and repeat this command, or run `hotspare resume`."
        );
    }

    for group in services(&config, &status) {
        let node = group
            .pin
            .as_ref()
            .and_then(|pin| pin.node.as_deref())
            .unwrap_or("its primary");
        say!("{} is pinned to {node} until `hotspare resume`", group.name);
    }
    for group in config
        .groups
        .iter()
        .filter(|it| it.is_lock() || !it.candidates.contains(&status.node))
    {
        let why = if group.is_lock() {
            "it is a lock"
        } else {
            "this node is not one of its candidates"
        };
        say!("{} is not pinned, because {why}", group.name);
    }
    Ok(Exit::Done)
}

fn unpinned<'a>(
    config: &'a Config,
    status: &'a NodeStatus,
) -> impl Iterator<Item = &'a GroupStatus> {
    services(config, status).filter(|group| !group.pin.as_ref().is_some_and(|pin| pin.effective))
}

fn services<'a>(
    config: &'a Config,
    status: &'a NodeStatus,
) -> impl Iterator<Item = &'a GroupStatus> {
    status.groups.iter().filter(move |group| {
        config
            .group(&group.name)
            .is_some_and(|it| !it.is_lock() && !group.is_stopped)
    })
}

/// Returns why a pin cannot become effective.
fn obstacle(config: &Config, status: &NodeStatus) -> Option<String> {
    if config.is_manual_pair() {
        return Some(
            "the primary of a manual pair needs no quorum\nRun `hotspare pause` without --pin."
                .into(),
        );
    }
    if config.unfinished_voter_change().is_some() {
        return Some(
            "the voters are changing\nFinish the change first (see `hotspare voters`).".into(),
        );
    }
    if config.voters.len() < 3 {
        return Some("that requires at least three voters".into());
    }

    unpinned(config, status).find_map(|group| {
        let name = &group.name;
        let Some(holder) = &group.holder else {
            return Some(format!("{name} has no primary"));
        };
        if !config.voters.contains(holder) {
            return Some(format!(
                "{holder} is not a voter\nSwitch {name} over to a voter first."
            ));
        }
        group
            .candidates
            .iter()
            .filter(|node| node.name != status.node)
            .find(|node| node.silent_ms.is_none_or(|ms| ms > group.lease_ms))
            .map(|node| {
                format!(
                    "{} is unreachable, so it cannot promise not to take over",
                    node.name
                )
            })
    })
}

/// Explains why the pin of `group` is not effective yet.
fn delay(group: &GroupStatus) -> String {
    match &group.pin {
        None => "the pause was changed meanwhile".into(),
        Some(pin) if pin.node.is_none() => {
            "no running primary has asked the candidates for their promise".into()
        }
        Some(pin) if pin.waiting_for.is_empty() => {
            "a majority with the primary's voter has not recorded it".into()
        }
        Some(pin) => format!(
            "no promise from {} (see `hotspare events` there)",
            pin.waiting_for.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::CandidateSummary;

    #[test]
    fn a_pin_needs_a_voting_primary_and_every_candidate() {
        let config = Config::parse(
            "cluster.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let check = |holder: &str, silent_ms| {
            let group = GroupStatus {
                name: "default".into(),
                holder: Some(holder.into()),
                lease_ms: 1000,
                candidates: vec![CandidateSummary {
                    name: "beta".into(),
                    silent_ms,
                    ..CandidateSummary::default()
                }],
                ..GroupStatus::default()
            };
            let status = NodeStatus {
                node: "alpha".into(),
                groups: vec![group],
                ..NodeStatus::default()
            };
            obstacle(&config, &status).unwrap_or_default()
        };
        assert_eq!(check("alpha", Some(10)), "");
        assert!(check("gamma", Some(10)).contains("not a voter"));
        assert!(check("alpha", Some(5000)).contains("unreachable"));
    }
}
