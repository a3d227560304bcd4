//! `hotspare notify`: run the user's hook when a group changes primary, goes down, degrades or recovers.
//!
//! It runs on every node, and the first reachable node in the configuration sends the notification. A recovery is sent
//! by the node that sent the alert, because a node that was down has not seen the problem.

use crate::args::Notify;
use crate::local::hook::{Hook, News};
use crate::state::assessment::{Facts, Grade};
use crate::state::snapshot::Known;
use hotspare_config::Config;
use hotspare_core::Stamp;
use hotspare_daemon::{Exit, Failure, clock, whole};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a grade must persist. The brief outage of a failover does not need its own notification.
const STEADY: Duration = Duration::from_secs(10);

/// A change that is worth a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    event: &'static str,
    from: String,
}

/// The last notified state of a group, and the grade that is currently observed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Watched {
    grade: Grade,
    leader: String,
    seen: Option<(Grade, Stamp)>,
    /// Whether this node sent the open alert.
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

    /// Returns whether this node sends `event`, given whether it is the elected sender.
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

    /// Serialises the state. It survives a restart but not a reboot, during which other nodes notify.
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

/// Watches all groups until stopped, or sends one test notification.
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
        // Skip this round if the daemons are restarting.
        if let Ok(known) = Known::ask() {
            look(&known, hook, &args.on, &mut groups);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Checks every group once. `on` lists the events to send, or is empty for all.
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
            // The new primary reports a takeover, because other nodes may not have noticed the failure yet.
            let tells = if told.event == "moved" { leader == Some(known.me.as_str()) } else { tells };
            let (event, node, text) = (told.event, leader.unwrap_or_default(), &answer.text());
            if watched.tells(event, tells)
                && (on.is_empty() || on.iter().any(|wanted| wanted == event))
                && let Err(why) = hook.run(&News { event, cluster, group: name, node, from: &told.from, text })
            {
                eprintln!("{name}: cannot send the \"{}\" notification: {why}", told.event);
            }
        }
        if watched.line() != before
            && let Err(error) = whole::write(&path, watched.line().as_bytes(), 0o644)
        {
            eprintln!("cannot write {}: {error}; a restart may repeat a notification", path.display());
        }
    }
}

/// Returns the first reachable candidate, or else the first reachable voter.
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
    fn takeovers_are_immediate_and_grades_are_debounced() {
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
        assert!(!watched.tells("back", true), "another node sent the alert");
        assert!(watched.tells("down", true) && watched.tells("back", false) && !watched.tells("back", true));
    }

    #[test]
    fn all_nodes_elect_the_same_sender() {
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
