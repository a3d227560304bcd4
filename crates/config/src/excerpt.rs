//! Source excerpts for diagnostics. Their size and rendering time are independent of file and line length.

use crate::characters::is_invisible;
use miette::{MietteError, MietteSpanContents, SourceCode, SourceSpan, SpanContents};

/// Maximum number of bytes shown before and after an error.
const CONTEXT_BYTES: usize = 400;

/// Source text in which control and invisible characters are replaced with question marks.
#[derive(Clone, Debug)]
pub struct Excerpt {
    name: String,
    text: String,
    /// The byte offset of each line.
    lines: Vec<usize>,
}

impl Excerpt {
    pub fn new(name: &str, text: &str) -> Excerpt {
        let usual = text
            .bytes()
            .take_while(|byte| matches!(byte, b'\n' | b'\t' | b' '..=b'~'))
            .count();
        let mut plain = String::with_capacity(text.len());
        plain.push_str(&text[..usual]);
        for (n, c) in text.char_indices().skip(usual) {
            match c {
                '\r' if !text[n + 1..].starts_with('\n') => plain.push('\n'),
                '\n' | '\t' | '\r' => plain.push(c),
                '\u{feff}' if n == 0 => plain.push(c),
                _ if c.is_control() || is_invisible(c) => {
                    (0..c.len_utf8()).for_each(|_| plain.push('?'))
                }
                _ => plain.push(c),
            }
        }
        let lines = std::iter::once(0)
            .chain(plain.match_indices('\n').map(|(n, _)| n + 1))
            .collect();
        Excerpt {
            name: crate::characters::escape_for_terminal(name),
            text: plain,
            lines,
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Clamps `span` to the text and to the maximum excerpt length.
    pub fn clip(&self, span: SourceSpan) -> SourceSpan {
        let start = self.text.floor_char_boundary(span.offset());
        let end = self
            .text
            .floor_char_boundary((start + span.len().min(CONTEXT_BYTES)).min(self.text.len()));
        (start..end).into()
    }

    /// Returns the zero-based number of the line that contains offset `at`.
    fn line(&self, at: usize) -> usize {
        self.lines
            .partition_point(|start| *start <= at)
            .saturating_sub(1)
    }
}

impl SourceCode for Excerpt {
    fn read_span<'a>(
        &'a self,
        span: &SourceSpan,
        before: usize,
        after: usize,
    ) -> Result<Box<dyn SpanContents<'a> + 'a>, MietteError> {
        let (start, end) = (span.offset(), span.offset() + span.len());
        let (first, last) = (
            self.line(start).saturating_sub(before),
            self.line(end) + after + 1,
        );
        let from = self.lines[first].max(
            self.text
                .floor_char_boundary(start.saturating_sub(CONTEXT_BYTES)),
        );
        let to = self.lines.get(last).copied().unwrap_or(self.text.len());
        let to = to
            .min(
                self.text
                    .ceil_char_boundary((end + CONTEXT_BYTES).min(self.text.len())),
            )
            .max(end);
        let window = &self.text.as_bytes()[from..to];
        let found = window.read_span(&(start - from, span.len()).into(), before, after)?;
        let (inner, line) = (found.span().offset() + from, found.line() + self.line(from));
        let data = &self.text.as_bytes()[inner..inner + found.data().len()];
        // Only the first line can be truncated at its start.
        let cut = if line == self.line(from) && before == 0 {
            from - self.lines[self.line(from)]
        } else {
            0
        };
        let place = (inner, data.len()).into();
        let contents = MietteSpanContents::new_named(
            self.name.clone(),
            data,
            place,
            line,
            found.column() + cut,
            found.line_count(),
        );
        Ok(Box::new(contents))
    }
}
