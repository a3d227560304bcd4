//! Finds and builds the lines of a configuration document.

use hotspare_config::{PATH, quoted};
use hotspare_os::prelude::*;
use kdl::{KdlDocument, KdlNode};

/// Accessors for the strings in a line.
pub trait Line {
    fn is(&self, keyword: &str) -> bool;
    /// Returns the first argument.
    fn argument(&self) -> Option<&str>;
    fn property(&self, key: &str) -> Option<&str>;
}

impl Line for KdlNode {
    fn is(&self, keyword: &str) -> bool {
        self.name().value() == keyword
    }

    fn argument(&self) -> Option<&str> {
        self.get(0)?.as_string()
    }

    fn property(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_string()
    }
}

pub fn parse_document(text: &str) -> Result<KdlDocument> {
    KdlDocument::parse_v2(text).cannot(Exit::Config, "read", PATH)
}

/// Parses a generated line, in which all values must be quoted.
pub fn parse_line(text: &str) -> KdlNode {
    KdlDocument::parse_v2(text)
        .expect("the line is valid KDL")
        .nodes()[0]
        .clone()
}

/// Renders the arguments of a line.
pub fn quoted_list(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let words: Vec<_> = words
        .into_iter()
        .map(|word| quoted(word.as_ref()))
        .collect();
    words.join(" ")
}

/// Returns the lines of each group.
pub fn group_blocks(document: &mut KdlDocument) -> impl Iterator<Item = &mut Vec<KdlNode>> {
    let groups = document
        .nodes_mut()
        .iter_mut()
        .filter(|line| line.is("group"));
    groups.filter_map(|group| Some(group.children_mut().as_mut()?.nodes_mut()))
}
