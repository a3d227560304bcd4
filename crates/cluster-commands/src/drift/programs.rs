//! Compares the versions of a service's programs on the candidates.

use super::ages::Ages;
use hotspare_config::Group;
use hotspare_os::prelude::*;
use hotspare_remote::Node;
use hotspare_remote_protocol::footprint::{FootprintAction, Tree};
use std::collections::BTreeMap;

/// Describes each difference once. A node also learns programs from its running processes, so each has its own list.
pub fn differences(group: &Group, trees: &BTreeMap<&str, Tree>) -> Result<Vec<String>> {
    let mut found = BTreeMap::new();
    for (other, tree) in trees {
        for node in trees.keys().filter(|it| *it != other) {
            let compare = |versions| {
                let tree = Tree {
                    versions,
                    ..Tree::default()
                };
                Node::ssh(node).footprint::<Vec<String>>(
                    &group.name,
                    FootprintAction::Obstacles { tree },
                    None,
                )
            };
            if compare(tree.versions.clone())?.is_empty() {
                continue;
            }
            for (name, version) in tree.versions.clone() {
                let Some(text) = compare([(name.clone(), version)].into())?.pop() else {
                    continue;
                };
                let ages = Ages::read(
                    group,
                    Vec::from_iter(name.starts_with('/').then(|| name.clone())),
                );
                let marks = [node, other].map(|it| (it, ages.mark(it, &name)));
                let newer = marks.iter().find(|(_, mark)| !mark.is_empty());
                let newer = newer.map(|(node, mark)| {
                    format!("; that of {node} is{}", mark.trim_start_matches(','))
                });
                let text = format!(
                    "{node} differs from {other}: {text}{}",
                    newer.unwrap_or_default()
                );
                found.entry(name).or_insert(text);
            }
        }
    }
    Ok(found.into_values().collect())
}
