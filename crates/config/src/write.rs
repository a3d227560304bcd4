//! A tree as KDL, with the comments that stood between its nodes.

use crate::characters::{is_newline, find_suspicious};
use crate::tree::{Entry, Node, Tree, Value};

/// `text` is what the tree was read from.
pub fn text(tree: &Tree, text: &str) -> String {
    let comments = tree.comments.iter().map(|place| (place.start, text[place.clone()].trim_end()));
    let mut writer = Writer { out: String::new(), comments: comments.peekable() };
    writer.nodes(&tree.nodes, 0);
    writer.comments_before(usize::MAX, 0);
    writer.out
}

struct Writer<'a, I: Iterator<Item = (usize, &'a str)>> {
    out: String,
    comments: std::iter::Peekable<I>,
}

impl<'a, I: Iterator<Item = (usize, &'a str)>> Writer<'a, I> {
    fn line(&mut self, depth: usize, text: &str) {
        self.out.push_str(&"    ".repeat(depth));
        self.out.push_str(text);
        self.out.push('\n');
    }

    fn comments_before(&mut self, place: usize, depth: usize) {
        while let Some((_, comment)) = self.comments.next_if(|(at, _)| *at < place) {
            self.line(depth, comment);
        }
    }

    fn nodes(&mut self, nodes: &[Node], depth: usize) {
        for node in nodes {
            self.comments_before(node.name().span().offset(), depth);
            let entries: String = node.entries().iter().map(|entry| format!(" {}", one(entry))).collect();
            let name = node.name().value();
            if node.iter_children().next().is_none() {
                self.line(depth, &format!("{name}{entries}"));
                continue;
            }
            self.line(depth, &format!("{name}{entries} {{"));
            self.nodes(node.children(), depth + 1);
            self.line(depth, "}");
        }
    }
}

fn one(entry: &Entry) -> String {
    let value = match entry.value() {
        Value::String(text) => quoted(text),
        Value::Integer(_) | Value::Float(_) => entry.value().to_string(),
        Value::Bool(_) | Value::Null => format!("#{}", entry.value()),
    };
    entry.name().map_or(value.clone(), |name| format!("{}={value}", name.value()))
}

/// `text` as a value that is read as this text. What our reader takes for a mistake, like the quotes of a word processor, is escaped: then it is on
/// purpose.
#[must_use]
pub fn quoted(text: &str) -> String {
    let odd = find_suspicious(text).is_some();
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".into(),
        _ if c.is_control() || is_newline(c) || (odd && (c == '&' || !c.is_ascii())) => {
            format!("\\u{{{:x}}}", u32::from(c))
        }
        _ => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use crate::{Config, tree};

    #[test]
    fn what_was_typed_in_another_way_is_written_as_it_was_meant() {
        let typed = include_str!("../../../kdl-examples/three-node.kdl");
        let typed =
            typed.replace("\"alpha\" \"beta\" ", "“alpha”, 'beta' ").replace("group \"default\" {", "Group default\n{");
        let tree = tree::read(&typed, false);
        assert!(tree.bent);
        let text = super::text(&tree, &typed);
        assert!(kdl::KdlDocument::parse_v2(&text).is_ok(), "{text}");
        assert!(
            text.contains("candidates \"alpha\" \"beta\"") && text.contains("// in order of preference"),
            "{text}"
        );
        let (mut one, other) = (Config::parse("one", &typed).unwrap(), Config::parse("other", &text).unwrap());
        one.digest = other.digest;
        assert_eq!(one, other);
    }
}
