//! Keeps the result of `hotspare force` active while the file that NixOS generates lacks it.

use super::{Change, Facts};
use hotspare_config::{Config, Group};
use std::path::Path;

#[must_use]
pub fn is_generated(file: &Path) -> bool {
    file.canonicalize()
        .is_ok_and(|real| real.starts_with("/nix/store"))
}

pub(super) fn refusal(change: &Change) -> Option<String> {
    missing_options(change.before, Some(change.after), change.facts)
        .filter(|_| change.facts.is_generated)
}

/// Lists the options that `system` needs to catch up with `active`, or all of them if `system` is unknown.
#[must_use]
pub fn missing_options(active: &Config, system: Option<&Config>, facts: &Facts) -> Option<String> {
    let mut lines = Vec::from_iter(forced_option(active, system));
    for group in &active.groups {
        lines.extend(abandon_options(group, system, facts));
    }

    let prefix = "\n  services.hotspare.";
    (!lines.is_empty()).then(|| {
        format!(
            "the NixOS configuration lacks the result of `hotspare force`; set this on all nodes and switch:{prefix}{}",
            lines.join(prefix)
        )
    })
}

fn forced_option(active: &Config, system: Option<&Config>) -> Option<String> {
    let forced = active.forced.as_ref()?;
    let known = system.and_then(|it| it.forced.clone()).unwrap_or_default();
    let lacks = |names: &[String], list| names.iter().any(|name| known.is_excluded(name, list));
    let lacks_step = lacks(&forced.back, &known.back) || lacks(&forced.votes, &known.votes);
    if known.count > forced.count || (known.count == forced.count && !lacks_step) {
        return None;
    }

    let mut fields = format!(
        "count = {}; reason = {};",
        forced.count,
        quote(&forced.reason)
    );
    for (key, names) in [
        ("lost", &forced.lost),
        ("back", &forced.back),
        ("votes", &forced.votes),
    ] {
        if !names.is_empty() {
            fields += &format!(" {key} = [ \"{}\" ];", names.join("\" \""));
        }
    }
    Some(format!("forced = {{ {fields} }};"))
}

fn abandon_options(group: &Group, system: Option<&Config>, facts: &Facts) -> Vec<String> {
    let Some(abandon) = group.abandoned() else {
        return Vec::new();
    };
    let name = &group.name;

    // Generations have no order. Another decision can be the later one only if this one has taken effect.
    let is_due = facts
        .recorded(name)
        .is_some_and(|it| it.copies.generation == abandon.generation);
    let lacks = |known: &Group| {
        known.has_data()
            && known
                .abandoned()
                .is_none_or(|it| is_due && it.generation != abandon.generation)
    };
    if system.is_some_and(|it| !it.group(name).is_some_and(lacks)) {
        return Vec::new();
    }

    let volumes = group
        .volumes
        .iter()
        .map(|it| format!("volumes.{:?}", it.name));
    let option = |path| {
        format!(
            "groups.{name:?}.{path}.abandon = {{ generation = \"{:x}\"; for = {:?}; reason = \"hotspare force\"; }};",
            abandon.generation, abandon.to
        )
    };
    volumes
        .chain(group.replica.iter().map(|_| "replica".into()))
        .map(option)
        .collect()
}

fn quote(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('$', "\\$"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::refusals;

    const VOLUME: &str = include_str!("../../../../kdl-examples/volume.kdl");

    fn forced(count: u32, lines: &str) -> String {
        format!(
            "{VOLUME}\nforced count={count} reason=\"a \\\"fire\\\" in ${{room}}\" {{ {lines} }}"
        )
    }

    fn missing(active: &str, system: &str) -> Option<String> {
        let [active, system] = [active, system].map(|text| Config::parse("", text).unwrap());
        let facts = Facts {
            is_generated: true,
            ..Facts::default()
        };
        let text = missing_options(&active, Some(&system), &facts)?;
        assert_eq!(refusals(&active, &system, &facts).concat(), text);
        assert!(!refusals(&active, &system, &Facts::default()).contains(&text));
        Some(text)
    }

    #[test]
    fn a_generated_file_cannot_undo_any_step_of_an_override() {
        let steps = [
            VOLUME.to_owned(),
            forced(1, "lost witness"),
            forced(1, "lost witness; back witness"),
            forced(1, "lost witness; back witness; votes witness"),
            forced(2, "lost beta"),
        ];
        for (a, active) in steps.iter().enumerate() {
            for (s, system) in steps.iter().enumerate() {
                assert_eq!(missing(active, system).is_some(), s < a, "{a} {s}");
            }
        }

        assert_eq!(missing(&steps[3], &forced(1, "")), None);
        assert!(missing(&steps[1], VOLUME).unwrap().ends_with(
            r#"services.hotspare.forced = { count = 1; reason = "a \"fire\" in \${room}"; lost = [ "witness" ]; };"#
        ));
    }

    #[test]
    fn a_generated_file_cannot_undo_a_promotion() {
        let [first, second] = ["1f", "2e"].map(|generation| {
            let head = "volume \"data\" {";
            VOLUME.replace(
                head,
                &format!("{head}\nabandon \"{generation}\" for=beta reason=\"disk destroyed\""),
            )
        });

        assert!(missing(&first, VOLUME).unwrap().contains(
            r#"groups."default".volumes."data".abandon = { generation = "1f"; for = "beta";"#
        ));
        assert_eq!(missing(VOLUME, &first), None);
        assert_eq!(missing(&first, &first), None);
        assert_eq!(missing(&first, &second), None);
    }
}
