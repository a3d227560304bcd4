//! `hotspare status --check`: as Nagios, Icinga and their like want it of a plugin, on every machine alike.

use crate::state::assessment::Grade;
use crate::state::snapshot::{Known, clock_time, exit};
use hotspare_daemon::{Exit, print};
use std::cmp::Reverse;

pub fn check() -> Exit {
    let (exit, text) = match Known::ask() {
        Ok(known) => {
            let answers = known.facts().into_iter().map(|group| group.answer(&known.config, &known.me, &clock_time));
            judge(answers.map(|answer| (answer.grade, answer.text())).collect(), known.notes())
        }
        Err(failure) => (Exit::Unknown, format!("UNKNOWN: {}\n", without_figures(&failure.message))),
    };
    print(text);
    exit
}

/// The worst in the first line, with figures; below it all else that is wrong.
fn judge(mut said: Vec<(Grade, String)>, notes: Vec<(Grade, String)>) -> (Exit, String) {
    let count = |grade| said.iter().filter(|(of, _)| *of == grade).count();
    let [well, degraded, down] = [Grade::Protected, Grade::Unprotected, Grade::Down].map(count);
    let all_well = match said.as_slice() {
        [] => "no group has a service".into(),
        [(_, only)] => only.trim_start_matches("OK ").to_owned(),
        _ => format!("{well} groups run, and another node can take over each"),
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

/// What follows a bar is read as figures.
fn without_figures(text: &str) -> String {
    text.replace('|', "\u{a6}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_is_in_the_first_line_and_words_are_no_figures() {
        let well = || (Grade::Protected, "OK a runs".to_owned());
        let down = (Grade::Down, "DOWN b runs nowhere\nwhy: x|y=1".to_owned());
        let note = || vec![(Grade::Unprotected, "no vote".to_owned())];
        assert_eq!(judge(vec![well()], vec![]), (Exit::Done, "OK: a runs | protected=1 degraded=0 down=0\n".into()));
        assert_eq!(judge(vec![well()], note()).0, Exit::No);
        let text = "CRITICAL: DOWN b runs nowhere | protected=1 degraded=0 down=1\nwhy: x\u{a6}y=1\nno vote\n";
        assert_eq!(judge(vec![well(), down], note()), (Exit::Down, text.into()));
    }
}
