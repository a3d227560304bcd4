//! `hotspare volume grow`: enlarge the backings, the volume and its file system while the service runs.

use hotspare_backing::backing::data_bytes;
use hotspare_local_node::edit::{edited, parse, set_string};
use hotspare_os::prelude::*;
use hotspare_remote::Ssh;
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::distribute::{Rollout, RolloutOptions};
use hotspare_rollout::lines::{Line, group_blocks};
use hotspare_rollout::procedure::{Cluster, Plan};
use hotspare_rollout::volume::ClusterVolume;
use hotspare_ui::args::Confirmation;
use hotspare_ui::format::bytes;

/// Pushes the configuration `text` with another `size` for the volume `name`, which the nodes then grow themselves.
pub fn push_size(text: &str, name: &str, size: u64, confirmation: Confirmation) -> Result<Exit> {
    let text = &edited(text, |document| {
        let volumes = group_blocks(document).flatten();
        let volumes = volumes.filter(|line| line.is("volume") && line.argument() == Some(name));
        let lines = volumes.flat_map(|volume| volume.iter_children_mut());
        for entry in lines
            .filter(|it| it.is("create"))
            .filter_map(|it| it.entry_mut("size"))
        {
            set_string(entry, &format!("{}MiB", size >> 20));
        }
    })?;
    let rollout = Rollout::begin(&Ssh, &parse(text)?)?;
    rollout.ensure_current(text)?;
    let options = RolloutOptions {
        dry_run: confirmation.dry_run,
        yes: confirmation.yes,
        ..Default::default()
    };
    rollout.apply_reversibly(text, options)
}

/// The service runs after each step, and a larger backing does no harm, so this plan has no commit.
pub fn plan(cluster: &dyn Cluster, mut volume: ClusterVolume, size: Option<u64>) -> Result<Plan> {
    volume.ensure_not_repairing()?;
    let name = volume.volume.name.clone();
    let primary = &volume.primary()?;
    let before = volume.states[primary]
        .replica
        .as_ref()
        .map_or(0, |replica| replica.bytes);
    if size.is_some_and(|size| size < before) {
        fail!(No, "volume {name} has {} and cannot shrink", bytes(before));
    }
    for node in &volume.nodes.clone() {
        volume.survey(cluster, node)?;
        volume.query::<()>(
            cluster,
            node,
            VolumeAction::Extend {
                size,
                dry_run: true,
            },
        )?;
    }

    let smallest = volume
        .states
        .values()
        .filter_map(|state| state.capacity)
        .min();
    let mut plan = Plan::default();
    plan.subject = Some(format!("{name}.size"));
    plan.is_repeat = smallest.is_some_and(|it| size <= smallest && data_bytes(it) <= before);
    plan.summary = format!(
        "Volume {name} ({}) will grow to fill {}. The service keeps running. A volume cannot shrink again.\n",
        bytes(before),
        bytes(size.max(smallest).unwrap_or_default())
    );

    for node in volume.others(primary).chain([primary]) {
        volume.run(
            &mut plan,
            node,
            VolumeAction::Extend {
                size,
                dry_run: false,
            },
        );
        volume.wait_for_standbys(&mut plan, primary);
    }
    volume.run(&mut plan, primary, VolumeAction::Resize);
    if volume.volume.direct_mount().is_none() {
        plan.result =
            "The volume is not a plain file system. Grow the layers on it with their own tools.\n"
                .into();
    }
    Ok(plan)
}
