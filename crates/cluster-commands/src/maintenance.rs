//! `hotspare out` and `hotspare back`: node maintenance mode, which persists across reboots.

use hotspare_daemon::{say, say_error};
use hotspare_ipc::{ControlReply, ControlRequest, NodeStatus, Role};
use hotspare_local_node::control::{call, into_result};
use hotspare_os::paths::OUT_FILE;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files};
use hotspare_rollout::switchover::wait_for_start;
use hotspare_status::assessment::assess;
use hotspare_status::shutdown::shutdown_warning;
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::{args::Confirmation, outcome};
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a refused switchover is retried. Standbys need a moment to learn that this node is leaving.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Enters maintenance mode and switches all groups away. Leaves it again if a switchover fails.
pub fn enter(confirmation: Confirmation) -> Result<Exit> {
    if let Ok(Snapshot { config, me, .. }) = Snapshot::collect()
        && config.groups_of(&me).next().is_none()
    {
        fail!(
            Unavailable,
            "{me} is not a candidate, so it has no groups to move",
            help = "Before you reboot it, run: hotspare out --check"
        );
    }
    let status = node_status()?;
    let mut roles = status.groups.iter().map(|it| it.role);
    let is_change = !Path::new(OUT_FILE).exists()
        || roles.any(|it| matches!(it, Role::Primary | Role::Starting));
    outcome::note_change(is_change);
    if confirmation.dry_run {
        for state in Snapshot::collect()?.groups() {
            let runs_here = state.primary().is_some_and(|it| it.name == status.node);
            ensure!(
                !runs_here || state.switchover_targets().next().is_some(),
                No,
                "the command would be refused, because no standby can take over {}",
                state.group.name,
                help = "Run: hotspare status"
            );
        }
        confirmation.proceeds(is_change, &format!("move all groups off {}", status.node));
        return Ok(Exit::Done);
    }
    // hotspare-leased reads this file at startup.
    atomic_file::write(Path::new(OUT_FILE), b"", 0o644).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => failure!(NoPerm, "only root can run this command"),
        _ => failure!(CantCreate, "cannot write {OUT_FILE}: {error}"),
    })?;

    let noted = call(&ControlRequest::Out { on: true }).and_then(into_result);
    if let Err(failure) = noted.and_then(|_| evacuate(&status)) {
        clear_maintenance()?;
        return Err(failure.prefix(format!("cannot put {} into maintenance", status.node)));
    }

    say!(
        "{} is in maintenance: it still votes, but cannot become primary until you run `hotspare back`",
        status.node
    );
    if let Some(warning) = Snapshot::collect().ok().as_ref().and_then(shutdown_warning) {
        say_error!("{warning}");
    }
    Ok(Exit::Done)
}

/// Leaves maintenance mode.
pub fn leave(confirmation: Confirmation) -> Result<Exit> {
    let is_out = Path::new(OUT_FILE).exists();
    let node = hotspare_local_node::node::config_and_name().map_or("this node".into(), |it| it.1);
    let proceeds = confirmation.proceeds(is_out, &format!("end the maintenance of {node}"));
    if !confirmation.dry_run && !hotspare_local_node::node::is_witness() {
        clear_maintenance()?;
    }
    if proceeds {
        say!("maintenance ended: {node} may become primary again");
    }
    Ok(Exit::Done)
}

fn clear_maintenance() -> Result {
    match files::remove(OUT_FILE) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            fail!(NoPerm, "only root can run this command")
        }
        result => result.cannot(Exit::CantCreate, "remove", OUT_FILE)?,
    }
    into_result(call(&ControlRequest::Out { on: false })?).map(drop)
}

fn node_status() -> Result<Box<NodeStatus>> {
    match call(&ControlRequest::Status)? {
        ControlReply::Status(status) => Ok(status),
        _ => fail!(Protocol, "unexpected reply"),
    }
}

/// Moves all groups away. Followers go last, so that they can join the group that they follow.
fn evacuate(status: &NodeStatus) -> Result {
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
    // A group without a successor goes first, so that a refusal leaves the others in place.
    groups.sort_by_key(|group| {
        (
            group
                .candidates
                .iter()
                .any(|it| it.ready && it.name != status.node),
            follows(&group.name).is_some(),
        )
    });
    groups
        .into_iter()
        .try_for_each(|group| move_away(&group.name, follows(&group.name)))
}

/// Moves one group away. Placement rules may move it at the same time, so its state is checked before each attempt.
fn move_away(name: &str, follows: Option<&str>) -> Result {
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
                    Ok(moved) => {
                        return wait_for_start(name.into(), to, format!("{name}: {moved}"))
                            .map(drop);
                    }
                    Err(failure) if Instant::now() > deadline => return Err(failure.prefix(name)),
                    Err(_) => {}
                }
            }
            None if Instant::now() > deadline => fail!(No, "no node took over {name}"),
            None => {}
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Implements `hotspare out --check`, which also runs at shutdown.
pub fn check_quorum() -> Result<Exit> {
    let snapshot = Snapshot::collect()?;
    let warning = shutdown_warning(&snapshot);
    outcome::set("warning", &warning);
    let Some(warning) = warning else {
        return assess(&snapshot).unknown().map_or(Ok(Exit::Done), |it| {
            Err(Failure::new(Exit::Unavailable, &it.text))
        });
    };
    say!("{warning}");
    Ok(Exit::No)
}
