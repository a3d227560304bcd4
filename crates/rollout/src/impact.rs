//! Predicts the effect of a configuration on a running node, before `hotspare apply` or a NixOS switch.

use crate::machine;
use hotspare_config::{Config, Group, MovedResource, PATH};
use hotspare_daemon::admission::{self, Facts, Origin};
use hotspare_daemon::say;
use hotspare_daemon::{active_config, identity, permissions};
use hotspare_ipc::deployment;
use hotspare_local_node::active::{last_applied, voter_status_of};
use hotspare_local_node::generations::Generation;
use hotspare_local_node::{active, control};
use hotspare_os::prelude::*;
use std::path::Path;

/// Fails unless this node admits `generation`, and its units, ports and directories fit. Returns the effects of
/// applying it.
pub fn check(generation: &Generation, origin: Origin) -> Result<Vec<String>> {
    let after = &generation.config;
    hotspare_checks::locations::ensure_safe(after)?;
    let active = last_applied().or_else(hotspare_local_node::node::config);
    let Some(before) = &active.filter(|it| identity::this_node(it, None).is_ok()) else {
        return Ok(vec![
            "this host is not a node of an active configuration".into(),
        ]);
    };

    let mut facts = Facts {
        origin,
        is_generated: generation.is_generated,
        lease: control::status(control::call).map(|status| *status),
        voter: voter_status_of(&before.cluster),
        ..Facts::stored(Path::new(PATH), before, after)
    };
    for group in before.groups_of(&facts.me) {
        if facts
            .affected_primary(group)
            .is_some_and(|it| it != facts.me)
        {
            // A volume that keeps its backings is being renamed, which the standbys do first.
            let mut volumes = deployment::in_effect(group).volumes;
            volumes.retain(|old| after.volumes().all(|(_, new)| new.backings != old.backings));
            facts
                .open_volumes
                .extend(volumes.into_iter().map(|it| it.name));
        }
    }
    if origin == Origin::Apply {
        super::reversal::check_local(before, after)?;
    }
    admission::check(before, after, &facts)?;

    check_volume_ports(generation)?;
    // NixOS also replaces the units, so the loaded ones say nothing about its file.
    if !generation.is_generated {
        hotspare_checks::ensure_gateable(after, last_applied().as_ref())?;
    }

    let names = before.groups.iter().map(|group| group.name.as_str());
    let primary_for: Vec<&str> = names.filter(|name| facts.is_primary(name)).collect();
    let mut moves = placement_changes(before, after, &facts.me, &primary_for);
    if moves.is_empty() && hotspare_ui::detail::is_shown() {
        moves.push("the configuration moves no group to another node".into());
    }
    Ok([running_changes(before, after, &primary_for), moves].concat())
}

/// Prints what applying `file` would do.
///
/// Fails with [`Exit::No`] if the change is refused, and with [`Exit::Config`] if the file is invalid.
pub fn predict(file: &Path, origin: Origin) -> Result<Exit> {
    let mut generation = Generation::read(file)?;
    if origin == Origin::Apply {
        let text = active_config::with_records(generation.text.clone());
        generation = generation.with_text(text)?;
    }
    hotspare_checks::locations::ensure_safe(&generation.config)?;
    crate::apply::note_change(&generation);

    let effects = check(&generation, origin).with_exit(Exit::No)?;
    if generation.is_generated {
        machine::admit(&generation.config, true)?;
    } else if origin == Origin::Apply {
        crate::ensure_no_problems(&machine::problems(&generation.config, false))?;
    }
    if let Some(why) = permissions::unreadable(file).filter(|_| permissions::is_installed(file)) {
        fail!(No, "{why}");
    }
    say!("{}", effects.join("\n"));
    Ok(Exit::Done)
}

/// Refuses a file in which a volume has another port only because of its position. Its replicas would lose contact.
fn check_volume_ports(generation: &Generation) -> Result {
    let Some(active) = last_applied() else {
        return Ok(());
    };
    let text = hotspare_config::standardize(&hotspare_config::decode(&generation.text)).to_string();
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

fn restarting_moves(before: &Config, after: &Config) -> Vec<MovedResource> {
    let mut moves = before.moved_resources(after);
    moves.retain(|it| it.restarts_groups);
    moves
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
    let moved = restarting_moves(before, after);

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

/// Describes when the changes to the running groups take effect.
fn running_changes(before: &Config, after: &Config, primary_for: &[&str]) -> Vec<String> {
    let moved = restarting_moves(before, after);
    let describe = |name: &&str| {
        let when = match before.group(name).zip(after.group(name)) {
            Some((old, new)) if !active::needs_restart(old, new) => return None,
            Some((old, new)) if active::needs_new_term(old, new).is_some() => {
                format!("at the next switchover (hotspare switchover {name})")
            }
            _ => "without a switchover".into(),
        };
        Some(format!("{name}: the change takes effect {when}"))
    };
    primary_for
        .iter()
        .filter(|name| moved.iter().all(|it| it.from != **name && it.to != **name))
        .filter_map(describe)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn only_a_change_of_devices_waits_for_a_switchover() {
        let other_unit = TEXT.replace("nginx.service", "httpd.service");
        let follows = running_changes(&read(TEXT), &read(&other_unit), &["default"]);
        assert!(follows[0].contains("without a switchover"), "{follows:?}");

        let disk = TEXT.replace(
            "    unit ",
            "    shared \"/dev/disk/by-id/wwn-1\"\n    unit ",
        );
        let waits = running_changes(&read(TEXT), &read(&disk), &["default"]);
        assert!(waits[0].contains("at the next switchover"), "{waits:?}");
        assert!(
            running_changes(&read(TEXT), &read(&other_unit), &[]).is_empty(),
            "a standby applies it at once"
        );
    }
}
