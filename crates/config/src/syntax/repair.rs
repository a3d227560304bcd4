//! Walks the text once to repair typing errors, diagnose syntax errors and enforce the size and depth limits.

use super::edits::Edits;
use super::quote::quoted;
use super::scanner::Scanner;
use super::token::{self, Token};
use crate::characters::{find_suspicious, find_typographic_dash, is_blank, is_newline, sanitize};
use crate::fields::Spanned;
use crate::keywords::{canonical, has_property};
use crate::limits;
use crate::problem::Problem;
use crate::schema::is_top_level;
use std::ops::Range;

/// A file that starts with this many unknown keywords is not a configuration.
const UNKNOWN_KEYWORDS_MAX: usize = 50;

/// The result of the repair pass.
pub struct Repaired {
    pub(super) edits: Edits,
    /// The text is beyond repair and must not be parsed.
    pub(super) aborted: bool,
    pub problems: Vec<Problem>,
    pub comments: Vec<Range<usize>>,
    /// The names of the top-level nodes.
    pub top_level: Vec<Spanned<String>>,
}

/// Runs the repair pass.
pub fn repair(text: &str) -> Repaired {
    let mut pass = RepairPass {
        scan: Scanner::new(text),
        ..RepairPass::default()
    };
    pass.nodes();
    let problems = pass.scan.problems();
    let Scanner {
        edits,
        aborted,
        comments,
        ..
    } = pass.scan;
    Repaired {
        edits,
        aborted,
        problems,
        comments,
        top_level: pass.top_level,
    }
}

/// Rewrites common typing mistakes as valid KDL.
#[derive(Default)]
struct RepairPass<'a> {
    scan: Scanner<'a>,
    open_braces: Vec<OpenBrace>,
    /// The offsets of the brace that, judging by indentation, was left open, and of the line where it should have closed.
    likely_unclosed: Option<(usize, usize)>,
    tokens: usize,
    last_token_end: usize,
    top_level: Vec<Spanned<String>>,
}

/// A brace that has not been closed yet.
struct OpenBrace {
    offset: usize,
    indentation: usize,
}

/// The most recent node of a block, which a later line may still continue.
#[derive(Default)]
struct CurrentNode {
    name: String,
    has_entries: bool,
    has_children: bool,
    end: usize,
    /// The edits that would remove the terminators seen since `end`.
    joins: Vec<(Range<usize>, &'static str)>,
}

impl CurrentNode {
    /// Whether a line that starts with `token` is a wrapped part of this node: a quoted value or one of its properties.
    fn is_continued_by(&self, token: &Token) -> bool {
        let fits = || match keyword(token) {
            Some(key) => token.is_bare() && has_property(&self.name, key) && !is_top_level(key),
            None => !token.is_bare() && canonical(&self.name).is_some(),
        };
        self.has_entries && !self.has_children && fits()
    }
}

impl RepairPass<'_> {
    /// Walks the nodes of the document or of one block.
    fn nodes(&mut self) {
        let mut node = CurrentNode {
            has_children: true,
            ..CurrentNode::default()
        };
        let mut terminated = true;

        while !self.scan.aborted {
            let starts_line = self.scan.line_start == self.scan.at;
            self.scan.skip_space();
            let (at, rest) = (self.scan.at, self.scan.rest());
            let Some(c) = self.scan.peek() else { break };

            match c {
                _ if is_newline(c) || rest.starts_with("//") => {
                    node.joins.push((at..at, " \\ "));
                    if c == '/' {
                        self.scan.line_comment();
                    }
                    self.scan.newline();
                    terminated = true;
                }
                ';' if !terminated && rest.starts_with(';') => {
                    node.joins.push((self.scan.bump(), " "));
                    terminated = true;
                }
                ';' if !starts_line || self.scan.rest_of_line().trim_end() == ";" => {
                    self.scan.discard()
                }
                '}' if !self.open_braces.is_empty() => break,
                '}' => self.scan.abort(
                    at..at + 1,
                    "unmatched closing brace",
                    "remove it, or add the missing { above",
                ),
                '{' if node.has_children => {
                    let help = "for example: group \"default\" { candidates \"alpha\" \"beta\"; }";
                    self.scan
                        .abort(at..at + 1, "missing keyword before this brace", help);
                }
                '{' => {
                    self.join(&mut node, at);
                    self.entries(&mut node);
                    terminated = false;
                }
                '/' if rest.starts_with("/-") => {
                    self.commented_node();
                    node.joins
                        .extend([(at..at, "/* "), (self.scan.at..self.scan.at, " */")]);
                }
                _ if is_foreign_comment(rest) => self.scan.foreign_comment(),
                _ => {
                    self.check_indentation();
                    let Some(first) = self.token(false) else {
                        continue;
                    };
                    if node.is_continued_by(&first) {
                        self.join(&mut node, at);
                        self.entry(&mut node, first);
                    } else {
                        if !terminated {
                            self.scan.edits.replace(at..at, "; ");
                        }
                        let span = first.span.clone();
                        node = self.start_node(first);
                        self.record_name(&node.name, span);
                    }
                    self.entries(&mut node);
                    terminated = false;
                }
            }
        }
    }

    fn record_name(&mut self, name: &str, span: Range<usize>) {
        if self.open_braces.is_empty() {
            let names = &mut self.top_level;
            names.push(Spanned {
                value: name.to_owned(),
                span: span.into(),
            });
            // `other_formats` reports this case.
            self.scan.aborted |= names.len() == UNKNOWN_KEYWORDS_MAX
                && !names.iter().any(|name| is_top_level(&name.value));
        }
    }

    /// Makes the text at offset `at` a part of `node`.
    fn join(&mut self, node: &mut CurrentNode, at: usize) {
        let joins = std::mem::take(&mut node.joins);
        if self.scan.text[node.end..at].trim().is_empty() {
            self.scan.edits.replace(node.end..at, " ");
        } else {
            joins
                .into_iter()
                .for_each(|(range, text)| self.scan.edits.replace(range, text));
        }
    }

    fn check_indentation(&mut self) {
        let before = &self.scan.text[self.scan.line_start..self.scan.at];
        if let Some(brace) = self.open_braces.last()
            && before.len() <= brace.indentation
            && before.chars().all(is_blank)
        {
            self.likely_unclosed
                .get_or_insert((brace.offset, self.scan.at));
        }
    }

    fn start_node(&mut self, mut token: Token) -> CurrentNode {
        let name = keyword(&token)
            .or(token.value.as_string())
            .map_or_else(|| token.value.to_string(), str::to_owned);
        token.set_text(&name);
        self.respell(&token, true);
        CurrentNode {
            name,
            ..CurrentNode::default()
        }
    }

    /// Skips a node or block that is commented out with `/-`.
    fn commented_node(&mut self) {
        let start = self.scan.at;
        self.scan.at += "/-".len();
        self.scan.skip_lines();
        if self.scan.peek() == Some('{') {
            self.children();
        } else if let Some(name) = self.token(false) {
            let mut node = self.start_node(name);
            self.entries(&mut node);
            self.scan.skip_space();
            self.scan.at += usize::from(self.scan.rest().starts_with(';'));
        }
        self.scan.edits.hide(start..self.scan.at);
    }

    /// Walks the remaining entries of `node`, and its children.
    fn entries(&mut self, node: &mut CurrentNode) {
        while !self.scan.aborted && !node.has_children {
            self.scan.skip_space();
            let (start, rest) = (self.scan.at, self.scan.rest());
            match self.scan.peek() {
                Some('{') => {
                    self.children();
                    node.has_children = true;
                }
                _ if self.scan.at_end_of_entries() => break,
                Some('=' | ':') if !node.has_entries && !rest.starts_with("::") => {
                    self.scan.discard()
                }
                _ if rest.starts_with("/-") => {
                    self.scan.at += "/-".len();
                    self.scan.skip_lines();
                    if self.scan.peek() == Some('{') {
                        self.children();
                    } else if let Some(token) = self.token(false) {
                        self.entry(&mut CurrentNode::default(), token);
                    }
                    self.scan.edits.hide(start..self.scan.at);
                }
                _ => self
                    .token(false)
                    .into_iter()
                    .for_each(|token| self.entry(node, token)),
            }
        }
        node.end = self.scan.at;
    }

    fn children(&mut self) {
        let offset = self.scan.at;
        if self.open_braces.len() == limits::DEPTH {
            let message = format!("blocks are nested more than {} levels deep", limits::DEPTH);
            return self.scan.abort(
                offset..offset + 1,
                message,
                "look for a missing closing brace",
            );
        }
        let line = &self.scan.text[self.scan.line_start..offset];
        let indentation = line
            .chars()
            .take(limits::TEXT)
            .take_while(|c| is_blank(*c))
            .map(char::len_utf8)
            .sum();
        self.open_braces.push(OpenBrace {
            offset,
            indentation,
        });
        self.scan.punctuation("{");
        self.nodes();
        self.open_braces.pop();
        if self.scan.peek() == Some('}') {
            return self.scan.punctuation("}");
        }
        let (brace, help) = match self.likely_unclosed {
            Some((brace, before)) => (
                brace,
                format!(
                    "add a }} before line {}",
                    1 + self.scan.text[..before].matches('\n').count()
                ),
            ),
            None => (offset, "add a } at the end of the block".into()),
        };
        self.scan.abort(brace..brace + 1, "unclosed brace", help);
    }

    /// Walks the argument or property that starts with `first`.
    fn entry(&mut self, node: &mut CurrentNode, mut first: Token) {
        let follows_entry = std::mem::replace(&mut node.has_entries, true);
        self.scan.skip_space();
        let Some(text) = first.value.as_string() else {
            return self.respell(&first, false);
        };
        let free_keys = matches!(node.name.as_str(), "option" | "secret");
        let key = keyword(&first)
            .filter(|_| !free_keys)
            .unwrap_or(text)
            .to_owned();
        let separator = self.scan.peek().filter(|c| matches!(c, '=' | ':'));
        let colon = text.ends_with(':') || separator == Some(':');
        let lacks_equals =
            first.is_bare() && has_property(&node.name, &key) && (colon || follows_entry);
        if separator != Some('=') && !lacks_equals {
            return self.value(first.span.start, first, node, None);
        }
        first.set_text(&key);
        self.respell(&first, true);
        match separator {
            Some(_) => self.scan.punctuation("="),
            None => self.scan.edits.replace(first.span.end..first.span.end, "="),
        }
        self.scan.skip_space();
        match self.token(key == "key") {
            Some(value) => self.value(first.span.start, value, node, Some(&key)),
            None => self.scan.abort(
                first.span,
                format!("`{key}` has no value"),
                format!("write {key}=\"...\" on one line"),
            ),
        }
    }

    /// Reports accidental characters in a value and removes them, so that one cause yields one error. Characters that
    /// are written as escapes are intended. The entry begins at offset `start`.
    fn value(&mut self, start: usize, mut token: Token, node: &CurrentNode, key: Option<&str>) {
        let (span, source) = (
            start..token.span.end,
            &self.scan.text[token.content.clone()],
        );
        let text = token.value.as_string().unwrap_or_default().to_owned();
        let dash = || find_typographic_dash(source).filter(|_| node.name != "cluster");
        if text.len() > limits::TEXT {
            let message = format!("the value is too long ({} bytes)", text.len());
            self.scan
                .error(span, message, format!("use at most {} bytes", limits::TEXT));
            token.set_text(&text[..text.floor_char_boundary(60)]);
        } else if key != Some("reason") && source.contains(char::REPLACEMENT_CHARACTER) {
            self.scan.error(
                span,
                "the value is not valid UTF-8",
                "save the file as UTF-8",
            );
        } else if key == Some("reason")
            || source.starts_with(is_newline)
            || !token.value.is_string()
        {
            // Reasons and multi-line strings are free text.
        } else if let Some((what, help)) = find_suspicious(source).or_else(dash) {
            self.scan
                .error(span, format!("the value contains {what}"), help);
            token.set_text(&sanitize(&text));
        }
        self.respell(&token, false);
    }

    fn token(&mut self, base64: bool) -> Option<Token> {
        let at = self.scan.at;
        self.tokens += 1;
        if self.tokens > limits::WORDS {
            let help = "check whether something else was written to this file";
            self.scan.abort(
                at..at,
                format!("more than {} names and values", limits::WORDS),
                help,
            );
        }
        let token = token::next(&mut self.scan, base64)?;
        if at > 0 && token.span.start == self.last_token_end {
            self.scan.edits.replace(at..at, " ");
        }
        self.last_token_end = token.span.end;
        Some(token)
    }

    /// Rewrites `token` in valid KDL if necessary.
    fn respell(&mut self, token: &Token, is_name: bool) {
        if !token.verbatim {
            let spelling = match token.value.as_string() {
                Some(text) if is_name && token::is_identifier(text) => text.to_owned(),
                Some(text) => quoted(text),
                None => token.value.to_string(),
            };
            self.scan.edits.replace(token.span.clone(), spelling);
        }
    }
}

/// Returns the keyword that `token` spells, ignoring a trailing colon.
fn keyword(token: &Token) -> Option<&'static str> {
    canonical(token.value.as_string()?.trim_end_matches(':'))
}

fn is_foreign_comment(rest: &str) -> bool {
    let slash = rest
        .strip_prefix('/')
        .is_some_and(|after| after.chars().next().is_none_or(char::is_whitespace));
    let hash = rest.starts_with('#') && !rest.trim_start_matches('#').starts_with('"');
    let rem = rest
        .get(..4)
        .is_some_and(|start| start.eq_ignore_ascii_case("rem "));
    let marks = [";", "；", "--", "<!--", "%", "!", "\\\\", "* "];
    hash || slash || rem || marks.iter().any(|mark| rest.starts_with(mark))
}
