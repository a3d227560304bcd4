//! Turns text into a KDL document.
//!
//! The `kdl` crate is the parser. A linear pass over the text runs first, for three reasons:
//!
//! - It repairs unambiguous typing errors, such as typographic quotes or commas between values.
//! - It reports each syntax error once, with its cause.
//! - It guards the parser. The crate recurses on blocks, block comments and syntax errors, and takes exponential time
//!   on nested `/-` comments. So size and depth are limited, and the crate sees neither comments nor broken text.

mod edits;
mod quote;
mod repair;
mod scanner;
#[cfg(test)]
mod tests;
mod token;

pub use quote::quoted;
pub use repair::{Repaired, repair};

use crate::fields::report;
use edits::SourceMap;
use kdl::KdlDocument;

/// Parses `text` with its repairs applied. The spans of names and entries refer to `text`.
pub fn parse(text: &str, repaired: &mut Repaired) -> Option<KdlDocument> {
    if repaired.aborted {
        return None;
    }
    let (input, map) = repaired.edits.parser_input(text);
    match KdlDocument::parse_v2(&input) {
        Ok(mut document) => {
            restore_spans(&mut document, &map);
            Some(document)
        }
        Err(error) => {
            let first = error.diagnostics.first();
            let span = first.map_or((0, 0).into(), |first| map.to_source(first.span));
            let cause = first.map_or_else(|| error.to_string(), ToString::to_string);
            report(
                &mut repaired.problems,
                span,
                format!("invalid KDL: {cause}"),
                "see https://kdl.dev for the syntax",
            );
            None
        }
    }
}

/// Returns `text` with its typing errors repaired. Layout and comments are kept.
pub fn standardize(text: &str) -> String {
    repair(text).edits.repaired_text(text)
}

fn restore_spans(document: &mut KdlDocument, map: &SourceMap) {
    for node in document.nodes_mut() {
        let name = node.name_mut();
        name.set_span(map.to_source(name.span()));
        for entry in node.entries_mut() {
            entry.set_span(map.to_source(entry.span()));
            if let Some(name) = entry.name_mut() {
                name.set_span(map.to_source(name.span()));
            }
        }
        if let Some(children) = node.children_mut() {
            restore_spans(children, map);
        }
    }
}
