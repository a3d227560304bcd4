//! The conditions for removing a node or replacing its machine.

use hotspare_config::{Config, FenceKind, PATH};
use hotspare_core::joining::JoinStage;
use hotspare_daemon::admission::{data::strands_data, leases::holder_is_replaced};
use hotspare_daemon::identity;
use hotspare_daemon::say_error;
use hotspare_ipc::status::voter::{ClusterStatus, VotingState};
use hotspare_ipc::{GroupStatus, NodeStatus};
use hotspare_local_node::control;
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_os::wait;
use hotspare_remote::{Facts, Hosts, NodeRequest};
use hotspare_rollout::observation::Observation;

/// Refuses to remove node `name` unless every `replica` keeps an in-sync node.
pub fn ensure_data_remains(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Result {
    for group in config.groups_of(name).filter(|group| group.has_data()) {
        let view = |node: &String| {
            hosts
                .node(node)
                .status()
                .ok()?
                .groups
                .into_iter()
                .find(|seen| seen.name == group.name)
        };
        let remaining: Vec<String> = group
            .candidates
            .iter()
            .filter(|node| *node != name)
            .cloned()
            .collect();
        let views: Vec<GroupStatus> = remaining.iter().filter_map(view).collect();
        removal_problem(name, &group.name, &remaining, &views)
            .map_or(Ok(()), |why| Err(Failure::new(Exit::No, why)))?;
    }
    Ok(())
}

/// Judges the removal of `name` by the `views` that the `remaining` candidates have of a group with data.
fn removal_problem(
    name: &str,
    group: &str,
    remaining: &[String],
    views: &[GroupStatus],
) -> Option<String> {
    let knows_set =
        |seen: &&GroupStatus| seen.quorum && (seen.holder.is_none() || !seen.copies.is_empty());
    if !views.iter().any(|seen| knows_set(&seen)) {
        return Some(format!(
            "cannot remove {name}: no other candidate reports which replicas of {group} are in sync\nFix the problems \
             that `hotspare status` shows first."
        ));
    }
    views
        .iter()
        .filter(knows_set)
        .find_map(|seen| strands_data(seen, remaining))
}

/// Refuses to replace the only voter. Its successor could copy the epochs and in-sync sets from no peer, and the old
/// machine would still be a majority by itself.
pub fn ensure_other_voter(config: &Config, name: &str) -> Result {
    if config.voters != [name] {
        return Ok(());
    }
    Err(failure!(
        No,
        "cannot replace {name}: it is the only voter, so no other node has the epochs and in-sync sets",
        help = "If its old machine still works, add voters first (see `hotspare voters \
                --help`). Otherwise, follow \"The only voter is lost\" in troubleshooting.md."
    ))
}

/// Refuses a machine that belongs to another cluster, or that was `node` before another machine replaced it. Its
/// registers would vote at once, without the promises and in-sync sets of its successor.
pub fn ensure_no_former_state(
    config: &Config,
    node: &hotspare_config::Node,
    facts: &Facts,
) -> Result {
    let name = node.name.as_str();
    let Some(installed) = facts.text.as_deref().and_then(|text| parse(text).ok()) else {
        return Ok(());
    };
    if installed.cluster != config.cluster && facts.runs {
        fail!(
            No,
            "cannot replace {name}: the new machine runs in the cluster {}",
            installed.cluster,
            help = "Remove it from that cluster first."
        );
    }

    let had_other_key = installed.cluster == config.cluster
        && installed.node(name).is_some_and(|it| it.key != node.key);
    // A node that is still declared lost runs no voter, and discards its registers when it returns.
    if had_other_key && config.runs_voter(name) && !facts.knows_no_primary {
        fail!(
            No,
            "cannot replace {name}: the new machine has voted as {name} with another key, so its registers are \
             outdated",
            help = "Reinstall it first. If this node has missed a change, run `hotspare config sync` instead."
        );
    }
    Ok(())
}

/// Returns the status of each voter that answers, except for node `name`.
fn other_voters(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Vec<ClusterStatus> {
    let voter = |node: &String| hosts.node(node).voter_status().ok()?;
    let mut all: Vec<ClusterStatus> = config
        .voting_nodes()
        .filter(|node| *node != name)
        .filter_map(voter)
        .collect();
    // Each node reports the same disk.
    let disk = |name: &String| {
        all.iter()
            .find_map(|status| status.quorum_disk(name))
            .cloned()
    };
    let disks: Vec<ClusterStatus> = config.voters.iter().filter_map(disk).collect();
    all.extend(disks);
    all
}

/// Refuses to replace a voter if too few of the others have a register from which its successor can recover (V8).
pub fn ensure_voters_have_joined(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Result {
    let lease = control::status(control::call);
    let missing = missing_voters(
        config,
        name,
        &other_voters(hosts, config, name),
        lease.as_deref(),
    )
    .join(", ");
    if missing.is_empty() {
        return Ok(());
    }
    Err(failure!(
        No,
        "cannot replace {name}: its new machine could not copy the voters' state, because {missing} is down or still \
         joining",
        help = "Keep the old machine of {name} until {missing} votes; joining takes 66 s. If \
                too many voters are lost, follow \"Quorum is permanently lost\" in \
                troubleshooting.md."
    ))
}

/// Returns the voters that are down or have no register, if the rest cannot restore the register of node `name`.
///
/// A voter that is not among the `others` may only lack SSH, so it counts as down if the `lease` client agrees.
fn missing_voters(
    config: &Config,
    name: &str,
    others: &[ClusterStatus],
    lease: Option<&NodeStatus>,
) -> Vec<String> {
    if !config.voters.iter().any(|voter| voter == name) {
        return Vec::new();
    }
    let is_down = |node: &&String| {
        let answers = |seen: &GroupStatus| {
            seen.voters
                .iter()
                .any(|it| it.name == **node && it.answering)
        };
        others.iter().all(|other| other.node != **node)
            && lease.is_some_and(|it| !it.groups.iter().any(answers))
    };
    let down: Vec<String> = config
        .voters
        .iter()
        .filter(|node| *node != name)
        .filter(is_down)
        .cloned()
        .collect();

    for group in &config.groups {
        let mut has_register = false;
        let mut missing = down.clone();
        for voter in others {
            match voter.group(&group.name).map(|seen| &seen.state) {
                Some(VotingState::Voting(_)) => has_register = true,
                Some(
                    VotingState::Joining {
                        joining: JoinStage::Fresh,
                        ..
                    }
                    | VotingState::Refused { .. },
                ) => missing.push(voter.node.clone()),
                _ => {}
            }
        }
        // Recovery needs a register from every majority. A group that no voter has joined is founded instead.
        if has_register
            && !missing.is_empty()
            && missing.len() + 1 >= hotspare_core::majority(config.voters.len())
        {
            return missing;
        }
    }
    Vec::new()
}

/// Returns a group or lock whose lease the local lease client or another voter attributes to node `name`.
///
/// A voter that is unreachable keeps the old key, and later refuses the new one while the old machine renews.
fn held_lease(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Option<String> {
    let own = control::status(control::call)
        .into_iter()
        .flat_map(|status| status.groups);
    let grants = other_voters(hosts, config, name)
        .into_iter()
        .flat_map(|status| status.groups);
    let grants = grants.map(|group| {
        (
            group.record().and_then(|record| record.holder.clone()),
            group.name,
        )
    });
    let mut holders = own.map(|group| (group.holder, group.name)).chain(grants);
    holders
        .find(|(holder, _)| holder.as_deref() == Some(name))
        .map(|(_, group)| group)
}

/// Refuses to replace the machine of node `name` while that holds a lease.
pub fn ensure_no_lease(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Result {
    held_lease(hosts, config, name).map_or(Ok(()), |group| {
        Err(Failure::new(Exit::No, holder_is_replaced(name, &group)))
    })
}

/// Refuses to dissolve a fence pair while a lock is held, because its holder would fence the node that leaves first.
pub fn ensure_pair_holds_no_lock(config: &Config) -> Result {
    let mut groups = hotspare_local_node::active::voter_status()
        .into_iter()
        .flat_map(|status| status.groups);
    let is_lock = |name: &str| {
        config.fence_votes() && config.group(name).is_some_and(|group| group.is_lock())
    };
    match groups
        .find(|it| is_lock(&it.name) && it.record().is_some_and(|record| record.holder.is_some()))
    {
        Some(lock) => fail!(
            No,
            "cannot dissolve the cluster: the lock {} is held",
            lock.name,
            help = "End its job first."
        ),
        None => Ok(()),
    }
}

/// Waits for the end of a lease that the old machine of node `name` acquired before its key was withdrawn.
pub fn wait_for_leases(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Result {
    let Some(group) = held_lease(hosts, config, name) else {
        return Ok(());
    };
    say_error!("hotspare: waiting for the old machine's lease of {group} to expire");
    let longest = config
        .groups
        .iter()
        .map(|group| group.timetable.lease)
        .max()
        .unwrap_or_default();
    if let Some(group) = wait::poll(
        longest * 2,
        500,
        || held_lease(hosts, config, name),
        Option::is_none,
    ) {
        fail!(
            TempFail,
            "cannot start {name}: its old machine still holds the lease of {group}",
            help = "Power that machine off, and repeat \
                    this command."
        );
    }
    Ok(())
}

/// Refuses a new machine for `node` if a fence device in the configuration `text` still controls the old one. Such a
/// device would prove that the node is off while it runs. `runs` says that hotspare is running on the new machine.
pub fn check_fences(
    hosts: &'static dyn Hosts,
    config: &Config,
    node: &hotspare_config::Node,
    text: &str,
    runs: bool,
) -> Result {
    let name = node.name.as_str();
    if node
        .fences
        .iter()
        .all(|fence| fence.kind == FenceKind::Pill)
    {
        return Ok(());
    }
    if let Ok(me) = identity::this_node(config, None)
        && !runs
        && me.name != name
        && Observation::listen(config, &me.name)?.hears(name)
    {
        fail!(
            No,
            "cannot check the fence devices of {name} while its old machine is running",
            help = "Power that machine off first."
        );
    }

    let request = NodeRequest::FenceStatus {
        text: text.into(),
        name: name.into(),
    };
    let peers = config
        .active_nodes()
        .filter(|peer| peer.name != name && config.groups_of(&peer.name).next().is_some());
    let outputs: Vec<String> = peers
        .filter_map(|peer| hosts.node(&peer.name).text(&request).ok())
        .collect();
    if !fences_report_on(name, &outputs)? {
        say_error!(
            "hotspare: warning: not all fence devices of {name} answer. Make sure that they control the new machine, \
             and run on the other candidates: hotspare-fence test {name}"
        );
    }
    Ok(())
}

/// Returns whether one of these outputs of `hotspare-fence status` shows all devices as on, and fails if any is off.
fn fences_report_on(name: &str, outputs: &[String]) -> Result<bool> {
    if let Some(device) = outputs
        .iter()
        .flat_map(|text| text.lines())
        .find_map(|line| line.strip_suffix("  off"))
    {
        fail!(
            No,
            "cannot replace {name}: a fence device reports power off, so it does not control the new machine \
             ({device})",
            help = "Correct that `fence` line in {PATH} on this node, and repeat this command."
        );
    }
    Ok(outputs
        .iter()
        .any(|text| !text.is_empty() && text.lines().all(|line| line.ends_with("  on"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_removed_only_if_another_is_known_to_be_in_sync() {
        let remaining = ["alpha".to_owned(), "beta".to_owned()];
        let problem = |views: &[(bool, Option<&str>, &str)]| {
            let view = |(quorum, holder, copies): &(bool, Option<&str>, &str)| GroupStatus {
                quorum: *quorum,
                holder: holder.map(Into::into),
                copies: copies.split_whitespace().map(Into::into).collect(),
                ..GroupStatus::default()
            };
            removal_problem(
                "gamma",
                "db",
                &remaining,
                &views.iter().map(view).collect::<Vec<_>>(),
            )
        };
        assert_eq!(
            problem(&[(true, Some("gamma"), "beta gamma"), (false, None, "gamma")]),
            None
        );
        assert_eq!(
            problem(&[(true, None, "")]),
            None,
            "the group has no data yet"
        );
        assert!(
            problem(&[(true, None, "gamma")])
                .unwrap()
                .contains("latest writes")
        );
        for unknown in [
            &[][..],
            &[(false, None, "beta gamma")],
            &[(true, Some("gamma"), "")],
        ] {
            assert!(
                problem(unknown)
                    .unwrap()
                    .contains("no other candidate reports"),
                "{unknown:?}"
            );
        }
    }

    #[test]
    fn the_only_voter_is_not_replaced() {
        let three = Config::parse(
            "three-node.kdl",
            include_str!("../../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        assert!(ensure_other_voter(&three, "alpha").is_ok());
        let single = Config {
            voters: vec!["alpha".into()],
            ..three
        };
        assert!(ensure_other_voter(&single, "alpha").is_err());
        assert!(ensure_other_voter(&single, "beta").is_ok());
    }

    #[test]
    fn a_former_machine_does_not_return_with_its_registers() {
        let text = include_str!("../../../../kdl-examples/three-node.kdl");
        let config = parse(text).unwrap();
        let witness = config.node("witness").unwrap();
        let problem = |config: &Config, installed: Option<&str>, has_voted: bool| {
            let facts = Facts {
                text: installed.map(str::to_owned),
                runs: has_voted,
                knows_no_primary: !has_voted,
                ..Facts::default()
            };
            ensure_no_former_state(config, witness, &facts)
                .err()
                .map(String::from)
        };
        let key = identity::format_public_key(&witness.key);
        let former = text.replace(&key, "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=");
        assert!(
            problem(&config, Some(&former), true)
                .unwrap()
                .contains("registers are outdated")
        );
        assert_eq!(
            problem(&config, Some(&former), false),
            None,
            "an interrupted replacement is repeated"
        );
        assert_eq!(
            problem(&config, Some(text), true),
            None,
            "the current machine has lost its key"
        );
        assert_eq!(problem(&config, None, false), None);
        let lost = parse(&format!(
            "{text}forced count=1 reason=\"fire\" {{ lost \"witness\"; }}\n"
        ))
        .unwrap();
        assert_eq!(problem(&lost, Some(&former), true), None);
        let foreign = text.replace("cluster \"shop\"", "cluster \"staging\"");
        assert!(
            problem(&config, Some(&foreign), true)
                .unwrap()
                .contains("runs in the cluster staging")
        );
    }

    #[test]
    fn a_device_that_reports_off_does_not_control_the_new_machine() {
        let judge = |states: &[&str]| {
            let output = |states: &&str| {
                states
                    .split(',')
                    .map(|it| format!("beta  level 1  fence_x  {it}"))
                    .collect::<Vec<_>>()
                    .join("\n")
            };
            fences_report_on("beta", &states.iter().map(output).collect::<Vec<_>>()).ok()
        };
        assert_eq!(judge(&["unknown: timeout", "on,on"]), Some(true));
        assert_eq!(judge(&["on,unknown: timeout"]), Some(false));
        assert_eq!(judge(&[]), Some(false));
        assert_eq!(judge(&["on", "on,off"]), None);
    }

    #[test]
    fn a_voter_is_not_replaced_while_another_needs_its_register() {
        use hotspare_ipc::VoterSummary;
        use hotspare_ipc::status::voter::{VoterGroup, VoterRecord};
        let three = Config::parse(
            "three-node.kdl",
            include_str!("../../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let voter = |node: &str, state: VotingState| {
            let group = VoterGroup {
                name: "default".into(),
                state,
                reports: vec![],
                served_ms: None,
                reachability: None,
            };
            ClusterStatus {
                node: node.into(),
                groups: vec![group],
                ..ClusterStatus::default()
            }
        };
        let voting = |node: &str| voter(node, VotingState::Voting(VoterRecord::default()));
        let fresh = |node: &str| {
            voter(
                node,
                VotingState::Joining {
                    joining: JoinStage::Fresh,
                    waits_for: vec![],
                },
            )
        };
        let blocked_voters = |config: &Config, name: &str, others: &[ClusterStatus]| {
            missing_voters(config, name, others, None)
        };
        let one_is_new = [voting("alpha"), fresh("witness")];
        assert_eq!(blocked_voters(&three, "beta", &one_is_new), ["witness"]);
        let unusable = voter(
            "witness",
            VotingState::Refused {
                refused: "cannot use /dev/sdx".into(),
            },
        );
        assert_eq!(
            blocked_voters(&three, "beta", &[voting("alpha"), unusable]),
            ["witness"]
        );
        assert!(
            blocked_voters(&three, "gamma", &one_is_new).is_empty(),
            "it does not vote"
        );
        assert!(blocked_voters(&three, "beta", &[voting("alpha"), voting("witness")]).is_empty());
        assert!(
            blocked_voters(&three, "beta", &[fresh("alpha"), fresh("witness")]).is_empty(),
            "a new group"
        );
        for answering in [false, true] {
            let witness = VoterSummary {
                name: "witness".into(),
                answering,
                silent_ms: None,
                refuses: false,
            };
            let group = GroupStatus {
                voters: vec![witness],
                ..GroupStatus::default()
            };
            let lease = NodeStatus {
                groups: vec![group],
                ..NodeStatus::default()
            };
            let missing = missing_voters(&three, "beta", &[voting("alpha")], Some(&lease));
            assert_eq!(missing.join(" "), if answering { "" } else { "witness" });
        }
        let five = Config {
            voters: ["alpha", "beta", "witness", "x", "y"]
                .map(String::from)
                .to_vec(),
            ..three
        };
        assert!(blocked_voters(&five, "beta", &one_is_new).is_empty());
        assert_eq!(
            blocked_voters(&five, "beta", &[voting("alpha"), fresh("x"), fresh("y")]),
            ["x", "y"]
        );
    }
}
