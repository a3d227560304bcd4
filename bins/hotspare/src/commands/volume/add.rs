//! `hotspare volume add`: move a directory of a running group to a new volume.

use crate::args::{Confirmation, DataOptions};
use crate::change::distribute::distribute;
use crate::change::edit::parse;
use crate::change::migration::{Migration, interrupted_source};
use crate::change::volume::{ClusterVolume, ensure_not_paused};
use crate::change::volume_config;
use crate::remote::volume::VolumeAction;
use hotspare_daemon::Failure;

pub fn run(
    text: &str,
    group: &str,
    name: &str,
    options: &DataOptions,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let mut cluster = ClusterVolume::new(volume_config::add(text, group, name, options)?, name)?;
    let states = cluster.states()?;
    ensure_not_paused(&states)?;
    let source = match interrupted_source(&states) {
        Some(source) if states[&source].configured => source,
        interrupted => cluster.primary(&states).or_else(|failure| interrupted.ok_or(failure))?,
    };
    // The voters still record the data of a volume that the group had earlier.
    if parse(text)?.group(&cluster.group.name).is_some_and(|group| group.volumes.is_empty())
        && !states[&source].configured
        && let Some(generation) = cluster.generation()
    {
        let text =
            volume_config::abandon(&cluster.text, group, &generation, &source, "the previous volume was removed")?;
        cluster = ClusterVolume::new(text, name)?;
    }
    let migration = Migration::plan(cluster, source, options)?;
    let (cluster, source) = (&migration.cluster, &migration.source);
    distribute(&cluster.text, true, true)?;
    if !confirmation.approve(&migration.plan)? {
        return Ok(());
    }
    let last_pass = migration.prepare()?;
    cluster.with_downtime(source, || {
        if let Some(last_pass) = last_pass {
            cluster.stop_standbys(source)?;
            shrink_in_sync_set(cluster, source)?;
            cluster.run(source, VolumeAction::StopGroup)?;
            migration.finish_copy(last_pass)?;
        }
        distribute(&cluster.text, false, true)?;
        migration.set_originals_aside()
    })?;
    cluster.finish_initial_sync(&cluster.primary(&cluster.states()?)?)?;
    say!("volume {name} is replicated on {}", cluster.nodes.join(", "));
    Ok(())
}

/// Takes the standbys out of the in-sync set, because they do not have the new volume's data yet (D0).
fn shrink_in_sync_set(cluster: &ClusterVolume, source: &str) -> Result<(), Failure> {
    let names = cluster.group.volumes.iter().map(|volume| volume.name.clone());
    let volumes: Vec<String> = names.filter(|name| *name != cluster.volume.name).collect();
    if volumes.is_empty() {
        return Ok(());
    }
    for node in cluster.others(source) {
        cluster.run(node, VolumeAction::StopReplicas { volumes: volumes.clone() })?;
    }
    cluster.wait(source, "the standbys to leave the in-sync set", |state| state.in_sync() == [source])
}
