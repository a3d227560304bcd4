//! Finds disks and fence devices that are unsafe although the configuration is valid.

use hotspare_config::Config;
use hotspare_daemon::{block, identity};

/// Returns the problems. The disks are checked only if this host is one of the nodes.
pub fn problems(config: &Config) -> Vec<String> {
    let me = identity::this_node(config, None).ok();
    let disks = me.and_then(|me| block::check_distinct_storage(config, &me.name).err());
    disks.into_iter().chain(isolating_agents(config)).collect()
}

/// Reports fence agents that only isolate a node. The daemons accept them but never treat them as proof.
fn isolating_agents(config: &Config) -> impl Iterator<Item = String> {
    config
        .nodes
        .iter()
        .filter(|node| node.fences.iter().any(|fence| fence.is_fabric_fencing()))
        .map(|node| {
            format!(
                "the fence agent of {} only blocks a port or a storage path, which \
                 does not prove that the node is off\nUse the agent of its power \
                 supply or management controller. To reserve a disk, use `shared` in \
                 the group.",
                node.name
            )
        })
}
