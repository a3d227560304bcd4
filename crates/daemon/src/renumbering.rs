//! Lets the nodes change their links in any order.
//!
//! Until a change is committed, the lease client also uses the links of the previous generation, because a peer may not
//! have its new address yet, or that address may be misspelt.

use crate::machine::local_addresses;
use hotspare_config::{Config, Link, Node};

/// Returns the links that `node` had in `previous` and has no longer. A new key means another machine.
fn former_links<'a>(previous: &'a Config, node: &'a Node) -> impl Iterator<Item = &'a Link> {
    let old = previous.node(&node.name).filter(|it| it.key == node.key);
    let links = old.into_iter().flat_map(|it| &it.links);
    links.filter(|it| !node.links.contains(it))
}

/// Returns whether `config` has dropped a link of `previous`.
#[must_use]
pub fn drops_links(previous: &Config, config: &Config) -> bool {
    let mut nodes = config.nodes.iter();
    nodes.any(|node| former_links(previous, node).next().is_some())
}

/// Appends its former links to each node.
pub fn keep_former_links(previous: &Config, config: &mut Config) {
    for node in &mut config.nodes {
        let former = Vec::from_iter(former_links(previous, node).cloned());
        node.links.extend(former);
    }
}

/// Describes a new link of `me` that this machine does not have. A witness's address may belong to a NAT router.
#[must_use]
pub fn missing_link(previous: &Config, config: &Config, me: &str) -> Option<String> {
    config.groups_of(me).next()?;
    let known = &previous.node(me)?.links;
    let mut added = config.node(me)?.link_addresses();
    let link = added.find(|it| {
        !known.contains(&Link::Address(*it)) && !local_addresses().contains(&it.to_string())
    })?;
    Some(format!(
        "the link {link} is not assigned to any interface of {me}; assign it, or correct the configuration"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = include_str!("../../../kdl-examples/three-node.kdl");

    fn with(from: &str, to: &str) -> Config {
        assert!(TEXT.contains(from));
        Config::parse("", &TEXT.replace(from, to)).unwrap()
    }

    #[test]
    fn a_former_link_is_kept_unless_the_machine_was_replaced() {
        let previous = with("", "");
        let mut moved = with("\"192.0.2.1\"", "\"203.0.113.1\"");
        let mut replaced = moved.clone();
        replaced.nodes[0].key = [7; 32];
        assert!(drops_links(&previous, &moved));
        assert!(!drops_links(&previous, &replaced) && !drops_links(&previous, &previous));

        let mut expected = moved.clone();
        let former = Link::Address([192, 0, 2, 1].into());
        expected.nodes[0].links.push(former);
        keep_former_links(&previous, &mut moved);
        assert_eq!(moved, expected);
    }

    #[test]
    fn only_a_candidate_must_have_its_new_link() {
        let previous = with("", "");
        for (from, me, is_missing) in [
            ("\"192.0.2.1\"", "alpha", true),
            ("\"192.0.2.1\"", "beta", false),
            ("\"192.0.2.3\"", "witness", false),
        ] {
            let found = missing_link(&previous, &with(from, "\"203.0.113.77\""), me);
            assert_eq!(found.is_some(), is_missing, "{me}");
        }
    }
}
