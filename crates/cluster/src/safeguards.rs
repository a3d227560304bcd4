//! Refuses the changes of the configuration that are unsafe only in the cluster's current state.

use crate::ensure_no_problems;
use hotspare_config::Config;
use hotspare_daemon::identity;
use hotspare_host::paths;
use hotspare_host::prelude::*;
use hotspare_local::status::voter::ClusterStatus;
use hotspare_local::{GroupStatus, NodeStatus};
use hotspare_node::{active, control};
use hotspare_voter::safeguards::{register_refusals, voter_refusals};
use std::collections::BTreeSet;
use std::path::Path;

pub use hotspare_voter::safeguards::holder_is_replaced;

/// Lists the reasons why a node with these daemons must not change from `before` to `after`.
pub fn refusals(
    before: &Config,
    after: &Config,
    lease: Option<&NodeStatus>,
    voter: Option<&ClusterStatus>,
) -> Vec<String> {
    let mut lines = voter_refusals(before, after, voter);
    if before.cluster != after.cluster {
        return lines;
    }

    let is_promised =
        |group: &&GroupStatus| group.pin.as_ref().is_some_and(|pin| pin.node.is_some());
    let promised = lease
        .iter()
        .flat_map(|status| &status.groups)
        .filter(is_promised);
    lines.extend(promised.filter(|group| voids_promises(before, after, &group.name)).map(|group| {
        format!(
            "cannot change the candidates, voters or resources of {} while it is pinned: two nodes could be \
             active\nRun `hotspare resume`, and wait until `hotspare status` shows no pin.",
            group.name
        )
    }));
    if lease.is_none() {
        lines.extend(stored_promise_refusals(
            before,
            after,
            Path::new(paths::STATE),
        ));
    }

    let is_connected_and_paused =
        |group: &GroupStatus| group.paused && group.voters.iter().all(|it| it.answering);
    if changes_pair_mode(before, after)
        && !lease.is_some_and(|it| it.groups.iter().all(is_connected_and_paused))
    {
        lines.push(
            "cannot change between manual failover and fencing: a node could fence a primary that has kept running \
             alone, and lose its writes\nConnect both nodes and run `hotspare pause`. Run `hotspare resume` when both \
             have the new configuration."
                .into(),
        );
    }

    // A quorum override has accepted the loss.
    for seen in lease
        .iter()
        .flat_map(|status| &status.groups)
        .filter(|_| before.era() == after.era())
    {
        let Some((old, new)) = before.group(&seen.name).zip(after.group(&seen.name)) else {
            continue;
        };
        if new.has_data() && seen.copies.iter().any(|name| old.candidates.contains(name)) {
            lines.extend(strands_data(seen, &new.candidates));
        }
    }
    lines
}

/// Lists the groups whose promise in `directory` forbids the change. A promise outlasts the lease client.
fn stored_promise_refusals(before: &Config, after: &Config, directory: &Path) -> Vec<String> {
    let names = before.groups.iter().map(|group| group.name.as_str());
    let refuse = |name: &str| {
        let cause = match hotspare_local::pin_file::has_stored_promise(directory, before, name) {
            Ok(false) => return None,
            Ok(true) => "it is pinned".to_owned(),
            Err(error) => format!(
                "it may be pinned (cannot read {}/{name}.pin: {error})",
                directory.display()
            ),
        };
        Some(format!(
            "cannot change the candidates, voters or resources of {name} while {cause}: two nodes could be \
             active\nStart hotspare-leased, run `hotspare resume`, and wait until `hotspare status` shows no pin."
        ))
    };
    names
        .filter(|name| voids_promises(before, after, name))
        .filter_map(refuse)
        .collect()
}

/// Returns whether a pair with replicated data changes between manual failover and fencing. Until both nodes have the
/// change, one can drop the other's replica alone (P1), and the other can take over by fencing it (F3).
fn changes_pair_mode(before: &Config, after: &Config) -> bool {
    before.is_pair()
        && after.is_pair()
        && before.is_manual_pair() != after.is_manual_pair()
        && after.groups.iter().any(|group| group.has_data())
}

/// Returns whether `after` lets a node acquire the group, or one of its resources, without a promise to a pinned primary.
fn voids_promises(before: &Config, after: &Config, group: &str) -> bool {
    let candidates = |config: &Config| {
        let names = config
            .group(group)
            .into_iter()
            .flat_map(|group| &group.candidates);
        names
            .map(|name| (name.clone(), config.node(name).map(|node| node.key)))
            .collect::<BTreeSet<_>>()
    };
    before.era() == after.era()
        && (candidates(before) != candidates(after)
            || before.voters != after.voters
            || before.unfinished_voter_change() != after.unfinished_voter_change()
            || before
                .moved_resources(after)
                .iter()
                .any(|moved| moved.from == group || moved.to == group))
}

/// Lists the reasons why the registers on this node forbid the change from `before` to `after`.
pub fn outdated_registers(before: &Config, after: &Config) -> Vec<String> {
    let Ok(me) = identity::this_node(after, None) else {
        return Vec::new();
    };
    register_refusals(before, after, me, Path::new(paths::ARBITER_STATE))
}

/// Checks a configuration that is applied on this node alone.
pub fn check_local(after: &Config) -> Result {
    let Some(before) = active::last_applied() else {
        return Ok(());
    };
    ensure_no_problems(&outdated_registers(&before, after))?;

    let candidates = |config: &Config| {
        config
            .groups
            .iter()
            .map(|it| it.candidates.clone())
            .collect::<Vec<_>>()
    };
    let is_same_cluster = before.cluster == after.cluster && before.era() <= after.era();
    let has_same_nodes = before.nodes == after.nodes && before.voters == after.voters;
    let keeps_promises = !before
        .groups
        .iter()
        .any(|group| voids_promises(&before, after, &group.name));
    let keeps_rules = keeps_promises && !changes_pair_mode(&before, after);
    if is_same_cluster && has_same_nodes && keeps_rules && candidates(&before) == candidates(after)
    {
        return Ok(());
    }

    let lease = control::status(control::call);
    let problems = refusals(
        &before,
        after,
        lease.as_deref(),
        active::voter_status_of(&before.cluster).as_ref(),
    );
    ensure_no_problems(&problems)
}

/// Returns a refusal if none of the nodes in `remaining` has an in-sync replica of the group.
pub fn strands_data(seen: &GroupStatus, remaining: &[String]) -> Option<String> {
    (!seen.copies.is_empty() && !seen.copies.iter().any(|name| remaining.contains(name))).then(|| {
        format!(
            "cannot remove {}: no other node has the latest writes of {}\nWait until `hotspare status` shows another \
             replica in sync. If the data is permanently lost, see `hotspare force --help` first.",
            seen.copies.join(", "),
            seen.name
        )
    })
}

/// Returns the groups of `after` that take over units or addresses, and that none of the `active` configurations has.
/// They start only when every voter has answered (V8), whereas the old group gives up the resources at once.
pub fn new_groups_with_moved_resources(active: &[Config], after: &Config) -> BTreeSet<String> {
    let targets = active
        .iter()
        .flat_map(|before| before.moved_resources(after))
        .map(|moved| moved.to);
    targets
        .filter(|name| active.iter().all(|before| before.group(name).is_none()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_local::status::voter::{VoterGroup, VoterRecord, VotingState};
    use hotspare_node::edit::parse;

    const THREE: &str = include_str!("../../../kdl-examples/three-node.kdl");
    const VOLUME: &str = include_str!("../../../kdl-examples/volume.kdl");

    #[test]
    fn neither_the_holders_key_nor_the_cluster_name_changes_under_a_lease() {
        let before = parse(THREE).unwrap();
        let mut after = before.clone();
        after.nodes[0].key = [7; 32];
        let renamed = Config {
            cluster: "other".into(),
            ..before.clone()
        };
        for (holder, is_refused) in [(Some("alpha"), true), (Some("beta"), false), (None, false)] {
            let state = VotingState::Voting(VoterRecord {
                holder: holder.map(Into::into),
                ..VoterRecord::default()
            });
            let group = VoterGroup {
                name: "default".into(),
                state,
                reports: vec![],
                served_ms: None,
                reachability: None,
            };
            let voter = ClusterStatus {
                groups: vec![group],
                ..ClusterStatus::default()
            };
            assert_eq!(
                !refusals(&before, &after, None, Some(&voter)).is_empty(),
                is_refused,
                "{holder:?}"
            );
            assert!(refusals(&before, &before, None, Some(&voter)).is_empty());
            assert_eq!(
                refusals(&before, &renamed, None, Some(&voter)).is_empty(),
                holder.is_none(),
                "{holder:?}"
            );
        }
    }

    #[test]
    fn a_voter_in_quarantine_protects_the_recorded_holder() {
        let before = parse(THREE).unwrap();
        let mut rekeyed = before.clone();
        rekeyed.nodes[0].key = [7; 32];
        let renamed = Config {
            cluster: "other".into(),
            ..before.clone()
        };
        for quarantine in [true, false] {
            let record = VoterRecord {
                recorded: Some("alpha".into()),
                quarantine,
                ..VoterRecord::default()
            };
            let state = VotingState::Voting(record);
            let group = VoterGroup {
                name: "default".into(),
                state,
                reports: vec![],
                served_ms: None,
                reachability: None,
            };
            let voter = ClusterStatus {
                groups: vec![group],
                ..ClusterStatus::default()
            };
            for after in [&rekeyed, &renamed] {
                assert_eq!(
                    !refusals(&before, after, None, Some(&voter)).is_empty(),
                    quarantine
                );
            }
        }
    }

    #[test]
    fn the_last_in_sync_replica_stays_a_candidate() {
        let before = parse(VOLUME).unwrap();
        let mut after = before.clone();
        after.groups[0].candidates.retain(|name| name != "beta");
        let is_refused = |after: &Config, copies: &str| {
            let copies = copies.split_whitespace().map(Into::into).collect();
            let group = GroupStatus {
                name: before.groups[0].name.clone(),
                copies,
                ..GroupStatus::default()
            };
            let lease = NodeStatus {
                groups: vec![group],
                ..NodeStatus::default()
            };
            !refusals(&before, after, Some(&lease), None).is_empty()
        };
        assert!(is_refused(&after, "beta"));
        for copies in ["alpha beta", "", "gone"] {
            assert!(!is_refused(&after, copies), "{copies}");
        }
        after.forced = Some(hotspare_config::QuorumOverride::next(
            None,
            &["beta".into()],
            "fire",
        ));
        assert!(!is_refused(&after, "beta"));
    }

    #[test]
    fn a_pinned_group_keeps_its_candidates_voters_and_resources() {
        let before = parse(THREE).unwrap();
        let pin = Some(hotspare_local::PinSummary {
            node: Some("alpha".into()),
            ..Default::default()
        });
        let group = GroupStatus {
            name: "default".into(),
            pin,
            ..GroupStatus::default()
        };
        let lease = NodeStatus {
            groups: vec![group],
            ..NodeStatus::default()
        };
        assert!(refusals(&before, &before, Some(&lease), None).is_empty());
        let mut extended = before.clone();
        extended.groups[0].candidates.push("witness".into());
        let fewer = Config {
            voters: vec!["beta".into()],
            ..before.clone()
        };
        let renamed = parse(&THREE.replace("group \"default\"", "group \"web\"")).unwrap();
        for after in [extended, fewer, renamed] {
            assert!(refusals(&before, &after, Some(&lease), None)[0].contains("pinned"));
        }
    }

    #[test]
    fn a_pair_with_data_changes_its_failover_only_while_connected_and_paused() {
        let mut fenced = parse(include_str!("../../../kdl-examples/two-nodes.kdl")).unwrap();
        fenced.groups = parse(VOLUME).unwrap().groups;
        let manual = Config {
            manual_failover: true,
            ..fenced.clone()
        };
        for (paused, answering) in [(true, true), (true, false), (false, true)] {
            let peer = hotspare_local::VoterSummary {
                name: "alpha".into(),
                answering,
                silent_ms: None,
                refuses: false,
            };
            let group = GroupStatus {
                name: "default".into(),
                paused,
                voters: vec![peer],
                ..GroupStatus::default()
            };
            let lease = NodeStatus {
                groups: vec![group],
                ..NodeStatus::default()
            };
            for (before, after) in [(&manual, &fenced), (&fenced, &manual)] {
                assert_eq!(
                    refusals(before, after, Some(&lease), None).is_empty(),
                    paused && answering
                );
                assert!(refusals(before, before, Some(&lease), None).is_empty());
            }
        }
    }

    #[test]
    fn the_registers_are_not_left_behind() {
        for (text, is_refused) in [(VOLUME, true), (THREE, false)] {
            let plain = parse(text).unwrap();
            let renamed = Config {
                cluster: "other".into(),
                ..plain.clone()
            };
            assert_eq!(
                !refusals(&plain, &renamed, None, None).is_empty(),
                is_refused
            );
            let forced = parse(&format!(
                "{text}forced count=1 reason=\"a fire in the rack\"\n"
            ))
            .unwrap();
            assert!(refusals(&plain, &forced, None, None).is_empty());
            assert!(refusals(&forced, &plain, None, None)[0].contains("`count`"));
        }
    }

    #[test]
    fn only_a_group_that_no_node_knows_needs_all_voters() {
        let before = parse(THREE).unwrap();
        let renamed = parse(&THREE.replace("group \"default\"", "group \"web\"")).unwrap();
        let extra = "group \"extra\" { candidates \"alpha\" \"beta\"; unit \"a.service\"; }\n";
        let extended = parse(&format!("{THREE}{extra}")).unwrap();
        let active = [before, renamed.clone()];
        assert_eq!(
            Vec::from_iter(new_groups_with_moved_resources(&active[..1], &renamed)),
            ["web"]
        );
        assert!(
            new_groups_with_moved_resources(&active, &renamed).is_empty(),
            "a node catches up"
        );
        assert!(
            new_groups_with_moved_resources(&active[..1], &extended).is_empty(),
            "nothing stops"
        );
    }

    #[test]
    fn a_promise_counts_while_the_lease_client_is_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let before = parse(THREE).unwrap();
        let after = Config {
            voters: vec!["beta".into()],
            ..before.clone()
        };
        assert!(stored_promise_refusals(&before, &after, directory.path()).is_empty());
        for (text, is_refused) in [("7 1 9 5 -\n", true), ("7 2 9 5 -\n", false), ("7 2", true)] {
            std::fs::write(directory.path().join("default.pin"), text).unwrap();
            assert_eq!(
                !stored_promise_refusals(&before, &after, directory.path()).is_empty(),
                is_refused,
                "{text}"
            );
            assert!(stored_promise_refusals(&before, &before, directory.path()).is_empty());
        }
    }
}
