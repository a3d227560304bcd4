//! Plans the move of a directory of a running group to a new volume.

use crate::migration::{Migration, interrupted_source, reclaim};
use crate::procedure::{Cluster, Plan, start_primary};
use crate::volume::{ClusterVolume, Configurations};
use crate::volume_config;
use hotspare_config::{Config, PATH};
use hotspare_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_protocol::session::HostAction;
use hotspare_protocol::volume::VolumeAction;
use hotspare_ui::args::DataOptions;

/// Plans the addition of volume `name` to the configuration `base`.
pub fn plan(
    cluster: &dyn Cluster,
    configs: &Configurations,
    base: &str,
    group: &str,
    name: &str,
    options: &DataOptions,
) -> Result<Plan> {
    ensure_same_storage(base, &configs.newest)?;
    let mut volume = ClusterVolume::read(
        cluster,
        &volume_config::add(base, group, name, options)?,
        name,
    )?;
    volume.ensure_not_repairing()?;
    volume.ensure_not_paused()?;

    let group = &volume.group.name.clone();
    let source = &choose_source(&volume, &configs.newest)?;

    // The voters still record the data of a volume that the group had earlier.
    if parse(base)?
        .group(group)
        .is_some_and(|group| group.volumes.is_empty())
        && let Some(generation) = volume.generation(cluster)
    {
        volume.text = volume_config::abandon(
            &volume.text,
            group,
            &generation,
            source,
            "the previous volume was removed",
        )?;
    }

    let active = parse(configs.of(source))?;
    if volume.states[source].configured && active.volume(name).is_none() {
        fail!(
            No,
            "{source}: an unapplied edit of {PATH} already has volume {name}",
            help = "Remove it there; this command adds it."
        );
    }
    let migration = Migration::check(cluster, volume, source, options)?;
    ensure_new_units_are_stopped(&migration, &active)?;
    cluster.preview(&migration.volume.text)?;
    let mut plan = plan_steps(&migration, configs.of(source));

    // After an interruption, the standbys still have the configuration to which a failed start returns.
    let volume = &migration.volume;
    let before = match (migration.is_committed, volume.primary()) {
        (false, Ok(_)) => Some(source),
        (true, _)
            if volume
                .others(source)
                .all(|it| !volume.states[it].configured) =>
        {
            volume.others(source).next()
        }
        _ => None,
    };
    if let Some(node) = before {
        let [before, text, name, source] =
            [configs.of(node), &volume.text, name, source].map(str::to_owned);
        plan.reversal = Some(Box::new(move |cluster| {
            reverse(cluster, &before, &text, &name, &source)
        }));
    }
    Ok(plan)
}

fn ensure_same_storage(base: &str, newest: &str) -> Result {
    let storage = |text| {
        let groups = parse(text)?
            .groups
            .into_iter()
            .filter(|group| group.has_data());
        Ok::<Vec<_>, Failure>(
            groups
                .map(|group| (group.name, group.volumes, group.replica))
                .collect(),
        )
    };
    if base != newest && storage(base)? != storage(newest)? {
        fail!(
            No,
            "an unapplied edit of {PATH} changes volumes or replicas",
            help = "Push or undo it first."
        );
    }
    Ok(())
}

/// Returns the node that has the data: that of a committed run, the primary, or the only candidate so far.
fn choose_source(volume: &ClusterVolume, newest: &str) -> Result<String> {
    let candidates = parse(newest)?
        .group(&volume.group.name)
        .map(|group| group.candidates.clone());
    if let Some(node) = candidates
        .iter()
        .flatten()
        .find(|node| !volume.group.candidates.contains(node))
    {
        fail!(
            No,
            "an unapplied edit of {PATH} removes the candidate {node}",
            help = "Push or undo it first."
        );
    }

    let only_candidate = candidates
        .filter(|all| all.len() == 1)
        .and_then(|mut all| all.pop());
    let only_candidate = only_candidate.filter(|node| volume.nodes.contains(node));
    let mut configured = volume
        .nodes
        .iter()
        .filter(|it| volume.states[*it].configured);
    let committed = configured
        .next()
        .filter(|_| configured.next().is_none())
        .cloned();
    match interrupted_source(volume) {
        Some(source) if volume.states[&source].configured => Ok(source),
        _ => volume
            .primary()
            .or_else(|failure| only_candidate.or(committed).ok_or(failure)),
    }
}

/// Refuses running units that join the group with this change, because stopping the group would not stop them.
fn ensure_new_units_are_stopped(migration: &Migration, active: &Config) -> Result {
    let Migration { volume, source, .. } = migration;
    let group = &volume.group.name;
    let is_new = |unit: &&String| {
        active
            .group(group)
            .is_none_or(|group| !group.units.contains(unit))
    };
    if let Some(unit) = volume
        .group
        .units
        .iter()
        .filter(is_new)
        .find(|unit| migration.running.contains(unit))
    {
        fail!(
            No,
            "{unit} runs on {source}, but is not part of group {group} yet",
            help = "Stop it first."
        );
    }
    Ok(())
}

/// Lists the steps of a checked migration. `before` is the active configuration of its source.
fn plan_steps(migration: &Migration, before: &str) -> Plan {
    let Migration { volume, source, .. } = migration;
    let group = &volume.group.name;
    let name = volume.volume.name.as_str();

    let mut plan = Plan::default();
    if !migration.is_committed {
        plan.open_ports(&volume.text);
    }
    migration.prepare(&mut plan);
    if !migration.is_committed {
        plan.summary += &format!("Group {group} will restart once on {source}.\n");
        // The standbys do not have the new volume's data yet (D0).
        volume.stop_group(&mut plan, source, volume.group.volumes.len() > 1);
        migration.last_pass(&mut plan);
        volume.ensure_current(&mut plan, source);
    }

    let finish = vec![
        volume.request(source, VolumeAction::SetAside),
        start_primary(group),
    ];
    plan.commit(source, before, &volume.text, finish);
    plan.check_service(
        if migration.is_committed {
            &volume.nodes
        } else {
            std::slice::from_ref(source)
        },
        Some(group),
    );
    plan.distribute(&volume.text, &volume.text);
    for node in volume.others(source) {
        let start = HostAction::StartGroup {
            group: group.clone(),
            promote: false,
        };
        plan.run_with_undo(node, volume.request(node, VolumeAction::SetAside), start);
        plan.resume(node);
    }

    migration.initial_sync(&mut plan);
    plan.result = format!(
        "volume {name} is replicated on {}\n",
        volume.nodes.join(", ")
    );
    plan
}

fn reverse(
    cluster: &dyn Cluster,
    before: &str,
    text: &str,
    name: &str,
    source: &str,
) -> Result<Plan> {
    let mut volume = ClusterVolume::read(cluster, text, name)?;
    let before = &volume.confirm_removal(cluster, before)?;
    let mut plan = Plan::default();
    volume.stop_group(&mut plan, source, false);
    reclaim(cluster, &mut volume, &mut plan, source)?;
    plan.commit(
        source,
        text,
        before,
        vec![start_primary(&volume.group.name)],
    );
    volume.finish_reversal(&mut plan, source, before);
    Ok(plan)
}
