//! Keeps the cluster that `setup` creates or continues apart from the other clusters of its machines.

use super::{FactsByNode, SetupOptions, has_same_nodes};
use hotspare_config::Node;
use hotspare_daemon::clusters::unused_name;
use hotspare_daemon::identity;
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote::{Facts, Ssh, login, witness_facts};
use hotspare_rollout::refuse;

/// Chooses a name that no other cluster on these machines has, and directs the requests for the witnesses to it.
pub fn choose(options: &mut SetupOptions, all: &mut FactsByNode) -> Result {
    let mut existing = None;
    let mut taken = Vec::new();
    for (name, facts) in all.iter() {
        for text in &facts.clusters {
            let Ok(config) = parse(text) else { continue };
            let mut candidates = config
                .nodes
                .iter()
                .filter(|node| config.groups_of(&node.name).next().is_some());
            if has_same_nodes(text, &options.args.nodes)
                && candidates.any(|node| is_machine_of(node, &all[&node.name]))
            {
                existing = Some(config.cluster);
            } else if !options.is_candidate(name, facts) || facts.text.as_ref() != Some(text) {
                taken.push(config.cluster);
            }
        }
    }

    let is_taken = |name: &str| taken.iter().any(|other| other == name);
    let cluster = existing
        .or(options.args.name.clone())
        .unwrap_or_else(|| unused_name(options.cluster(), is_taken));
    if is_taken(&cluster) {
        refuse!(
            "one of these machines belongs to another cluster with the name {cluster}; choose a different --name"
        );
    }

    for (name, facts) in all {
        let is_witness = !options.is_candidate(name, facts);
        login::choose_cluster(name, is_witness.then(|| cluster.clone()));
        if is_witness {
            *facts = witness_facts(&Ssh, name, facts.clone(), &options.facts_request())?;
        }
    }
    options.args.name = Some(cluster);
    Ok(())
}

/// Tells a node, even a reinstalled one, from a machine with the same host name at another site.
fn is_machine_of(node: &Node, facts: &Facts) -> bool {
    let key = identity::format_public_key(&node.key);
    facts.key.as_ref() == Some(&key)
        || facts.text.as_ref().is_some_and(|text| text.contains(&key))
        || node
            .link_addresses()
            .any(|link| facts.networks().iter().any(|(_, net)| net.ip() == link))
}
