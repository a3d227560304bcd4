//! Finds the extent of a name or value, and decides whether its spelling needs a repair.

use super::scanner::Scanner;
use crate::characters::{
    is_blank, is_double_quote, is_invisible, is_newline, is_single_quote, to_ascii,
};
use kdl::{KdlEntry, KdlValue};
use std::ops::Range;

const TRIPLE_QUOTE: &str = "\"\"\"";

/// A name or value in the source text.
pub struct Token {
    pub span: Range<usize>,
    /// The span without the quotes.
    pub content: Range<usize>,
    pub value: KdlValue,
    /// The source text is a valid KDL spelling of `value`.
    pub verbatim: bool,
}

impl Token {
    pub fn is_bare(&self) -> bool {
        self.span == self.content
    }

    /// Makes the token stand for the string `text`.
    pub fn set_text(&mut self, text: &str) {
        if self.value.as_string() != Some(text) {
            (self.value, self.verbatim) = (text.into(), false);
        }
    }
}

/// Reads the next token of the current node. With `base64`, an unquoted token can contain `=` and `//`.
pub fn next(scan: &mut Scanner<'_>, base64: bool) -> Option<Token> {
    let opens_string = |text: &str| text.trim_start_matches('#').starts_with('"');
    while !scan.aborted && !scan.at_end_of_entries() {
        let (start, rest) = (scan.at, scan.rest());
        match rest.chars().next()? {
            _ if opens_string(rest) || rest.strip_prefix('r').is_some_and(opens_string) => {
                return string(scan);
            }
            '/' if rest.starts_with("/-") => {
                scan.abort(
                    start..start + 2,
                    "misplaced /- comment",
                    "put one /- before a whole node, argument or property",
                );
            }
            '#' => {
                let keyword = bare_word(scan, false);
                if !keyword.value.is_string() {
                    return Some(keyword);
                }
                scan.at = start;
                scan.foreign_comment();
            }
            // The configuration gives type annotations no meaning.
            '(' => match annotation_length(rest) {
                Some(length) => {
                    scan.at += length;
                    scan.edits.hide(start..scan.at);
                }
                None => scan.discard(),
            },
            ')' | ']' => scan.discard(),
            '[' if !is_bracketed_address(rest) => scan.discard(),
            c if is_double_quote(c) || is_single_quote(c) => return misquoted_string(scan, c),
            _ => return Some(bare_word(scan, base64)),
        }
        scan.skip_space();
    }
    None
}

fn decode(literal: &str) -> Option<KdlValue> {
    KdlEntry::parse(literal)
        .ok()
        .map(|entry| entry.value().clone())
}

/// Reads a quoted, raw or multi-line string, or a raw string of KDL 1 (`r"..."`).
fn string(scan: &mut Scanner<'_>) -> Option<Token> {
    let (start, rest) = (scan.at, scan.rest());
    let (prefix, quoted) = rest.split_at(rest.find('"')?);
    let (raw, hashes) = (!prefix.is_empty(), prefix.trim_start_matches('r'));
    let multiline = quoted
        .strip_prefix(TRIPLE_QUOTE)
        .is_some_and(|after| after.starts_with(is_newline));
    let quotes = if multiline { TRIPLE_QUOTE } else { "\"" };
    let (body, closing) = (&quoted[quotes.len()..], format!("{quotes}{hashes}"));

    let Some(length) = string_length(body, &closing, raw, multiline) else {
        let line = scan.rest_of_line();
        let (message, help) = match line.contains(is_double_quote) {
            true => (
                "the string starts with a straight quote but ends with a typographic one",
                "retype both quotes".into(),
            ),
            false => (
                "unterminated string",
                format!("add the closing quote: {closing}"),
            ),
        };
        scan.abort(start..start + line.len(), message, help);
        return None;
    };
    let content = start + prefix.len() + quotes.len();
    let (body, content) = (&body[..length], content..content + length);
    scan.at = content.end + closing.len();
    let span = start..scan.at;

    let simple = !raw
        && body
            .bytes()
            .all(|byte| (b' '..=b'~').contains(&byte) && byte != b'\\');
    let decoded = if simple {
        Some(body.into())
    } else {
        decode(&scan.text[span.clone()])
    };
    let verbatim = decoded.is_some();
    let value = match decoded {
        Some(value) => value,
        None if multiline => {
            let help = "put the closing quotes on their own line, indent every line at least as far, and double each backslash";
            scan.abort(start..content.start, "invalid multi-line string", help);
            return None;
        }
        None if raw => body.into(),
        None => unescape(scan, content.clone()),
    };

    Some(Token {
        span,
        content,
        value,
        verbatim,
    })
}

/// Returns the offset of the closing delimiter in `body`.
fn string_length(body: &str, closing: &str, raw: bool, multiline: bool) -> Option<usize> {
    let is_space = |(_, c): &(usize, char)| is_blank(*c) || is_newline(*c);
    let mut characters = body.char_indices().peekable();
    while let Some((offset, c)) = characters.next() {
        if c == '"' && body[offset..].starts_with(closing) {
            return Some(offset);
        } else if is_newline(c) && !multiline {
            break;
        } else if c == '\\' && !raw && is_space(&characters.next()?) {
            while characters.next_if(is_space).is_some() {}
        }
    }
    None
}

/// Decodes the content of a string that is not valid as written. Accepts `\/` and `\'`, and reports other unknown escapes.
fn unescape(scan: &mut Scanner<'_>, content: Range<usize>) -> KdlValue {
    let body = &scan.text[content.clone()];
    let mut literal = String::new();
    let mut characters = body.char_indices();
    while let Some((offset, c)) = characters.next() {
        match (c, if c == '\\' { characters.next() } else { None }) {
            (_, Some((_, escaped @ ('/' | '\'')))) => literal.push(escaped),
            (_, Some((_, escaped)))
                if "nrtbfsu\\\"".contains(escaped) || escaped.is_whitespace() =>
            {
                literal.extend([c, escaped])
            }
            (_, Some((_, other))) => {
                let (at, help) = (
                    content.start + offset,
                    format!("double the backslash: \\\\{other}"),
                );
                scan.error(
                    at..at + 1 + other.len_utf8(),
                    format!("unknown escape sequence `\\{other}`"),
                    help,
                );
                return body.into();
            }
            _ if is_invisible(c) || (c.is_control() && !c.is_whitespace()) => {
                literal.extend(c.escape_unicode())
            }
            _ => literal.push(c),
        }
    }
    decode(&format!("\"{literal}\"")).unwrap_or_else(|| {
        scan.error(
            content,
            "invalid escape sequence",
            "double the backslash, or write a code point as \\u{1F600}",
        );
        body.into()
    })
}

/// Reads a value in single or typographic quotes.
fn misquoted_string(scan: &mut Scanner<'_>, opening: char) -> Option<Token> {
    let double = is_double_quote(opening);
    let closes = |c| {
        if double {
            is_double_quote(c) || c == '"'
        } else {
            is_single_quote(c)
        }
    };
    let first = scan.bump();
    // Two single quotes can stand for a double quote.
    let doubled = !double && scan.rest().starts_with(opening);
    if doubled {
        scan.bump();
    }
    let rest = scan.rest();
    let Some(length) = rest
        .find(|c| closes(c) || is_newline(c))
        .filter(|end| rest[*end..].starts_with(closes))
    else {
        scan.abort(
            first,
            format!("unterminated quote {opening}"),
            "use straight double quotes: \"nginx.service\"",
        );
        return None;
    };
    let content = scan.at..scan.at + length;
    scan.at = content.end;
    scan.bump();
    if doubled && scan.rest().starts_with(closes) {
        scan.bump();
    }
    let body = &rest[..length];
    let value = if double && body.contains('\\') {
        unescape(scan, content.clone())
    } else {
        body.into()
    };
    Some(Token {
        span: first.start..scan.at,
        content,
        value,
        verbatim: false,
    })
}

/// Reads an unquoted token. Anything that KDL rejects, such as an IP address, is a string that lacks its quotes.
fn bare_word(scan: &mut Scanner<'_>, base64: bool) -> Token {
    let start = scan.bump().start;
    while let Some(c) = scan.rest().chars().next() {
        // `/-` starts a comment after a keyword such as `#true`, but not in an unquoted path.
        let ends_keyword = || scan.text[start..].starts_with('#') && scan.rest().starts_with("/-");
        if !c.is_ascii_alphanumeric() && (ends_word(scan, c, base64) || ends_keyword()) {
            break;
        }
        scan.at += c.len_utf8();
    }
    let source = &scan.text[start..scan.at];
    let mut word: String = source
        .chars()
        .filter(|c| !is_invisible(*c))
        .map(to_ascii)
        .collect();
    for (open, close) in [('[', ']'), ('(', ')')] {
        if word.len() > 1 && word.ends_with(close) && !word.contains(open) {
            word.pop();
        }
    }
    if matches!(word.as_str(), "true" | "false" | "null") {
        word.insert(0, '#');
    }
    let decoded = match word.as_str() {
        word if is_identifier(word) => Some(word.into()),
        word if word.contains(['/', '\\', '(', '=', '"']) => None,
        word => decode(word),
    };
    let verbatim = decoded.is_some() && word == source;
    Token {
        span: start..scan.at,
        content: start..scan.at,
        value: decoded.unwrap_or(word.into()),
        verbatim,
    }
}

/// Whether `word` is made of letters, digits and dashes, and needs no quotes.
pub fn is_identifier(word: &str) -> bool {
    word.starts_with(char::is_alphabetic)
        && word.chars().all(|c| c.is_alphanumeric() || c == '-')
        && !matches!(word, "true" | "false" | "null" | "inf" | "nan")
}

fn ends_word(scan: &Scanner<'_>, c: char, base64: bool) -> bool {
    let after = &scan.rest()[c.len_utf8()..];
    match to_ascii(c) {
        '{' | '}' | ';' | '"' => true,
        '=' => !base64,
        // After a colon, `//` is part of a URL.
        '/' if c == '/' => {
            after.starts_with('*')
                || (after.starts_with('/') && !base64 && !scan.text[..scan.at].ends_with(':'))
        }
        ',' => after
            .chars()
            .next()
            .is_none_or(|c| is_blank(c) || is_newline(c) || c == '"'),
        '\\' => scan.at_line_continuation(),
        _ => is_newline(c) || is_blank(c) || is_double_quote(c),
    }
}

/// Returns the length of the `(type)` at the start of `text`. Parentheses that no value follows are not an annotation.
fn annotation_length(text: &str) -> Option<usize> {
    let mut scan = Scanner::new(text);
    scan.bump();
    scan.skip_space();
    if scan.rest().trim_start_matches('#').starts_with('"') {
        string(&mut scan)?;
    } else {
        scan.at += scan
            .rest()
            .find(|c| is_blank(c) || is_newline(c) || "()/\\".contains(c))?;
    }
    scan.skip_space();
    scan.rest().strip_prefix(')')?;
    let length = scan.bump().end;
    scan.skip_space();
    (!scan.at_end_of_entries() && scan.peek() != Some('(')).then_some(length)
}

/// Distinguishes `[2001:db8::1]:80` from a list in brackets.
fn is_bracketed_address(rest: &str) -> bool {
    let end = rest[1..].find(|c: char| !c.is_ascii_hexdigit() && !matches!(c, ':' | '.'));
    end.is_some_and(|end| rest[1..=end].contains(':') && rest[end + 1..].starts_with(']'))
}
