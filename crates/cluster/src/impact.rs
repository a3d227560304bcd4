//! Predicts the effect of a configuration on a running node, before `hotspare apply` or a NixOS switch.

use crate::apply::is_safe_voter_change;
use crate::voters::{self, progress};
use hotspare_config::{Config, Group, Node};
use hotspare_core::voter_change::ChangeStage;
use hotspare_daemon::{identity, permissions};
use hotspare_host::prelude::*;
use hotspare_local::status::voter::ClusterStatus;
use hotspare_local::{ControlReply, ControlRequest, NodeStatus, Role};
use hotspare_node::active::{
    has_voter_mismatch, last_applied, running_config, voter_status_of, voters_of,
};
use std::path::Path;

/// Prints what applying `file` would do.
///
/// Fails with [`Exit::No`] if a group would go down or lose quorum, and with [`Exit::Config`] if the file is invalid.
pub fn predict(
    file: &Path,
    call: impl Fn(&ControlRequest) -> Result<ControlReply>,
) -> Result<Exit> {
    super::reversal::check_local(&hotspare_config::load(file)?)?;
    predict_as(file, &file.display().to_string(), call)
}

/// Like [`predict`], but calls the file `name` in messages.
pub fn predict_as(
    file: &Path,
    name: &str,
    call: impl Fn(&ControlRequest) -> Result<ControlReply>,
) -> Result<Exit> {
    let after = hotspare_config::load(file)?;
    hotspare_checks::locations::ensure_safe(&after)?;
    let Some(before) = last_applied().or_else(hotspare_node::node::config) else {
        say!("this node has no active configuration; {name} would be the first");
        return Ok(Exit::Done);
    };

    // A witness does not run hotspare-leased and is never primary.
    let status = hotspare_node::control::status(call).map(|status| *status);
    let Ok(me) = identity::this_node(&before, None).map(|node| node.name.clone()) else {
        say!("this host is not a node in the active configuration, which {name} would replace");
        return Ok(Exit::Done);
    };

    let mut refused = quorum_refusals(&before, &after, &me, status.as_ref());
    refused.extend(crate::apply::removed_volume_in_use(&after));
    refused.extend(check_volume_ports(file).err().map(String::from));
    refused.extend(permissions::unreadable(file).filter(|_| permissions::is_installed(file)));
    // A NixOS generation also replaces the units, so the loaded ones say nothing about it.
    if !file.starts_with("/nix/store") {
        refused.extend(
            hotspare_checks::ensure_gateable(&after, Some(&before))
                .err()
                .map(String::from),
        );
    }
    ensure!(refused.is_empty(), No, "{name}: {}", refused.join("\n"));

    for line in deferred_changes(&before, &after, status.as_ref()) {
        say!("{line}");
    }
    let moves = placement_changes(&before, &after, &me, &primary_groups(status.as_ref()));
    moves.iter().for_each(|line| say!("{line}"));
    if moves.is_empty() {
        say!("{name} moves no group to another node");
    }
    Ok(Exit::Done)
}

/// Lists the reasons why a change would endanger the leases or the votes of node `me`.
pub fn quorum_refusals(
    before: &Config,
    after: &Config,
    me: &str,
    status: Option<&NodeStatus>,
) -> Vec<String> {
    let mut refused = refusals(before, after, me, status);
    let voter = voter_status_of(&before.cluster);
    refused.extend(super::safeguards::refusals(
        before,
        after,
        status,
        voter.as_ref(),
    ));
    refused.extend(super::safeguards::outdated_registers(before, after));
    refused.extend(voter.and_then(|voter| premature_stage(before, after, &voter)));
    refused
}

/// Refuses a file in which a volume has another port only because of its position. Its replicas would lose contact.
pub fn check_volume_ports(file: &Path) -> Result {
    let Some(active) = running_config() else {
        return Ok(());
    };
    let text = hotspare_config::read_as_standard_kdl(file)?;
    let pinned = hotspare_config::keep_volume_ports(&active, &text);
    if pinned == text {
        return Ok(());
    }
    let help = "Set its port explicitly (on NixOS, with the volume's `port` option):";
    let changes = hotspare_ui::diff::difference(&text, &pinned);
    Err(failure!(
        No,
        "the TCP port of an existing volume would change\n{help}\n{}",
        changes.trim_end()
    ))
}

/// Checks the stage of a configuration that is applied on this node alone.
pub fn check_stage(after: &Config) -> Result {
    let before = last_applied().filter(|before| before.unfinished_voter_change().is_some());
    let why = before
        .and_then(|before| premature_stage(&before, after, &voter_status_of(&before.cluster)?));
    why.map_or(Ok(()), |why| Err(Failure::new(Exit::No, why)))
}

/// Refuses the last stage of a change of the voters while this voter would not answer the new list.
fn premature_stage(before: &Config, after: &Config, voter: &ClusterStatus) -> Option<String> {
    let me = &voter.node;
    let (generation, stage) = progress(before);
    let finishes =
        stage == ChangeStage::Joint && progress(after) == (generation, ChangeStage::Done);
    // A quorum override also ends the joint stage, but without the transfer, for which too few voters remain.
    let needs_transfer = finishes && before.era() == after.era() && after.runs_voter(me);
    let why = voters::obstacle(stage, Some(voter)).filter(|_| needs_transfer)?;
    Some(format!(
        "{me} is not ready for the new voters: {why}\nWait until `hotspare voters` succeeds on all nodes."
    ))
}

pub(super) fn primary_groups(status: Option<&NodeStatus>) -> Vec<&str> {
    let groups = status.into_iter().flat_map(|status| &status.groups);
    groups
        .filter(|group| group.role == Role::Primary)
        .map(|group| group.name.as_str())
        .collect()
}

/// Lists the reasons why node `me` must not change from `before` to `after`.
fn refusals(before: &Config, after: &Config, me: &str, status: Option<&NodeStatus>) -> Vec<String> {
    let mut lines = Vec::new();
    let primary_for = primary_groups(status);
    let cut_off = match (before.node(me), after.node(me)) {
        _ if before.cluster != after.cluster => Some("it changes the cluster name".to_owned()),
        _ if before.port != after.port => Some("it changes the cluster port".to_owned()),
        (_, None) => Some(format!("it removes node \"{me}\"")),
        (Some(old), Some(new)) => identity_change(old, new),
        (None, Some(_)) => None,
    };
    if let (Some(why), false) = (cut_off, primary_for.is_empty()) {
        lines.push(format!(
            "{why}, which would disconnect this node while it is primary for {}\nRun this first: hotspare switchover",
            primary_for.join(", ")
        ));
    }

    lines.extend(super::regrouping::refusals(before, after, &primary_for));
    for name in primary_for {
        if super::regrouping::is_renamed(before, after, name) {
            continue;
        }
        let stays = after.group(name).is_some_and(|group| {
            group
                .candidates
                .iter()
                .any(|candidate| candidate.as_str() == me)
        });
        if !stays {
            lines.push(format!(
                "{me} is primary for {name} but would not be a candidate of {name}\nRun this first: hotspare \
             switchover {name}"
            ));
        }
    }

    let mut voters = status.map(voters_of).filter(|voters| !voters.is_empty());
    let voters = voters.get_or_insert_with(|| before.voters.iter().map(String::as_str).collect());
    let mut wanted: Vec<&str> = after.voters.iter().map(String::as_str).collect();
    wanted.sort_unstable();
    voters.sort_unstable();
    let refused = status.is_some_and(has_voter_mismatch);
    // A witness has no quorum to lose, and may catch up on the stages that it has missed.
    let catches_up =
        status.is_none() && after.voter_change.is_some() && progress(after) > progress(before);
    let is_checked = before.cluster == after.cluster && !refused && !catches_up;

    let digest = |config| identity::voter_list(config).digest();
    // A pair is its own joint list.
    let becomes_joint = progress(before).1 == ChangeStage::Prepare
        && progress(after) == (progress(before).0, ChangeStage::Joint);
    if is_checked
        && status.is_some()
        && !becomes_joint
        && before.voters == after.voters
        && digest(before) != digest(after)
    {
        lines.push(format!(
            "it changes the `generation` of the voters, which would cost quorum\n{}",
            voters::HELP
        ));
    }
    if is_checked
        && !is_safe_voter_change(voters, &wanted, after)
        && !voters::ends_joint_stage(before, after)
    {
        lines.push(voters::unsafe_change(voters, &wanted).into());
    }
    lines
}

fn identity_change(old: &Node, new: &Node) -> Option<String> {
    (old.key != new.key || old.links != new.links)
        .then(|| format!("it changes the key or the links of \"{}\"", old.name))
}

/// Lists the groups that the placement rules of `after` can move away from `me`, which is their primary.
fn placement_changes(
    before: &Config,
    after: &Config,
    me: &str,
    primary_for: &[&str],
) -> Vec<String> {
    let rules = |config: &Config| {
        let of_group = |it: &Group| {
            (
                it.name.clone(),
                it.follows.clone(),
                it.apart.clone(),
                it.priority,
            )
        };
        (
            config
                .groups
                .iter()
                .filter(|it| !it.is_lock())
                .map(of_group)
                .collect::<Vec<_>>(),
            config.capacities(),
        )
    };

    let mut here: Vec<&Group> = after
        .groups
        .iter()
        .filter(|it| primary_for.contains(&it.name.as_str()))
        .collect();
    here.sort_by_key(|group| -i64::from(group.priority));
    let room = after
        .node(me)
        .and_then(|node| node.room)
        .unwrap_or(usize::MAX);
    let has_rules = after
        .groups
        .iter()
        .any(|it| it.follows.is_some() || it.apart.is_some())
        || room != usize::MAX;
    let fails_back =
        |it: &Group| it.failback && it.candidates.first().is_some_and(|first| first != me);
    let moved = before.moved_resources(after);

    let mut lines = Vec::new();
    for (rank, group) in here.into_iter().enumerate() {
        let why = if let Some(moved) = moved
            .iter()
            .find(|it| it.from == group.name || it.to == group.name)
        {
            format!("will restart, because {moved}")
        } else if rank >= room {
            format!("will be switched over, because {me} has room={room}")
        } else if fails_back(group) && !before.group(&group.name).is_some_and(fails_back) {
            "will be switched over to a preferred node (failback)".into()
        } else if has_rules && rules(before) != rules(after) {
            "may be switched over, because the placement rules change".into()
        } else {
            continue;
        };
        lines.push(format!("{} {why}", group.name));
    }
    lines
}

/// Lists the changes that would take effect only at the next switchover.
fn deferred_changes(before: &Config, after: &Config, status: Option<&NodeStatus>) -> Vec<String> {
    let changed = primary_groups(status)
        .into_iter()
        .filter(|name| before.group(name) != after.group(name));
    let moved = before.moved_resources(after);
    changed
        .filter(|name| moved.iter().all(|it| it.from != *name && it.to != *name))
        .map(|name| {
            format!(
                "{name}: the change takes effect at the next switchover (hotspare \
                 switchover {name})"
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::QuorumOverride;
    use hotspare_core::membership::Phase;
    use hotspare_local::GroupStatus;
    use hotspare_local::status::voter::{VoterGroup, VoterRecord, VotingState};

    const TEXT: &str = include_str!("../../../kdl-examples/three-node.kdl");

    fn read(text: &str) -> Config {
        Config::parse("cluster.kdl", text)
            .unwrap_or_else(|problems| panic!("{}", problems.render(false)))
    }

    #[test]
    fn a_lower_room_is_predicted_to_move_the_less_important_group() {
        let two = format!(
            "{TEXT}group \"extra\" {{ candidates \"alpha\" \"beta\"; unit \"a.service\"; priority -1; }}\n"
        );
        let (before, after) = (
            read(&two),
            read(&two.replace("node \"alpha\"", "node \"alpha\" room=1")),
        );
        let lines = placement_changes(&before, &after, "alpha", &["default", "extra"]);
        assert_eq!(
            lines.last().unwrap(),
            "extra will be switched over, because alpha has room=1"
        );
        assert!(placement_changes(&before, &before, "alpha", &["default", "extra"]).is_empty());
    }

    fn primary_status(groups: &[&str]) -> NodeStatus {
        let group = |name: &&str| GroupStatus {
            paused: false,
            pin: None,
            depends_on: None,
            lease_margin_ms: None,
            reachability: Default::default(),
            summary: String::new(),
            stopping: None,
            name: (*name).to_owned(),
            role: Role::Primary,
            state: String::new(),
            holder: None,
            epoch: 1,
            lease_ms: 1818,
            left_ms: None,
            quorum: true,
            voters: Vec::new(),
            candidates: Vec::new(),
            addresses: Vec::new(),
            units: Vec::new(),
            stopped: Vec::new(),
            copies: Vec::new(),
            replicas: Vec::new(),
            if_this_node_died: String::new(),
            why: String::new(),
        };
        let groups = groups.iter().map(group).collect();
        NodeStatus {
            cluster: "shop".into(),
            node: "alpha".into(),
            groups,
            ..NodeStatus::default()
        }
    }

    fn refused(text: &str, primary_for: &[&str]) -> String {
        refusals(
            &read(TEXT),
            &read(text),
            "alpha",
            Some(&primary_status(primary_for)),
        )
        .join("; ")
    }

    #[test]
    fn harmless_changes_are_accepted() {
        assert_eq!(refused(TEXT, &["default"]), "");
        let other_unit = TEXT.replace("nginx.service", "httpd.service");
        assert_eq!(refused(&other_unit, &["default"]), "");
        let waits = deferred_changes(
            &read(TEXT),
            &read(&other_unit),
            Some(&primary_status(&["default"])),
        );
        assert!(waits[0].contains("at the next switchover"), "{waits:?}");
        assert!(
            deferred_changes(&read(TEXT), &read(&other_unit), Some(&primary_status(&[])))
                .is_empty(),
            "a standby applies it at once"
        );
    }

    #[test]
    fn disruptive_changes_are_refused_on_the_primary() {
        for (from, to, why) in [
            (
                "cluster \"shop\"",
                "cluster \"shop\" port=7500",
                "cluster port",
            ),
            ("192.0.2.1\"", "192.0.2.9\"", "the links"),
            (
                "candidates \"alpha\" \"beta\"",
                "candidates \"beta\"",
                "not be a candidate",
            ),
            ("cluster \"shop\"", "cluster \"other\"", "cluster name"),
        ] {
            let changed = TEXT.replace(from, to);
            assert_ne!(changed, TEXT);
            let line = refused(&changed, &["default"]);
            assert!(line.contains(why), "{to}: {line:?}");
            assert!(line.contains("hotspare switchover"), "{line:?}");
            assert_eq!(refused(&changed, &[]), "", "{to} is allowed on a standby");
        }
    }

    #[test]
    fn a_group_is_renamed_only_while_it_is_stopped_and_has_no_data() {
        let rename = |text: &str| text.replace("group \"default\"", "group \"web\"");
        assert!(
            refused(&rename(TEXT), &["default"]).contains("systemctl start cluster-standby.target")
        );
        assert_eq!(refused(&rename(TEXT), &[]), "");
        let volume = include_str!("../../../kdl-examples/volume.kdl");
        let lines = refusals(&read(volume), &read(&rename(volume)), "alpha", None);
        assert!(
            lines[0].starts_with("volume data moves from group default to group web"),
            "{lines:?}"
        );
    }

    #[test]
    fn the_last_stage_waits_for_the_transfer_but_an_override_does_not() {
        let text = voters::advance(include_str!("../../../kdl-examples/voter-change.kdl")).unwrap();
        let joint = read(&text);
        let done = read(&voters::advance(&text).unwrap());
        let forced = Some(QuorumOverride::next(None, &["beta".into()], "fire"));
        let overridden = Config {
            voter_change: None,
            forced,
            ..joint.clone()
        };
        assert_eq!(progress(&overridden), progress(&done));
        for phase in [Phase::Old, Phase::Sealed, Phase::New] {
            let state = VotingState::Voting(VoterRecord {
                voter_change: Some(phase),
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
                node: "alpha".into(),
                groups: vec![group],
                ..ClusterStatus::default()
            };
            assert_eq!(
                premature_stage(&joint, &done, &voter).is_none(),
                phase == Phase::New,
                "{phase:?}"
            );
            assert_eq!(
                premature_stage(&joint, &overridden, &voter),
                None,
                "{phase:?}"
            );
        }
    }

    #[test]
    fn voter_changes_are_refused_on_every_node() {
        let fewer = TEXT.replace("voters \"alpha\" \"beta\" \"witness\"", "voters \"alpha\"");
        assert!(refused(&fewer, &[]).contains("hotspare voters"));
    }
}
