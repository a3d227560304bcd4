//! Edits the configuration file, preserving its comments and formatting.

use hotspare_config::{Config, Link, PATH, limits, quoted};
use hotspare_daemon::active_config;
use hotspare_os::prelude::*;
use kdl::{KdlDocument, KdlEntry, KdlEntryFormat, KdlNode};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

pub use hotspare_daemon::strip_controls as plain;

/// Loads this node's configuration for a command that changes it. Requires root.
pub fn load() -> Result<Config> {
    require_root()?;
    Ok(active_config::parse(Path::new(PATH))?)
}

pub fn require_root() -> Result {
    ensure!(
        hotspare_os::is_root(),
        NoPerm,
        "only root can run this command"
    );
    Ok(())
}

/// Applies `edit` to a configuration, and validates the result.
pub fn edited(before: &str, edit: impl FnOnce(&mut KdlDocument)) -> Result<String> {
    let mut document = KdlDocument::parse_v2(&hotspare_config::standardize(before))
        .context(Exit::Config, format!("cannot read {PATH}"))?;
    edit(&mut document);
    let text = document.to_string();
    if text.len() > limits::FILE {
        let message = format!(
            "cannot write {PATH}: it would be {} KiB, and the limit is {} KiB",
            text.len() >> 10,
            limits::FILE >> 10
        );
        return Err(Failure::new(Exit::Config, message));
    }
    parse(&text).map(|_| text)
}

/// Sets the public keys of the given nodes.
pub fn set_keys(document: &mut KdlDocument, keys: &BTreeMap<String, String>) {
    keys.iter()
        .for_each(|(name, key)| set_node_property(document, name, "key", key));
}

/// Adds a `node` line below the others, and returns its position.
pub fn insert_node_line(
    document: &mut KdlDocument,
    name: &str,
    key: &str,
    links: &[IpAddr],
) -> usize {
    let inside: String = links
        .iter()
        .map(|link| format!("link \"{link}\"; "))
        .collect();
    let line = format!("node {} key=\"{key}\" {{ {inside}}}\n", quoted(name));
    let fresh = KdlDocument::parse_v2(&line).expect("the line is valid KDL");
    let last = document
        .nodes()
        .iter()
        .rposition(|node| node.name().value() == "node")
        .map_or(0, |at| at + 1);
    document.nodes_mut().insert(last, fresh.nodes()[0].clone());
    last
}

fn find_node<'a>(document: &'a mut KdlDocument, name: &str) -> Option<&'a mut KdlNode> {
    let mut nodes = document
        .nodes_mut()
        .iter_mut()
        .filter(|node| node.name().value() == "node");
    nodes.find(|node| node.get(0).and_then(|value| value.as_string()) == Some(name))
}

/// Sets the value of an entry to a quoted string.
pub fn set_string(entry: &mut KdlEntry, value: &str) {
    if entry.value().as_string() != Some(value) || entry.format().is_none() {
        entry.set_value(value);
        entry.clear_format();
        let value_repr = quoted(value);
        entry.set_format(KdlEntryFormat {
            value_repr,
            leading: " ".into(),
            autoformat_keep: true,
            ..Default::default()
        });
    }
}

/// Sets a property on the line of node `name`.
pub fn set_node_property(document: &mut KdlDocument, name: &str, key: &str, value: &str) {
    let Some(node) = find_node(document, name) else {
        return;
    };
    if node.entry(key).is_none() {
        node.push(KdlEntry::new_prop(key, value));
    }
    node.entry_mut(key)
        .into_iter()
        .for_each(|entry| set_string(entry, value));
}

/// Replaces the links of node `name` with the same number of addresses, or fewer.
pub fn set_links(document: &mut KdlDocument, name: &str, links: &[Link]) {
    let Some(children) = find_node(document, name).and_then(|node| node.children_mut().as_mut())
    else {
        return;
    };
    let mut links = links.iter();
    children.nodes_mut().retain_mut(|child| {
        child.name().value() != "link"
            || links
                .next()
                .zip(child.entry_mut(0))
                .map(|(link, entry)| set_string(entry, &link.to_string()))
                .is_some()
    });
}

/// Removes a group's lines whose `node=` names a node that `is_leaving`, unless one has a block, which applies to all nodes.
pub fn remove_node_lines(lines: &mut Vec<KdlNode>, is_leaving: impl Fn(&str) -> bool) -> Result {
    let leaving_node = |line: &KdlNode| {
        line.get("node")?
            .as_string()
            .filter(|name| is_leaving(name))
            .map(quoted)
    };
    if let Some(name) = lines
        .iter()
        .filter(|line| line.children().is_some())
        .find_map(leaving_node)
    {
        fail!(
            No,
            "cannot remove the address line with node={name}: its block applies to all nodes",
            help =
                "Move the block to another line for that address in {PATH}, and run: hotspare push"
        );
    }
    lines.retain(|line| leaving_node(line).is_none());
    Ok(())
}

/// Parses and validates the text of a configuration.
pub fn parse(text: &str) -> Result<Config> {
    Config::parse(PATH, text).map_err(|problems| Failure::new(Exit::Config, problems.render(false)))
}
