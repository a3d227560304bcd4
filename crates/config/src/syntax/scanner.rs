//! A cursor over the source text that skips whitespace and comments, and collects edits and errors.

use super::edits::Edits;
use crate::characters::{is_blank, is_invisible, is_newline, to_ascii};
use crate::fields::report;
use crate::limits;
use crate::problem::Problem;
use std::ops::Range;

/// A cursor over the source text that collects repairs and errors.
#[derive(Default)]
pub struct Scanner<'a> {
    pub text: &'a str,
    pub at: usize,
    pub line_start: usize,
    /// An error has made the rest of the text unreadable.
    pub aborted: bool,
    pub edits: Edits,
    pub comments: Vec<Range<usize>>,
    /// Each error with the number of times that it was repeated.
    errors: Vec<(Problem, usize)>,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Scanner<'a> {
        Scanner {
            text,
            ..Scanner::default()
        }
    }

    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub fn rest_of_line(&self) -> &'a str {
        self.rest().split(is_newline).next().unwrap_or_default()
    }

    /// Returns the next character, with full-width forms mapped to ASCII.
    pub fn peek(&self) -> Option<char> {
        self.rest().chars().next().map(to_ascii)
    }

    /// Consumes one character and returns its range.
    pub fn bump(&mut self) -> Range<usize> {
        let start = self.at;
        self.at += self.rest().chars().next().map_or(0, char::len_utf8);
        start..self.at
    }

    /// Consumes one character that stands for the punctuation mark `expected`.
    pub fn punctuation(&mut self, expected: &'static str) {
        let range = self.bump();
        if &self.text[range.clone()] != expected {
            self.edits.replace(range, expected);
        }
    }

    /// Removes a stray character, keeping its neighbours apart.
    pub fn discard(&mut self) {
        let range = self.bump();
        let spaced =
            self.text[..range.start].ends_with(' ') || self.rest().starts_with([' ', '\n']);
        self.edits.replace(range, if spaced { "" } else { " " });
    }

    /// Whether the current node can have no more arguments or properties.
    pub fn at_end_of_entries(&self) -> bool {
        self.peek()
            .is_none_or(|c| is_newline(c) || matches!(c, '{' | '}' | ';'))
            || self.rest().starts_with("//")
    }

    /// Reports an error. Repetitions are only counted, because one habit tends to affect the whole file.
    pub fn error(
        &mut self,
        span: Range<usize>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        let message = message.into();
        if let Some((_, repeats)) = self
            .errors
            .iter_mut()
            .find(|(known, _)| known.message == message)
        {
            *repeats += 1;
        } else if self.errors.len() <= limits::SHOWN {
            self.errors.push((
                Problem {
                    span: span.into(),
                    message,
                    help: help.into(),
                },
                0,
            ));
        }
    }

    /// Reports an error after which scanning cannot continue.
    pub fn abort(
        &mut self,
        span: Range<usize>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        if !std::mem::replace(&mut self.aborted, true) {
            self.error(span, message, help);
        }
    }

    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (
            Problem {
                span,
                message,
                help,
            },
            repeats,
        ) in &self.errors
        {
            let help = match repeats {
                0 => help.clone(),
                1 => format!("{help} (and in 1 more place)"),
                _ => format!("{help} (and in {repeats} more places)"),
            };
            report(&mut problems, *span, message, help);
        }
        problems
    }

    pub fn newline(&mut self) {
        self.at += usize::from(self.rest().starts_with("\r\n"));
        self.line_start = self.bump().end;
    }

    /// Skips to the end of the line, and returns the skipped range.
    pub fn line_comment(&mut self) -> Range<usize> {
        let range = self.at..self.at + self.rest_of_line().len();
        self.at = range.end;
        self.comments.push(range.clone());
        self.edits.hide(range.clone());
        range
    }

    /// Skips and reports a comment in the syntax of another language.
    pub fn foreign_comment(&mut self) {
        let range = self.line_comment();
        self.error(range, "invalid comment syntax", "start comments with //");
    }

    /// Skips the space between two values, removing commas and invisible characters.
    pub fn skip_space(&mut self) {
        let start = self.at;
        let mut continued = false;
        while let Some(c) = self.rest().chars().next() {
            match c {
                '/' if self.rest().starts_with("/*") => self.block_comment(),
                '/' if continued && self.rest().starts_with("//") => _ = self.line_comment(),
                '\\' if self.at_line_continuation() => (continued, self.at) = (true, self.at + 1),
                _ if continued && is_newline(c) => {
                    continued = false;
                    self.newline();
                }
                _ if is_blank(c) || (c == '\u{feff}' && self.at == 0) => self.at += c.len_utf8(),
                _ if is_invisible(c) || matches!(c, ',' | '，' | '、') => self.discard(),
                _ => break,
            }
        }
        if self.at > start && &self.text[start..self.at] != " " {
            self.edits.hide(start..self.at);
        }
    }

    /// Skips space, line breaks and comments.
    pub fn skip_lines(&mut self) {
        loop {
            self.skip_space();
            match self.rest() {
                rest if rest.starts_with("//") => _ = self.line_comment(),
                rest if rest.starts_with(is_newline) => self.newline(),
                _ => return,
            }
        }
    }

    /// Whether the cursor is at a backslash that is followed by a comment or the end of the line.
    pub fn at_line_continuation(&self) -> bool {
        let Some(after) = self.rest().strip_prefix('\\') else {
            return false;
        };
        let after = after.trim_start_matches(|c| is_blank(c) || is_invisible(c));
        after.is_empty()
            || after.starts_with(is_newline)
            || after.starts_with("//")
            || after.starts_with("/*")
    }

    fn block_comment(&mut self) {
        let (start, bytes) = (self.at, self.text.as_bytes());
        let mut depth = 0_usize;
        while self.at < bytes.len() {
            match &bytes[self.at..] {
                [b'/', b'*', ..] => (depth, self.at) = (depth + 1, self.at + 2),
                [b'*', b'/', ..] => (depth, self.at) = (depth - 1, self.at + 2),
                _ => self.at += 1,
            }
            if depth == 0 {
                self.comments.push(start..self.at);
                return;
            }
        }
        self.abort(
            start..start + 2,
            "unterminated comment",
            "close it with */, or start each line with //",
        );
    }
}
