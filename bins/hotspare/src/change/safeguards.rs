//! Refuses the changes of the configuration that are unsafe only in the cluster's current state.

use super::distribute::preflight_error;
use crate::local::{active, control};
use hotspare_config::{Config, Group};
use hotspare_daemon::Failure;
use hotspare_local::status::voter::{ClusterStatus, VoterGroup};
use hotspare_local::{GroupStatus, NodeStatus};
use std::collections::BTreeSet;

/// Lists the reasons why a node with these daemons must not change from `before` to `after`.
pub fn refusals(
    before: &Config,
    after: &Config,
    lease: Option<&NodeStatus>,
    voter: Option<&ClusterStatus>,
) -> Vec<String> {
    if before.cluster != after.cluster {
        let has_data = |config: &Config| config.groups.iter().any(Group::has_data);
        let text = "cannot rename a cluster with replicated data: the in-sync sets belong to its name\nKeep the name, \
                    or remove the volumes and replicas first.";
        if has_data(before) && has_data(after) {
            return vec![text.to_owned()];
        }
        // The renamed cluster starts with empty registers once all voters have it, so each must be free of grants.
        let grants = voter.into_iter().flat_map(|status| &status.groups);
        let refusal = |group: &VoterGroup| {
            Some(format!(
                "cannot rename the cluster while {} holds the lease of {}: two nodes could be active\nRun `hotspare \
                 pause`, stop all groups and locks, repeat the change, and run `hotspare resume`.",
                group.record()?.holder.as_ref()?,
                group.name
            ))
        };
        return grants.filter_map(refusal).collect();
    }
    let mut lines = Vec::new();
    if after.era() < before.era() {
        lines.push(format!(
            "cannot lower the `count` of `forced` below {}: the voters would ignore the next `hotspare force`\nKeep \
             the `forced` block of the active configuration (on NixOS, as the option `forced`).",
            before.era()
        ));
    }
    // Voters let a holder bid again at once, so a new machine would not wait for the lease of its predecessor. A lock
    // may be held throughout a key rotation, which keeps the machine.
    for group in before.groups.iter().filter(|group| !group.is_lock()) {
        let holder = voter.and_then(|status| status.group(&group.name)?.record()?.holder.as_deref());
        let has_new_key = |name: &&str| before.node(name).zip(after.node(name)).is_some_and(|(a, b)| a.key != b.key);
        lines.extend(holder.filter(has_new_key).map(|holder| holder_is_replaced(holder, &group.name)));
    }
    // A quorum override has accepted the loss.
    for seen in lease.iter().flat_map(|status| &status.groups).filter(|_| before.era() == after.era()) {
        let Some((old, new)) = before.group(&seen.name).zip(after.group(&seen.name)) else { continue };
        if new.has_data() && seen.copies.iter().any(|name| old.candidates.contains(name)) {
            lines.extend(strands_data(seen, &new.candidates));
        }
    }
    lines
}

/// Checks a configuration that is applied on this node alone.
pub fn check_local(after: &Config) -> Result<(), Failure> {
    let Some(before) = active::last_applied() else { return Ok(()) };
    let candidates = |config: &Config| config.groups.iter().map(|it| it.candidates.clone()).collect::<Vec<_>>();
    let is_same_cluster = before.cluster == after.cluster && before.era() <= after.era();
    if is_same_cluster && before.nodes == after.nodes && candidates(&before) == candidates(after) {
        return Ok(());
    }
    let lease = control::status(control::call);
    let problems = refusals(&before, after, lease.as_deref(), active::voter_status_of(&before.cluster).as_ref());
    if problems.is_empty() { Ok(()) } else { Err(preflight_error(&problems)) }
}

/// Explains why the key of `holder` cannot change.
pub fn holder_is_replaced(holder: &str, group: &str) -> String {
    format!(
        "cannot change the key of {holder} while it holds the lease of {group}: two machines could be active\nSwitch \
         the group over first, or power off the old machine and wait until its lease has expired."
    )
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
    let targets = active.iter().flat_map(|before| before.moved_resources(after)).map(|moved| moved.to);
    targets.filter(|name| active.iter().all(|before| before.group(name).is_none())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::edit::parse;
    use hotspare_local::status::voter::{VoterRecord, VotingState};

    const THREE: &str = include_str!("../../../../kdl-examples/three-node.kdl");
    const VOLUME: &str = include_str!("../../../../kdl-examples/volume.kdl");

    #[test]
    fn neither_the_holders_key_nor_the_cluster_name_changes_under_a_lease() {
        let before = parse(THREE).unwrap();
        let mut after = before.clone();
        after.nodes[0].key = [7; 32];
        let renamed = Config { cluster: "other".into(), ..before.clone() };
        for (holder, is_refused) in [(Some("alpha"), true), (Some("beta"), false), (None, false)] {
            let state = VotingState::Voting(VoterRecord { holder: holder.map(Into::into), ..VoterRecord::default() });
            let group =
                VoterGroup { name: "default".into(), state, reports: vec![], served_ms: None, reachability: None };
            let voter = ClusterStatus { groups: vec![group], ..ClusterStatus::default() };
            assert_eq!(!refusals(&before, &after, None, Some(&voter)).is_empty(), is_refused, "{holder:?}");
            assert!(refusals(&before, &before, None, Some(&voter)).is_empty());
            assert_eq!(refusals(&before, &renamed, None, Some(&voter)).is_empty(), holder.is_none(), "{holder:?}");
        }
    }

    #[test]
    fn the_last_in_sync_replica_stays_a_candidate() {
        let before = parse(VOLUME).unwrap();
        let mut after = before.clone();
        after.groups[0].candidates.retain(|name| name != "beta");
        let is_refused = |after: &Config, copies: &str| {
            let copies = copies.split_whitespace().map(Into::into).collect();
            let group = GroupStatus { name: before.groups[0].name.clone(), copies, ..GroupStatus::default() };
            let lease = NodeStatus { groups: vec![group], ..NodeStatus::default() };
            !refusals(&before, after, Some(&lease), None).is_empty()
        };
        assert!(is_refused(&after, "beta"));
        for copies in ["alpha beta", "", "gone"] {
            assert!(!is_refused(&after, copies), "{copies}");
        }
        after.forced = Some(hotspare_config::QuorumOverride::next(None, &["beta".into()], "fire"));
        assert!(!is_refused(&after, "beta"));
    }

    #[test]
    fn the_registers_are_not_left_behind() {
        for (text, is_refused) in [(VOLUME, true), (THREE, false)] {
            let plain = parse(text).unwrap();
            let renamed = Config { cluster: "other".into(), ..plain.clone() };
            assert_eq!(!refusals(&plain, &renamed, None, None).is_empty(), is_refused);
            let forced = parse(&format!("{text}forced count=1 reason=\"a fire in the rack\"\n")).unwrap();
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
        assert_eq!(Vec::from_iter(new_groups_with_moved_resources(&active[..1], &renamed)), ["web"]);
        assert!(new_groups_with_moved_resources(&active, &renamed).is_empty(), "a node catches up");
        assert!(new_groups_with_moved_resources(&active[..1], &extended).is_empty(), "nothing stops");
    }
}
