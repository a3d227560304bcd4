//! The file as a tree of nodes. What KDL allows is read as KDL; what people write instead, and can mean one thing only, as that.
//!
//! A library reads it for commands that change the file (`standard`). Daemons and the generator of process 1 need three things that it has not:
//! time that grows no faster than the file, a depth that cannot end the process, and one mistake for one cause.

use crate::characters::{is_blank, is_double_quote, is_newline, is_single_quote};
use crate::keywords::{canonical, has_property};
use crate::limits;
use crate::problem::Problem;
use crate::scan::Scan;
use crate::schema::is_top_level;
use miette::SourceSpan;

/// A word and where it stands.
#[derive(Clone, Debug, PartialEq)]
pub struct Word {
    value: String,
    span: SourceSpan,
}

impl Word {
    pub fn value(&self) -> &str {
        &self.value
    }

    pub fn span(&self) -> SourceSpan {
        self.span
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    String(String),
    Integer(i128),
    /// As it is written.
    Float(String),
    Bool(bool),
    Null,
}

impl Value {
    pub fn as_string(&self) -> Option<&str> {
        if let Value::String(text) = self { Some(text) } else { None }
    }

    pub fn as_integer(&self) -> Option<i128> {
        if let Value::Integer(number) = self { Some(*number) } else { None }
    }
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Value::String(text) | Value::Float(text) => f.write_str(text),
            Value::Integer(number) => write!(f, "{number}"),
            Value::Bool(yes) => write!(f, "{yes}"),
            Value::Null => f.write_str("null"),
        }
    }
}

/// An argument, or a property if it has a name.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    name: Option<Word>,
    value: Value,
    span: SourceSpan,
}

impl Entry {
    pub fn name(&self) -> Option<&Word> {
        self.name.as_ref()
    }

    pub fn value(&self) -> &Value {
        &self.value
    }

    pub fn span(&self) -> SourceSpan {
        self.span
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    name: Word,
    entries: Vec<Entry>,
    children: Option<Vec<Node>>,
}

impl Node {
    pub fn name(&self) -> &Word {
        &self.name
    }

    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The property called `key`.
    pub fn entry(&self, key: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.name.as_ref().is_some_and(|name| name.value == key))
    }

    pub fn children(&self) -> &[Node] {
        self.children.as_deref().unwrap_or_default()
    }

    pub fn iter_children(&self) -> impl Iterator<Item = &Node> {
        self.children().iter()
    }

    /// Takes what stands on the next line, `other`, for its own: that begins with a property or a value.
    fn take(&mut self, other: Node) {
        let Node { name, mut entries, children } = other;
        match entries.first_mut().filter(|first| first.name.is_none() && has_property(&self.name.value, &name.value)) {
            Some(first) => first.name = Some(name),
            None => self.entries.push(Entry { span: name.span, value: Value::String(name.value), name: None }),
        }
        self.entries.extend(entries);
        self.children = children;
    }
}

/// What was read.
pub struct Tree {
    pub nodes: Vec<Node>,
    pub problems: Vec<Problem>,
    /// There is more after the mistakes, and nobody can say what.
    pub broken: bool,
    /// It is not KDL as it should be, or says something else there.
    pub bent: bool,
    pub comments: Vec<std::ops::Range<usize>>,
}

/// Reads `text`; `legacy_encoding`: it was in an old encoding.
pub fn read(text: &str, legacy_encoding: bool) -> Tree {
    let mut reader = Reader { scan: Scan::new(text, legacy_encoding), open: Vec::new(), suspect: None, words: 0 };
    let nodes = reader.nodes();
    let problems = reader.scan.finish();
    let Scan { broken, bent, comments, .. } = reader.scan;
    Tree { nodes, problems, broken, bent, comments }
}

/// After so many lines that no configuration has, none is expected any more.
const STRANGERS: usize = 50;
/// Bytes of a type in brackets, `(u8)`.
const TYPE: usize = 24;

struct Reader<'a> {
    scan: Scan<'a>,
    /// Braces that are open: where, and how far their line is indented.
    open: Vec<(usize, usize)>,
    /// A brace that was open still when a line began that is not further in than its own.
    suspect: Option<(usize, usize)>,
    words: usize,
}

impl Reader<'_> {
    fn nodes(&mut self) -> Vec<Node> {
        let mut nodes: Vec<Node> = Vec::new();
        while !self.scan.broken {
            self.between();
            if self.open.is_empty() && nodes.len() == STRANGERS && !nodes.iter().any(|node| is_top_level(&node.name.value)) {
                break; // `foreign` says what it is
            }
            match self.scan.peek() {
                None => break,
                Some('}') if !self.open.is_empty() => break,
                Some('}') => {
                    let at = self.scan.at;
                    let help = "remove it, or look for a { that is missing before it";
                    self.scan.stop(at..at + 1, "this brace closes nothing", help);
                }
                Some('{') => self.late_children(nodes.last_mut()),
                Some('/') if self.scan.eat("/-") => {
                    self.between();
                    self.node();
                }
                Some(_) => {
                    let node = self.node();
                    match nodes.last_mut().zip(node.as_ref()).is_some_and(|(last, node)| self.goes_on(last, node)) {
                        true => nodes.last_mut().into_iter().zip(node).for_each(|(last, node)| last.take(node)),
                        false => nodes.extend(node),
                    }
                }
            }
        }
        nodes
    }

    /// Whether `node` is no node, but more of `last`, whose line was too long for somebody: a value in quotes, or a property of that node.
    fn goes_on(&mut self, last: &Node, node: &Node) -> bool {
        let (name, start) = (&node.name.value, node.name.span.offset());
        let quoted = self.scan.text[start..].starts_with(|c| c == '"' || is_double_quote(c) || is_single_quote(c));
        let property = has_property(&last.name.value, name) && !is_top_level(name) && !node.entries.is_empty();
        let more = last.children.is_none() && !last.entries.is_empty();
        let found = more && if quoted { canonical(name).is_none() } else { property };
        self.scan.bent |= found;
        found
    }

    /// Empty lines, and comments, of other languages as well.
    fn between(&mut self) {
        let mut fresh = self.scan.line == self.scan.at;
        while !self.scan.broken {
            self.scan.blanks();
            let rest = self.scan.rest();
            match rest.chars().next() {
                Some(c) if is_newline(c) => {
                    self.scan.newline();
                    fresh = true;
                }
                Some('/') if rest.starts_with("//") => self.scan.skip_line(),
                Some(';') if !fresh || rest[1..].trim_start_matches(is_blank).starts_with(is_newline) => {
                    self.scan.bump()
                }
                Some(_) if foreign_comment(rest) => self.comment(),
                _ => return,
            }
        }
    }

    fn comment(&mut self) {
        let start = self.scan.at;
        self.scan.skip_line();
        let help = "a comment begins with //";
        self.scan.once(start..self.scan.at, "this is no comment here".into(), help);
    }

    /// Braces that begin on a line of their own belong to the node before.
    fn late_children(&mut self, last: Option<&mut Node>) {
        let at = self.scan.at;
        match last.filter(|node| node.children.is_none()) {
            Some(node) => {
                self.scan.bent = true;
                node.children = Some(self.children());
            }
            None => {
                let help = "for example: group \"default\" { candidates \"alpha\" \"beta\"; }";
                self.scan.stop(at..at + 1, "there is no name before this brace", help);
            }
        }
    }

    fn children(&mut self) -> Vec<Node> {
        let (start, line) = (self.scan.at, &self.scan.text[self.scan.line..self.scan.at]);
        if self.open.len() == limits::DEPTH {
            let help = "a configuration needs four: look for one that is not closed";
            self.scan.stop(start..start + 1, format!("more than {} braces within each other", limits::DEPTH), help);
            return Vec::new();
        }
        let indent = line.find(|c| !is_blank(c)).unwrap_or(line.len());
        self.open.push((start, indent));
        self.scan.bump();
        let nodes = self.nodes();
        self.open.pop();
        if self.scan.peek() == Some('}') {
            self.scan.bump();
        } else if !self.scan.broken {
            let (brace, before) = self.suspect.unwrap_or((start, self.scan.at));
            let number = 1 + self.scan.text[..before].matches('\n').count();
            let help = match self.suspect {
                Some(_) => format!("write a }} before line {number}"),
                None => "write a } after what belongs to it".into(),
            };
            self.scan.stop(brace..brace + 1, "this brace is not closed", help);
        }
        nodes
    }

    fn node(&mut self) -> Option<Node> {
        let start = self.scan.at;
        let before = &self.scan.text[self.scan.line..start];
        if let Some((brace, indent)) = self.open.last()
            && before.len() <= *indent
            && before.chars().all(is_blank)
        {
            self.suspect.get_or_insert((*brace, start));
        }
        let value = self.value(false)?;
        let span = SourceSpan::from(start..self.scan.at);
        let mut name = value.to_string();
        if let Some(short) = name.strip_suffix(':') {
            (name, self.scan.bent) = (short.to_owned(), true);
        }
        self.canonical(&mut name);
        let mut node = Node { name: Word { value: name, span }, entries: Vec::new(), children: None };
        while !self.scan.broken {
            self.scan.blanks();
            let rest = self.scan.rest();
            match self.scan.peek() {
                None | Some('}' | ';') => break,
                Some(c) if is_newline(c) => break,
                Some('{') => {
                    node.children = Some(self.children());
                    break;
                }
                Some('=' | ':') if node.entries.is_empty() && !rest.starts_with("::") => self.scan.bump(),
                Some('/') if rest.starts_with("//") => break,
                Some('/') if self.scan.eat("/-") => self.dropped(),
                Some(_) => self.entry(&mut node),
            }
        }
        Some(node)
    }

    /// What stands after `/-` is not there.
    fn dropped(&mut self) {
        self.scan.blanks();
        if self.scan.peek() == Some('{') {
            self.children();
        } else {
            let nothing = Word { value: String::new(), span: (0, 0).into() };
            self.entry(&mut Node { name: nothing, entries: Vec::new(), children: None });
        }
    }

    fn entry(&mut self, node: &mut Node) {
        let start = self.scan.at;
        let Some(value) = self.value(false) else { return };
        let bare = self.scan.inside.start == start;
        let (mut end, inside) = (self.scan.at, self.scan.inside.clone());
        let mut entry = Entry { name: None, value, span: (start..end).into() };
        self.scan.blanks();
        if let Value::String(text) = &entry.value {
            let mut key = text.trim_end_matches(':').to_owned();
            let equals = self.scan.peek() == Some('=');
            let colon = bare && (key != *text || self.scan.peek() == Some(':'));
            if (equals || bare) && !["option", "secret"].contains(&node.name.value.as_str()) {
                self.canonical(&mut key);
            }
            if equals || (bare && has_property(&node.name.value, &key) && (colon || !node.entries.is_empty())) {
                self.scan.bent |= !equals;
                if equals || self.scan.peek() == Some(':') {
                    self.scan.bump();
                }
                self.scan.blanks();
                let Some(value) = self.value(key == "key") else { return };
                end = self.scan.at;
                let name = Word { value: key, span: (start..inside.end).into() };
                entry = Entry { name: Some(name), value, span: (start..end).into() };
            } else {
                self.scan.inside = inside;
            }
        }
        let (span, free) = (entry.span, entry.name().is_some_and(|name| name.value == "reason"));
        if let Value::String(text) = &mut entry.value
            && (!free || text.len() > limits::TEXT)
        {
            self.scan.look(span, text, node.name.value == "cluster");
        }
        node.entries.push(entry);
    }

    /// One value, or the end of the line where a comment begins.
    fn value(&mut self, whole: bool) -> Option<Value> {
        self.words += 1;
        if self.words > limits::WORDS {
            let (at, help) = (self.scan.at, "no cluster needs so many: was something else written into this file?");
            self.scan.stop(at..at, format!("more than {} words", limits::WORDS), help);
            return None;
        }
        loop {
            let start = self.scan.at;
            let rest = self.scan.rest();
            let c = rest.chars().next()?;
            let marks = rest.len() - rest.trim_start_matches('#').len();
            match c {
                '"' => return Some(Value::String(self.scan.string())),
                '#' if rest[marks..].starts_with('"') => return Some(Value::String(self.scan.raw(marks))),
                '#' => {
                    self.scan.bump();
                    if let Some(value) = keyword(&self.scan.word(false)) {
                        return Some(value);
                    }
                    self.scan.at = start;
                    self.comment();
                    return None;
                }
                'r' if self.old_raw() => return Some(Value::String(self.scan.raw(rest[1..].find('"').unwrap_or(0)))),
                '(' if self.annotation() => continue,
                '(' | ')' | ']' => self.scan.bump(),
                '[' if !is_bracketed_address(rest) => self.scan.bump(),
                _ if is_double_quote(c) || is_single_quote(c) => return self.scan.typed(c).map(Value::String),
                _ => return Some(self.word(whole)),
            }
            self.scan.bent = true;
            self.scan.blanks();
            let rest = self.scan.rest();
            if rest.starts_with("//") || rest.starts_with(|c: char| is_newline(c) || matches!(c, '{' | '}' | ';')) {
                return None;
            }
        }
    }

    /// A raw string of KDL 1: `r"..."`, `r#"..."#`.
    fn old_raw(&mut self) -> bool {
        let found = self.scan.rest()[1..].trim_start_matches('#').starts_with('"');
        self.scan.at += usize::from(found);
        found
    }

    /// `(type)` before a value says nothing here.
    fn annotation(&mut self) -> bool {
        let rest = self.scan.rest();
        let near = &rest[..rest.floor_char_boundary(TYPE)];
        let end = near.find(|c: char| c == ')' || is_newline(c)).filter(|end| rest[*end..].starts_with(')'));
        let found = end.filter(|end| rest[end + 1..].starts_with(|c: char| !is_blank(c) && !is_newline(c) && c != '{'));
        self.scan.at += found.map_or(0, |end| end + 1);
        found.is_some()
    }

    fn word(&mut self, whole: bool) -> Value {
        let mut word = self.scan.word(whole);
        for (open, close) in [('[', ']'), ('(', ')')] {
            if word.len() > 1 && word.ends_with(close) && !word.contains(open) {
                word.pop();
            }
        }
        let legacy_encoding = ["true", "false", "null"].contains(&word.as_str()).then(|| keyword(&word)).flatten();
        legacy_encoding.or_else(|| number(&word)).unwrap_or(Value::String(word))
    }

    fn canonical(&mut self, word: &mut String) {
        if let Some(known) = canonical(word) {
            self.scan.bent |= known != word;
            known.clone_into(word);
        }
    }
}

/// `[2001:db8::1]:80`, and not a list as other languages have it.
fn is_bracketed_address(rest: &str) -> bool {
    let end = rest[1..].find(|c: char| !c.is_ascii_hexdigit() && !matches!(c, ':' | '.'));
    end.is_some_and(|end| rest[1..=end].contains(':') && rest[end + 1..].starts_with(']'))
}

fn foreign_comment(rest: &str) -> bool {
    let bytes = rest.as_bytes();
    let slash = bytes.first() == Some(&b'/') && bytes.get(1).is_none_or(u8::is_ascii_whitespace);
    let hash = bytes.first() == Some(&b'#') && !rest.trim_start_matches('#').starts_with('"');
    let word = |word: &str| rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    hash || slash
        || [";", "--", "<!--", "%", "!", "\\\\", "* "].iter().any(|mark| rest.starts_with(mark))
        || word("rem ")
}

fn keyword(word: &str) -> Option<Value> {
    match word {
        "true" => Some(Value::Bool(true)),
        "false" => Some(Value::Bool(false)),
        "null" => Some(Value::Null),
        "inf" | "-inf" | "nan" => Some(Value::Float(word.to_owned())),
        _ => None,
    }
}

/// A number of KDL; anything else that begins with a digit is text, as an address is.
fn number(word: &str) -> Option<Value> {
    let (sign, digits) = match word.strip_prefix(['+', '-']) {
        Some(rest) => (if word.starts_with('-') { -1 } else { 1 }, rest),
        None => (1, word),
    };
    if !digits.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let plain = digits.replace('_', "");
    let radix = [("0x", 16), ("0o", 8), ("0b", 2)].into_iter().find(|(mark, _)| plain.starts_with(mark));
    let whole = match radix {
        Some((_, radix)) => i128::from_str_radix(&plain[2..], radix),
        None => plain.parse(),
    };
    let fraction = plain.split(['.', 'e', 'E']).all(|part| !part.is_empty()) && plain.parse::<f64>().is_ok();
    let float = || (fraction && plain.contains(['.', 'e', 'E'])).then(|| Value::Float(word.to_owned()));
    whole.ok().map(|whole| Value::Integer(sign * whole)).or_else(float)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kdl::{KdlDocument, KdlValue};

    /// What a node says, without its places.
    type Said = (String, Vec<(Option<String>, Value)>, Vec<Node0>);
    #[derive(Debug, PartialEq)]
    struct Node0(Said);

    fn ours(nodes: &[Node]) -> Vec<Node0> {
        let entry = |entry: &Entry| (entry.name().map(|name| name.value.clone()), entry.value.clone());
        let one = |node: &Node| {
            let children = node.children.as_deref().unwrap_or_default();
            Node0((node.name.value.clone(), node.entries.iter().map(entry).collect(), ours(children)))
        };
        nodes.iter().map(one).collect()
    }

    fn theirs(document: &KdlDocument) -> Vec<Node0> {
        let value = |value: &KdlValue| match value {
            KdlValue::String(text) => Value::String(text.clone()),
            KdlValue::Integer(number) => Value::Integer(*number),
            KdlValue::Float(number) => Value::Float(number.to_string()),
            KdlValue::Bool(yes) => Value::Bool(*yes),
            KdlValue::Null => Value::Null,
        };
        let one = |node: &kdl::KdlNode| {
            let entries = node.entries().iter();
            let entries = entries.map(|entry| (entry.name().map(|name| name.value().to_owned()), value(entry.value())));
            let children = node.children().map(theirs).unwrap_or_default();
            Node0((node.name().value().to_owned(), entries.collect(), children))
        };
        document.nodes().iter().map(one).collect()
    }

    /// Whatever KDL allows says the same to us as to the library; unless it is KDL by chance, and `bent`.
    fn compare(text: &str) -> bool {
        let Ok(document) = KdlDocument::parse_v2(text) else { return false };
        let tree = read(text, false);
        if !tree.bent && tree.problems.is_empty() {
            assert_eq!(ours(&tree.nodes), theirs(&document), "{text}");
        }
        !tree.bent && tree.problems.is_empty()
    }

    #[test]
    fn what_kdl_allows_is_read_as_kdl() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut same = 0;
        for folder in [root.join("../../kdl-examples"), root.join("tests/invalid")] {
            for file in std::fs::read_dir(folder).unwrap() {
                same += usize::from(std::fs::read_to_string(file.unwrap().path()).is_ok_and(|text| compare(&text)));
            }
        }
        assert!(same > 100, "only {same}");
        let odd = [
            "a \"x\" y=1 { b; c { d; }; }; e",
            "a /- \"gone\" \"there\" /-k=2 /-{ x; } { y; }",
            "/- a { b; }\nc /* in /* it */ */ d \\ // more\n  e",
            "a #\"C:\\x\"# ##\"a\"#b\"## \"\\u{1F600}\\s\\t\\\\\" #true #null -5 0x1F 1_000",
            "a \"\"\"\n    one\n      two\n\n    three\n    \"\"\"",
            "a #\"\"\"\n  one\\n\n  \"\"\"#\nb",
            "a \"one \\\n      two\"",
            "(t)a (t)\"x\" k=(t)\"y\"",
            "a b = c\n\n\n;\r\nd",
            "\"quoted name\" \"k\"=v",
        ];
        for text in odd {
            let kdl = KdlDocument::parse_v2(text).is_ok();
            assert_eq!(compare(text), kdl, "{text}\n{:?}", read(text, false).problems);
        }
    }
}
