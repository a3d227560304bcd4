//! `hotspare dissolve`: take all nodes out of the cluster.

use super::checks;
use hotspare_config::{Config, Group, PATH, Volume};
use hotspare_daemon::{say, say_error};
use hotspare_local_node::edit::require_root;
use hotspare_os::paths::CONFIG_BACKUP;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeRequest, call};
use hotspare_remote_protocol::session::HostAction;
use hotspare_rollout::{ensure_no_problems, volume_config};
use hotspare_ui::args::Confirmation;
use hotspare_ui::prompt::confirm;
use std::path::Path;

/// Explains how to take a group's data off cluster storage, if it uses any.
fn explain_storage_removal(group: &Group) -> Option<String> {
    let advice = |volume: &Volume| {
        let name = &volume.name;
        if volume_config::is_plain(volume) {
            format!("To move the data to a local directory, run: hotspare volume remove {name}")
        } else {
            format!(
                "Stop all writes, copy the data to local storage, then run: hotspare volume remove {name} --discard"
            )
        }
    };
    if !group.volumes.is_empty() {
        return Some(Vec::from_iter(group.volumes.iter().map(advice)).join("\n"));
    }
    (!group.shared.is_empty())
        .then(|| "Move the data to local storage and remove the `shared` lines first.".into())
}

/// Lists the nodes, each with the groups for which it is primary.
fn leaving_order(config: &Config) -> Result<Vec<(Vec<String>, &str)>> {
    let mut order = Vec::new();
    let mut problems = Vec::new();
    for node in config.active_nodes() {
        match Node::ssh(&node.name).primary_groups() {
            Ok(groups) => order.push((groups, node.name.as_str())),
            Err(error) => problems.push(format!("{}: {}", node.name, error.reason)),
        }
    }
    ensure_no_problems(&problems)?;

    // Remove the standbys first, so that no failover happens in between.
    order.sort_by_key(|(primary_groups, _)| primary_groups.len());
    Ok(order)
}

/// Lists the nodes and groups to stop before any node leaves. A standby that leaves later would take over a group that
/// already runs without a gate. In a fence pair, any remaining role would fence the node that has left.
fn roles_to_stop<'a>(
    config: &'a Config,
    order: &[(Vec<String>, &'a str)],
) -> Vec<(&'a str, &'a String)> {
    let mut roles = Vec::new();
    for (index, (own, name)) in order.iter().enumerate() {
        for group in config
            .groups_of(name)
            .filter(|group| !group.is_lock())
            .map(|group| &group.name)
        {
            if config.fence_votes() || order[..index].iter().any(|(kept, _)| kept.contains(group)) {
                roles.push((own.contains(group), *name, group));
            }
        }
    }
    roles.sort_by_key(|(is_primary, ..)| *is_primary);
    roles
        .into_iter()
        .map(|(_, name, group)| (name, group))
        .collect()
}

/// Stops all of `roles`, or starts them again.
fn stop_roles(roles: &[(&str, &String)]) -> Result {
    for (done, &(name, group)) in roles.iter().enumerate() {
        if let Err(failure) = call(
            name,
            &HostAction::StopGroup {
                group: group.clone(),
            }
            .into(),
        ) {
            for &(name, group) in &roles[..=done] {
                let _ = call(
                    name,
                    &HostAction::StartGroup {
                        group: group.clone(),
                        promote: false,
                    }
                    .into(),
                );
            }
            return Err(Failure::from(failure).prefix(format!("cannot stop {group}")));
        }
    }
    Ok(())
}

/// Returns whether all nodes of the cluster that this one has left have left it too.
fn is_dissolved() -> bool {
    let former = hotspare_local_node::node::load(Path::new(CONFIG_BACKUP)).ok();
    former
        .filter(|_| !Path::new(PATH).exists())
        .is_some_and(|config| {
            hotspare_remote::login::register(&config);
            let has_left = |name| {
                Node::ssh(name)
                    .config_state()
                    .is_ok_and(|it| it.active.is_empty())
            };
            config.active_nodes().all(|node| has_left(&node.name))
        })
}

/// Dissolves the cluster. Each group's services keep running on its primary.
pub fn dissolve(keeps_addresses: bool, confirmation: Confirmation) -> Result<Exit> {
    require_root()?;
    if is_dissolved() {
        confirmation.proceeds(false, "dissolve the cluster");
        return Ok(Exit::Done);
    }
    let config = hotspare_local_node::node::load(Path::new(PATH))?;
    if let Some((group, help)) = config
        .groups
        .iter()
        .find_map(|group| Some((group, explain_storage_removal(group)?)))
    {
        fail!(
            Usage,
            "cannot dissolve the cluster: group {} keeps its data on cluster storage",
            group.name,
            help = "{help}"
        );
    }
    if let Some(group) = config.groups.iter().find(|group| group.replica.is_some()) {
        fail!(
            Usage,
            "cannot dissolve the cluster: group {} has a replica",
            group.name,
            help = "Its database would stay read-only. First follow \"Stop using replication\" in replicas.md."
        );
    }

    let mut addresses = config.groups.iter().flat_map(|group| &group.addresses);
    ensure!(
        !keeps_addresses || addresses.all(|it| it.routes.is_empty()),
        Usage,
        "cannot keep an address that has routes",
        help = "Omit --keep-address, and add both to the host's network configuration afterwards."
    );

    let mut order = leaving_order(&config)?;
    if !confirmation.proceeds(true, &format!("dissolve cluster {}", config.cluster)) {
        return Ok(Exit::Done);
    } else if !confirmation.yes {
        let names: Vec<&str> = order.iter().map(|(_, name)| *name).collect();
        let what = "Its services restart on their current nodes and no longer fail over.";
        confirm(&format!(
            "Dissolve cluster {} on {}? {what}",
            config.cluster,
            names.join(", ")
        ))?;
        order = leaving_order(&config)?; // A group may have failed over meanwhile.
    }

    checks::ensure_pair_holds_no_lock(&config)?;
    stop_roles(&roles_to_stop(&config, &order))?;
    for (keep, name) in order.clone() {
        let what = if keep.is_empty() {
            "left the cluster"
        } else {
            "left the cluster and keeps running its services"
        };
        call(
            name,
            &NodeRequest::Leave {
                keep,
                keeps_addresses,
            },
        )?;
        say_error!("hotspare: {name}: {what}");
    }

    for group in &config.groups {
        let keeper = order
            .iter()
            .find(|(keep, _)| keeps_addresses && keep.contains(&group.name));
        for net in group.addresses.iter().map(|address| address.net) {
            match keeper {
                Some((_, node)) => say!(
                    "{net} stays on {node} through service-address-{}.service; disable that before a cluster uses it again",
                    group.name
                ),
                None => say!(
                    "{net} is no longer assigned; configure it on the host that clients should reach"
                ),
            }
        }
    }
    say!("{}", explain_restore(&config));
    Ok(Exit::Done)
}

/// Explains how to restore a dissolved cluster. Nodes without registers cannot join a quorum disk that has kept its own.
fn explain_restore(config: &Config) -> String {
    let first = match config
        .quorum_disks
        .iter()
        .find(|disk| config.runs_voter(&disk.name))
    {
        Some(disk) => format!(
            "format an empty quorum disk (see hotspare-arbiter(8)), and replace {} with it in {CONFIG_BACKUP} on every \
             node. Then ",
            disk.name
        ),
        None => String::new(),
    };
    format!(
        "To undo this, {first}run on every node:\n  install -m 644 {CONFIG_BACKUP} {PATH} && systemctl daemon-reload && \
         systemctl enable --now hotspare.target\nOn a witness that has the backup in clusters.d, restore it there, and \
         restart the arbiter."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_group(text: &str) -> Group {
        Config::parse("cluster.kdl", text).unwrap().groups[0].clone()
    }

    #[test]
    fn dissolve_names_the_way_off_each_kind_of_storage() {
        let help = |text: &str| explain_storage_removal(&first_group(text));
        assert!(
            help(include_str!("../../../../kdl-examples/volume.kdl"))
                .unwrap()
                .ends_with("volume remove data")
        );
        assert!(
            help(include_str!("../../../../kdl-examples/shared-disk.kdl"))
                .unwrap()
                .contains("`shared` lines")
        );
        assert_eq!(
            help(include_str!("../../../../kdl-examples/three-node.kdl")),
            None
        );
    }

    #[test]
    fn dissolve_advises_a_manual_copy_only_where_volume_remove_makes_none() {
        let mut group = first_group(include_str!("../../../../kdl-examples/volume.kdl"));
        group.volumes.extend_from_within(..);
        group.volumes[1].name = "log".into();
        let help = explain_storage_removal(&group).unwrap();
        assert!(
            help.contains("volume remove data\n") && help.ends_with("volume remove log"),
            "{help}"
        );

        group.volumes[1].mount = None;
        let help = explain_storage_removal(&group).unwrap();
        assert!(
            help.contains("volume remove data\nStop all writes")
                && help.ends_with("volume remove log --discard"),
            "{help}"
        );
    }

    #[test]
    fn a_fence_pair_stops_its_standby_and_then_its_primary_before_it_dissolves() {
        let stopped = |text| {
            let mut config = Config::parse("cluster.kdl", text).unwrap();
            config.groups.truncate(1);
            let order = [
                (Vec::new(), "beta"),
                (vec![config.groups[0].name.clone()], "alpha"),
            ];
            roles_to_stop(&config, &order)
                .iter()
                .map(|(name, _)| *name)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(
            stopped(include_str!("../../../../kdl-examples/two-nodes.kdl")),
            "beta alpha"
        );
        assert_eq!(
            stopped(include_str!("../../../../kdl-examples/three-node.kdl")),
            ""
        );
    }

    #[test]
    fn a_dissolved_cluster_is_restored_with_an_empty_quorum_disk() {
        let explain = |text: &str| explain_restore(&Config::parse("cluster.kdl", text).unwrap());
        assert!(
            explain(include_str!("../../../../kdl-examples/quorum-disk.kdl"))
                .contains("replace disk-3f9a1c2e")
        );
        assert!(
            explain(include_str!("../../../../kdl-examples/three-node.kdl"))
                .starts_with("To undo this, run on")
        );
    }
}
