//! The states of a cluster that a plan waits for.

use super::cluster::Cluster;
use hotspare_core::eligibility::Cause;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::replica::SyncState;
use hotspare_ipc::{GroupStatus, Role};
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::volume::VolumeState;
use hotspare_ui::progress::ProgressBar;
use hotspare_volume_steps::service::STABLE_TIME;
use std::time::Duration;

/// How long to wait for something that makes no progress.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long another candidate has to take over from one on which the service has failed.
const TAKEOVER_TIME: Duration = Duration::from_secs(10);
/// The lease client reports a stopped unit up to this much later.
const REPORT_LAG: Duration = Duration::from_millis(2500);
/// How many automatic restarts make a failed start.
const RESTARTS_MAX: u64 = 3;
/// The states of a normal start, such as a lack of quorum, are not shown for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

pub enum Condition {
    /// No other node has become primary or has newer data. This waits only for one that has given up the role.
    StillCurrent { node: String, group: String },
    /// `observer` knows that `node` is the only member of the in-sync set.
    OnlyInSync {
        node: String,
        group: String,
        observer: String,
    },
    /// The replica of `node` is up to date. `state` requests the volume's state, and the primary is among `candidates`.
    Resynced {
        node: String,
        candidates: Vec<String>,
        state: Box<NodeRequest>,
        asynchronous: bool,
    },
    /// All replicas of the database are in sync.
    DatabaseInSync { candidates: Vec<String> },
}

/// Returns the group `name`, by default the first that is not a lock.
pub fn group_status(cluster: &dyn Cluster, node: &str, name: Option<&str>) -> Result<GroupStatus> {
    let is_wanted =
        |group: &GroupStatus| name.map_or(group.role != Role::Lock, |name| group.name == name);
    cluster
        .node(node)
        .status()?
        .groups
        .into_iter()
        .find(is_wanted)
        .ok_or_else(|| failure!(No, "{node} is not a candidate of the group"))
}

/// Polls until `progress` returns `None`, for as long as its result keeps changing.
fn poll<T: PartialEq>(
    cluster: &dyn Cluster,
    what: &str,
    mut progress: impl FnMut() -> Result<Option<T>>,
) -> Result {
    let mut last = None;
    let mut changed = cluster.now();
    while let Some(state) = progress()? {
        if last.as_ref() != Some(&state) {
            last = Some(state);
            changed = cluster.now();
        } else if cluster.now() - changed > TIMEOUT {
            fail!(
                TempFail,
                "timed out waiting for {what}",
                help = "For the reason, run: hotspare status"
            );
        }
        cluster.sleep();
    }
    Ok(())
}

impl Condition {
    pub fn wait(&self, cluster: &dyn Cluster) -> Result {
        match self {
            Condition::StillCurrent { node, group } => poll(cluster, "the lease to end", || {
                let status = group_status(cluster, node, Some(group))?;
                let has_given_up = |other: &str| {
                    group_status(cluster, other, Some(group))
                        .is_ok_and(|it| !matches!(it.role, Role::Primary | Role::Starting))
                };
                match status.holder.filter(|holder| holder != node) {
                    Some(other) if has_given_up(&other) => Ok(Some(())),
                    Some(other) => fail!(No, "{other} has become primary in place of {node}"),
                    None if !status.quorum => fail!(No, "{node} has no quorum"),
                    None if status.copies.is_empty() || status.copies.contains(node) => Ok(None),
                    None => fail!(No, "{node} is no longer in sync"),
                }
            }),
            Condition::OnlyInSync {
                node,
                group,
                observer,
            } => poll(cluster, "the in-sync set to change", || {
                Ok(
                    (group_status(cluster, observer, Some(group))?.copies != [node.as_str()])
                        .then_some(()),
                )
            }),
            Condition::Resynced {
                node,
                candidates,
                state,
                asynchronous,
            } => {
                let mut bar = ProgressBar::new(format!("syncing data to {node}"));
                poll(cluster, &format!("the replica on {node} to resync"), || {
                    for name in candidates {
                        let state: VolumeState = cluster.node(name).json(state)?;
                        if state.is_primary() {
                            let left =
                                bytes_left(&state, node, *asynchronous).filter(|_| name != node);
                            let total = state
                                .replica
                                .as_ref()
                                .map_or(1, |replica| replica.bytes.max(1));
                            bar.set(left.map_or(100, |left| {
                                (total.saturating_sub(left) * 100 / total).min(99)
                            }));
                            return Ok(left);
                        }
                    }
                    Ok(Some(u64::MAX))
                })
            }
            Condition::DatabaseInSync { candidates } => wait_for_database(cluster, candidates),
        }
    }
}

/// Returns how much the primary still has to send to `node`, or `None` if that replica is up to date.
fn bytes_left(primary: &VolumeState, node: &str, asynchronous: bool) -> Option<u64> {
    let mut peers = primary.replica.iter().flat_map(|replica| &replica.copies);
    let Some(peer) = peers.find(|peer| peer.node == node) else {
        return Some(u64::MAX);
    };
    let is_done = peer.joined && (asynchronous || peer.counts == Some(true));
    (!is_done).then(|| peer.resync.map_or(u64::MAX, |resync| resync.bytes_left))
}

fn wait_for_database(cluster: &dyn Cluster, candidates: &[String]) -> Result {
    let mut shown = String::new();
    poll(
        cluster,
        "the replicas; in strict mode, writes wait for them",
        || {
            let mut peers = Vec::new();
            for node in candidates {
                if peers.is_empty() {
                    peers.extend(
                        cluster
                            .node(node)
                            .status()?
                            .groups
                            .into_iter()
                            .flat_map(|group| group.replicas),
                    );
                }
            }
            if !peers.is_empty() && peers.iter().all(|peer| peer.state == SyncState::InSync) {
                return Ok(None);
            }

            let state = peers
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join("; ");
            if state != shown {
                say_error!("hotspare: {state}");
                shown.clone_from(&state);
            }
            // A clone may take any time.
            Ok(Some((
                state,
                peers
                    .iter()
                    .any(|peer| peer.state == SyncState::Cloning)
                    .then(|| cluster.now()),
            )))
        },
    )
}

/// Waits until one of `nodes` is primary with all units running. Returns the failure of a service that is known not to
/// have started. An unknown state is an error.
pub fn service_failure(
    cluster: &dyn Cluster,
    nodes: &[String],
    name: Option<&str>,
) -> Result<Option<Failure>> {
    let began = cluster.now();
    let mut last_active = began;
    let mut up_since = None;
    let mut last_count = None;
    let mut restarts = 0;
    let mut shown = String::new();

    loop {
        // A lease client does not answer while it starts.
        let replies: Vec<_> = nodes
            .iter()
            .map(|node| Ok((node, group_status(cluster, node, name)?)))
            .collect();
        let known = || replies.iter().flatten();
        let now = cluster.now();

        // The role does not change while systemd restarts a unit.
        if let Some((node, group)) =
            known().find(|(node, group)| group.holder.as_ref() == Some(node))
            && let Ok(count) = cluster.node(node).json::<u64>(&NodeRequest::Restarts {
                units: group.units.clone(),
            })
            && last_count.replace(count).is_some_and(|last| count > last)
        {
            up_since = None;
            restarts += 1;
            if restarts == RESTARTS_MAX {
                return Ok(Some(failure!(
                    TempFail,
                    "the service keeps restarting on {node}",
                    help = "For the cause, run there: journalctl -e"
                )));
            }
        }

        if let Some((node, _)) =
            known().find(|(_, group)| group.role == Role::Primary && group.stopped.is_empty())
        {
            if now - *up_since.get_or_insert(now) >= STABLE_TIME + REPORT_LAG {
                say!("{node} is primary.");
                return Ok(None);
            }
        } else {
            up_since = None;
            // systemd limits how long a unit may take to start.
            if known().any(|(node, group)| {
                group.role == Role::Starting && group.holder.as_ref() == Some(node)
            }) {
                last_active = now;
            }
            let failed = known().find(|(node, group)| {
                is_backing_off(group, node) || has_failed_unit(cluster, group, node)
            });
            let state = failed
                .or(known().next())
                .map(|(node, group)| format!("{node}: {}", group.state));
            let state = state.unwrap_or_default();
            if now - last_active
                > if failed.is_some() {
                    TAKEOVER_TIME
                } else {
                    TIMEOUT
                }
            {
                replies.into_iter().collect::<Result<Vec<_>>>()?;
                return Ok(Some(failure!(
                    TempFail,
                    "the service did not start ({state})",
                    help = "For the cause, run there: journalctl -p err -e"
                )));
            }
            let without_countdown = state.replace(char::is_numeric, "");
            if without_countdown != shown && now - began > QUIET_PERIOD {
                say_error!("hotspare: {state}");
                shown = without_countdown;
            }
        }
        cluster.sleep();
    }
}

/// Checks whether a primary keeps the role although a unit has failed, as it does for a unit that has never worked.
fn has_failed_unit(cluster: &dyn Cluster, group: &GroupStatus, node: &str) -> bool {
    let check = HostAction::CheckUnits {
        units: group.stopped.clone(),
    };
    !group.stopped.is_empty() && cluster.call(node, &check.into()).is_err()
}

fn is_backing_off(group: &GroupStatus, node: &str) -> bool {
    let mut reasons = group
        .candidates
        .iter()
        .filter(|it| it.name == node)
        .flat_map(|it| it.reasons.iter().flatten());
    reasons.any(|reason| reason.cause == Cause::Backoff)
}
