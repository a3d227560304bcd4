//! `hotspare force --takeover-from`: replaces the failed primary of a manual pair, or a pinned one (P8).

use hotspare_config::{Config, Group};
use hotspare_core::eligibility::Cause;
use hotspare_core::joining::JoinStage;
use hotspare_daemon::say;
use hotspare_ipc::status::voter::VotingState;
use hotspare_ipc::{ControlRequest, GroupStatus};
use hotspare_local_node::active::voter_status;
use hotspare_local_node::control::{follow, group_status, into_result, volume_status};
use hotspare_os::prelude::*;
use hotspare_os::{paths, wait};
use hotspare_rollout::observation::Observation;
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::args::Confirmation;
use hotspare_ui::format::span;
use std::time::{Duration, Instant};

/// How long a local daemon may take to react, in addition to one lease.
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes this node the primary of all its groups that wait for the node `from`.
pub fn take_over(
    from: &str,
    reason: &str,
    ignore_address: bool,
    confirmation: Confirmation,
) -> Result<Exit> {
    let snapshot = Snapshot::collect()?;
    let Snapshot { config, me, .. } = &snapshot;
    if from == me || config.node(from).is_none() {
        fail!(Usage, "\"{from}\" is not another node of this cluster");
    }

    let seen = Observation::listen(config, me)?;
    if seen.hears(from) {
        fail!(
            No,
            "cannot take over from {from}: it is reachable",
            help = "Use `hotspare switchover`, or power it off first."
        );
    }

    let waiting = seen
        .groups()
        .iter()
        .filter(|group| group.depends_on.as_deref() == Some(from));
    let mut groups = Vec::new();
    let mut refused = Vec::new();
    for (group, here) in waiting.filter_map(|here| Some((config.group(&here.name)?, here))) {
        match obstacle(config, me, from, group, here).filter(|_| !waits_for_peer(config, group)) {
            Some(problem) => refused.push(problem),
            None => groups.push((group, here)),
        }
    }
    if groups.is_empty() && refused.is_empty() {
        fail!(
            No,
            "no group on this node waits for {from}; there is nothing to take over"
        );
    }
    // A lock alone is no reason to go on, because the advice for the other groups may be to bring the node back.
    if groups.iter().all(|(group, _)| group.is_lock()) && !refused.is_empty() {
        return Err(Failure::new(Exit::No, refused.join("\n")));
    }

    if !ignore_address {
        let addresses = groups.iter().flat_map(|(group, _)| &group.addresses);
        if let Some(answer) = super::address::find_answer(addresses, me) {
            fail!(
                No,
                "cannot take over from {from}: the service address {answer}",
                help = "Power {from} off. If it is off and a router answers instead, add --ignore-address."
            );
        }
    }

    let names: Vec<&str> = groups
        .iter()
        .map(|(group, _)| group.name.as_str())
        .collect();
    let names = names.join(", ");
    let mut plan = format!("{me} will take over {names} from {from}.\n");
    plan.extend(
        groups
            .iter()
            .filter_map(|(group, here)| missing_writes(&snapshot, from, group, here)),
    );
    plan += &format!("{from} must be powered off. If it still runs, both nodes will be active.\n");
    if !confirmation.approve(&plan)? {
        return Ok(Exit::Done);
    }

    let mut is_logged = false;
    groups.sort_by_key(|(group, _)| group.is_lock());
    for (group, _) in groups {
        if group.is_lock() && !is_logged && !refused.is_empty() {
            break;
        }
        let request = ControlRequest::Takeover {
            group: group.name.clone(),
            from: from.into(),
        };
        match resume_voter(config, me, from, group)
            .and_then(|()| follow(&request, Some))
            .and_then(into_result)
        {
            Ok(text) => {
                if !std::mem::replace(&mut is_logged, true) {
                    super::log(
                        &format!("confirmed that {from} is off, and took over on {me}"),
                        reason,
                        "",
                    );
                }
                say!("{}: {text}", group.name);
            }
            Err(failure) if failure.exit == Exit::NoPerm => return Err(failure),
            Err(failure) => refused.push(format!("{}: {failure}", group.name)),
        }
    }

    if !refused.is_empty() {
        return Err(Failure::new(Exit::No, refused.join("\n")));
    }
    say!("{from} rejoins as a standby when it boots.");
    Ok(Exit::Done)
}

/// Returns whether the local voter of a manual pair has waited for its peer since the boot (F4).
fn waits_for_peer(config: &Config, group: &Group) -> bool {
    let status = voter_status().filter(|_| config.is_manual_pair());
    let voter = status.as_ref().and_then(|status| status.group(&group.name));
    voter.is_some_and(|voter| {
        matches!(
            voter.state,
            VotingState::Joining {
                joining: JoinStage::Returning,
                ..
            }
        )
    })
}

/// Lets a waiting voter continue without `from` (P10), and returns once the lease client can use it.
fn resume_voter(config: &Config, me: &str, from: &str, group: &Group) -> Result {
    if !waits_for_peer(config, group) {
        return Ok(());
    }
    hotspare_local_node::edit::require_root()?;

    let request = hotspare_ipc::resume_request(&config.cluster, &group.name);
    std::fs::File::create_new(&request).cannot(Exit::CantCreate, "create", &request)?;

    let began = Instant::now();
    let lease = group.timetable.lease;
    for () in wait::attempts(lease + RESUME_TIMEOUT, 100) {
        if !request.exists() && waits_for_peer(config, group) {
            fail!(
                No,
                "{me} was not the last primary, so {from} may have newer data",
                help = "Bring {from} back, which loses nothing. If it is gone for good, see \
                        `hotspare force --lost {from}`."
            );
        }
        if group_status(&group.name).is_some_and(|here| is_voting(&here, me)) {
            // A takeover needs a lease client that has listened for one lease, and this one may have just started.
            let uptime = listening_time();
            std::thread::sleep(lease.saturating_sub(uptime.max(began.elapsed())));
            return Ok(());
        }
    }

    let _ = std::fs::remove_file(request);
    Err(failure!(
        No,
        "the voter on {me} does not respond",
        help = "Run `systemctl restart hotspare-arbiter`, and try again."
    ))
}

/// Returns how long ago the lease client opened its socket, or zero if that is unknown.
fn listening_time() -> Duration {
    let opened = std::fs::metadata(paths::LEASED).and_then(|socket| socket.modified());
    opened
        .ok()
        .and_then(|time| time.elapsed().ok())
        .unwrap_or_default()
}

fn is_voting(here: &GroupStatus, node: &str) -> bool {
    here.voters
        .iter()
        .any(|voter| voter.name == node && voter.answering)
}

/// Returns why this node cannot take over `group`.
fn obstacle(
    config: &Config,
    me: &str,
    from: &str,
    group: &Group,
    here: &GroupStatus,
) -> Option<String> {
    let name = &group.name;
    let lost = format!("`hotspare force --lost {from}`");
    if config.is_manual_pair() && !is_voting(here, me) {
        return Some(format!(
            "cannot take over {name}: the voter on {me} does not vote, because it is stopped or has no usable \
             register\nStart hotspare-arbiter, or bring {from} back. If it is gone for good, see {lost}."
        ));
    }

    let own = here
        .candidates
        .iter()
        .filter(|node| node.name == me)
        .flat_map(|node| &node.reasons)
        .flatten();
    let problem = own
        .into_iter()
        .find(|reason| reason.cause == Cause::Replica)?;
    let force = match group.volumes.first() {
        Some(volume) => format!("`hotspare force --volume {}`", volume.name),
        None => format!("`hotspare force --replica {name}`"),
    };
    let steps = if config.is_manual_pair() {
        format!("{lost}, then {force}")
    } else {
        format!("{force} first")
    };
    Some(format!(
        "cannot take over {name} on {me}: {}\nBring {from} back, which loses nothing. If its data is gone for good, \
         run {steps}.",
        problem.text
    ))
}

/// States which writes the local replica may lack. `from` may have dropped it from the in-sync set on its own.
fn missing_writes(
    snapshot: &Snapshot,
    from: &str,
    group: &Group,
    here: &GroupStatus,
) -> Option<String> {
    if !group.has_data() {
        return None;
    }
    if waits_for_peer(&snapshot.config, group) {
        return Some(format!(
            "{}: this node resumes only if it was the last primary that it knows of. Do not continue if {from} has \
             taken over since, because its writes would be lost.\n",
            group.name
        ));
    }

    let contact = here
        .candidates
        .iter()
        .find(|node| node.name == from)
        .and_then(|node| node.silent_ms);
    let mut volumes = group
        .volumes
        .iter()
        .map(|volume| volume_status(&volume.name).ok()?.heard_seconds);
    // The oldest contact counts, and one that is unknown makes the time unknown.
    let age = contact
        .and_then(|ms| volumes.try_fold(ms, |age, seconds| Some(age.max((seconds? + 1) * 1000))));
    let time = age.map(|ms| format!("{} ({} ago)", snapshot.clock_time(ms), span(ms)));
    Some(describe_loss(group, from, time))
}

/// Words the warning for the `time` of the last contact. For a replica unit, that is only a contact between the lease
/// clients, which says nothing about the service's own replication.
fn describe_loss(group: &Group, from: &str, time: Option<String>) -> String {
    let name = &group.name;
    if let Some(replica) = &group.replica {
        let contact =
            time.map(|time| format!(" It may have stopped before the last contact at {time}."));
        return format!(
            "{name}: it is unknown when {} last replicated from {from} (see its log).{} The writes that {from} \
             acknowledged after replication stopped are missing, and are discarded when it rejoins.\n",
            replica.unit,
            contact.unwrap_or_default()
        );
    }
    let time = time.unwrap_or_else(|| "an unknown time (see `hotspare events`)".into());
    format!(
        "{name}: this replica was last known to be in sync at {time}. If {from} kept running, the writes that it \
         acknowledged after that are missing, and are discarded when it rejoins.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_is_said_to_have_been_in_sync_at_the_last_contact() {
        let describe = |text: &str| {
            let config = Config::parse("cluster.kdl", text).unwrap();
            describe_loss(&config.groups[0], "alpha", Some("12:00:00".into()))
        };
        assert!(
            describe(include_str!("../../../../kdl-examples/volume.kdl"))
                .contains("in sync at 12:00:00")
        );
        let text = describe(include_str!(
            "../../../../kdl-examples/workloads/mariadb-replication.kdl"
        ));
        assert!(
            text.contains("before the last contact at 12:00:00") && !text.contains("in sync"),
            "{text}"
        );
    }
}
