//! `hotspare force`: override quorum by an operator's decision. The decision becomes a record in this node's active
//! configuration, from which the other nodes learn it (docs/internals/protocol.md).

mod address;
mod checks;
mod loss;
mod older_service;
mod takeover;

use hotspare_config::limits::TEXT;
use hotspare_config::{Config, PATH, QuorumOverride, Replica};
use hotspare_core::eligibility::Cause;
use hotspare_daemon::overrides::set_forced;
use hotspare_daemon::{Priority, identity, journal, message_id};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::replica::{ReplicaAction, ReplicaRecord};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{ControlReply, ControlRequest, GroupStatus};
use hotspare_local_node::control::{arbiter_status, call, volume_status};
use hotspare_local_node::edit::{self, edited};
use hotspare_local_node::generations::{Generation, Lock};
use hotspare_local_node::{active, file};
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_rollout::observation::Observation;
use hotspare_rollout::readmission::has_caught_up;
use hotspare_rollout::voters::end_joint_stage;
use hotspare_rollout::{apply, volume_config};
use hotspare_ui::args::{Confirmation, Force};
use std::path::Path;

/// The minimum length of a meaningful reason.
const REASON_MIN: usize = 8;
const RECORDED_REASON_MAX: usize = 200;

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
        rejoin(node, confirmation)
    } else if args.vote {
        restore_vote(&arbiter_status()?, confirmation)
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

/// Loads the active configuration. An override is applied unchecked, so it must not carry an edit along.
fn load() -> Result<Config> {
    edit::require_root()?;
    Ok(Generation::active()?.config)
}

/// Activates the text that `edit` makes of the active one, unless another change has replaced `base`.
fn record(base: &Config, edit: impl FnOnce(&str) -> Result<String>) -> Result<Exit> {
    let lock = Lock::acquire()?;
    let active = Generation::active()?;
    ensure!(
        active.config.settings == base.settings,
        TempFail,
        "the configuration has changed meanwhile",
        help = "Run this command again."
    );
    let text = edit(&hotspare_config::decode(&active.text))?;
    apply::apply_records(&lock, &active.with_records(text)?).map(|()| Exit::Done)
}

fn record_forced(base: &Config, forced: &QuorumOverride) -> Result<Exit> {
    record(base, |text| edited(text, |it| set_forced(it, forced)))
}

/// Shortens a reason so that its record fits into a datagram. The journal has all of it.
fn shorten(reason: &str) -> &str {
    let reason = reason.trim();
    &reason[..reason.floor_char_boundary(RECORDED_REASON_MAX)]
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

    let mut forced = next_override(&config, names, shorten(reason));
    // A link to the lost nodes may have no carrier, and therefore no address (M4).
    for directory in [
        Path::new(paths::STATE),
        &Path::new(paths::ARBITER_STATE).join(&config.cluster),
    ] {
        let _ = std::fs::remove_file(directory.join("machine"));
    }

    let undecided = checks::groups_with_choice(&config, names);
    let names = names.join(", ");
    let lost = forced.lost.join(" ");
    log(&format!("declared {names} lost: {reason}"), reason, &lost);
    say!("{names}: declared permanently lost.");
    say!(
        "Never start these nodes with their old disks. Once reinstalled, they rejoin by themselves."
    );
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

    record(&config, |text| {
        let mut voters = None;
        let next = edited(text, |document| {
            voters = end_joint_stage(document, &config, &mut forced);
            set_forced(document, &forced);
        })?;
        if let Some(voters) = voters {
            let voters = voters.join(", ");
            say!("The interrupted change of the voters has ended. The voters are {voters}.");
            // The file may name the interrupted stage.
            if active::file_stands_for(text) && file::ensure_config_writable().is_ok() {
                file::replace(PATH.as_ref(), &next).writing(PATH)?;
            }
        }
        Ok(next)
    })
}

/// `--back`: lets the reinstalled node `name` rejoin. It cannot vote until it has learned the voters' state.
fn rejoin(name: &str, confirmation: Confirmation) -> Result<Exit> {
    let config = load()?;
    let is_listed = |it: &QuorumOverride| it.lost.iter().any(|lost| lost == name);
    let Some(mut forced) = config.forced.clone().filter(is_listed) else {
        fail!(Usage, "\"{name}\" has not been declared lost");
    };
    if !confirmation.proceeds(config.is_lost(name), &format!("let {name} rejoin")) {
        return Ok(Exit::Done);
    }

    forced.back.push(name.to_owned());
    log_decision(
        &forced,
        &format!("allowed the reinstalled node {name} to rejoin"),
    );
    match config.quorum_disk(name) {
        Some(_) => say!("{name} may rejoin. Wait one minute, then run here: hotspare force --vote"),
        None => say!("{name} may rejoin, and votes about one minute after it has started."),
    }
    record_forced(&config, &forced)
}

/// `--vote`: restores this node's vote once its arbiter, whose status is `votes`, has caught up.
fn restore_vote(votes: &[ClusterStatus], confirmation: Confirmation) -> Result<Exit> {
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
    let lacks_vote = !forced.votes.contains(&me);
    let own = votes.iter().find(|it| it.cluster == config.cluster);
    let voter = own.and_then(|it| disk.map_or(Some(it), |_| it.quorum_disk(&me)));
    ensure!(
        !lacks_vote || voter.is_some_and(|it| has_caught_up(&config, it)),
        TempFail,
        "this node's arbiter has not caught up with the other voters yet",
        help = "Try again in a minute."
    );

    if !confirmation.proceeds(lacks_vote, &format!("restore the vote of {me}")) {
        return Ok(Exit::Done);
    }
    forced.votes.push(me.clone());
    log_decision(&forced, &format!("restored the vote of {me}"));
    say!("{me} is a voter again.");
    record_forced(&config, &forced)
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

    record_promotion(&config, &group.name, &all, generation, &me, reason)?;
    say!("The other candidates keep their data as a saved version, and sync again.");
    Ok(Exit::Done)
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

    record_promotion(&config, name, unit, &generation, &me, reason)
}

/// Abandons `generation` in the configuration. The group has quorum, so an ordinary bid records the next generation.
/// A quorum override would disconnect this node in all groups.
fn record_promotion(
    config: &Config,
    group: &str,
    data: &str,
    generation: &str,
    me: &str,
    reason: &str,
) -> Result<Exit> {
    let reason = reason.trim();
    let lost = config.forced.clone().unwrap_or_default().lost.join(" ");
    log(
        &format!("promoted the replica of {data} on {me}: {reason}"),
        reason,
        &lost,
    );
    say!("{data}: the replica on {me} is now authoritative.");
    record(config, |text| {
        volume_config::abandon(text, group, generation, me, shorten(reason))
    })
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

/// Returns the next override, which declares the nodes in `lost` lost.
fn next_override(config: &Config, lost: &[String], reason: &str) -> QuorumOverride {
    let mut forced = QuorumOverride::next(config.forced.as_ref(), lost, reason);
    // A stored file may lack a finished override. The upper half of an epoch still counts it.
    let groups = active::voter_status()
        .into_iter()
        .flat_map(|status| status.groups);
    let counts = groups.filter_map(|group| u32::try_from((group.record()?.epoch >> 32) + 1).ok());
    forced.count = counts.fold(forced.count, u32::max);
    forced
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
