//! `hotspare volume`: manage replicated volumes.

mod grow;
mod remove;
mod replace_disk;
mod restore;

use hotspare_config::{Config, PATH};
use hotspare_daemon::identity;
use hotspare_local_node::active;
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote::{Hosts, Ssh};
use hotspare_rollout::procedure::{Cluster, Plan, SshCluster};
use hotspare_rollout::volume::{ClusterVolume, Configurations};
use hotspare_rollout::{volume_add, volume_config};
use hotspare_ui::args::{Confirmation, VolumeCommand};
use hotspare_volume_steps::{backup, backup_series};
use std::path::Path;

pub fn run(mut command: VolumeCommand) -> Result<Exit> {
    // No warning about a refused edit, because `volume add` may complete it.
    let config = hotspare_daemon::active_config::candidate(
        Path::new(PATH),
        hotspare_daemon::active_config::parse,
    )?
    .config;
    if let VolumeCommand::Backup {
        volume,
        to,
        confirmation,
    } = &command
    {
        return back_up(&config, volume, to.as_deref(), *confirmation);
    }

    let me = identity::this_node(&config, None).map_or_default(|me| me.name.as_str());
    let confirmation = command.confirmation();
    if let VolumeCommand::Restore { from, .. } = &mut command {
        *from = from.canonicalize().cannot(Exit::Usage, "read", &from)?;
    }

    if let VolumeCommand::Grow {
        volume,
        size: Some(size),
        ..
    } = &command
        && config
            .volume(volume)
            .is_some_and(|(_, it)| it.size.is_some())
    {
        return grow::push_size(&active::text(), volume, *size, confirmation);
    }

    let cluster = SshCluster::default();
    use_stable_names(&cluster, &config, &mut command);
    let plan = plan(&cluster, &active::text(), me, &command)?;
    if plan.is_repeat && !plan.subject.as_ref().is_some_and(|it| Ssh.has_note(it)) {
        confirmation.proceeds(false, "change the volume");
    } else {
        plan.execute(&cluster, confirmation)?;
    }
    Ok(Exit::Done)
}

/// Makes the command store persistent names for the disks that it adds to the configuration.
fn use_stable_names(cluster: &dyn Cluster, config: &Config, command: &mut VolumeCommand) {
    match command {
        VolumeCommand::Add { data, .. } => {
            let nodes = Vec::from_iter(config.nodes.iter().map(|it| it.name.clone()));
            volume_config::find_stable_names(cluster, &nodes, data);
        }
        VolumeCommand::ReplaceDisk {
            volume,
            node,
            disk: Some(disk),
            ..
        } => {
            let current = config
                .volume(volume)
                .and_then(|(_, it)| it.backings.get(node));
            if current.is_some_and(|it| it.path != *disk)
                && let Some(stable) = volume_config::stable_names(cluster, node).remove(disk)
            {
                *disk = stable;
            }
        }
        _ => {}
    }
}

fn back_up(
    config: &Config,
    name: &str,
    to: Option<&str>,
    confirmation: Confirmation,
) -> Result<Exit> {
    let (_, volume) = config
        .volume(name)
        .context(Exit::Usage, format!("there is no volume \"{name}\""))?;
    let settings = config.backups.get(name);
    ensure!(
        to.is_some() || settings.is_some(),
        Usage,
        "volume {name} has no directory for backups",
        help = "Name the image with --to."
    );
    let proceeds = confirmation.proceeds(true, &format!("back up volume {name}"));
    match (to, settings) {
        (Some(to), _) if proceeds => backup::run(name, to),
        (_, Some(settings)) if proceeds => backup_series::run(volume, settings),
        _ => Ok(Exit::Done),
    }
}

/// Plans a command that was given on node `me`, whose active configuration is `text`.
pub fn plan(cluster: &dyn Cluster, text: &str, me: &str, command: &VolumeCommand) -> Result<Plan> {
    let configs = &Configurations::read(cluster, text, command.confirmation().dry_run)?;

    match command {
        VolumeCommand::Add {
            volume,
            group,
            data,
            ..
        } => {
            // An edit of the file, such as the unit that will use the volume, is applied along with it.
            let local = configs
                .nodes
                .iter()
                .find(|(name, state)| name == me && state.runs(&configs.newest));
            let edit = local
                .and_then(|(_, state)| state.edit.as_ref())
                .filter(|edit| parse(edit).is_ok());
            volume_add::plan(
                cluster,
                configs,
                edit.unwrap_or(&configs.newest),
                group,
                volume,
                data,
            )
        }
        VolumeCommand::Grow { volume, size, .. } => grow::plan(
            cluster,
            ClusterVolume::read(cluster, &configs.newest, volume)?,
            *size,
        ),
        VolumeCommand::Restore {
            volume,
            from,
            keep_in,
            discard,
            ..
        } => {
            let image = from.display().to_string();
            let keep_in = (!discard).then(|| keep_in.clone());
            restore::Restore {
                volume: volume.clone(),
                node: me.into(),
                image,
                keep_in,
            }
            .plan(cluster, configs)
        }
        VolumeCommand::Remove {
            volume, discard, ..
        } => remove::plan(cluster, configs, volume, *discard),
        VolumeCommand::ReplaceDisk {
            volume,
            node,
            disk,
            overwrite,
            ..
        } => replace_disk::plan(cluster, configs, volume, node, disk.as_deref(), *overwrite),
        VolumeCommand::List | VolumeCommand::Backup { .. } | VolumeCommand::Repair { .. } => {
            unreachable!("it runs on this node alone")
        }
    }
}
