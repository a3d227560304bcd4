//! Requests a switchover and waits for the group to start on the new primary.

use hotspare_bus::Unit;
use hotspare_bus::jobs::Job;
use hotspare_core::eligibility::Cause;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::deployment::Deployed;
use hotspare_ipc::{CandidateSummary, ControlReply, ControlRequest, Role};
use hotspare_local_node::control::{call, follow, group_status, into_result};
use hotspare_os::prelude::*;
use hotspare_os::{paths, wait};
use hotspare_ui::prompt::is_interactive;
use std::time::Duration;

const SECONDS_TO_CANCEL: u64 = 10;
const LEASE_CLIENT: &str = "hotspare-leased.service";

/// The progress of the group's start on the new primary.
#[derive(Debug)]
enum Progress {
    Starting(String),
    Up,
    Failed(Failure),
}

/// Repeats a request once if the lease client has been reloaded or restarted meanwhile, which closes its connections.
fn through_reload<T>(group: &str, mut request: impl FnMut() -> Result<T>) -> Result<T> {
    let opened = || {
        std::fs::metadata(paths::LEASED)
            .and_then(|it| it.modified())
            .ok()
    };
    let before = opened();
    let has_reopened = || {
        // A restart takes as long as systemd needs, whereas a re-execution has no job.
        if Unit::read(LEASE_CLIENT).is_ok_and(|it| it.has_job()) {
            let _ = Job::StartIfIdle.run(&[LEASE_CLIENT]);
        }
        wait::until(Duration::from_secs(2), 50, || opened() != before)
    };
    request().or_else(|failure| {
        let is_back = before.is_some()
            && failure.exit != Exit::NoPerm
            && has_reopened()
            && wait_for_handover(group);
        if is_back { request() } else { Err(failure) }
    })
}

/// Waits until a lease client that has just started knows of a primary that is not stopping.
fn wait_for_handover(group: &str) -> bool {
    let is_known = |it: &CandidateSummary| it.reasons.is_some() && (it.ready || it.holder);
    // This times out if a candidate is really unreachable or ineligible.
    let _ = wait::until(Duration::from_secs(3), 50, || {
        group_status(group).is_some_and(|it| it.candidates.iter().all(is_known))
    });
    wait::until(Duration::from_secs(120), 200, || {
        group_status(group).is_some_and(|it| it.holder.is_some() && it.stopping.is_none())
    })
}

/// Warns if a possible target reports a fault or an import is pending, and leaves a user at a terminal time to cancel.
///
/// The finding may be outdated, so it is no refusal. A question would block a script that inherits the terminal.
pub fn warn_of_unhealthy_target(group: &str, to: Option<&str>) {
    let held_back = Deployed::generated(group).unwrap_or_default().held_back;
    let config = hotspare_local_node::node::config();
    let storage = config.and_then(|it| Some(it.group(group)?.storage_parts()));
    let mut has_warned = storage.is_some_and(|it| !it.is_disjoint(&held_back));
    if has_warned {
        say_error!(
            "hotspare: warning: an import is pending. It starts over, and {group} returns to the node that has the \
             data, unless that is in maintenance."
        );
    }
    let candidates = group_status(group).into_iter().flat_map(|it| it.candidates);
    for node in candidates.filter(|it| it.ready && !it.holder && to.is_none_or(|to| to == it.name))
    {
        let mut reasons = node.reasons.iter().flatten();
        if let Some(reason) = reasons.find(|it| it.cause == Cause::Unhealthy) {
            say_error!(
                "hotspare: warning: {} is unhealthy: {}",
                node.name,
                reason.text
            );
            has_warned = true;
        }
    }
    if has_warned && is_interactive() {
        say_error!("Switching over in {SECONDS_TO_CANCEL} seconds. Press Ctrl-C to cancel.");
        std::thread::sleep(Duration::from_secs(SECONDS_TO_CANCEL));
    }
}

/// Switches `group` over. Fails if the request is refused or the group does not start on the new primary.
pub fn switchover(group: String, to: Option<String>) -> Result<Exit> {
    // The request would join the pending takeover, which cannot finish.
    if let Some(status) =
        group_status(&group).filter(|status| status.role == Role::Starting && !status.quorum)
    {
        let answering = status.voters.iter().filter(|voter| voter.answering).count();
        fail!(
            TempFail,
            "refused: no quorum: only {answering} of {} voters are reachable from this node",
            status.voters.len(),
            help = "For ways to recover, run: hotspare status"
        );
    }

    let before = group_status(&group).and_then(|status| status.holder);
    let mut is_repeated = false;
    let reply = through_reload(&group, || {
        // The first request may have taken effect, and another would switch back.
        let now = std::mem::replace(&mut is_repeated, true)
            .then(|| group_status(&group))
            .flatten();
        match now
            .filter(|it| it.holder != before)
            .and_then(|it| it.holder)
        {
            Some(holder) => Ok(ControlReply::Done {
                text: format!("{holder} is now primary"),
            }),
            None => call(&ControlRequest::Switchover {
                group: group.clone(),
                to: to.clone(),
            }),
        }
    })
    .help("Run `hotspare status` to see where the group is before you try again.")?;
    // The primary does not count itself among the eligible successors.
    let settled = matches!(reply, ControlReply::Refused { retry: false, .. })
        .then(|| group_status(&group))
        .flatten();
    let moved = match settled
        .filter(|status| status.stopping.is_none())
        .and_then(|status| status.holder)
    {
        Some(holder) if to.as_ref() == Some(&holder) => format!("{holder} is already primary"),
        _ if names_node(&group) => into_result(reply).help(format!(
            "To name the new primary, run: hotspare switchover --to {group}"
        ))?,
        _ => into_result(reply)?,
    };
    wait_for_start(group, to, moved)
}

/// Returns whether `name` is a node's, and no group's.
fn names_node(name: &str) -> bool {
    hotspare_local_node::node::config()
        .is_some_and(|it| it.group(name).is_none() && it.nodes.iter().any(|it| it.name == name))
}

/// Switches `group` over to `to`. A node that is not a candidate forwards the request to `to` over ssh.
pub fn switchover_to(group: String, to: String) -> Result<Exit> {
    let candidates = hotspare_local_node::node::config_and_name().and_then(|(config, me)| {
        Some(config.group(&group)?.candidates.clone()).filter(|all| !all.contains(&me))
    });
    let Some(candidates) = candidates else {
        return switchover(group, Some(to));
    };
    ensure!(
        candidates.contains(&to),
        Usage,
        "\"{to}\" is not a candidate of {group} (candidates: {})",
        candidates.join(", ")
    );
    let request = hotspare_remote::NodeRequest::Switchover {
        group,
        to: Some(to.clone()),
    };
    hotspare_remote::call(&to, &request)?;
    say!("{to} is now primary");
    Ok(Exit::Done)
}

/// Waits until `group` is up on `to`, by default its holder. `moved` describes the completed handover.
pub fn wait_for_start(group: String, to: Option<String>, moved: String) -> Result<Exit> {
    let mut message = String::new();
    let reply = through_reload(&group, || {
        follow(
            &ControlRequest::Start {
                group: group.clone(),
                node: to.clone(),
            },
            |reply| match progress(&group, reply) {
                Progress::Starting(what) => {
                    if what != message {
                        say_error!("hotspare: {moved}; {what}");
                        message = what;
                    }
                    None
                }
                end => Some(end),
            },
        )
    });

    // Not a temporary failure: a retry would switch the group back.
    let end = reply
        .unwrap_or_else(|failure| unknown_state(&group, Exit::Unavailable, &failure.to_string()));
    if let Progress::Failed(failure) = end {
        return Err(failure.annotate(|it| it.message.insert_str(0, &format!("{moved}, but "))));
    }
    say!("{moved}");
    Ok(Exit::Done)
}

fn unknown_state(group: &str, exit: Exit, why: &str) -> Progress {
    Progress::Failed(Failure::new(
        exit,
        format!("the state of {group} on the new primary is unknown: {why}"),
    ))
}

/// Interprets a progress report from hotspare-leased.
fn progress(group: &str, reply: ControlReply) -> Progress {
    match reply {
        ControlReply::Start {
            node, state, units, ..
        } => match state.as_str() {
            "up" => Progress::Up,
            "starting" if units.is_empty() => Progress::Starting(format!("{group} is starting")),
            "starting" => Progress::Starting(format!("waiting for {units} on {node}")),
            "failed" => {
                let unit =
                    hotspare_status::failure::failed_unit(&units).map(hotspare_daemon::shell_quote);
                let command = unit.map_or("hotspare events".into(), |unit| {
                    format!("journalctl -u {unit}")
                });
                let why = if units.is_empty() {
                    "the lease was lost during startup"
                } else {
                    &units
                };
                Progress::Failed(failure!(
                    No,
                    "{group} failed to start: {why}",
                    help = "For details, run on {node}: {command}"
                ))
            }
            _ => {
                let why = format!("{node} is unreachable\nRun on {node}: hotspare status");
                unknown_state(group, Exit::Unavailable, &why)
            }
        },
        ControlReply::Error { reason, .. } | ControlReply::Refused { reason, .. } => {
            unknown_state(group, Exit::Unavailable, &reason)
        }
        other => unknown_state(
            group,
            Exit::Protocol,
            &format!("unexpected reply {other:?}"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure_for(state: &str, units: &str) -> (Exit, String) {
        let reply = ControlReply::Start {
            node: "beta".into(),
            epoch: 2,
            state: state.into(),
            units: units.into(),
        };
        match progress("default", reply) {
            Progress::Failed(failure) => (failure.exit, failure.to_string()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_failed_start_names_the_unit_and_its_log() {
        let (exit, message) = failure_for("failed", "nginx.service (exit-code)");
        assert_eq!(exit, Exit::No);
        assert!(
            message.contains("(exit-code)\nFor details, run on beta: journalctl -u nginx.service"),
            "{message}"
        );
        assert!(
            failure_for("failed", "db.service: no end after 120 s")
                .1
                .contains("-u db.service")
        );
        assert!(
            failure_for("failed", "")
                .1
                .contains("run on beta: hotspare events")
        );
        assert_eq!(
            failure_for("unknown", "").0,
            Exit::Unavailable,
            "a retry would switch back"
        );
    }
}
