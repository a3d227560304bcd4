//! Recognises files in other formats, so that they get one error instead of one per line.

use crate::characters::{is_blank, is_invisible, is_newline};
use crate::problem::Problem;
use crate::schema::is_top_level;
use crate::syntax::Repaired;

/// The number of lines that are examined.
const LINES: usize = 60;
const EXAMPLE: &str = "hotspare is configured in KDL, for example: node \"alpha\" key=\"...\" { link \"192.0.2.1\"; }";

/// Returns an error if `text` is not a hotspare configuration at all.
pub fn detect(text: &str, repaired: &Repaired) -> Option<Problem> {
    if let Some(at) = text.find('\0') {
        return Some(Problem {
            span: (at, 1).into(),
            message: "not a text file: it contains a NUL byte".into(),
            help: "save the configuration as UTF-8".into(),
        });
    }
    let names = &repaired.top_level;
    if repaired.problems.is_empty() && names.iter().all(|name| is_top_level(&name.value)) {
        return None;
    }
    if let Some(at) = text.find('\u{1b}') {
        let message = "the file contains terminal colour codes".into();
        let help = "remove them with: sed 's/\\x1b\\[[0-9;]*m//g'".into();
        return Some(Problem {
            span: (at, 1).into(),
            message,
            help,
        });
    }
    let found = detect_format(text, |at| {
        repaired
            .comments
            .iter()
            .take(LINES * 2)
            .any(|comment| comment.contains(&at))
    });
    if found.is_some() || names.len() < 3 || names.iter().any(|name| is_top_level(&name.value)) {
        return found;
    }
    let first = names.first()?;
    let message = format!(
        "this is not a hotspare configuration: it starts with `{}` and has no known keyword",
        first.value
    );
    Some(Problem {
        span: first.span,
        message: crate::fields::printable_line(&message),
        help: EXAMPLE.into(),
    })
}

/// Returns the error for a file that is empty or contains only comments.
pub fn empty_file() -> Problem {
    Problem {
        span: (0, 0).into(),
        message: "the configuration is empty".into(),
        help: EXAMPLE.into(),
    }
}

/// Identifies the format and the first line that reveals it.
fn detect_format(text: &str, is_comment: impl Fn(usize) -> bool) -> Option<Problem> {
    let mut at = 0;
    let mut lines = Vec::new();
    for line in text.split_inclusive(is_newline).take(LINES) {
        let plain = line.trim_matches(|c| is_blank(c) || is_newline(c) || is_invisible(c));
        let start = at + line.find(plain).unwrap_or(0);
        if !plain.is_empty() && !is_comment(start) {
            lines.push((start, plain));
        }
        at += line.len();
    }
    let (first_at, first) = *lines.first()?;
    let whole = format_from_header(first, lines.get(1).map_or("", |(_, line)| line))
        .map(|name| (first_at, first, name));
    let found = whole.or_else(|| {
        lines
            .iter()
            .find_map(|(at, line)| Some((*at, *line, format_from_line(line)?)))
    });
    let (at, line, name) = found?;
    let length = line
        .char_indices()
        .nth(80)
        .map_or(line.len(), |(end, _)| end);
    Some(Problem {
        span: (at, length).into(),
        message: format!("this is {name}, not KDL"),
        help: EXAMPLE.into(),
    })
}

fn format_from_header(line: &str, second: &str) -> Option<&'static str> {
    let mut letters = line.chars();
    letters.next();
    let after = letters.as_str().trim_start_matches(is_blank);
    let inside = if after.is_empty() { second } else { after };
    let begins = |marks: &[&str]| marks.iter().any(|mark| line.starts_with(mark));
    let (json, list) = (line.starts_with('{'), line.starts_with('['));
    match () {
        () if (json || list) && inside.starts_with(['"', '}', '{', '[']) => Some("JSON"),
        () if json && line.starts_with("{\\rtf") => Some("an RTF document"),
        () if json => {
            Some("a Nix expression or similar (on NixOS, the module generates this file)")
        }
        () if begins(&["#!"]) => Some("a script"),
        () if begins(&["<!DOCTYPE html", "<!doctype html", "<html", "<HTML"]) => {
            Some("a web page (HTML)")
        }
        () if begins(&["<?xml", "<"]) && !begins(&["<!--", "<<<"]) => Some("XML"),
        () if begins(&["---", "%YAML"]) && !begins(&["-----", "--- "]) => Some("YAML"),
        () if begins(&["-----BEGIN"]) => Some("a key or a certificate (PEM)"),
        () if begins(&["diff ", "--- ", "@@ "]) => Some("a patch"),
        () if is_log(line) => Some("a log file"),
        () => None,
    }
}

fn format_from_line(line: &str) -> Option<&'static str> {
    let word = line
        .split(|c: char| is_blank(c) || c == '{')
        .next()
        .unwrap_or_default();
    let section = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let after = section.map(|(_, after)| after.trim_start_matches([' ', '\t', ']']));
    let key = |rest: &str| {
        rest.chars()
            .all(|c| c.is_alphanumeric() || "-_.".contains(c))
            && !rest.is_empty()
    };

    match word {
        _ if after.is_some_and(|after| after.is_empty() || after.starts_with([';', '#'])) => {
            Some("an INI or TOML file (it has sections in brackets)")
        }
        "vrrp_instance" | "vrrp_script" | "virtual_server" | "global_defs" => {
            Some("a keepalived configuration")
        }
        "totem" | "nodelist" | "quorum" if line.ends_with('{') => Some("a Corosync configuration"),
        "primitive" | "ms" | "colocation" => Some("a Pacemaker (crm) configuration"),
        "<<<<<<<" | ">>>>>>>" | "=======" => {
            Some("an unresolved git merge conflict (<<<<<<<, =======, >>>>>>>)")
        }
        _ if line.contains("&quot;") && !line.contains('"') => {
            Some("HTML source (quotes are written as &quot;)")
        }
        _ if line.starts_with("> ") => Some("a quoted email (lines begin with >)"),
        _ if line.starts_with('+') => Some("a patch (its lines begin with + or -)"),
        _ if line.starts_with("$ ") => {
            Some("a terminal transcript (a line begins with a shell prompt)")
        }
        _ if line.len() > word.len() && is_number(word.trim_end_matches([':', '.', '|'])) => {
            Some("a listing with line numbers")
        }
        _ if line.starts_with("```") => Some("Markdown (it contains ``` fences)"),
        _ if word == "-" && line.len() > 1 => Some("YAML (a line begins with a dash)"),
        _ if line.strip_suffix(':').is_some_and(key) => Some("YAML (a line ends with a colon)"),
        _ if line.starts_with("services.") || line.ends_with("= {") => {
            Some("a Nix expression (on NixOS, the module generates this file)")
        }
        _ => None,
    }
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether `line` starts with a syslog, ISO 8601 or kernel timestamp.
fn is_log(line: &str) -> bool {
    let shape: String = line
        .chars()
        .take(16)
        .map(|c| if c.is_ascii_digit() { '0' } else { c })
        .collect();
    let month = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let syslog = month.iter().any(|month| line.starts_with(month)) && shape.contains("00:00:00");
    syslog
        || shape.starts_with("0000-00-00")
        || shape.starts_with("00:00:00")
        || (line.starts_with('[') && shape.contains(".000"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_languages_are_named() {
        let all = [
            ("{\n  \"cluster\": \"demo\"\n}", "JSON"),
            ("[{\"name\": 1}]", "JSON"),
            ("[cluster]\nname = demo", "INI"),
            ("title = \"x\"\n[[node]]\nname = \"a\"", "INI or TOML"),
            ("cluster: demo\nnodes:\n  - name: alpha", "YAML"),
            ("---\ncluster: demo", "YAML"),
            ("<?xml version=\"1.0\"?>", "XML"),
            ("<!DOCTYPE html>\n<html>", "HTML"),
            ("{ config, pkgs, ... }:\n{ }", "Nix"),
            ("Dec 18 23:54:15 alpha systemd[1]: Started x.", "a log"),
            ("2026-12-18T23:54:15+0000 alpha", "a log"),
            ("[    0.000000] Linux version 6.12", "a log"),
            ("vrrp_instance VI_1 {\n}", "keepalived"),
            ("cluster \"demo\"\n<<<<<<< HEAD", "git"),
        ];
        for (text, name) in all {
            let found = detect_format(text, |_| false).map_or_default(|problem| problem.message);
            assert!(found.contains(name), "{text}: {found}");
        }
        assert_eq!(
            detect_format("clustr \"demo\"\nnode \"alpha\" {\n}", |_| false),
            None
        );
    }
}
