//! `hotspare status --check`: output in the format of a Nagios or Icinga plugin.

use crate::assessment::assess;
use crate::snapshot::Snapshot;
use crate::verdict::{Assessment, Protection, Verdict};
use hotspare_daemon::print;
use hotspare_os::prelude::*;
use std::cmp::Reverse;

pub fn check() -> Exit {
    let (exit, text) = match Snapshot::collect() {
        Ok(snapshot) => render(&assess(&snapshot)),
        Err(failure) => unknown(&failure.to_string()),
    };
    print(text);
    exit
}

pub fn render(verdict: &Verdict) -> (Exit, String) {
    let line = |group: &Assessment| {
        (
            group.grade(),
            if group.grade() == Protection::Protected {
                group.headline()
            } else {
                group.text()
            },
        )
    };
    if let Some(finding) = verdict.unknown() {
        return unknown(&finding.text);
    }
    let is_stopped =
        |it: &&Assessment| it.state.is_stopped() && it.grade() == Protection::Protected;
    let stopped = verdict.groups.iter().filter(is_stopped);
    format_plugin_output(
        verdict
            .groups
            .iter()
            .filter(|it| !is_stopped(it))
            .map(line)
            .collect(),
        verdict
            .ungrouped_faults()
            .map(|finding| (finding.grade, finding.note()))
            .collect(),
        &Vec::from_iter(stopped.map(Assessment::name)),
    )
}

fn unknown(text: &str) -> (Exit, String) {
    (Exit::Unknown, format!("UNKNOWN: {}\n", escape_pipes(text)))
}

/// Puts the worst problem and the performance data on the first line, and other problems below it.
fn format_plugin_output(
    mut output: Vec<(Protection, String)>,
    notes: Vec<(Protection, String)>,
    stopped: &[&str],
) -> (Exit, String) {
    let count = |grade| output.iter().filter(|(of, _)| *of == grade).count();
    let [ok, degraded, down] = [
        Protection::Protected,
        Protection::Unprotected,
        Protection::Down,
    ]
    .map(count);
    let mut ok_summary = match output.as_slice() {
        [] if !stopped.is_empty() => "no group is running".into(),
        [] => "no group has a service".into(),
        [(_, only)] => only.clone(),
        _ => format!("{ok} groups are running, each with an eligible standby"),
    };
    if !stopped.is_empty() {
        ok_summary += &format!("; an operator has stopped {}", stopped.join(", "));
    }

    output.extend(notes);
    output.retain(|(grade, _)| *grade > Protection::Protected);
    output.sort_by_key(|(grade, _)| Reverse(*grade));
    let grade = output
        .first()
        .map_or(Protection::Protected, |(worst, _)| *worst);

    let wrong: String = output
        .iter()
        .map(|(_, text)| escape_pipes(text) + "\n")
        .collect();
    let (first, rest) = wrong.split_once('\n').unwrap_or((&ok_summary, ""));
    let word = match grade {
        Protection::Protected => "OK",
        Protection::Unprotected => "WARNING",
        Protection::Down => "CRITICAL",
    };
    (
        grade.exit(),
        format!("{word}: {first} | protected={ok} degraded={degraded} down={down}\n{rest}"),
    )
}

/// Replaces `|`, which would start the performance data.
fn escape_pipes(text: &str) -> String {
    text.replace('|', "\u{a6}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_problem_comes_first_and_pipes_are_escaped() {
        let ok = || (Protection::Protected, "a runs".to_owned());
        let down = (
            Protection::Down,
            "DOWN b runs nowhere\nwhy: x|y=1".to_owned(),
        );
        let note = || vec![(Protection::Unprotected, "no vote".to_owned())];
        assert_eq!(
            format_plugin_output(vec![ok()], vec![], &[]),
            (
                Exit::Done,
                "OK: a runs | protected=1 degraded=0 down=0\n".into()
            )
        );
        assert_eq!(format_plugin_output(vec![ok()], note(), &[]).0, Exit::No);
        let (_, text) = format_plugin_output(vec![ok()], vec![], &["b"]);
        assert!(text.starts_with("OK: a runs; an operator has stopped b | protected=1 "));
        let text = "CRITICAL: DOWN b runs nowhere | protected=1 degraded=0 down=1\nwhy: x\u{a6}y=1\nno vote\n";
        assert_eq!(
            format_plugin_output(vec![ok(), down], note(), &[]),
            (Exit::Down, text.into())
        );
    }
}
