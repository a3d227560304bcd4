//! Checks cross-references: rules and pages cited in comments, tests cited in docs/internals/protocol.md, and Markdown
//! links.

use crate::files;
use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::path::Path;

const PROTOCOL: &str = "docs/internals/protocol.md";
/// Where the names of checks and seeded faults come from.
const NAMES: [&str; 4] = [
    "crates/core/src",
    "crates/volume/src",
    "tests/sim/lease",
    "tests/sim/volume/src",
];

pub fn check(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    let protocol = std::fs::read_to_string(root.join(PROTOCOL)).context(PROTOCOL)?;
    let rules: BTreeSet<&str> = protocol
        .lines()
        .filter_map(row)
        .map(|(rule, _)| rule)
        .collect();
    for path in files(root, "rs").into_iter().chain(files(root, "py")) {
        let name = path
            .strip_prefix(root)
            .unwrap_or(&path)
            .display()
            .to_string();
        let text = std::fs::read_to_string(&path)?;
        for comment in text.lines().filter_map(comment) {
            let unknown = comment
                .split(|c: char| !c.is_ascii_alphanumeric())
                .filter(|word| is_rule(word));
            let unknown = unknown.filter(|word| !rules.contains(word));
            errors.extend(unknown.map(|rule| format!("{name}: {PROTOCOL} has no rule {rule}")));
            let pages = comment.split(|c: char| !c.is_ascii_alphanumeric() && !"/-_.".contains(c));
            let pages = pages
                .map(|word| word.trim_end_matches('.'))
                .filter(|word| word.ends_with(".md"));
            let gone = pages.filter(|page| page.starts_with("docs/") && !root.join(page).exists());
            errors.extend(gone.map(|page| format!("{name}: there is no {page}")));
        }
    }
    cited_tests(root, &protocol, errors)?;
    links(root, errors)
}

/// A row of a table of rules: its label and its last cell.
fn row(line: &str) -> Option<(&str, &str)> {
    let cells: Vec<&str> = line.strip_circumfix("| ", " |")?.split(" | ").collect();
    let (first, last) = (cells.first()?, cells.last()?);
    is_rule(first).then_some((*first, *last))
}

/// V1, H10, V1a.
fn is_rule(word: &str) -> bool {
    let number = word
        .strip_prefix(['V', 'C', 'H', 'F', 'D', 'R', 'U', 'I'])
        .map(|rest| rest.strip_suffix('a').unwrap_or(rest));
    number.is_some_and(|number| {
        (1..=2).contains(&number.len()) && number.bytes().all(|byte| byte.is_ascii_digit())
    })
}

fn comment(line: &str) -> Option<&str> {
    line.split_once("//")
        .or_else(|| line.split_once("# "))
        .map(|(_, comment)| comment)
}

/// Each rule names a check or a seeded fault, and there is one of that name.
fn cited_tests(root: &Path, protocol: &str, errors: &mut Vec<String>) -> Result<()> {
    let sources = NAMES
        .iter()
        .flat_map(|directory| files(&root.join(directory), "rs"));
    let known = sources
        .map(std::fs::read_to_string)
        .collect::<std::io::Result<String>>()?;
    let known: BTreeSet<&str> = known
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .collect();
    for (rule, cell) in protocol.lines().filter_map(row) {
        for name in cell
            .split('`')
            .skip(1)
            .step_by(2)
            .filter(|name| !name.contains([' ', '/']))
        {
            if !known.contains(name) {
                errors.push(format!(
                    "{PROTOCOL}: {rule} names `{name}`, which does not exist"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that Markdown links and their anchors resolve.
fn links(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    for path in files(root, "md") {
        let text = std::fs::read_to_string(&path)?;
        let targets = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for target in
            targets.filter(|target| !target.contains("://") && !target.contains([' ', '|']))
        {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let page = if file.is_empty() {
                path.clone()
            } else {
                path.parent().expect("a folder").join(file)
            };
            let resolves = page.exists()
                && (heading.is_empty()
                    || std::fs::read_to_string(&page)?
                        .lines()
                        .any(|line| anchor(line) == heading));
            if !resolves {
                errors.push(format!(
                    "{}: the link to {target} is broken",
                    path.strip_prefix(root)?.display()
                ));
            }
        }
    }
    Ok(())
}

/// The name by which a heading is linked to; nothing for other lines.
fn anchor(line: &str) -> String {
    let Some(heading) = line.strip_prefix('#') else {
        return String::new();
    };
    let words = heading.trim_start_matches('#').trim().to_lowercase();
    words
        .chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c))
        .map(|c| if c == ' ' { '-' } else { c })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_rows_and_headings_are_recognised() {
        assert!(["V1", "V1a", "H10", "I8"].into_iter().all(is_rule));
        assert!(
            !["V", "V100", "X1", "Va", "R1x", ""]
                .into_iter()
                .any(is_rule)
        );
        assert_eq!(
            row("| V1 | one lease | why | `a`, `B` |"),
            Some(("V1", "`a`, `B`"))
        );
        assert_eq!(row("| word | meaning |"), None);
        assert_eq!(anchor("## Two of three are gone"), "two-of-three-are-gone");
        assert_eq!(anchor("text"), "");
    }
}
