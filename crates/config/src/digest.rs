//! The digests by which nodes compare their configurations.

use kdl::{KdlDocument, KdlNode, KdlValue};
use std::collections::BTreeMap;

/// Ends a line that the NixOS module derives from the node's services, which a witness does not have.
const DERIVED: &str = " // derived by the NixOS module\n";
/// Begins the name of a unit whose comment lists the NixOS options behind the derived lines.
const NIXOS_TARGET: &str = "nixos-modules-";

/// Hashes a configuration without its derived lines. A file and its decoded text have the same digest.
#[must_use]
pub fn digest(bytes: &[u8]) -> u64 {
    let text = crate::decode(bytes);
    let lines = text.split_inclusive('\n');
    let shared = String::from_iter(lines.filter(|line| !line.ends_with(DERIVED)));
    hotspare_core::id::fnv1a(shared.as_bytes())
}

/// Returns the lines that depend on the services of a NixOS generation.
pub fn derived_lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.split_inclusive('\n');
    lines.filter(|line| line.ends_with(DERIVED) || line.contains(NIXOS_TARGET))
}

/// Hashes the settings of `document`, whose source is `text`. Comments, layout, quoting, units of time and the order of
/// different keywords do not count. Releases exchange this value, so the encoding must not change.
pub(crate) fn settings_digest(document: &KdlDocument, text: &str) -> u64 {
    hotspare_core::id::fnv1a(encode_nodes(document, text, true).as_bytes())
}

fn encode_nodes(document: &KdlDocument, text: &str, sorts: bool) -> String {
    let mut nodes: Vec<&KdlNode> = document.nodes().iter().collect();
    nodes.retain(|node| !source_line(node, text).ends_with(DERIVED));
    if sorts {
        nodes.sort_by_key(|node| node.name().value());
    }
    nodes
        .into_iter()
        .map(|node| encode_node(node, text))
        .collect()
}

fn encode_node(node: &KdlNode, text: &str) -> String {
    let keyword = node.name().value();
    let mut words = vec![keyword.to_owned()];
    let mut properties = BTreeMap::new();
    for entry in node.entries() {
        match entry.name() {
            Some(name) => properties.extend([(name.value(), encode_value(entry.value(), true))]),
            None => words.push(encode_value(entry.value(), node.entries().len() == 1)),
        }
    }
    words.extend(
        properties
            .iter()
            .map(|(name, value)| format!("{name}={value}")),
    );

    if node
        .get(0)
        .and_then(KdlValue::as_string)
        .is_some_and(|unit| unit.starts_with(NIXOS_TARGET))
    {
        words.extend(
            source_line(node, text)
                .split_once("//")
                .map(|(_, options)| options.trim().to_owned()),
        );
    }

    // The layers of a volume are stacked in their order.
    let children = node
        .children()
        .map(|children| encode_nodes(children, text, matches!(keyword, "group" | "node")));
    format!("{}{{{}}}", words.join(" "), children.unwrap_or_default())
}

fn encode_value(value: &KdlValue, may_be_duration: bool) -> String {
    let text = value
        .as_string()
        .map_or_else(|| value.to_string(), str::to_owned);
    match crate::parse_duration(&text)
        .filter(|_| may_be_duration && text.ends_with(char::is_alphabetic))
    {
        Some(duration) => format!("{}ns", duration.as_nanos()),
        None => format!("{}:{text}", text.len()),
    }
}

fn source_line<'a>(node: &KdlNode, text: &'a str) -> &'a str {
    text.get(node.name().span().offset()..)
        .and_then(|rest| rest.split_inclusive('\n').next())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_count() {
        let of = |text: &str| settings_digest(&KdlDocument::parse_v2(text).unwrap(), text);
        for (one, other, is_same) in [
            ("a \"b\" // one", "/* two */\r\n\ta   b;\n/-c", true),
            (
                "a x=1 y=\"2s\"; b \"1min\"",
                "b \"60s\"; a y=\"2000ms\" x=1",
                true,
            ),
            ("a {\nb // derived by the NixOS module\n}", "a", true),
            (
                "unit nixos-modules-a.target // httpd",
                "unit nixos-modules-a.target // mysql",
                false,
            ),
            ("candidates a b", "candidates b a", false),
            ("link a; link b", "link b; link a", false),
            ("a \"b c\"", "a b c", false),
            ("a { b; }", "a; b", false),
            ("a \"http://b\"", "a \"http://c\"", false),
        ] {
            assert_eq!(of(one) == of(other), is_same, "{one}");
        }
        assert_eq!(
            of("a b c=\"1s\" { d 2; }"),
            digest(b"a 1:b c=1000000000ns{d 1:2{}}"),
            "peers compare this digest"
        );
    }

    #[test]
    fn only_derived_lines_are_left_out() {
        let shared = b"a // derived\r\n\nc";
        assert_eq!(
            digest(shared),
            hotspare_core::id::fnv1a(shared),
            "a text without derived lines is hashed whole"
        );
        assert_eq!(
            digest(b"a // derived\r\n  b // derived by the NixOS module\n\nc"),
            digest(shared)
        );
    }
}
