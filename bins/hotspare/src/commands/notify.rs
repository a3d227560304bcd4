//! `hotspare notify`: somebody is told, by a program or a unit of his own, when a group has moved, is down, has less protection, or is well again.
//!
//! It runs on every node and each sees the same; the first one in the file that is alive tells. That all is well again is told by whoever told of the
//! trouble: one that was off itself knows of none.

use crate::args::Notify;
use crate::local::hook::{Hook, News};
use crate::state::assessment::{Facts, Grade};
use crate::state::snapshot::Known;
use hotspare_config::Config;
use hotspare_core::Stamp;
use hotspare_daemon::{Exit, Failure, clock, whole};
use std::collections::BTreeMap;
use std::time::Duration;

/// A move takes a second or two, and is no outage worth a mail of its own.
const STEADY: Duration = Duration::from_secs(10);

/// What is told, and what the program gets to know.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    event: &'static str,
    from: String,
}

/// What was told of a group last, and what is seen of it now.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Watched {
    grade: Grade,
    leader: String,
    seen: Option<(Grade, Stamp)>,
    /// This node told of the trouble.
    mine: bool,
}

impl Default for Watched {
    fn default() -> Watched {
        Watched { grade: Grade::Protected, leader: String::new(), seen: None, mine: false }
    }
}

impl Watched {
    fn look(&mut self, now: Stamp, grade: Grade, leader: Option<&str>) -> Vec<Told> {
        let mut told = Vec::new();
        if let Some(leader) = leader.filter(|leader| *leader != self.leader) {
            let from = std::mem::replace(&mut self.leader, leader.to_owned());
            told.extend((!from.is_empty()).then_some(Told { event: "moved", from }));
        }
        let since = self.seen.filter(|(seen, _)| *seen == grade).map_or(now, |(_, since)| since);
        self.seen = Some((grade, since));
        if grade != self.grade && now.longest_since(since) >= STEADY {
            self.grade = grade;
            let event = match grade {
                Grade::Protected => "back",
                Grade::Unprotected => "degraded",
                Grade::Down => "down",
            };
            told.push(Told { event, from: String::new() });
        }
        told
    }

    /// Whether this node tells of `event`, if it `would`.
    fn tells(&mut self, event: &str, would: bool) -> bool {
        match event {
            "back" => std::mem::take(&mut self.mine),
            "moved" => would,
            _ => {
                self.mine = would;
                would
            }
        }
    }

    /// As it survives a restart; not a reboot, since others have told of what was meanwhile.
    fn line(&self) -> String {
        format!("{} {} {}", self.grade as u8, u8::from(self.mine), self.leader)
    }

    fn of(line: &str) -> Watched {
        let mut words = line.split(' ');
        let (grade, mine) = (words.next().unwrap_or_default(), words.next() == Some("1"));
        let leader = words.next().unwrap_or_default();
        let grade = match grade {
            "1" => Grade::Unprotected,
            "2" => Grade::Down,
            _ => Grade::Protected,
        };
        Watched { grade, leader: leader.into(), seen: None, mine }
    }
}

/// Runs until it is ended; with `test`, tells once that this is a test.
pub fn notify(args: &Notify) -> Result<Exit, Failure> {
    let hook = args.unit.as_deref().map_or(Hook::Program, Hook::Unit);
    hook.is_there()?;
    if args.test {
        let cluster = &Known::ask()?.config.cluster;
        let news = News { event: "test", cluster, text: "this is a test of hotspare notify", ..News::default() };
        return hook.run(&news).map(|()| Exit::Done).map_err(|why| Failure::new(Exit::No, why));
    }
    let mut groups: BTreeMap<String, Watched> = BTreeMap::new();
    loop {
        // A daemon that restarts is back in a moment.
        if let Ok(known) = Known::ask() {
            look(&known, hook, &args.on, &mut groups);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// `on`: the events that are wanted, if not all are.
fn look(known: &Known, hook: Hook, on: &[String], groups: &mut BTreeMap<String, Watched>) {
    let (folder, cluster) = (hook.folder(), &known.config.cluster);
    let facts = known.facts();
    let tells = teller(&known.config, &known.me, &facts) == Some(known.me.as_str());
    for group in &facts {
        let (name, path) = (&group.group.name, folder.join(&group.group.name));
        let answer = group.answer(&known.config, &known.me, &crate::state::snapshot::clock_time);
        let leader = group.leader().map(|seen| seen.name.as_str());
        let recall = || Watched::of(&std::fs::read_to_string(&path).unwrap_or_default());
        let watched = groups.entry(name.clone()).or_insert_with(recall);
        let before = watched.line();
        for told in watched.look(clock::now(), answer.grade, leader) {
            // Of a move the one tells that leads: another one may not know yet who is gone.
            let tells = if told.event == "moved" { leader == Some(known.me.as_str()) } else { tells };
            let (event, node, text) = (told.event, leader.unwrap_or_default(), &answer.text());
            if watched.tells(event, tells)
                && (on.is_empty() || on.iter().any(|wanted| wanted == event))
                && let Err(why) = hook.run(&News { event, cluster, group: name, node, from: &told.from, text })
            {
                eprintln!("{name}: nobody was told \"{}\": {why}", told.event);
            }
        }
        if watched.line() != before
            && let Err(error) = whole::write(&path, watched.line().as_bytes(), 0o644)
        {
            eprintln!("cannot write {}: {error}; after a restart something may be told twice", path.display());
        }
    }
}

/// The first node that is alive as far as this one sees: a candidate, or else a voter.
fn teller<'a>(config: &'a Config, me: &str, facts: &[Facts]) -> Option<&'a str> {
    let seen = || facts.iter().flat_map(|group| &group.seen);
    let speaks = |name: &str| seen().any(|seen| seen.name == name && seen.condition.is_some());
    let votes = |name: &str| seen().any(|seen| seen.voters.iter().flatten().any(|voter| voter == name));
    let names = || config.nodes.iter().map(|node| node.name.as_str());
    names().find(|name| speaks(name)).or_else(|| names().find(|name| *name == me || votes(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::assessment::Seen;
    use hotspare_wire::Condition;

    fn at(seconds: u64) -> Stamp {
        Stamp::default().plus(Duration::from_secs(seconds))
    }

    #[test]
    fn a_move_is_told_at_once_and_what_lasts_once() {
        let mut watched = Watched::default();
        let mut look = |second, grade, leader| {
            let told = watched.look(at(second), grade, leader);
            told.iter().map(|told| format!("{} {}", told.event, told.from)).collect::<Vec<_>>().join(", ")
        };
        assert_eq!(look(0, Grade::Protected, Some("alpha")), "", "nothing was known before");
        assert_eq!(look(1, Grade::Down, None), "");
        assert_eq!(look(3, Grade::Unprotected, Some("beta")), "moved alpha");
        assert_eq!(look(12, Grade::Unprotected, Some("beta")), "");
        assert_eq!(look(13, Grade::Unprotected, Some("beta")), "degraded ");
        assert_eq!(look(40, Grade::Unprotected, Some("beta")), "");
        assert_eq!(look(41, Grade::Down, None), "");
        assert_eq!(look(51, Grade::Down, None), "down ");
        assert_eq!(look(52, Grade::Protected, Some("beta")), "", "it has not moved");
        assert_eq!(look(62, Grade::Protected, Some("beta")), "back ");
        assert_eq!(Watched::of(&watched.line()).line(), "0 0 beta");
        assert!(!watched.tells("back", true), "another node told of the trouble");
        assert!(watched.tells("down", true) && watched.tells("back", false) && !watched.tells("back", true));
    }

    #[test]
    fn one_node_tells() {
        let config = Config::parse("three-node.kdl", include_str!("../../../../kdl-examples/three-node.kdl")).unwrap();
        let tells = |me: &str, alpha, beta| {
            let seen = |name: &str, condition| Seen { name: name.into(), condition, ..Seen::default() };
            let seen = vec![seen("alpha", alpha), seen("beta", beta)];
            let facts = Facts { group: &config.groups[0], seen, served_ms: None, copies: Vec::new(), cut_off: None };
            teller(&config, me, &[facts]).map(str::to_owned)
        };
        for me in ["alpha", "beta", "witness"] {
            assert_eq!(tells(me, Some(Condition::Leads), Some(Condition::Ready)).as_deref(), Some("alpha"));
        }
        assert_eq!(tells("witness", None, Some(Condition::Leads)).as_deref(), Some("beta"));
        assert_eq!(tells("witness", None, None).as_deref(), Some("witness"));
    }
}
