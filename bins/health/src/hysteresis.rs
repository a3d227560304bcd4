//! Hysteresis for findings: a grade is raised or cleared only after several consecutive samples.

use hotspare_ipc::health::{Finding, Grade};
use std::collections::{BTreeMap, VecDeque};

/// Consecutive samples needed to raise a grade.
const RISE: usize = 3;
/// Consecutive samples needed to lower it.
const FALL: usize = 6;

/// The subject and group of a finding.
type Key = (String, Option<String>);

/// Delays changes of health findings until they have persisted for several checks.
#[derive(Default)]
pub struct Hysteresis(BTreeMap<Key, History>);

/// The recent results of one health check.
#[derive(Default)]
struct History {
    last: VecDeque<Grade>,
    held: Grade,
    finding: Finding,
}

impl Hysteresis {
    /// Restores the findings that were active before the monitor restarted.
    pub fn resume(held: &[Finding]) -> Hysteresis {
        let history = |finding: &Finding| History {
            last: [finding.grade].into(),
            held: finding.grade,
            finding: finding.clone(),
        };
        Hysteresis(
            held.iter()
                .map(|finding| {
                    (
                        (finding.what.clone(), finding.group.clone()),
                        history(finding),
                    )
                })
                .collect(),
        )
    }

    /// Records one sample and returns the active findings.
    pub fn sample(&mut self, found: Vec<Finding>) -> Vec<Finding> {
        let mut now: BTreeMap<Key, Finding> = BTreeMap::new();
        for finding in found {
            let key = (finding.what.clone(), finding.group.clone());
            if now
                .get(&key)
                .is_none_or(|other| other.grade < finding.grade)
            {
                self.0.entry(key.clone()).or_default();
                now.insert(key, finding);
            }
        }
        self.0.retain(|key, history| {
            history.note(now.remove(key));
            history.last.iter().any(|grade| *grade > Grade::Good)
        });
        let held = self.0.values().filter(|history| history.held > Grade::Good);
        held.map(|history| Finding {
            grade: history.held,
            ..history.finding.clone()
        })
        .collect()
    }
}

impl History {
    fn note(&mut self, now: Option<Finding>) {
        self.last
            .push_front(now.as_ref().map_or(Grade::Good, |finding| finding.grade));
        self.last.truncate(FALL);
        let lasting = self
            .last
            .iter()
            .take(RISE)
            .min()
            .filter(|_| self.last.len() >= RISE);
        let recent = self.last.iter().max().copied().unwrap_or_default();
        self.held = self
            .held
            .min(recent)
            .max(lasting.copied().unwrap_or_default());
        self.finding = now.unwrap_or(std::mem::take(&mut self.finding));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one sample per character (`.` good, `w` warning, `b` critical) and returns the active grade after each.
    fn held(samples: &str) -> String {
        let mut hysteresis = Hysteresis::default();
        let letter = |sample| {
            let grade = match sample {
                'w' => Grade::Warn,
                'b' => Grade::Bad,
                _ => Grade::Good,
            };
            let found = Finding {
                grade,
                what: "/var".into(),
                ..Finding::default()
            };
            let found = if grade == Grade::Good {
                Vec::new()
            } else {
                vec![found]
            };
            match hysteresis
                .sample(found)
                .first()
                .map(|finding| finding.grade)
            {
                Some(Grade::Warn) => 'w',
                Some(Grade::Bad) => 'b',
                _ => '.',
            }
        };
        samples.chars().map(letter).collect()
    }

    #[test]
    fn raises_after_three_samples_and_clears_after_six() {
        assert_eq!(held("www......."), "..wwwwww..");
        assert_eq!(held("bbb......."), "..bbbbbb..");
    }

    #[test]
    fn intermittent_findings_do_not_flap() {
        assert_eq!(held("b.b.b.bb.b"), "..........");
        assert_eq!(
            held("bbb..b....b...."),
            "..bbbbbbbbbbbbb",
            "one critical sample in six keeps the grade"
        );
        assert_eq!(
            held("bwwbww"),
            "..wwww",
            "isolated critical samples count as warnings"
        );
        assert_eq!(
            held("bbbwwwwww"),
            "..bbbbbbw",
            "it gets better one step at a time"
        );
    }

    #[test]
    fn findings_survive_a_restart() {
        let full = Finding {
            grade: Grade::Bad,
            what: "/".into(),
            ..Finding::default()
        };
        let mut hysteresis = Hysteresis::resume(std::slice::from_ref(&full));
        let samples = (0..7)
            .map(|_| hysteresis.sample(Vec::new()).len())
            .collect::<Vec<_>>();
        assert_eq!(samples, [1, 1, 1, 1, 1, 0, 0]);
    }

    #[test]
    fn tracks_the_worst_grade_per_subject() {
        let of = |grade, what: &str| Finding {
            grade,
            what: what.into(),
            ..Finding::default()
        };
        let mut hysteresis = Hysteresis::default();
        let mut sample = || {
            hysteresis.sample(vec![
                of(Grade::Bad, "/"),
                of(Grade::Warn, "/"),
                of(Grade::Warn, "sda"),
            ])
        };
        sample();
        sample();
        let held: Vec<_> = sample()
            .into_iter()
            .map(|finding| (finding.what, finding.grade))
            .collect();
        assert_eq!(
            held,
            [
                ("/".to_owned(), Grade::Bad),
                ("sda".to_owned(), Grade::Warn)
            ]
        );
    }
}
