//! A grade holds only after several looks, and goes away only after several good ones: nobody is told of a moment.

use hotspare_local::health::{Finding, Grade};
use std::collections::{BTreeMap, VecDeque};

/// So many looks in a row must be as bad.
const RISE: usize = 3;
/// So many in a row must be better.
const FALL: usize = 6;

/// What a finding is about, and for which group.
type Key = (String, Option<String>);

#[derive(Default)]
pub struct Damper(BTreeMap<Key, Kept>);

#[derive(Default)]
struct Kept {
    last: VecDeque<Grade>,
    held: Grade,
    finding: Finding,
}

impl Damper {
    /// Goes on where a former life of the service ended.
    pub fn resume(held: &[Finding]) -> Damper {
        let kept =
            |finding: &Finding| Kept { last: [finding.grade].into(), held: finding.grade, finding: finding.clone() };
        Damper(held.iter().map(|finding| ((finding.what.clone(), finding.group.clone()), kept(finding))).collect())
    }

    /// Takes one look in; returns what holds by now.
    pub fn look(&mut self, found: Vec<Finding>) -> Vec<Finding> {
        let mut now: BTreeMap<Key, Finding> = BTreeMap::new();
        for finding in found {
            let key = (finding.what.clone(), finding.group.clone());
            if now.get(&key).is_none_or(|other| other.grade < finding.grade) {
                self.0.entry(key.clone()).or_default();
                now.insert(key, finding);
            }
        }
        self.0.retain(|key, kept| {
            kept.note(now.remove(key));
            kept.last.iter().any(|grade| *grade > Grade::Good)
        });
        let held = self.0.values().filter(|kept| kept.held > Grade::Good);
        held.map(|kept| Finding { grade: kept.held, ..kept.finding.clone() }).collect()
    }
}

impl Kept {
    fn note(&mut self, now: Option<Finding>) {
        self.last.push_front(now.as_ref().map_or(Grade::Good, |finding| finding.grade));
        self.last.truncate(FALL);
        let lasting = self.last.iter().take(RISE).min().filter(|_| self.last.len() >= RISE);
        let recent = self.last.iter().max().copied().unwrap_or_default();
        self.held = self.held.min(recent).max(lasting.copied().unwrap_or_default());
        self.finding = now.unwrap_or(std::mem::take(&mut self.finding));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter a look: good, warn, bad; and what held after each.
    fn held(looks: &str) -> String {
        let mut damper = Damper::default();
        let letter = |look| {
            let grade = match look {
                'w' => Grade::Warn,
                'b' => Grade::Bad,
                _ => Grade::Good,
            };
            let found = Finding { grade, what: "/var".into(), ..Finding::default() };
            let found = if grade == Grade::Good { Vec::new() } else { vec![found] };
            match damper.look(found).first().map(|finding| finding.grade) {
                Some(Grade::Warn) => 'w',
                Some(Grade::Bad) => 'b',
                _ => '.',
            }
        };
        looks.chars().map(letter).collect()
    }

    #[test]
    fn a_grade_comes_after_three_looks_and_goes_after_six() {
        assert_eq!(held("www......."), "..wwwwww..");
        assert_eq!(held("bbb......."), "..bbbbbb..");
    }

    #[test]
    fn what_comes_and_goes_flaps_nowhere() {
        assert_eq!(held("b.b.b.bb.b"), "..........");
        assert_eq!(held("bbb..b....b...."), "..bbbbbbbbbbbbb", "one bad look in six keeps it");
        assert_eq!(held("bwwbww"), "..wwww", "bad twice is a warning that lasts");
        assert_eq!(held("bbbwwwwww"), "..bbbbbbw", "it gets better one step at a time");
    }

    #[test]
    fn a_restart_forgets_nothing() {
        let full = Finding { grade: Grade::Bad, what: "/".into(), ..Finding::default() };
        let mut damper = Damper::resume(std::slice::from_ref(&full));
        let looks = (0..7).map(|_| damper.look(Vec::new()).len()).collect::<Vec<_>>();
        assert_eq!(looks, [1, 1, 1, 1, 1, 0, 0]);
    }

    #[test]
    fn the_worst_of_one_thing_counts_and_each_thing_for_itself() {
        let of = |grade, what: &str| Finding { grade, what: what.into(), ..Finding::default() };
        let mut damper = Damper::default();
        let mut look = || damper.look(vec![of(Grade::Bad, "/"), of(Grade::Warn, "/"), of(Grade::Warn, "sda")]);
        look();
        look();
        let held: Vec<_> = look().into_iter().map(|finding| (finding.what, finding.grade)).collect();
        assert_eq!(held, [("/".to_owned(), Grade::Bad), ("sda".to_owned(), Grade::Warn)]);
    }
}
