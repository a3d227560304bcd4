//! `hotspare status --check`: output in the format of a Nagios or Icinga plugin.

use crate::state::assessment::{Answer, Grade};
use crate::state::snapshot::{Known, clock_time, exit};
use hotspare_daemon::{Exit, print};
use std::cmp::Reverse;

pub fn check() -> Exit {
    let (exit, text) = match Known::ask() {
        Ok(known) => {
            let answers = known.facts().into_iter().map(|group| group.answer(&known.config, &known.me, &clock_time));
            let line = |answer: Answer| {
                (answer.grade, if answer.grade == Grade::Protected { answer.what } else { answer.text() })
            };
            judge(answers.map(line).collect(), known.notes())
        }
        Err(failure) => (Exit::Unknown, format!("UNKNOWN: {}\n", without_figures(&failure.message))),
    };
    print(text);
    exit
}

/// Puts the worst problem and the performance data on the first line, and other problems below it.
fn judge(mut said: Vec<(Grade, String)>, notes: Vec<(Grade, String)>) -> (Exit, String) {
    let count = |grade| said.iter().filter(|(of, _)| *of == grade).count();
    let [well, degraded, down] = [Grade::Protected, Grade::Unprotected, Grade::Down].map(count);
    let all_well = match said.as_slice() {
        [] => "no group has a service".into(),
        [(_, only)] => only.clone(),
        _ => format!("{well} groups are running, each with an eligible standby"),
    };
    said.extend(notes);
    said.retain(|(grade, _)| *grade > Grade::Protected);
    said.sort_by_key(|(grade, _)| Reverse(*grade));
    let grade = said.first().map_or(Grade::Protected, |(worst, _)| *worst);
    let wrong: String = said.iter().map(|(_, text)| without_figures(text) + "\n").collect();
    let (first, rest) = wrong.split_once('\n').unwrap_or((&all_well, ""));
    let word = match grade {
        Grade::Protected => "OK",
        Grade::Unprotected => "WARNING",
        Grade::Down => "CRITICAL",
    };
    (exit(grade), format!("{word}: {first} | protected={well} degraded={degraded} down={down}\n{rest}"))
}

/// Replaces `|`, which would start the performance data.
fn without_figures(text: &str) -> String {
    text.replace('|', "\u{a6}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_problem_comes_first_and_pipes_are_escaped() {
        let well = || (Grade::Protected, "a runs".to_owned());
        let down = (Grade::Down, "DOWN b runs nowhere\nwhy: x|y=1".to_owned());
        let note = || vec![(Grade::Unprotected, "no vote".to_owned())];
        assert_eq!(judge(vec![well()], vec![]), (Exit::Done, "OK: a runs | protected=1 degraded=0 down=0\n".into()));
        assert_eq!(judge(vec![well()], note()).0, Exit::No);
        let text = "CRITICAL: DOWN b runs nowhere | protected=1 degraded=0 down=1\nwhy: x\u{a6}y=1\nno vote\n";
        assert_eq!(judge(vec![well(), down], note()), (Exit::Down, text.into()));
    }
}
