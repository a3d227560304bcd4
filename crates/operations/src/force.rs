//! `hotspare force`: override quorum by an operator's decision. The decision is recorded in the configuration and
//! applied on this node; the other surviving nodes need the same file (docs/internals/protocol.md).

mod address;
mod checks;
mod loss;
mod older_service;
mod takeover;

use hotspare_cluster::apply;
use hotspare_cluster::lines::{Line, group_blocks};
use hotspare_cluster::observation::Observation;
use hotspare_cluster::voters::end_joint_stage;
use hotspare_config::limits::TEXT;
use hotspare_config::{Config, PATH, QuorumOverride, Replica};
use hotspare_core::eligibility::Cause;
use hotspare_daemon::{Priority, identity, journal, message_id};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::replica::{ReplicaAction, ReplicaRecord};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{ControlReply, ControlRequest, GroupStatus};
use hotspare_node::control::{arbiter_status, call, volume_status};
use hotspare_node::edit::{self, change};
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_ui::args::{Confirmation, Force};
use kdl::{KdlDocument, KdlEntry, KdlNode, KdlNodeFormat};
use std::path::Path;

/// The minimum length of a meaningful reason.
const REASON_MIN: usize = 8;

pub fn run(args: &Force) -> Result<Exit> {
    let placeholder = if args.dry_run { "a dry run" } else { "" };
    let reason = &edit::plain(args.reason.as_deref().unwrap_or(placeholder));
    let confirmation = Confirmation {
        dry_run: args.dry_run,
        yes: args.yes,
    };

    if let Some(node) = &args.takeover_from {
        takeover::take_over(node, reason, args.ignore_address, confirmation)
    } else if let Some(node) = &args.back {
        rejoin(node)
    } else if args.vote {
        restore_vote(&arbiter_status()?)
    } else if let Some(volume) = &args.volume {
        promote_replica(volume, reason, confirmation)
    } else if let Some(group) = &args.replica {
        promote_replica_unit(group, reason, confirmation)
    } else if let Some(group) = &args.older_service {
        older_service::accept(group, reason, confirmation)
    } else {
        declare_lost(&args.lost, reason, confirmation)
    }
}

/// Loads the file. An override is applied unchecked, so it must not carry a refused edit along.
fn load() -> Result<Config> {
    edit::require_root()?;
    hotspare_daemon::active_config::load_current(PATH.as_ref())
}

/// Describes how `nodes` get the decision.
fn deployment_advice(nodes: &str) -> String {
    if hotspare_node::active::is_generated() {
        let nodes = nodes.replace("other ", ""); // this node's own options change too
        format!("Set these options for {nodes} and run `nixos-rebuild switch` there")
    } else {
        format!("Copy {PATH} to {nodes} and run `hotspare apply` there")
    }
}

fn validate_reason(reason: &str, question: &str) -> Result {
    match reason.trim().len() {
        0..REASON_MIN => fail!(Usage, "--reason \"{reason}\" is too short: {question}"),
        REASON_MIN..=TEXT => Ok(()),
        length => fail!(
            Usage,
            "--reason is {length} bytes long; the limit is {TEXT}"
        ),
    }
}

/// Shows `plan` and returns whether to carry it out. Repeats `check` after a question, because a node may have returned.
fn approve<T>(
    confirmation: Confirmation,
    plan: &str,
    check: impl Fn() -> Result<T>,
) -> Result<bool> {
    let is_approved = confirmation.approve(plan)?;
    if is_approved && !confirmation.yes {
        check()?;
    }
    Ok(is_approved)
}

/// `--lost`: continues without the voters in `names`.
fn declare_lost(names: &[String], reason: &str, confirmation: Confirmation) -> Result<Exit> {
    let config = load()?;
    let me = identity::this_node(&config, None)?;
    validate_reason(
        reason,
        "state what happened and how you know that the nodes are powered off",
    )?;

    let votes = |name: &String| config.voters.contains(name);
    // A node that is already lost may be listed together with a new one.
    let may_be_named =
        |name: &String| votes(name) || config.is_lost(name) && names.iter().any(votes);
    for name in names {
        if *name == me.name {
            fail!(Usage, "cannot declare \"{name}\" lost: it is this node");
        }
        if !may_be_named(name) {
            let known = config.voters.join(", ");
            fail!(Usage, "\"{name}\" is not a voter (voters: {known})");
        }
    }

    let check = || {
        let seen = Observation::listen(&config, &me.name)?;
        checks::check_lost(&config, &me.name, names, &seen).map(|()| seen)
    };
    let plan = loss::of_nodes(&config, &me.name, names, &check()?);
    if !approve(confirmation, &plan, check)? {
        return Ok(Exit::Done);
    }

    let forced = write_override(&config, names, reason)?;
    // A link to the lost nodes may have no carrier, and therefore no address (M4).
    for directory in [
        Path::new(paths::STATE),
        &Path::new(paths::ARBITER_STATE).join(&config.cluster),
    ] {
        let _ = std::fs::remove_file(directory.join("machine"));
    }

    let undecided = checks::groups_with_choice(&config, names);
    let names = names.join(", ");
    log_decision(&forced, &format!("declared {names} lost: {reason}"));
    say!("{names}: declared permanently lost.");
    say!("Never start these nodes with their old disks. Wipe them or keep them powered off.");
    say!("{}.", deployment_advice("every surviving node"));
    for group in &undecided {
        say!(
            "Then find the newest replica of {0}, and run on its node: hotspare switchover {0}",
            group.name
        );
    }
    if !undecided.is_empty() {
        say!(
            "Run `hotspare resume` only after that. See \"Quorum is permanently lost\" in troubleshooting.md."
        );
    }
    apply::apply_for_good().map(|()| Exit::Done)
}

/// `--back`: lets the reinstalled node `name` rejoin. It cannot vote until it has learned the voters' state.
fn rejoin(name: &str) -> Result<Exit> {
    let config = load()?;
    let Some(mut forced) = config.forced.clone().filter(|_| config.is_lost(name)) else {
        fail!(Usage, "\"{name}\" has not been declared lost");
    };

    forced.back.push(name.to_owned());
    write_forced(&forced)?;
    log_decision(
        &forced,
        &format!("allowed the reinstalled node {name} to rejoin"),
    );
    let advice = deployment_advice(&format!("every node, including {name},"));
    say!("{name} may rejoin. {advice}.");
    let place = if config.quorum_disk(name).is_some() {
        "this node"
    } else {
        name
    };
    say!("Wait one minute after it starts, then run on {place}: hotspare force --vote");
    apply::apply_for_good().map(|()| Exit::Done)
}

/// `--vote`: restores this node's vote once its arbiter, whose status is `votes`, has caught up.
fn restore_vote(votes: &[ClusterStatus]) -> Result<Exit> {
    let config = load()?;
    let node = &identity::this_node(&config, None)?.name;
    // A node that votes acts for a quorum disk that is rejoining.
    let disk = config
        .quorum_disks_of(node)
        .find(|disk| config.voters.contains(node) && !config.voters.contains(&disk.name));
    let disk = disk.filter(|disk| {
        config
            .forced
            .iter()
            .any(|forced| forced.back.contains(&disk.name))
    });
    let me = disk.map_or(node, |disk| &disk.name).clone();

    let Some(mut forced) = config
        .forced
        .clone()
        .filter(|forced| forced.back.contains(&me))
    else {
        fail!(Usage, "\"{me}\" is not rejoining the cluster");
    };
    if forced.votes.contains(&me) {
        fail!(Usage, "\"{me}\" is already a voter");
    }
    let of_disk: Vec<ClusterStatus> = votes
        .iter()
        .filter_map(|status| status.quorum_disk(&me))
        .cloned()
        .collect();
    ensure_caught_up(&config, if disk.is_some() { &of_disk } else { votes })?;

    forced.votes.push(me.clone());
    write_forced(&forced)?;
    log_decision(&forced, &format!("restored the vote of {me}"));
    let advice = deployment_advice("every other node");
    say!("{me} is a voter again. {advice} before the next node rejoins.");
    apply::apply_for_good().map(|()| Exit::Done)
}

/// Refuses unless the arbiter has copied the state of the voters that `config` lists (V11).
fn ensure_caught_up(config: &Config, votes: &[ClusterStatus]) -> Result {
    let digest = format!("{:016x}", config.digest);
    match votes.iter().find(|status| status.cluster == config.cluster) {
        Some(status)
            if status
                .config
                .as_ref()
                .is_some_and(|loaded| *loaded != digest) =>
        {
            fail!(
                TempFail,
                "this node's arbiter has not loaded {PATH}",
                help = "Run `hotspare apply`, and try again in a minute."
            )
        }
        Some(status) if status.groups.iter().all(|group| group.record().is_some()) => Ok(()),
        _ => fail!(
            TempFail,
            "this node's arbiter has not caught up with the other voters yet",
            help = "Try again in a minute."
        ),
    }
}

/// Returns the status of `group` if the local replica `name` may be forced.
fn observe_promotion(
    config: &Config,
    me: &str,
    group: &str,
    name: &str,
    is_restored: impl Fn(&GroupStatus) -> bool,
) -> Result<GroupStatus> {
    let seen = Observation::listen(config, me)?;
    let Some(status) = seen.groups().iter().find(|it| it.name == group) else {
        fail!(No, "{me} is not a candidate of {group} and has no replica");
    };
    checks::check_promotion(me, status, name, is_restored(status), &seen)?;
    Ok(status.clone())
}

/// `--volume`: promotes this node's replica of `name` when no in-sync replica is left.
fn promote_replica(name: &str, reason: &str, confirmation: Confirmation) -> Result<Exit> {
    let config = load()?;
    let me = identity::this_node(&config, None)?.name.clone();
    validate_reason(reason, "state what happened to the in-sync replicas")?;
    let Some((group, _)) = config.volume(name) else {
        fail!(Usage, "the configuration has no volume \"{name}\"");
    };

    let is_restored = |_: &GroupStatus| volume_status(name).is_ok_and(|status| status.restored);
    let check = || observe_promotion(&config, &me, &group.name, name, is_restored);
    let seen = check()?;

    // A primary needs all of the group's volumes (D0), so they are forced together.
    let names: Vec<&str> = group
        .volumes
        .iter()
        .map(|volume| volume.name.as_str())
        .collect();
    let generations = names
        .iter()
        .map(|name| generation(name))
        .collect::<Result<Vec<_>>>()?;
    let generation = &generations[0];
    if let Some((name, other)) = names
        .iter()
        .zip(&generations)
        .find(|(_, other)| *other != generation)
    {
        fail!(
            No,
            "the replicas on this node do not match: {name} has generation {other}, but {} has {generation}",
            names[0]
        );
    }

    let all = names.join(", ");
    let status = volume_status(name)?;
    let heard_seconds = status.heard_seconds.filter(|_| !status.restored);
    let plan = loss::of_promotion(&seen, &me, &all, heard_seconds);
    if !approve(confirmation, &plan, check)? {
        return Ok(Exit::Done);
    }

    record_promotion(&config, "volume", &names, generation, &me, reason)?;
    say!(
        "Then recreate the replicas on every other candidate:\n  {}",
        recreate_commands(&names).join("\n  ")
    );
    apply::apply_for_good().map(|()| Exit::Done)
}

/// Lists the commands that recreate a node's replicas. A running engine would keep the backing in use.
fn recreate_commands(volumes: &[&str]) -> Vec<String> {
    let engines = volumes
        .iter()
        .map(|name| format!("hotspare-replicate@{name}"))
        .collect::<Vec<_>>()
        .join(" ");
    let mut commands = vec![format!("systemctl stop {engines}")];
    commands.extend(
        volumes
            .iter()
            .map(|name| format!("hotspare volume create {name} --again")),
    );
    commands.push(format!("systemctl start {engines}"));
    commands
}

/// `--replica`: promotes this node's replica unit of group `name` when no in-sync replica is left.
fn promote_replica_unit(name: &str, reason: &str, confirmation: Confirmation) -> Result<Exit> {
    let config = load()?;
    let me = identity::this_node(&config, None)?.name.clone();
    validate_reason(reason, "state what happened to the in-sync replicas")?;
    let Some(Replica { unit, .. }) = config.group(name).and_then(|group| group.replica.as_ref())
    else {
        fail!(
            Usage,
            "the configuration has no group \"{name}\" with a `replica`"
        );
    };

    let is_restored = |status: &GroupStatus| {
        let own = status.candidates.iter().filter(|node| node.name == me);
        let mut reasons = own.flat_map(|node| &node.reasons).flatten();
        reasons.any(|reason| reason.cause == Cause::Replica)
    };
    let check = || observe_promotion(&config, &me, name, unit, is_restored);
    let seen = check()?;

    let read = ControlRequest::Replica {
        group: name.into(),
        action: ReplicaAction::Read,
    };
    let record = if let ControlReply::Replica(record) = call(&read)? {
        *record
    } else {
        ReplicaRecord::default()
    };
    let ReplicaRecord {
        generation: Some(generation),
        running,
        ..
    } = record
    else {
        fail!(
            No,
            "the in-sync set of {name} is unknown; there is nothing to force"
        );
    };
    ensure!(
        running,
        No,
        "cannot promote {unit}: it is not running",
        help = "Run: systemctl restart {unit}"
    );

    let plan = loss::of_promotion(&seen, &me, unit, None);
    if !approve(confirmation, &plan, check)? {
        return Ok(Exit::Done);
    }

    record_promotion(&config, "replica", &[unit], &generation, &me, reason)?;
    apply::apply_for_good().map(|()| Exit::Done)
}

/// Abandons `generation` in the configuration. The group has quorum, so an ordinary bid records the next generation.
/// A quorum override would disconnect this node in all groups.
fn record_promotion(
    config: &Config,
    keyword: &str,
    names: &[&str],
    generation: &str,
    me: &str,
    reason: &str,
) -> Result {
    let reason = reason.trim();
    change(|document| {
        for name in names {
            abandon(document, keyword, name, generation, me, reason);
        }
    })?;

    let all = names.join(", ");
    let lost = config.forced.clone().unwrap_or_default().lost.join(" ");
    log(
        &format!("promoted the replica of {all} on {me}: {reason}"),
        reason,
        &lost,
    );
    say!("{all}: the replica on {me} is now authoritative.");
    say!("{}.", deployment_advice("every other node"));
    Ok(())
}

/// Returns the data generation of this node's replica, which must be consistent.
fn generation(name: &str) -> Result<String> {
    let status = volume_status(name)?;
    if !status.whole && !status.restored {
        fail!(
            No,
            "cannot promote the replica of {name}: it is inconsistent because its resync did not finish",
            help = "If no other replica exists, recover what you can from its \
                    backing device."
        );
    }
    ensure!(
        status.generation != "0",
        No,
        "cannot promote the replica of {name}: it has never held data"
    );
    Ok(status.generation)
}

/// Records in the block `keyword "name"` that `generation` is abandoned in favour of the replica on node `to`.
pub(crate) fn abandon(
    document: &mut KdlDocument,
    keyword: &str,
    name: &str,
    generation: &str,
    to: &str,
    reason: &str,
) {
    for volume in group_blocks(document).flatten() {
        if volume.is(keyword) && volume.argument() == Some(name) {
            let mut node = KdlNode::new("abandon");
            node.push(generation);
            node.push(KdlEntry::new_prop("for", to));
            node.push(edit::reason(reason));
            node.autoformat();
            // Start a new line, because the previous node may have no terminator.
            let format = KdlNodeFormat {
                leading: "\n        ".into(),
                terminator: "\n".into(),
                ..Default::default()
            };
            node.set_format(format);
            let children = volume.ensure_children().nodes_mut();
            children.retain(|child| !child.is("abandon"));
            children.push(node);
        }
    }
}

/// Writes the next override, which declares the nodes in `lost` lost, to the configuration file.
fn write_override(config: &Config, lost: &[String], reason: &str) -> Result<QuorumOverride> {
    let mut forced = QuorumOverride::next(config.forced.as_ref(), lost, reason);
    // A stored file may lack a finished override. The upper half of an epoch still counts it.
    let groups = hotspare_node::active::voter_status()
        .into_iter()
        .flat_map(|status| status.groups);
    let counts = groups.filter_map(|group| u32::try_from((group.record()?.epoch >> 32) + 1).ok());
    forced.count = counts.fold(forced.count, u32::max);

    let mut voters = None;
    change(|document| {
        let mut written = forced.clone();
        voters = end_joint_stage(document, config, &mut written);
        set_forced(document, &written);
    })?;
    if let Some(voters) = voters {
        say!(
            "The interrupted change of the voters has ended. The `voters` line now lists {}.",
            voters.join(", ")
        );
    }
    Ok(forced)
}

/// Writes the `forced` node to the configuration file.
fn write_forced(forced: &QuorumOverride) -> Result {
    change(|document| set_forced(document, forced))
}

fn set_forced(document: &mut KdlDocument, forced: &QuorumOverride) {
    document.nodes_mut().retain(|node| !node.is("forced"));
    document.nodes_mut().push(forced_node(forced));
}

pub fn forced_node(forced: &QuorumOverride) -> KdlNode {
    let mut node = KdlNode::new("forced");
    node.push(KdlEntry::new_prop("count", i128::from(forced.count)));
    node.push(edit::reason(&forced.reason));
    let mut children = KdlDocument::new();
    for (name, list) in [
        ("lost", &forced.lost),
        ("back", &forced.back),
        ("votes", &forced.votes),
    ] {
        if !list.is_empty() {
            let mut child = KdlNode::new(name);
            list.iter().for_each(|item| child.push(item.as_str()));
            children.nodes_mut().push(child);
        }
    }
    node.set_children(children);
    node.autoformat();
    node
}

/// Logs who forced the change and why.
fn log_decision(forced: &QuorumOverride, what: &str) {
    log(what, &forced.reason, &forced.lost.join(" "));
}

fn log(what: &str, reason: &str, lost: &str) {
    let uid = std::env::var("SUDO_UID").unwrap_or_else(|_| nix::unistd::getuid().to_string());
    let fields = [
        ("UID", uid),
        ("REASON", reason.to_owned()),
        ("LOST", lost.to_owned()),
    ];
    if let Err(error) = journal::record_operator_action(
        message_id::FORCED,
        Priority::Warning,
        format!("an operator {what}"),
        &fields,
    ) {
        say_error!("hotspare: cannot write to the journal: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_recreated_while_their_engines_are_stopped() {
        let expected = [
            "systemctl stop hotspare-replicate@data hotspare-replicate@log",
            "hotspare volume create data --again",
            "hotspare volume create log --again",
            "systemctl start hotspare-replicate@data hotspare-replicate@log",
        ];
        assert_eq!(recreate_commands(&["data", "log"]), expected);
    }

    #[test]
    fn a_vote_is_restored_only_under_the_applied_configuration() {
        let config = Config::parse(
            "forced.kdl",
            include_str!("../../../kdl-examples/forced.kdl"),
        )
        .unwrap();
        let check = |digest: u64| {
            let loaded = Some(format!("{digest:016x}"));
            let status = ClusterStatus {
                cluster: config.cluster.clone(),
                config: loaded,
                ..ClusterStatus::default()
            };
            ensure_caught_up(&config, &[status]).map_err(String::from)
        };
        assert_eq!(check(config.digest), Ok(()));
        assert!(
            check(!config.digest)
                .unwrap_err()
                .contains("hotspare apply")
        );
        assert!(ensure_caught_up(&config, &[]).is_err());
    }

    #[test]
    fn abandon_changes_only_the_named_volume() {
        for text in [
            "volume \"data\" { backing \"/dev/a\" }",
            "volume \"data\" { backing \"/dev/a\"; }",
        ] {
            let mut document =
                KdlDocument::parse_v2(&format!("group \"default\" {{\n{text}\n}}\n")).unwrap();
            abandon(&mut document, "volume", "data", "ab", "alpha", "why");
            let volume = document.nodes()[0].children().unwrap().nodes()[0].clone();
            let again = KdlDocument::parse_v2(&document.to_string()).unwrap();
            assert_eq!(
                again.nodes()[0].children().unwrap().nodes()[0]
                    .children()
                    .unwrap()
                    .nodes()
                    .len(),
                2,
                "{volume}"
            );
        }
        let text = include_str!("../../../kdl-examples/volume.kdl");
        let mut document = KdlDocument::parse_v2(text).unwrap();
        for generation in ["ab", "cd"] {
            abandon(
                &mut document,
                "volume",
                "data",
                generation,
                "alpha",
                "the other site has burned down",
            );
            abandon(
                &mut document,
                "volume",
                "other",
                generation,
                "alpha",
                "no such volume",
            );
        }
        let after = Config::parse("volume.kdl", &document.to_string()).unwrap();
        let abandoned = after.volume("data").unwrap().1.abandon.clone().unwrap();
        assert_eq!(
            (abandoned.generation, abandoned.to.as_str()),
            (0xcd, "alpha")
        );
        let mut before = Config::parse("volume.kdl", text).unwrap().groups;
        before[0].volumes[0].abandon = Some(abandoned);
        assert_eq!(after.groups, before);
        assert!(
            document.to_string().contains("// the default for all"),
            "comments are preserved"
        );
    }
}
