//! `hotspare rehearse`: run a group on each standby, compare it with the primary, and switch back.

use hotspare_config::{Group, PATH};
use hotspare_daemon::exit::yes_or_no;
use hotspare_daemon::{say, say_error};
use hotspare_footprint::{can_rehearse_on, followers, is_replicated};
use hotspare_ipc::Role;
use hotspare_local_node::node;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeRequest, login};
use hotspare_remote_protocol::footprint::{Activity, Footprint, FootprintAction};
use hotspare_rollout::procedure::{Cluster, SshCluster, group_status, service_failure};
use hotspare_ui::args::GroupCommand;
use hotspare_volume_steps::service::is_named_after;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// How long a node may take to become eligible again, apart from the group's hold-down time.
const ELIGIBLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a service may take to listen after systemd has started it.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(15);

pub fn run(args: &GroupCommand) -> Result<Exit> {
    let config = node::load(Path::new(PATH))?;
    login::register(&config);
    let name = &args.group;
    let group = config
        .group(name)
        .filter(|group| !group.is_lock() && group.candidates.len() > 1);
    let group =
        group.ok_or_else(|| failure!(Usage, "there is no group \"{name}\" with a standby"))?;
    let rehearsal = Rehearsal {
        cluster: SshCluster::default(),
        group: name,
        eligible_timeout: group.hold_down + ELIGIBLE_TIMEOUT,
    };

    let mut primary = None;
    let mut standbys = Vec::new();
    for node in group
        .candidates
        .iter()
        .filter(|node| can_rehearse_on(group, node))
    {
        match rehearsal.obstacle(node)? {
            _ if rehearsal.is_primary(node)? => primary = Some(node),
            Some(cause) => fail!(No, "cannot rehearse on {node}: {cause}"),
            None => standbys.push(node.as_str()),
        }
    }
    let primary = primary.filter(|_| !standbys.is_empty());
    let primary = primary.ok_or_else(|| {
        failure!(
            No,
            "group {name} needs a primary and a standby",
            help = "See: hotspare status"
        )
    })?;

    let expected: Activity = Node::ssh(primary).footprint(name, FootprintAction::Observe, None)?;
    let mut plan = format!(
        "Group {name} will switch over to {}, then back to {primary}. Each switchover interrupts its clients.\n",
        standbys.join(", then to ")
    );
    for moved in std::iter::once(group).chain(followers(&config, group)) {
        let nodes = standbys.iter().copied().chain([primary.as_str()]);
        for node in nodes.filter(|node| moved.candidates.iter().any(|it| it.as_str() == *node)) {
            ensure_data_follows(moved, node)?;
            if group_status(&rehearsal.cluster, node, Some(moved.name.as_str()))?.role
                == Role::Primary
            {
                let activity: Activity =
                    Node::ssh(node).footprint(&moved.name, FootprintAction::Observe, None)?;
                ensure_not_named_after(node, moved, &activity)?;
            }
        }
        if moved.name != *name {
            plan += &format!("Group {} follows it, but is not compared.\n", moved.name);
        }
        if !moved.has_data() && moved.shared.is_empty() {
            plan += &format!(
                "warning: group {} has no replicated data. Whatever clients store on a standby stays there.\n",
                moved.name
            );
        }
    }
    if !args.confirmation.approve(&plan)? {
        return Ok(Exit::Done);
    }

    let mut outcomes = Vec::new();
    let result = standbys.iter().try_for_each(|node| {
        let result = rehearsal
            .switch_to(node)
            .and_then(|()| rehearsal.compare(node, &expected));
        outcomes.push((
            node,
            result.as_ref().err().map(|failure| failure.to_string()),
        ));
        result
    });
    if let Err(failure) = &result {
        say!("The rehearsal failed: {failure}");
    }

    let returned = rehearsal.switch_to(primary);
    for (node, failure) in outcomes {
        record(group, node, failure);
    }
    returned
        .prefix("cannot switch back")
        .help(format!(
            "To retry, run: hotspare switchover {name} --to {primary}"
        ))
        .with_exit(Exit::No)?;
    if result.is_ok() {
        rehearsal.compare(primary, &expected)?;
        record(group, primary, None);
    }
    Ok(yes_or_no(result.is_ok()))
}

/// Keeps the result on `node` for `hotspare status`.
fn record(group: &Group, node: &str, failure: Option<String>) {
    let steps = [
        FootprintAction::Rehearsed { failure },
        FootprintAction::Refresh,
    ];
    if group.enforces_footprint
        && let Err(error) = steps
            .into_iter()
            .try_for_each(|step| Node::ssh(node).footprint::<()>(&group.name, step, None))
    {
        say_error!(
            "hotspare: cannot record the result of the rehearsal: {}",
            Failure::from(error)
        );
    }
}

/// Returns the footprint, including what the monitor has seen since its last round.
fn current_footprint(group: &str, node: &str) -> Result<Footprint> {
    Node::ssh(node).footprint::<()>(group, FootprintAction::Refresh, None)?;
    Ok(Node::ssh(node).footprint(group, FootprintAction::Describe, None)?)
}

/// Refuses a rehearsal in which clients are known to reach other data, because their writes would stay behind.
fn ensure_data_follows(group: &Group, node: &str) -> Result {
    let footprint = current_footprint(&group.name, node)?;
    if let Some(directory) = footprint
        .data
        .keys()
        .find(|path| !is_replicated(group, path))
    {
        fail!(
            No,
            "cannot rehearse: the data in {directory} on {node} is not replicated",
            help = "To replicate or accept it, run: hotspare drift"
        );
    }
    if let Some(limitation) = footprint.limitation {
        say!("{node}: {limitation}. Data outside the group's volumes may go unnoticed.");
    }
    Ok(())
}

/// A service that names its data after the host would start empty on the standby, and accept writes there.
fn ensure_not_named_after(primary: &str, group: &Group, activity: &Activity) -> Result {
    // A `hostname` takes effect at the next start, so it helps only if the service already has data under that name.
    let is_covered = |path: &str| {
        let mut siblings = activity
            .directories
            .iter()
            .filter(|it| Path::new(it).parent() == Path::new(path).parent());
        group
            .hostname
            .as_ref()
            .is_some_and(|name| siblings.any(|it| is_named_after(it, name)))
    };
    match activity
        .directories
        .iter()
        .find(|path| is_named_after(path, primary) && !is_covered(path.as_str()))
    {
        Some(path) => fail!(
            No,
            "cannot rehearse: {path} is named after {primary}, so a standby would probably use separate data",
            help = "Set `hostname \"{primary}\"` in the group. If the name does not matter, test with `hotspare switchover`."
        ),
        None => Ok(()),
    }
}

struct Rehearsal<'a> {
    cluster: SshCluster,
    group: &'a str,
    eligible_timeout: Duration,
}

impl Rehearsal<'_> {
    fn is_primary(&self, node: &str) -> Result<bool> {
        Ok(group_status(&self.cluster, node, Some(self.group))?.role == Role::Primary)
    }

    /// Returns why `node` would refuse a switchover. A switchover ends a backoff.
    fn obstacle(&self, node: &str) -> Result<Option<String>> {
        let status = group_status(&self.cluster, node, Some(self.group))?;
        let mut reasons = status
            .candidates
            .into_iter()
            .filter(|it| it.name == node)
            .flat_map(|it| it.reasons)
            .flatten();
        Ok(reasons
            .find(|it| it.restricts() && it.cause != hotspare_core::eligibility::Cause::Backoff)
            .map(|it| it.text))
    }

    fn switch_to(&self, node: &str) -> Result {
        let deadline = self.cluster.now() + self.eligible_timeout;
        while self.obstacle(node)?.is_some() && self.cluster.now() < deadline {
            self.cluster.sleep();
        }
        self.cluster.call(
            node,
            &NodeRequest::Switchover {
                group: self.group.into(),
                to: Some(node.into()),
            },
        )?;
        service_failure(&self.cluster, &[node.into()], Some(self.group))?.map_or(Ok(()), Err)
    }

    fn compare(&self, node: &str, expected: &Activity) -> Result {
        let deadline = self.cluster.now() + LISTEN_TIMEOUT;
        let found = loop {
            let found: Activity =
                Node::ssh(node).footprint(self.group, FootprintAction::Observe, None)?;
            if found.listeners.is_superset(&expected.listeners) || self.cluster.now() > deadline {
                break found;
            }
            self.cluster.sleep();
        };

        let footprint = current_footprint(self.group, node)?;
        let differences = describe_differences(expected, &found, &footprint.data);
        ensure!(
            differences.is_empty(),
            No,
            "the service behaves differently on {node}.{differences}",
            help = "Compare the files with `hotspare drift`, and see `hostname` and `address-order` in hotspare.kdl(5)."
        );
        let directories = if found.directories.is_empty() {
            ""
        } else {
            " and data directories"
        };
        say!("On {node}, the service has the same listening sockets{directories}.");
        Ok(())
    }
}

/// Returns a line for each difference. `local` is the node's unreplicated data, as in [`Footprint::data`].
fn describe_differences(
    expected: &Activity,
    found: &Activity,
    local: &BTreeMap<String, String>,
) -> String {
    let missing = expected
        .listeners
        .difference(&found.listeners)
        .map(|it| format!("\n  It does not listen on {it}."));
    let extra = found
        .listeners
        .difference(&expected.listeners)
        .map(|it| format!("\n  It also listens on {it}."));
    let created = found
        .directories
        .difference(&expected.directories)
        .map(|it| {
            format!(
                "\n  It has created {it}; unless a client did that, move it away before you \
                 rehearse again."
            )
        });
    let local = local.iter().map(|(directory, file)| {
        format!(
            "\n  It has written to {directory}, for example {file}. That data is not \
             replicated and stays there."
        )
    });
    missing.chain(extra).chain(created).chain(local).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_that_is_named_after_the_primary_needs_a_host_name() {
        let text = include_str!("../../../kdl-examples/volume.kdl");
        let mut group = hotspare_local_node::edit::parse(text)
            .unwrap()
            .groups
            .remove(0);
        let check = |group: &Group, path: &str| {
            ensure_not_named_after(
                "alpha",
                group,
                &Activity {
                    directories: [path.into()].into(),
                    ..Activity::default()
                },
            )
        };
        assert!(
            check(&group, "/srv/data/mnesia/rabbit@alpha")
                .unwrap_err()
                .to_string()
                .contains("separate data")
        );
        assert!(check(&group, "/srv/data/mnesia").is_ok());
        group.hostname = Some("alpha".into());
        assert!(check(&group, "/srv/data/mnesia/rabbit@alpha").is_ok());
        group.hostname = Some("mq".into());
        assert!(check(&group, "/srv/data/mnesia/rabbit@alpha").is_err());
        for (other, is_accepted) in [
            ("/srv/data/mnesia/rabbit@mq", true),
            ("/srv/data/mq", false),
        ] {
            let directories = ["/srv/data/mnesia/rabbit@alpha", other]
                .map(String::from)
                .into();
            let activity = Activity {
                directories,
                ..Activity::default()
            };
            assert_eq!(
                ensure_not_named_after("alpha", &group, &activity).is_ok(),
                is_accepted,
                "{other}"
            );
        }
    }

    #[test]
    fn a_standby_that_runs_on_local_data_differs() {
        let activity = Activity {
            listeners: ["TCP port 3306 of 0.0.0.0".into()].into(),
            ..Activity::default()
        };
        assert_eq!(
            describe_differences(&activity, &activity, &BTreeMap::new()),
            ""
        );
        let local = BTreeMap::from([(
            "/var/lib/mysql".to_owned(),
            "/var/lib/mysql/ibdata1".to_owned(),
        )]);
        assert!(
            describe_differences(&activity, &activity, &local)
                .contains("It has written to /var/lib/mysql,")
        );
    }

    #[test]
    fn an_asynchronous_candidate_takes_no_part() {
        let text = include_str!("../../../kdl-examples/three-sites.kdl");
        let group = hotspare_local_node::edit::parse(text)
            .unwrap()
            .groups
            .remove(0);
        assert_eq!(
            ["alpha", "beta", "gamma"].map(|node| can_rehearse_on(&group, node)),
            [true, true, false]
        );
    }
}
