//! `hotspare setup --data`: chooses the node whose directory moves to the volume.

use super::{FactsByNode, SetupOptions, VOLUME};
use hotspare_config::PATH;
use hotspare_local_node::edit::parse;
use hotspare_os::paths::VOLUMES;
use hotspare_os::prelude::*;
use hotspare_rollout::migration::{Migration, interrupted_source};
use hotspare_rollout::procedure::Cluster;
use hotspare_rollout::refuse;
use hotspare_rollout::volume::ClusterVolume;
use hotspare_rollout::volume_config;
use hotspare_ui::args::DataOptions;

/// Reconciles the options with a configuration that an interrupted `--data` run may have left on the other nodes.
pub fn resume(
    cluster: &dyn Cluster,
    options: &SetupOptions,
    all: &FactsByNode,
    text: String,
) -> Result<String> {
    if all.values().any(|facts| !facts.knows_no_primary) || parse(&text)?.volume(VOLUME).is_none() {
        return Ok(text);
    }
    let volume = ClusterVolume::read(cluster, &text, VOLUME)?;
    match interrupted_source(&volume) {
        Some(source) if options.args.data.data.is_empty() => {
            refuse!("an interrupted run was copying the data of {source}; repeat it with --data")
        }
        // Nothing is committed, so the new options replace the old ones.
        Some(source)
            if !volume.states[&source].configured && options.with_volume(text.clone()).is_err() =>
        {
            volume_config::remove(&text, &volume.group.name, VOLUME, None)
        }
        _ => Ok(text),
    }
}

/// Plans the migration of `--data` from the `preferred` candidate, or from the source of an interrupted run.
pub fn plan_migration(
    cluster: &dyn Cluster,
    options: &DataOptions,
    draft: &str,
    preferred: &str,
    all: &FactsByNode,
) -> Result<Migration> {
    let volume = ClusterVolume::read(cluster, draft, VOLUME)?;
    let states = &volume.states;
    let is_new = all.values().all(|facts| facts.knows_no_primary);
    let configured = || {
        states
            .iter()
            .find(|(_, state)| state.configured && !is_new)
            .map(|(node, _)| node.clone())
    };
    let source = interrupted_source(&volume)
        .or_else(|| volume.primary().ok())
        .or_else(configured);
    let source = source.unwrap_or_else(|| preferred.into());
    if !states.contains_key(&source) {
        refuse!("{source} has the data, but is not a candidate in the existing {PATH}");
    }

    // An interrupted run may have started the other nodes.
    let is_interrupted = is_new && !all[&source].runs;
    if !states[&source].configured && !is_interrupted && all.values().any(|facts| facts.runs) {
        let data = volume_config::data_arguments(&volume.volume);
        let command = format!(
            "hotspare volume add {VOLUME} --group {}{data}",
            volume.group.name
        );
        refuse!("the cluster already exists; run: {command}");
    }

    if source != preferred && !states[&source].configured {
        refuse!(
            "an interrupted run was copying the data of {source}. To resume it, start the service there and list that node first.\n  \
             To start over, add --overwrite after running on {source}: rm {VOLUMES}/{VOLUME}.migration\n  \
             Also stop hotspare on the other nodes, and remove {PATH} and its `last-good` copies there."
        );
    }
    if !states[&source].configured {
        ensure_source_runs_all(&source, all)?;
    }
    Migration::check(cluster, volume, &source, options)
}

/// Refuses to take the data from a node on which a part of the service is stopped while it runs elsewhere.
pub fn ensure_source_runs_all(source: &str, all: &FactsByNode) -> Result {
    for (name, facts) in all {
        if let Some(unit) = facts
            .active
            .iter()
            .find(|unit| !all[source].active.contains(unit))
        {
            refuse!(
                "the data would come from {source}, but {unit} runs only elsewhere, on {name}; list the node with the \
                 data first, and stop the unit on the others"
            );
        }
    }
    Ok(())
}
