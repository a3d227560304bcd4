//! `hotspare config`: list, compare, restore and synchronise revisions of the configuration.

use hotspare_daemon::{identity, overrides, print};
use hotspare_daemon::{say, say_error};
use hotspare_local_node::edit::{parse, set_keys};
use hotspare_local_node::revisions::ConfigState;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, Ssh};
use hotspare_rollout::distribute::{Rollout, RolloutOptions, newest};
use hotspare_rollout::refuse;
use hotspare_rollout::reversal::{self, Route};
use hotspare_ui::args::{ConfigCommand, Confirmation};
use hotspare_ui::diff::difference;
use hotspare_ui::outcome;
use kdl::KdlDocument;
use serde_json::json;

pub fn run(command: ConfigCommand) -> Result<Exit> {
    let host = identity::host_name()?;
    let local = Node::ssh(&host).config_state()?;
    if local.active.is_empty() {
        fail!(
            Config,
            "this node has no configuration",
            help = "Create one with `hotspare setup`."
        );
    }

    let text_of = |number: Option<u64>| {
        let previous = local
            .revisions
            .iter()
            .rev()
            .nth(1)
            .map(|revision| revision.number);
        let number = number
            .or(previous)
            .context(Exit::No, "this node has no earlier revision")
            .help("To see an edit that is not active yet, run: hotspare push --dry-run")?;
        Node::ssh(&host).revision(number).map_err(Failure::from)
    };

    match command {
        ConfigCommand::List => list(&local),
        ConfigCommand::Diff { from, to } => {
            let changes = difference(&text_of(from)?, &text_of(to.or(local.number()))?);
            outcome::set("diff", &changes);
            print(changes);
            Ok(Exit::Done)
        }
        ConfigCommand::Rollback {
            revision,
            confirmation: Confirmation { dry_run, yes },
        } => {
            let text = with_current_keys(&text_of(revision)?, &local.active)?;
            let active = parse(&local.active)?;
            reversal::check_rollback(&active, &parse(&text)?)?;
            let text = overrides::complete(&text, &active).unwrap_or(text);
            let config = parse(&text)?;
            let rollout = Rollout::begin(&Ssh, &config)?;
            rollout.ensure_current(&text)?;
            rollout.apply_reversibly(
                &text,
                RolloutOptions {
                    dry_run,
                    yes,
                    ..Default::default()
                },
            )
        }
        ConfigCommand::Sync { confirmation } => sync(&local, confirmation),
    }
}

fn list(local: &ConfigState) -> Result<Exit> {
    let mut active_on = Vec::new();
    for node in parse(&local.active)?.active_nodes() {
        match Node::ssh(&node.name).config_state() {
            Ok(state) => active_on.push((node.name.clone(), state.revisions.last().cloned())),
            Err(error) => say_error!("hotspare: warning: {}: {}", node.name, error.reason),
        }
    }

    say!("revision  applied              active on");
    for revision in local.revisions.iter().rev() {
        let nodes = active_on.extract_if(.., |(_, it)| {
            it.as_ref().is_some_and(|it| it.digest == revision.digest)
        });
        let names: Vec<String> = nodes.map(|(name, _)| name).collect();
        let entry = json!({"number": revision.number, "time": revision.time, "active_on": names});
        outcome::push("revisions", entry);
        let time = jiff::Timestamp::from_second(revision.time.cast_signed()).unwrap_or_default();
        let time = time
            .to_zoned_datetime(jiff::tz::TimeZone::system())
            .strftime("%F %T")
            .to_string();
        say!(
            "{}",
            format!("{:<8}  {time}  {}", revision.number, names.join(", ")).trim_end()
        );
    }

    for (name, revision) in active_on {
        match revision {
            Some(revision) => say!(
                "{name} has revision {}, which this node has not applied",
                revision.number
            ),
            None => say!("{name} keeps no revisions: it has no configuration"),
        }
    }
    Ok(Exit::Done)
}

/// Puts the current keys into an earlier revision, because replaced private keys no longer exist.
fn with_current_keys(text: &str, active: &str) -> Result<String> {
    let Ok(mut document) = KdlDocument::parse_v2(text) else {
        return Ok(text.into());
    };

    let current = parse(active)?;
    let earlier = parse(text)?;
    let replaced = current.nodes.iter().find(|it| {
        earlier
            .node(&it.name)
            .is_some_and(|old| old.key != it.key && old.fences != it.fences)
    });
    if let Some(name) = replaced.map(|node| &node.name) {
        fail!(
            No,
            "cannot roll back: the `fence` lines of {name} in that revision may control its former machine",
            help = "Copy the other changes from `hotspare config diff`, and run: \
                    hotspare push"
        );
    }

    let keys = current
        .nodes
        .iter()
        .map(|node| (node.name.clone(), identity::format_public_key(&node.key)));
    set_keys(&mut document, &keys.collect());
    Ok(document.to_string())
}

/// Applies the newest revision on the nodes that have missed it.
fn sync(local: &ConfigState, Confirmation { dry_run, yes }: Confirmation) -> Result<Exit> {
    let mut rollout = Rollout::begin(&Ssh, &parse(&local.active)?)?;
    let newest = newest(&rollout.nodes)?.clone();
    if newest.active != local.active {
        // The newer revision may have other nodes.
        rollout.release();
        rollout = Rollout::begin(&Ssh, &parse(&newest.active)?)?;
        if !rollout
            .nodes
            .iter()
            .all(|(_, other)| newest.includes(other))
        {
            refuse!("the configuration has changed meanwhile; run this command again");
        }
    }

    reversal::check_rollout(&rollout, &newest.active, Route::Push)?;
    rollout.apply_reversibly(
        &newest.active,
        RolloutOptions {
            dry_run,
            yes,
            force: true,
            existing: newest.number(),
            is_step: false,
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_does_not_restore_the_fence_devices_of_a_replaced_machine() {
        let old = include_str!("../../../../kdl-examples/two-nodes.kdl");
        let key = identity::format_public_key(&parse(old).unwrap().nodes[0].key);
        let rotated = old.replace(&key, "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=");
        let rewired = |text: &str| text.replace("203.0.113.1", "203.0.113.9");
        assert!(with_current_keys(old, &rotated).is_ok());
        assert!(with_current_keys(old, &rewired(old)).is_ok());
        assert!(
            with_current_keys(old, &rewired(&rotated))
                .unwrap_err()
                .to_string()
                .contains("former machine")
        );
    }
}
