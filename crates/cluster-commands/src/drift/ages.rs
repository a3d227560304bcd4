//! Tells which candidate has the newest version of a file.

use hotspare_config::Group;
use hotspare_remote::Node;
use hotspare_remote_protocol::footprint::FootprintAction;
use std::collections::BTreeMap;

/// For each node, when its files were modified.
pub struct Ages(BTreeMap<String, BTreeMap<String, i64>>);

impl Ages {
    pub fn read(group: &Group, paths: Vec<String>) -> Ages {
        let times = |node: &String| {
            let request = FootprintAction::Modified {
                paths: paths.clone(),
            };
            Some((
                node.clone(),
                Node::ssh(node).footprint(&group.name, request, None).ok()?,
            ))
        };
        let nodes = group.candidates.iter().filter(|_| !paths.is_empty());
        Ages(nodes.filter_map(times).collect())
    }

    /// Returns the words that follow the description of `path` on `node`.
    pub fn mark(&self, node: &str, path: &str) -> String {
        let others = self.0.iter().filter(|(name, _)| *name != node);
        let latest = others.filter_map(|(_, times)| times.get(path)).max();
        match self.0.get(node).and_then(|it| it.get(path)).zip(latest) {
            Some((own, other)) if own > other => {
                format!(
                    ", newer by {}",
                    hotspare_ui::format::span(own.abs_diff(*other).saturating_mul(1000))
                )
            }
            _ => String::new(),
        }
    }
}
