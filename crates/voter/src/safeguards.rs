//! The changes of the configuration that every voter refuses, including a standalone witness.

use crate::{legacy, store};
use hotspare_config::{Config, Group, Node};
use hotspare_core::Timestamp;
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::Membership;
use hotspare_core::voter_change::ChangeStage;
use hotspare_daemon::identity;
use hotspare_local::status::voter::{ClusterStatus, VoterGroup, VoterRecord};
use std::path::Path;

/// Returns the node that may hold the lease. A voter in quarantine has forgotten its grants, but not the holder.
fn possible_holder(record: &VoterRecord) -> Option<&str> {
    record
        .holder
        .as_deref()
        .or(record.recorded.as_deref().filter(|_| record.quarantine))
}

/// Lists the reasons why a node whose voter has the status `voter` must not change from `before` to `after`.
#[must_use]
pub fn voter_refusals(
    before: &Config,
    after: &Config,
    voter: Option<&ClusterStatus>,
) -> Vec<String> {
    if before.cluster != after.cluster {
        return rename_refusals(before, after, voter);
    }

    let mut lines = Vec::new();
    if after.era() < before.era() {
        lines.push(format!(
            "cannot lower the `count` of `forced` below {}: the voters would ignore the next \
             `hotspare force`\nKeep the `forced` block of the active configuration (on NixOS, \
             as the option `forced`).",
            before.era()
        ));
    }

    // A register accepts a shorter voter list only from a new override (V5).
    let forced = after
        .forced
        .as_ref()
        .filter(|_| after.era() == before.era());
    if let Some(name) = before
        .voters
        .iter()
        .find(|name| forced.is_some_and(|it| it.is_excluded(name, &it.votes)))
    {
        lines.push(format!(
            "cannot withdraw the vote of {name} without a new override: the voters would \
             stop voting\nKeep the `forced` block of the active configuration (on NixOS, as \
             the option `forced`). If {name} is lost, see `hotspare force --help`."
        ));
    }

    // Voters let a holder bid again at once, so a new machine would not wait for the lease of its predecessor. A lock
    // may be held throughout a key rotation, which keeps the machine.
    for group in before.groups.iter().filter(|group| !group.is_lock()) {
        let holder = voter.and_then(|status| possible_holder(status.group(&group.name)?.record()?));
        let has_new_key = |name: &&str| {
            before
                .node(name)
                .zip(after.node(name))
                .is_some_and(|(a, b)| a.key != b.key)
        };
        lines.extend(
            holder
                .filter(has_new_key)
                .map(|holder| holder_is_replaced(holder, &group.name)),
        );
    }
    lines
}

fn rename_refusals(before: &Config, after: &Config, voter: Option<&ClusterStatus>) -> Vec<String> {
    let has_data = |config: &Config| config.groups.iter().any(Group::has_data);
    let text = "cannot rename a cluster with replicated data: the in-sync sets belong to its \
         name\nKeep the name, or remove the volumes and replicas first.";
    if has_data(before) && has_data(after) {
        return vec![text.to_owned()];
    }

    // A rename that has bypassed this check can be undone.
    let has_new_name =
        |disk: &str| voter.is_some_and(|voter| disk_records(voter, disk, &after.cluster));
    let mut kept = before
        .quorum_disks
        .iter()
        .map(|disk| &disk.name)
        .filter(|name| after.runs_voter(name));
    if let Some(disk) = kept.find(|name| !has_new_name(name)) {
        return vec![format!(
            "cannot rename the cluster: the quorum disk {disk} records its name, so no group \
             could start\nReplace it with a witness first (see `hotspare voters --help`), or \
             dissolve the cluster and set it up again."
        )];
    }

    // The renamed cluster starts with empty registers once all voters have it, so each must be free of grants.
    let grants = voter.into_iter().flat_map(|status| &status.groups);
    let refusal = |group: &VoterGroup| {
        Some(format!(
            "cannot rename the cluster while {} holds the lease of {}: two nodes could be \
             active\nRun `hotspare pause`, stop all groups and locks, repeat the change, and \
             run `hotspare resume`.",
            possible_holder(group.record()?)?,
            group.name
        ))
    };
    grants.filter_map(refusal).collect()
}

/// Returns whether the voter of `disk` refuses it because its header names `cluster`.
fn disk_records(voter: &ClusterStatus, disk: &str, cluster: &str) -> bool {
    match voter
        .quorum_disk(disk)
        .and_then(|it| it.recorded_cluster.as_ref())
    {
        Some(recorded) => recorded == cluster,
        None => legacy::disk_records(voter, disk, cluster),
    }
}

/// Lists the groups that `after` could start with an in-sync set from an earlier voter list (V10). The voters that
/// remain of that list need not be a majority of it. `state` is the arbiter's state directory on node `me`.
#[must_use]
pub fn register_refusals(before: &Config, after: &Config, me: &Node, state: &Path) -> Vec<String> {
    if !after.runs_voter(&me.name) {
        return Vec::new();
    }
    let directory = state.join(&after.cluster);
    let owner = store::owner(&me.name, &after.cluster);
    // A quorum override has accepted the loss, but only for the groups that were configured.
    let last_change = before
        .voter_change
        .as_ref()
        .filter(|_| before.era() == after.era());

    let mut lines = Vec::new();
    for group in &after.groups {
        let name = &group.name;
        let stored = store::read(&directory, name, &owner).unwrap_or_default();
        let generation = stored
            .register
            .accepted
            .map_or(0, |(_, value)| value.copies.generation);
        if generation == 0 || group.removed_data == Some(generation) {
            continue;
        }

        let list = identity::voter_list(after);
        let mut membership = Membership::new(me.id, list, group.timetable, Timestamp::default(), 0);
        let stage = membership.restore(stored.stage, stored.voters);
        if before.group(name).is_none() && stage != Some(JoinStage::Joined) {
            lines.push(format!(
                "cannot add group {name} again: the voters have changed since it was removed, \
                 so the in-sync set in {} may be outdated\nFollow \"A group cannot be added \
                 again\" in troubleshooting.md.",
                store::path(&directory, name).display()
            ));
            continue;
        }

        let is_behind = last_change
            .is_some_and(|change| stored.voters != Some(change.digest_at(ChangeStage::Done)));
        if is_behind && stage.is_none() {
            lines.push(format!(
                "cannot change the voter list: this voter has not copied the in-sync set of \
                 {name} from the previous voters\nTry again in a minute. If this persists, run \
                 `hotspare doctor` on the voters."
            ));
        }
    }
    lines
}

/// Explains why the key of `holder` cannot change.
#[must_use]
pub fn holder_is_replaced(holder: &str, group: &str) -> String {
    format!(
        "cannot change the key of {holder} while it holds the lease of {group}: two \
         machines could be active\nSwitch the group over first, or power off the old \
         machine and wait until its lease has expired."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{RegisterFile, StoredRegister};
    use hotspare_core::voter::Register;
    use hotspare_core::{Ballot, Epoch, InSyncSet, Incarnation, LeaseRecord};

    const EXAMPLE: &str = include_str!("../../../kdl-examples/voter-change.kdl");
    const WITH_WITNESS: &str = r#""alpha" "beta" "witness""#;
    const WITH_CLOUD: &str = r#""alpha" "beta" "cloud""#;
    const GROUP: &str = r#"group "db" { candidates "alpha" "beta"; unit "db.service"; }"#;

    /// Returns the configuration at `stage` of change number `generation`. The third vote moves back and forth.
    fn config(generation: u32, stage: &str, has_group: bool) -> Config {
        let (new, old) = if generation.is_multiple_of(2) {
            (WITH_WITNESS, WITH_CLOUD)
        } else {
            (WITH_CLOUD, WITH_WITNESS)
        };
        let voters = match generation {
            0 => format!("voters {new}"),
            _ => format!(
                "voters {new} generation={generation}\nprevious-voters {old} stage=\"{stage}\""
            ),
        };
        let rest = EXAMPLE
            .lines()
            .filter(|line| !line.starts_with("voters") && !line.starts_with("previous-voters"));
        let lines: Vec<&str> = rest
            .chain([voters.as_str(), if has_group { GROUP } else { "" }])
            .collect();
        Config::parse("cluster.kdl", &(lines.join("\n") + "\n")).unwrap()
    }

    /// Checks a change on `node`, whose register was last written under `written` for data of this `generation`.
    fn refusals(
        node: &str,
        written: &Config,
        generation: u64,
        before: &Config,
        after: &Config,
    ) -> String {
        let state = tempfile::tempdir().unwrap();
        let directory = state.path().join(&after.cluster);
        std::fs::create_dir(&directory).unwrap();
        let me = after.node(node).unwrap();
        assert!(
            register_refusals(before, after, me, state.path()).is_empty(),
            "there is no register yet"
        );
        let term = LeaseRecord::lease_term(Epoch(1), me.id, Incarnation { boot: 1, nonce: 1 });
        let value = LeaseRecord {
            copies: InSyncSet {
                generation,
                ..InSyncSet::initial(1, me.id)
            },
            ..term
        };
        let ballot = Ballot {
            counter: 1,
            node: me.id,
            nonce: 0,
        };
        let stored = StoredRegister {
            register: Register {
                promised: ballot,
                accepted: Some((ballot, value)),
            },
            stage: JoinStage::Joined,
            voters: Some(identity::voter_list(written).digest()),
            ..StoredRegister::default()
        };
        RegisterFile::open(&directory, "db", &store::owner(node, &after.cluster))
            .unwrap()
            .write(stored)
            .unwrap();
        register_refusals(before, after, me, state.path()).join("\n")
    }

    #[test]
    fn a_group_with_data_returns_only_if_it_has_missed_at_most_one_change() {
        let first = config(0, "", true);
        let add = |node: &str, data: u64, generation: u32, stage: &str| {
            refusals(
                node,
                &first,
                data,
                &config(generation, stage, false),
                &config(generation, stage, true),
            )
        };
        assert_eq!(add("alpha", 9, 0, ""), "");
        assert_eq!(
            add("alpha", 9, 1, "done"),
            "",
            "the change transfers the set"
        );
        assert!(add("alpha", 9, 2, "prepare").contains("db.register"));
        assert!(add("alpha", 9, 2, "done").contains("db.register"));
        assert!(
            add("witness", 9, 2, "done").contains("db.register"),
            "a former voter has returned"
        );
        assert_eq!(add("witness", 9, 3, "done"), "", "it does not vote");
        assert_eq!(add("alpha", 0, 2, "done"), "", "the group has no data");
    }

    #[test]
    fn a_group_with_data_does_not_return_after_voters_were_declared_lost() {
        let overridden = |has_group: bool| Config {
            voters: vec!["alpha".into(), "beta".into()],
            forced: Some(hotspare_config::QuorumOverride::next(
                None,
                &["witness".into()],
                "fire",
            )),
            ..config(0, "", has_group)
        };
        let first = config(0, "", true);
        assert!(
            refusals("alpha", &first, 9, &overridden(false), &overridden(true))
                .contains("db.register")
        );
        assert_eq!(
            refusals("alpha", &first, 9, &first, &overridden(true)),
            "",
            "the override itself"
        );
    }

    #[test]
    fn a_restored_vote_is_withdrawn_only_by_a_new_override() {
        let text = include_str!("../../../kdl-examples/forced.kdl");
        let parse = |text: &str| Config::parse("forced.kdl", text).unwrap();
        let lost = text.replace("back \"beta\"", "");
        let voting = parse(&text.replace("back \"beta\"", "back \"beta\"\n    votes \"beta\""));
        for earlier in [parse(&lost), parse(text)] {
            assert!(voter_refusals(&voting, &earlier, None)[0].contains("the vote of beta"));
            assert!(voter_refusals(&earlier, &voting, None).is_empty());
        }
        assert!(
            voter_refusals(&voting, &parse(&lost.replace("count=1", "count=2")), None).is_empty()
        );
    }

    #[test]
    fn the_next_change_waits_until_the_in_sync_set_is_transferred() {
        let done = config(1, "done", true);
        let next = config(2, "prepare", true);
        let first = config(0, "", true);
        for unfinished in [&first, &config(1, "joint", true)] {
            assert!(refusals("alpha", unfinished, 9, &done, &next).contains("has not copied"));
        }
        assert_eq!(refusals("alpha", &done, 9, &done, &next), "");
        assert_eq!(
            refusals("witness", &first, 9, &done, &next),
            "",
            "a former voter copies from the others"
        );
        assert_eq!(
            refusals("alpha", &first, 9, &config(1, "prepare", true), &first),
            "",
            "a cancelled change"
        );
    }

    #[test]
    fn a_renamed_cluster_needs_a_disk_with_its_new_name() {
        let text = include_str!("../../../kdl-examples/quorum-disk.kdl");
        let renamed = text.replace("cluster \"demo\"", "cluster \"shop\"");
        let parse = |text: &str| Config::parse("cluster.kdl", text).unwrap();
        assert!(
            voter_refusals(&parse(text), &parse(&renamed), None)[0].contains("records its name")
        );
        assert!(
            voter_refusals(
                &parse(text),
                &parse(&renamed.replace("disk-3f9a1c2e", "disk-1")),
                None
            )
            .is_empty()
        );

        let refused = "cannot use /dev/sdx: it is quorum disk disk-3f9a1c2e of cluster demo".into();
        let state = hotspare_local::status::voter::VotingState::Refused { refused };
        let group = VoterGroup {
            name: "default".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let disk = ClusterStatus {
            node: "disk-3f9a1c2e".into(),
            groups: vec![group],
            ..ClusterStatus::default()
        };
        let voter = ClusterStatus {
            quorum_disks: vec![disk],
            ..ClusterStatus::default()
        };
        assert!(voter_refusals(&parse(&renamed), &parse(text), Some(&voter)).is_empty());

        // The typed cause needs no message.
        for (recorded, is_accepted) in [("demo", true), ("other", false)] {
            let mut voter = voter.clone();
            voter.quorum_disks[0].groups.clear();
            voter.quorum_disks[0].recorded_cluster = Some(recorded.into());
            let refusals = voter_refusals(&parse(&renamed), &parse(text), Some(&voter));
            assert_eq!(refusals.is_empty(), is_accepted);
        }
    }
}
