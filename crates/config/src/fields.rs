//! Typed access to the arguments and properties of a KDL node.

use crate::characters::escape_for_terminal;
use crate::problem::{Problem, suggest};
use crate::quantities::duration;
use kdl::{KdlEntry, KdlNode, KdlValue};
use miette::SourceSpan;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A value with its location in the source.
#[derive(Clone, Debug)]
pub struct Spanned<T> {
    pub value: T,
    pub span: SourceSpan,
}

impl<T: Default> Default for Spanned<T> {
    fn default() -> Self {
        Self {
            value: T::default(),
            span: 0.into(),
        }
    }
}

impl<T: Copy> Spanned<T> {
    /// Returns the value if it is in `range`, and otherwise reports the setting `name`.
    pub fn check_range<U: TryFrom<T> + PartialOrd>(
        &self,
        name: &str,
        range: RangeInclusive<U>,
        help: &str,
        problems: &mut Vec<Problem>,
    ) -> Option<U> {
        let value = U::try_from(self.value)
            .ok()
            .filter(|value| range.contains(value));
        if value.is_none() {
            report(
                problems,
                self.span,
                format!("`{name}` is out of range"),
                help,
            );
        }
        value
    }
}

/// Validates a program and its arguments. The help for a relative path shows the program `example`.
pub fn command_line(
    words: &[Spanned<String>],
    example: &str,
    problems: &mut Vec<Problem>,
) -> Vec<String> {
    if let Some(program) = words.first()
        && !program.value.starts_with('/')
    {
        report(
            problems,
            program.span,
            format!("program \"{}\" is not an absolute path", program.value),
            format!("for example: \"{example}\""),
        );
    }
    if let Some(word) = words
        .iter()
        .find(|word| word.value.contains(char::is_control))
    {
        report(
            problems,
            word.span,
            "the argument contains a control character",
            "move the command into a script",
        );
    }

    words.iter().map(|word| word.value.clone()).collect()
}

/// Reports that the lock `group` has a `feature` that only a group with services can have.
pub fn reject_in_lock(problems: &mut Vec<Problem>, span: SourceSpan, group: &str, feature: &str) {
    report(
        problems,
        span,
        format!("lock group \"{group}\" cannot have {feature}"),
        "add a unit or an address; without either, the group is only a lock for scripts",
    );
}

/// Returns the span of the node's name, which errors about the whole node point at.
pub fn name_span(node: &KdlNode) -> SourceSpan {
    node.name().span()
}

pub fn report(
    problems: &mut Vec<Problem>,
    span: SourceSpan,
    message: impl Into<String>,
    help: impl Into<String>,
) {
    problems.push(Problem {
        span,
        message: printable_line(&message.into()),
        help: printable_line(&help.into()),
    });
}

/// Shortens and escapes a message that quotes user input, so that it prints as one line.
pub fn printable_line(text: &str) -> String {
    const MAX_BYTES: usize = 600;
    if text.len() <= MAX_BYTES {
        return escape_for_terminal(text).replace('\n', "<U+000A>");
    }
    let (start, end) = (
        text.floor_char_boundary(MAX_BYTES / 2),
        text.ceil_char_boundary(text.len() - MAX_BYTES / 2),
    );
    escape_for_terminal(&format!("{} ... {}", &text[..start], &text[end..]))
        .replace('\n', "<U+000A>")
}

fn type_name(value: &KdlValue) -> &'static str {
    match value {
        KdlValue::String(_) => "a string",
        KdlValue::Integer(_) => "an integer",
        KdlValue::Float(_) => "a number",
        KdlValue::Bool(_) => "a boolean",
        KdlValue::Null => "null",
    }
}

fn string_value(
    entry: &KdlEntry,
    what: &str,
    problems: &mut Vec<Problem>,
) -> Option<Spanned<String>> {
    let Some(text) = entry.value().as_string() else {
        let (found, written) = (
            type_name(entry.value()),
            entry.value().to_string().replace('#', ""),
        );
        report(
            problems,
            entry.span(),
            format!("{what} must be a string, not {found}"),
            format!("write it in quotes: \"{written}\""),
        );
        return None;
    };
    Some(Spanned {
        value: text.to_owned(),
        span: entry.span(),
    })
}

/// Returns the string arguments of `node`, and reports an error unless their number is within `count`.
pub fn arguments(
    node: &KdlNode,
    count: std::ops::RangeInclusive<usize>,
    what: &str,
    problems: &mut Vec<Problem>,
) -> Vec<Spanned<String>> {
    let entries: Vec<&KdlEntry> = node
        .entries()
        .iter()
        .filter(|entry| entry.name().is_none())
        .collect();
    let name = node.name().value();
    let (min, max) = count.into_inner();
    if entries.len() < min {
        report(
            problems,
            name_span(node),
            format!("`{name}` requires {what}"),
            format!("for example: {}", example(name)),
        );
    }
    if let Some(extra) = entries.get(max) {
        let message = format!("unexpected argument: `{name}` takes {what}");
        let help = if REPEATED.contains(&name) {
            "use one line per value, or remove this"
        } else {
            "remove this"
        };
        report(problems, extra.span(), message, help);
    }
    let found = entries
        .iter()
        .take(max)
        .filter_map(|entry| string_value(entry, what, problems));
    if LISTS.contains(&name) {
        found.flat_map(split).collect()
    } else {
        found.collect()
    }
}

/// Keywords that take one value and can be repeated.
const REPEATED: [&str; 3] = ["unit", "standby-unit", "link"];
/// Keywords that take a list of node names.
const LISTS: [&str; 7] = [
    "candidates",
    "voters",
    "previous-voters",
    "lost",
    "back",
    "votes",
    "asynchronous",
];

/// Splits `"alpha, beta"` into two names. Node names never contain commas or spaces.
fn split(names: Spanned<String>) -> Vec<Spanned<String>> {
    let parts = names
        .value
        .split([',', ';', ' ', '\t'])
        .filter(|part| !part.is_empty());
    let all: Vec<_> = parts
        .map(|part| Spanned {
            value: part.to_owned(),
            span: names.span,
        })
        .collect();
    if all.is_empty() { vec![names] } else { all }
}

/// Reports an error if `node` has children.
pub fn reject_children(node: &KdlNode, problems: &mut Vec<Problem>) {
    if node.iter_children().next().is_some() {
        let name = node.name().value();
        report(
            problems,
            name_span(node),
            format!("`{name}` does not take a block"),
            "remove the braces and their contents",
        );
    }
}

/// Returns the property `key` as a string.
pub fn property(node: &KdlNode, key: &str, problems: &mut Vec<Problem>) -> Option<Spanned<String>> {
    string_value(node.entry(key)?, &format!("`{key}`"), problems)
}

/// Returns the property `key` as a duration.
pub fn duration_property(
    node: &KdlNode,
    key: &str,
    problems: &mut Vec<Problem>,
) -> Option<Spanned<Duration>> {
    let entry = node.entry(key)?;
    duration_entry(entry, &format!("`{key}`"), problems)
}

/// Returns the property `key` as an integer.
pub fn integer_property(
    node: &KdlNode,
    key: &str,
    problems: &mut Vec<Problem>,
) -> Option<Spanned<i128>> {
    let entry = node.entry(key)?;
    let value = entry.value().as_integer();
    if value.is_none() {
        let example = if key == "port" { 7400 } else { 1 };
        report(
            problems,
            entry.span(),
            format!("`{key}` must be an integer"),
            format!("for example: {key}={example}"),
        );
    }
    value.map(|value| Spanned {
        value,
        span: entry.span(),
    })
}

/// Returns the only argument of `node` as an integer.
pub fn integer_argument(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<Spanned<i128>> {
    let name = node.name().value();
    reject_children(node, problems);
    check_properties(node, &[], problems);
    let mut entries = node.entries().iter().filter(|entry| entry.name().is_none());
    let number = entries.next().and_then(|entry| {
        Some(Spanned {
            value: entry.value().as_integer()?,
            span: entry.span(),
        })
    });
    if number.is_none() || entries.next().is_some() {
        let help = format!("for example: {}", example(name));
        report(
            problems,
            name_span(node),
            format!("`{name}` requires one integer"),
            help,
        );
        return None;
    }
    number
}

/// Returns the only argument of `node` as a duration.
pub fn duration_argument(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<Spanned<Duration>> {
    let name = node.name().value();
    reject_children(node, problems);
    check_properties(node, &[], problems);
    let Some(entry) = node.entries().iter().find(|entry| entry.name().is_none()) else {
        let help = format!("for example: {}", example(name));
        report(
            problems,
            name_span(node),
            format!("`{name}` requires a duration"),
            help,
        );
        return None;
    };
    duration_entry(entry, &format!("`{name}`"), problems)
}

fn duration_entry(
    entry: &KdlEntry,
    what: &str,
    problems: &mut Vec<Problem>,
) -> Option<Spanned<Duration>> {
    let help = "use a number and a unit in quotes: \"500ms\", \"1.5s\", \"1min\"";
    if let Some(number) = entry.value().as_integer() {
        let help = format!("add a unit: \"{number}s\" or \"{number}ms\"");
        report(
            problems,
            entry.span(),
            format!("{what} is a duration without a unit"),
            help,
        );
        return None;
    }
    let found = match entry.value() {
        KdlValue::String(text) => duration(text),
        KdlValue::Float(number) => duration(&number.to_string()),
        _ => Err(help.to_owned()),
    };
    let found = found.map_err(|help| {
        report(
            problems,
            entry.span(),
            format!("{what} is not a valid duration"),
            help,
        )
    });
    found.ok().map(|value| Spanned {
        value,
        span: entry.span(),
    })
}

/// Reports unknown and duplicate properties of `node`.
pub fn check_properties(node: &KdlNode, known: &[&str], problems: &mut Vec<Problem>) {
    let mut seen = Vec::new();
    for entry in node.entries() {
        let Some(name) = entry.name() else { continue };
        let key = name.value();
        if !known.contains(&key) {
            let message = format!("`{}` has no property `{key}`", node.name().value());
            let help = if known.is_empty() {
                "remove this".into()
            } else {
                suggest(key, known)
            };
            report(problems, entry.span(), message, help);
        } else if seen.contains(&key) {
            report(
                problems,
                entry.span(),
                format!("`{key}` is given twice"),
                "keep one of the two",
            );
        }
        seen.push(key);
    }
}

pub fn example(node: &str) -> &'static str {
    match node {
        "cluster" => "cluster \"demo\"",
        "defaults" => "defaults \"0.7\"",
        "create" => "create size=\"20GiB\"",
        "import-from" => "import-from \"alpha\"",
        "node" => "node \"alpha\" key=\"...\" { link \"192.0.2.1\"; }",
        "quorum-disk" => "quorum-disk \"disk-3f9a1c2e\" device=\"/dev/disk/by-id/...\"",
        "link" => "link \"192.0.2.1\"",
        "voters" => "voters \"alpha\" \"beta\" \"witness\"",
        "previous-voters" => "previous-voters \"alpha\" \"beta\" \"witness\" stage=\"prepare\"",
        "group" => "group \"default\" { candidates \"alpha\" \"beta\"; }",
        "candidates" => "candidates \"alpha\" \"beta\"",
        "address" => "address \"192.0.2.10/24\" interface=\"eth0\"",
        "route" => "route \"default\" via=\"192.0.2.254\"",
        "attach" => "attach \"/usr/local/sbin/attach-address\"",
        "proof" => "proof \"power-off\" \"reset\"",
        "shared" | "disk" => "\"/dev/disk/by-id/wwn-0x600140500000001\"",
        "unit" | "standby-unit" => "unit \"nginx.service\"",
        "replica" => {
            "replica \"postgresql@17-main.service\" adapter=\"postgresql\" first=\"alpha\""
        }
        "check" => "check \"tcp\" \"127.0.0.1:80\"",
        "uplink" => "uplink \"ping\" \"192.0.2.254\"",
        "probe" => "probe \"http\" \"http://127.0.0.1/health\"",
        "fence" => {
            "fence \"agent\" \"fence_ipmilan\" { option \"ip\" \"203.0.113.5\"; secret \"password\" \"ipmi\"; }"
        }
        "option" => "option \"ip\" \"203.0.113.5\"",
        "secret" => "secret \"password\" \"CREDENTIAL_NAME\"",
        "follows" | "apart" => "follows \"database\"",
        "hostname" => "hostname \"broker\"",
        "address-order" => "address-order \"first\"",
        "priority" => "priority 10",
        "moves-per-hour" => "moves-per-hour 10",
        "lost" | "back" | "votes" => "lost \"beta\" \"witness\"",
        "failback" => "failback \"manual\"",
        "on-quorum-loss" => "on-quorum-loss \"suspend\"",
        "on-hang" => "on-hang \"failover\"",
        "sync-path" => "sync-path \"/etc/nginx\"",
        "busy-timeout" => "busy-timeout \"5min\"",
        "footprint" => "footprint \"enforce\"",
        "health" => "health \"move\"",
        "backup" => "backup \"/var/backups/hotspare\" every=\"1d\" at=\"03:00\" keep=7",
        "asynchronous" => "asynchronous \"gamma\" lag=\"30s\" lag-bytes=\"64MiB\"",
        _ => "outage-budget \"2s\"",
    }
}
