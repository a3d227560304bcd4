//! Plans the move of directories to a new volume, in a running cluster. Their units, and their group, may be new too.

use crate::migration::{Migration, interrupted_source, reclaim};
use crate::procedure::{Cluster, Plan, start_primary};
use crate::volume::{ClusterVolume, Configurations};
use crate::volume_config;
use hotspare_config::{Config, Group, PATH};
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::volume::VolumeAction;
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
    let migration = check(cluster, configs, base, group, name, options)?;
    cluster.preview(&migration.volume.text)?;
    steps(&migration, configs)
}

/// Runs the checks of the data and the disks.
pub fn check(
    cluster: &dyn Cluster,
    configs: &Configurations,
    base: &str,
    group: &str,
    name: &str,
    options: &DataOptions,
) -> Result<Migration> {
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
    Migration::check(cluster, volume, source, options)
}

/// Plans a checked migration, and its reversal.
pub fn steps(migration: &Migration, configs: &Configurations) -> Result<Plan> {
    let Migration { volume, source, .. } = migration;
    let (group, name) = (&volume.group.name, volume.volume.name.as_str());
    let mut plan = plan_steps(migration, configs)?;

    // After an interruption, the standbys still have the configuration to which a failed start returns.
    let is_new =
        |node: &str| Ok::<_, Failure>(service_group(&parse(configs.of(node))?, group).is_none());
    let before = match (migration.is_committed, volume.primary()) {
        (false, primary) if primary.is_ok() || is_new(source)? => Some(source),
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
        // Units that have run on their own are blocked once they have had a gate, so they stay in the group.
        let mut before = configs.of(node).to_owned();
        if is_new(node)? || !joining_units(migration, &parse(&before)?).is_empty() {
            let is_alone =
                service_group(&parse(&before)?, group).is_none_or(|it| it.candidates.len() == 1);
            before = volume_config::remove(&volume.text, group, name, is_alone.then_some(source))?;
        }
        let [text, name, source] = [&volume.text, name, source].map(str::to_owned);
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
    let Some(candidates) =
        service_group(&parse(newest)?, &volume.group.name).map(|it| it.candidates.clone())
    else {
        return Ok(interrupted_source(volume).unwrap_or_else(|| volume.nodes[0].clone()));
    };
    if let Some(node) = candidates
        .iter()
        .find(|node| !volume.group.candidates.contains(node))
    {
        fail!(
            No,
            "an unapplied edit of {PATH} removes the candidate {node}",
            help = "Push or undo it first."
        );
    }

    let only_candidate = Some(candidates)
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

/// Returns the group `name`, unless it is missing or only announced.
fn service_group<'a>(config: &'a Config, name: &str) -> Option<&'a Group> {
    config.group(name).filter(|group| !group.is_lock())
}

/// Returns the running units that join the group with this change. Stopping the group would not stop them.
fn joining_units(migration: &Migration, active: &Config) -> Vec<String> {
    let group = &migration.volume.group;
    let Some(old) = service_group(active, &group.name) else {
        return migration.running.clone();
    };
    let mut units = migration.running.clone();
    units.retain(|unit| group.units.contains(unit) && !old.units.contains(unit));
    units
}

/// Lists the steps of a checked migration.
fn plan_steps(migration: &Migration, configs: &Configurations) -> Result<Plan> {
    let Migration { volume, source, .. } = migration;
    let group = &volume.group.name;
    let name = volume.volume.name.as_str();
    let mut before = configs.of(source).to_owned();
    let active = parse(&before)?;
    let is_new = service_group(&active, group).is_none();

    let mut plan = Plan::default();
    if !migration.is_committed {
        plan.open_ports(&volume.text);
    }
    migration.prepare(&mut plan);
    if !migration.is_committed {
        if is_new {
            // The voters must know the group before the source alone has its units and its volume.
            before = volume_config::as_lock(&volume.text, group)?;
            plan.distribute(&configs.newest, &before);
        } else {
            plan.summary += &format!("Group {group} will restart once on {source}.\n");
            // The standbys do not have the new volume's data yet (D0).
            volume.stop_group(&mut plan, source, volume.group.volumes.len() > 1);
        }
        let units = joining_units(migration, &active);
        if !units.is_empty() {
            for node in volume.others(source) {
                volume.run(&mut plan, node, VolumeAction::StopUnits);
            }
            let restart = VolumeAction::StartUnits { units };
            volume.run_with_undo(&mut plan, source, VolumeAction::StopUnits, restart);
        }
        migration.last_pass(&mut plan);
        if !is_new {
            volume.ensure_current(&mut plan, source);
        }
    }

    let finish = vec![
        volume.request(source, VolumeAction::SetAside),
        start_primary(group),
    ];
    plan.commit(source, &before, &volume.text, finish);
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
    Ok(plan)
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
