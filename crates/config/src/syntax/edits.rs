//! Edits to the source text, and the mapping from edited offsets back to the source.

use miette::SourceSpan;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::Range;

/// A range of the source and the text that replaces it.
type Edit = (Range<usize>, Cow<'static, str>);

/// Pending edits. An edit that lies inside another one has no effect.
#[derive(Default)]
pub struct Edits {
    repairs: Vec<Edit>,
    hidden: Vec<Edit>,
}

impl Edits {
    /// Repairs a typing error. An empty range inserts `text`.
    pub fn replace(&mut self, range: Range<usize>, text: impl Into<Cow<'static, str>>) {
        self.repairs.push((range, text.into()));
    }

    /// Replaces text that has no meaning with one space, for the parser only.
    pub fn hide(&mut self, range: Range<usize>) {
        self.hidden.push((range, " ".into()));
    }

    pub fn repaired_text(&self, source: &str) -> String {
        apply(source, self.repairs.iter().collect()).0
    }

    pub fn parser_input(&self, source: &str) -> (String, SourceMap) {
        apply(source, self.hidden.iter().chain(&self.repairs).collect())
    }
}

fn apply(source: &str, mut edits: Vec<&Edit>) -> (String, SourceMap) {
    edits.sort_by_key(|(range, _)| (range.start, !range.is_empty(), Reverse(range.end)));
    let (mut output, mut replacements, mut copied) =
        (String::with_capacity(source.len()), Vec::new(), 0);
    for (range, text) in edits {
        if range.start >= copied {
            output.push_str(&source[copied..range.start]);
            replacements.push(Replacement {
                source: range.clone(),
                output: output.len()..output.len() + text.len(),
            });
            output.push_str(text);
            copied = range.end;
        }
    }
    output.push_str(&source[copied..]);
    (output, SourceMap(replacements))
}

/// The position of an edit in the source and in the repaired text.
struct Replacement {
    source: Range<usize>,
    output: Range<usize>,
}

/// Maps spans in the edited text to spans in the source.
pub struct SourceMap(Vec<Replacement>);

impl SourceMap {
    pub fn to_source(&self, span: SourceSpan) -> SourceSpan {
        let last_before = |offset: usize| {
            self.0[..self.0.partition_point(|edit| edit.output.start < offset)].last()
        };
        let (start, end) = (span.offset(), span.offset() + span.len());
        let start = last_before(start + 1).map_or(start, |edit| {
            start
                .checked_sub(edit.output.end)
                .map_or(edit.source.start, |distance| edit.source.end + distance)
        });
        let end = last_before(end).map_or(end, |edit| {
            edit.source.end + end.saturating_sub(edit.output.end)
        });
        (start..end.max(start)).into()
    }
}
