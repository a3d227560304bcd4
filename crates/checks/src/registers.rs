//! Finds voters that wait for each other for good, because too many of them have no register (V8).

use super::Report;
use hotspare_config::Config;
use hotspare_core::joining::JoinStage;
use hotspare_ipc::NodeStatus;
use hotspare_ipc::status::voter::{ClusterStatus, VoterGroup, VotingState};
use hotspare_local_node::{active, control};
use hotspare_os::paths::ARBITER_STATE;

const SECTION: &str = "\"The voters wait for each other\" in troubleshooting.md";

pub fn check(config: &Config, report: &mut Report) {
    let Some(voter) = active::voter_status() else {
        return;
    };
    let lease = control::status(control::call);
    for group in &voter.groups {
        if let Some(line) = deadlock(config, &voter, group, lease.as_deref()) {
            report.bad("voter", line);
        }
    }
}

fn deadlock(
    config: &Config,
    voter: &ClusterStatus,
    group: &VoterGroup,
    lease: Option<&NodeStatus>,
) -> Option<String> {
    let name = &group.name;
    let record = match &group.state {
        VotingState::Voting(record) => record,
        VotingState::Joining {
            joining: JoinStage::Returning,
            waits_for,
        } if waits_for.is_empty() => {
            let peer = config
                .voters
                .iter()
                .find(|peer| config.is_pair() && **peer != voter.node)?;
            return Some(format!(
                "{name}: {peer} answers, but this voter cannot rejoin. If this lasts longer than 66 s, {peer} has no \
                 register; see {SECTION}"
            ));
        }
        _ => return None,
    };

    let groups = &lease?.groups;
    let seen = groups
        .iter()
        .find(|seen| seen.name == *name && !seen.quorum)?;
    let absent: Vec<&str> = seen
        .voters
        .iter()
        .filter(|it| !it.answering)
        .map(|it| it.name.as_str())
        .collect();
    let runs = |node: &&str| {
        groups
            .iter()
            .flat_map(|it| &it.voters)
            .any(|it| it.name == *node && it.answering)
    };
    if absent.is_empty() || !absent.iter().all(runs) {
        return None;
    }

    let remedy = match record.copies.as_slice() {
        [] => format!(
            "{ARBITER_STATE}/{}/{name}.register holds no in-sync set and can be deleted",
            config.cluster
        ),
        copies => format!(
            "Keep this node's register, which records that {} is in sync",
            copies.join(", ")
        ),
    };
    Some(format!(
        "{name}: {} vote on other groups, but not on this one. If this lasts longer than 66 s, they have no register \
         of it. {remedy}; see {SECTION}",
        absent.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::status::voter::VoterRecord;
    use hotspare_ipc::{GroupStatus, VoterSummary};

    fn diagnose(text: &str, state: VotingState, others_run: bool) -> Option<String> {
        let config = Config::parse("cluster.kdl", text).unwrap();
        let seen = |name: &str, quorum: bool| {
            let voter = |name: &String| VoterSummary {
                name: name.clone(),
                answering: quorum || name == "alpha",
                silent_ms: None,
                refuses: false,
            };
            let voters = config.voters.iter().map(voter).collect();
            GroupStatus {
                name: name.into(),
                quorum,
                voters,
                ..GroupStatus::default()
            }
        };
        let lease = NodeStatus {
            groups: vec![seen("default", others_run), seen("old", false)],
            ..Default::default()
        };
        let group = VoterGroup {
            name: "old".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        deadlock(
            &config,
            &ClusterStatus {
                node: "alpha".into(),
                ..Default::default()
            },
            &group,
            Some(&lease),
        )
    }

    #[test]
    fn the_only_register_is_deleted_only_without_an_in_sync_set() {
        let text = include_str!("../../../kdl-examples/three-node.kdl");
        let voting = |copies| {
            VotingState::Voting(VoterRecord {
                copies,
                ..VoterRecord::default()
            })
        };
        let line = diagnose(text, voting(vec![]), true).unwrap();
        assert!(
            line.contains("beta, witness vote")
                && line.contains("old.register holds no in-sync set"),
            "{line}"
        );
        assert!(
            diagnose(text, voting(vec!["beta".into()]), true)
                .unwrap()
                .contains("Keep this node's register")
        );
        assert_eq!(
            diagnose(text, voting(vec![]), false),
            None,
            "the others are down"
        );
    }

    #[test]
    fn a_peer_that_answers_without_a_register_is_named() {
        let text = include_str!("../../../kdl-examples/two-nodes.kdl");
        let returning = |waits_for| VotingState::Joining {
            joining: JoinStage::Returning,
            waits_for,
        };
        assert!(
            diagnose(text, returning(vec![]), false)
                .unwrap()
                .contains("beta has no register")
        );
        assert_eq!(diagnose(text, returning(vec!["beta".into()]), false), None);
    }
}
