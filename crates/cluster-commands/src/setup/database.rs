//! `hotspare setup --database`: finds the node that has the data, and checks that the others can follow it.

use super::SetupOptions;
use hotspare_config::{Config, PAIR_ADAPTERS, PATH, quoted};
use hotspare_daemon::{shell_quote, strip_controls};
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeRequest};
use hotspare_rollout::refuse;
use hotspare_rollout::{ensure_no_problems, preflight_error};

pub struct DatabasePlan {
    /// The `replica` line of the configuration.
    pub line: String,
    pub summary: String,
}

/// Inspects the candidates and moves the one with the data to the front. There is nothing to plan without
/// `--database`, or if an earlier run has written the configuration.
pub fn plan(
    options: &SetupOptions,
    candidates: &mut [String],
    existing: Option<&str>,
) -> Result<Option<DatabasePlan>> {
    let args = &options.args;
    let Some(unit) = &args.database else {
        return Ok(None);
    };
    if let Some(config) = existing.and_then(|text| Config::parse(PATH, text).ok()) {
        if let Some(replica) = config
            .groups
            .iter()
            .flat_map(|group| &group.replica)
            .find(|it| it.unit == *unit)
        {
            if args.strict && !replica.strict {
                refuse!(
                    "{PATH} already has {unit} without --strict; add mode=\"strict\" to its `replica` line"
                );
            }
            candidates.sort_by_key(|name| Some(name) != replica.first.as_ref());
            return Ok(None);
        }
        refuse!(
            "the cluster already exists; add a group with `replica` to {PATH} and run `hotspare push`"
        );
    }

    let mut found = Vec::new();
    let mut problems = Vec::new();
    for name in candidates.iter() {
        match Node::ssh(name).json::<Inspection>(&NodeRequest::Database { unit: unit.clone() }) {
            Ok(inspection) => found.push((name.clone(), inspection)),
            Err(error) => problems.push(format!("{name}: {}", error.reason)),
        }
    }
    ensure_no_problems(&problems)?;
    if found.len() > 2 && PAIR_ADAPTERS.contains(&found[0].1.adapter.as_str()) {
        refuse!("{unit} can replicate between only two nodes; name the others with --witness");
    }

    let (source, primary) =
        choose_source(unit, &found).map_err(|problems| preflight_error(&problems))?;
    ensure_rows_survive(&primary.volatile_tables, &args.exclude)?;
    candidates.sort_by_key(|name| name != source);
    let mut summary = format!("{unit} keeps its data on {source}, where it will restart once.\n");
    for (name, other) in found.iter().filter(|(name, _)| name != source) {
        summary += &match is_replica_of(other, primary) && !other.needs_clone {
            true => format!("{name} is already a replica and will be adopted.\n"),
            false => format!(
                "{name} will clone {source}. Its current data directory will be renamed and kept.\n"
            ),
        };
    }
    summary.extend(primary.notes.iter().map(|note| format!("{note}\n")));

    let mode = if args.strict { " mode=\"strict\"" } else { "" };
    let unit = quoted(unit);
    let adapter = quoted(&primary.adapter);
    let first = quoted(source);
    Ok(Some(DatabasePlan {
        line: format!("    replica {unit} adapter={adapter} first={first}{mode}\n"),
        summary,
    }))
}

fn ensure_rows_survive(volatile: &[String], excluded: &[String]) -> Result {
    let lost = Vec::from_iter(volatile.iter().filter(|it| !excluded.contains(it)));
    let list = |prefix| {
        let names = lost.iter().map(|it| format!("{prefix}{}", shell_quote(it)));
        strip_controls(&String::from_iter(names))
    };
    ensure!(
        lost.is_empty(),
        No,
        "no changes were made: this and every later restart would empty these unlogged tables:{}",
        list("\n  "),
        help = "To replicate a table, run: ALTER TABLE ... SET LOGGED\nIf the rows may be lost, add:{}",
        list(" --exclude ")
    );
    Ok(())
}

fn is_replica_of(other: &Inspection, primary: &Inspection) -> bool {
    !other.writable && !other.identity.is_empty() && other.identity == primary.identity
}

/// Returns the writable database that all others can follow without losing data, or every problem.
fn choose_source<'a>(
    unit: &str,
    found: &'a [(String, Inspection)],
) -> Result<&'a (String, Inspection), Vec<String>> {
    let own = found.iter().flat_map(|(name, it)| {
        it.problems
            .iter()
            .map(move |problem| format!("{name}: {problem}"))
    });
    let mut problems: Vec<String> = own.collect();
    let has_replica = |it: &Inspection| found.iter().any(|(_, other)| is_replica_of(other, it));
    let writable = found.iter().filter(|(_, it)| it.writable);
    let Some(chosen @ (source, primary)) =
        writable.min_by_key(|(_, it)| (!it.has_data, !has_replica(it)))
    else {
        problems.push(format!(
            "{unit} is writable on no node; start it on the node that has the data"
        ));
        return Err(problems);
    };

    for (name, other) in found.iter().filter(|(name, _)| name != source) {
        if other.has_data && !is_replica_of(other, primary) {
            problems.push(format!(
                "{name} has data and is not a replica of {source}; stop {unit} on the node whose data you do not \
                 need, and move its data directory away"
            ));
        }
        for (setting, value) in &primary.settings {
            if let Some(different) = other.settings.get(setting).filter(|other| *other != value) {
                problems.push(format!(
                    "{setting} differs ({source}: {value}; {name}: {different}); copy the \
                     configuration to {name}"
                ));
            }
        }
    }
    if problems.is_empty() {
        Ok(chosen)
    } else {
        Err(problems)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, writable: bool, has_data: bool, identity: &str) -> (String, Inspection) {
        (
            name.into(),
            Inspection {
                writable,
                has_data,
                identity: identity.into(),
                ..Inspection::default()
            },
        )
    }

    fn source(found: &[(String, Inspection)]) -> String {
        choose_source("db.service", found)
            .map_or_else(|problems| problems.join("\n"), |(name, _)| name.clone())
    }

    #[test]
    fn the_source_is_the_only_writable_node_with_data() {
        assert_eq!(
            source(&[
                node("alpha", true, false, "1"),
                node("beta", true, true, "2")
            ]),
            "beta"
        );
        assert_eq!(
            source(&[
                node("alpha", false, true, "1"),
                node("beta", true, true, "1")
            ]),
            "beta"
        );
        assert_eq!(
            source(&[
                node("alpha", true, false, "1"),
                node("beta", true, false, "2")
            ]),
            "alpha"
        );
        for rival in [
            node("beta", true, true, "1"),
            node("beta", false, true, "2"),
        ] {
            assert!(
                source(&[node("alpha", true, true, "1"), rival])
                    .contains("beta has data and is not a replica")
            );
        }
        assert!(
            source(&[
                node("alpha", false, true, "1"),
                node("beta", false, false, "")
            ])
            .contains("on no node")
        );
    }

    #[test]
    fn different_settings_are_refused() {
        let mut found = [
            node("alpha", true, true, "1"),
            node("beta", true, false, "2"),
        ];
        found[0].1.settings.insert("port".into(), "5432".into());
        found[1].1.settings.insert("port".into(), "5433".into());
        assert!(source(&found).starts_with("port differs (alpha: 5432; beta: 5433)"));
    }
}
