//! The letters of the file: blanks, comments, strings and words, as KDL has them and as people type them.

use crate::characters::{
    sanitize, find_typographic_dash, is_blank, is_double_quote, is_newline, is_single_quote, is_invisible, find_suspicious, to_ascii,
};
use crate::fields::report;
use crate::limits;
use crate::problem::Problem;
use miette::SourceSpan;
use std::ops::Range;

/// A place in the text, and what was noticed on the way there.
pub struct Scan<'a> {
    pub text: &'a str,
    pub at: usize,
    /// Where the line begins.
    pub line: usize,
    /// The text was in an old encoding: its letters beyond ASCII are a guess.
    pub legacy_encoding: bool,
    /// Something was not as KDL has it, and was taken for what it was meant to be.
    pub bent: bool,
    /// What follows cannot be told apart any more.
    pub broken: bool,
    pub problems: Vec<Problem>,
    pub comments: Vec<Range<usize>>,
    /// Where the last value stands, without its quotes.
    pub inside: Range<usize>,
    /// Mistakes that are said once, with the number of their places.
    repeated: Vec<(String, usize, usize)>,
}

impl<'a> Scan<'a> {
    pub fn new(text: &'a str, legacy_encoding: bool) -> Scan<'a> {
        Scan {
            text,
            at: 0,
            line: 0,
            legacy_encoding,
            bent: false,
            broken: false,
            problems: Vec::new(),
            comments: Vec::new(),
            inside: 0..0,
            repeated: Vec::new(),
        }
    }

    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// The next character, or the plain one that it stands for.
    pub fn peek(&self) -> Option<char> {
        self.rest().chars().next().map(to_ascii)
    }

    pub fn bump(&mut self) {
        self.at += self.rest().chars().next().map_or(0, char::len_utf8);
    }

    pub fn eat(&mut self, word: &str) -> bool {
        let found = self.rest().starts_with(word);
        self.at += if found { word.len() } else { 0 };
        found
    }

    /// A mistake after which nothing else can be said.
    pub fn stop(&mut self, span: Range<usize>, message: impl Into<String>, help: impl Into<String>) {
        report(&mut self.problems, span.into(), message, help);
        self.broken = true;
    }

    /// A mistake that is probably made all over the file: its first place counts.
    pub fn once(&mut self, span: Range<usize>, message: String, help: &str) {
        let kinds = self.repeated.len();
        match self.repeated.iter_mut().find(|(kind, ..)| *kind == message) {
            Some((_, _, places)) => *places += 1,
            None if kinds > limits::SHOWN => {} // nobody is told of so many
            None => {
                self.repeated.push((message.clone(), self.problems.len(), 0));
                report(&mut self.problems, span.into(), message, help);
            }
        }
    }

    /// The mistakes, each with the number of its other places.
    pub fn finish(&mut self) -> Vec<Problem> {
        for (_, index, places) in self.repeated.iter().filter(|(_, _, places)| *places > 0) {
            let plural = if *places == 1 { "" } else { "s" };
            self.problems[*index].help.push_str(&format!(" (and in {places} more place{plural})"));
        }
        std::mem::take(&mut self.problems)
    }

    /// To the end of the line, which is left there.
    pub fn skip_line(&mut self) {
        let start = self.at;
        self.at += self.rest().find(is_newline).unwrap_or(self.rest().len());
        self.comments.push(start..self.at);
    }

    /// What separates words on a line. A comma does, too: lists have them elsewhere.
    pub fn blanks(&mut self) {
        while let Some(c) = self.rest().chars().next() {
            if c == '/' && self.rest().starts_with("/*") {
                self.block_comment();
            } else if c == '\\' && self.continued() {
                self.at += 1;
                let line = self.rest().find(is_newline).unwrap_or(self.rest().len());
                self.at += line;
                self.newline();
            } else if is_blank(c) || is_invisible(c) || matches!(c, ',' | '，' | '、') {
                self.bent |= !is_blank(c) && self.at > 0;
                self.at += c.len_utf8();
            } else {
                return;
            }
        }
    }

    pub fn newline(&mut self) {
        self.bump();
        self.line = self.at;
    }

    /// Whether nothing but a comment comes after this backslash.
    fn continued(&self) -> bool {
        let after = self.rest()[1..].trim_start_matches(|c| is_blank(c) || is_invisible(c));
        after.is_empty() || after.starts_with(is_newline) || after.starts_with("//")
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
        self.stop(start..start + 2, "this comment does not end", "write */ after it, or // before each line");
    }

    /// A string from its first `"` on.
    pub fn string(&mut self) -> String {
        if self.rest().starts_with("\"\"\"") && self.rest()[3..].starts_with(is_newline) {
            return self.lines(0);
        }
        let start = self.at;
        let mut escaped = false;
        let mut over = false; // a backslash and a newline: blanks up to the next word
        for (n, c) in self.rest().char_indices().skip(1) {
            if std::mem::take(&mut escaped) {
                over = is_newline(c) || is_blank(c);
            } else if over && (is_newline(c) || is_blank(c)) {
            } else if c == '"' {
                self.at = start + n + 1;
                self.inside = start + 1..start + n;
                return self.unescape(start + 1..start + n);
            } else if is_newline(c) {
                break;
            } else {
                (escaped, over) = (c == '\\', false);
            }
        }
        let line = self.rest().find(is_newline).unwrap_or(self.rest().len());
        let (message, help) = match self.rest()[..line].contains(is_double_quote) {
            true => ("this begins with a straight quote, and ends with a typographic one", "type both quotes anew"),
            false => ("the quotes that open here are not closed on this line", "write a \" after the value"),
        };
        self.stop(start..start + line, message, help);
        String::new()
    }

    /// Puts in what escapes stand for.
    pub fn unescape(&mut self, span: Range<usize>) -> String {
        let raw = &self.text[span.clone()];
        let mut out = String::with_capacity(raw.len());
        let mut rest = raw;
        while let Some(next) = rest.find('\\') {
            out.push_str(&rest[..next]);
            let (at, after) = (span.end - rest.len() + next, &rest[next + 1..]);
            let Some(letter) = after.chars().next() else { break };
            rest = &after[letter.len_utf8()..];
            match letter {
                'n' => out.push('\n'),
                'r' => out.push('\r'),
                't' => out.push('\t'),
                'b' => out.push('\u{8}'),
                'f' => out.push('\u{c}'),
                's' => out.push(' '),
                '\\' | '"' | '/' | '\'' => out.push(letter),
                'u' if let Some((c, end)) = unicode(rest) => {
                    out.push(c);
                    rest = &rest[end..];
                }
                blank if is_blank(blank) || is_newline(blank) => {
                    rest = rest.trim_start_matches(|c| is_blank(c) || is_newline(c));
                }
                other => {
                    let message = format!("`\\{other}` means nothing in quotes");
                    let help = format!("a backslash is written twice: \\\\{other}");
                    self.once(at..at + 1 + other.len_utf8(), message, &help);
                    out.extend(['\\', other]);
                }
            }
        }
        out.push_str(rest);
        out
    }

    /// A string as it is, with so many `#` around it.
    pub fn raw(&mut self, marks: usize) -> String {
        let start = self.at;
        self.at += marks;
        if self.rest().starts_with("\"\"\"") && self.rest()[3..].starts_with(is_newline) {
            return self.lines(marks);
        }
        self.at += 1;
        let end = format!("\"{}", "#".repeat(marks));
        let Some(length) = self.rest().find(&end).filter(|length| !self.rest()[..*length].contains(is_newline)) else {
            self.stop(start..self.at, "this string does not end on its line", format!("write {end} after it"));
            return String::new();
        };
        self.inside = self.at..self.at + length;
        self.at += length + end.len();
        self.text[self.inside.clone()].to_owned()
    }

    /// Several lines between `"""`; what stands before the last ones belongs to none of them.
    fn lines(&mut self, marks: usize) -> String {
        let start = self.at;
        self.at += 3;
        let end = format!("\"\"\"{}", "#".repeat(marks));
        let Some(length) = self.rest().find(&end) else {
            self.stop(
                start..start + 3,
                "these lines do not end",
                format!("write {end} after them, on a line of its own"),
            );
            return String::new();
        };
        self.inside = self.at..self.at + length;
        self.at += length + end.len();
        let body = self.text[self.inside.clone()].replace("\r\n", "\n").replace(is_newline, "\n");
        let (body, indent) = body[1..].rsplit_once('\n').unwrap_or(("", &body[1..]));
        let without = |line: &str| line.strip_prefix(indent).unwrap_or(line.trim_start()).to_owned();
        let text = body.split('\n').map(without).collect::<Vec<_>>().join("\n");
        if marks > 0 || !text.contains('\\') {
            return text;
        }
        let mut inner = Scan::new(&text, self.legacy_encoding);
        let value = inner.unescape(0..text.len());
        for problem in inner.finish() {
            self.stop(start..start + 3, problem.message, problem.help);
        }
        value
    }

    /// A value in quotes that are none here: those of a shell, or of a word processor. `None`: they do not end.
    pub fn typed(&mut self, opener: char) -> Option<String> {
        self.bent = true;
        let start = self.at;
        let double = is_double_quote(opener);
        let closes = |c| if double { is_double_quote(c) || c == '"' } else { is_single_quote(c) };
        // Two single ones may stand for a double one.
        let width = if !double && self.rest()[opener.len_utf8()..].starts_with(opener) { 2 } else { 1 };
        self.at += opener.len_utf8() * width;
        let end = self.rest().find(|c| closes(c) || is_newline(c));
        let Some(length) = end.filter(|end| self.rest()[*end..].starts_with(closes)) else {
            let message = format!("the quotes {opener} open here, and are not closed");
            self.stop(start..start + opener.len_utf8(), message, "write values in plain quotes: \"nginx.service\"");
            return None;
        };
        let inside = self.at..self.at + length;
        self.at += length;
        for _ in 0..width {
            if self.rest().starts_with(closes) {
                self.bump();
            }
        }
        self.inside = inside.clone();
        Some(if double { self.unescape(inside) } else { self.text[inside].to_owned() })
    }

    /// A word without quotes. `whole`: with all that KDL would end it at, as in a key in base64.
    pub fn word(&mut self, whole: bool) -> String {
        let start = self.at;
        loop {
            let usual = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
            self.at += self.rest().bytes().take_while(usual).count();
            let (rest, before) = (self.rest(), &self.text[start..self.at]);
            let Some(c) = rest.chars().next() else { break };
            let comment = rest.starts_with("/*") || (rest.starts_with("//") && !whole && !before.ends_with(':'));
            let last = || rest[c.len_utf8()..].chars().next().is_none_or(|c| is_blank(c) || is_newline(c) || c == '"');
            let ends = is_newline(c)
                || is_blank(c)
                || is_double_quote(c)
                || matches!(to_ascii(c), '{' | '}' | ';' | '"')
                || (to_ascii(c) == '=' && !whole)
                || (c == ',' && last());
            if (comment || ends) && self.at > start {
                break;
            }
            self.at += c.len_utf8();
        }
        self.inside = start..self.at;
        let raw = &self.text[start..self.at];
        if raw.is_ascii() {
            return raw.to_owned();
        }
        let word: String = raw.chars().filter(|c| !is_invisible(*c)).map(to_ascii).collect();
        self.bent |= word != raw;
        word
    }

    /// Complains about what nobody typed on purpose in the last value, and takes it out: one cause, one mistake. An escape is on purpose.
    /// `words`: it may be a few words for people.
    pub fn look(&mut self, span: SourceSpan, value: &mut String, words: bool) {
        let (inside, span) = (&self.text[self.inside.clone()], span.offset()..span.offset() + span.len());
        if self.legacy_encoding && !inside.is_ascii() {
            let help = "save the file as UTF-8; in comments it does not matter";
            self.once(span, "this is not in UTF-8, but in an old encoding (Latin-1, Windows-1252)".into(), help);
        } else if value.len() > limits::TEXT {
            let message = format!("a value of {} bytes", value.len());
            report(&mut self.problems, span.into(), message, format!("at most {}", limits::TEXT));
            value.truncate(value.floor_char_boundary(60));
        } else if let Some((what, help)) = find_suspicious(inside).or_else(|| find_typographic_dash(inside).filter(|_| !words)) {
            self.once(span, format!("{what} in a value"), help);
            *value = sanitize(value);
        }
    }
}

/// `{1F600}`, and where it ends.
fn unicode(text: &str) -> Option<(char, usize)> {
    let end = text[..text.floor_char_boundary(9)].find('}').filter(|_| text.starts_with('{'))?;
    Some((char::from_u32(u32::from_str_radix(&text[1..end], 16).ok()?)?, end + 1))
}
