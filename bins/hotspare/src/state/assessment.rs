//! Assesses a group: whether it is serving and redundant and, if not, the reasons and the action to take.

mod screen;

pub use screen::render;

use hotspare_config::{Config, Group};
use hotspare_local::health::NOT_WELL;
use hotspare_local::{CatchingUp, OUT};
use hotspare_wire::Condition;

/// The reported state of a candidate.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    pub name: String,
    /// `None` if the node has not reported recently.
    pub condition: Option<Condition>,
    /// The node's own description of its state.
    pub state: String,
    pub paused: bool,
    pub failed: Option<Failed>,
    pub moved: Option<Moved>,
    pub catching_up: Option<CatchingUp>,
    /// The voters that the node reaches, if it has reported them.
    pub voters: Option<Vec<String>>,
}

#[derive(Clone, Debug)]
pub struct Failed {
    pub what: String,
    pub ms: u64,
    pub retry_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Moved {
    pub from: String,
    pub ms: u64,
    pub out_ms: u64,
}

/// The state of a group with services, as seen from this node.
#[derive(Debug)]
pub struct Facts<'a> {
    pub group: &'a Group,
    pub seen: Vec<Seen>,
    /// Time since the group was last fully up on any node.
    pub served_ms: Option<u64>,
    pub copies: Vec<String>,
    pub cut_off: Option<QuorumLoss>,
}

/// Why this node has no quorum.
#[derive(Debug)]
pub struct QuorumLoss {
    pub reachable_voters: Vec<String>,
    /// Whether a voter rejects this node because their voter lists differ.
    pub rejected: bool,
}

/// The state of the links to one node.
#[derive(serde::Serialize)]
pub struct Links {
    #[serde(skip)]
    pub node: String,
    pub all: usize,
    pub silent: Vec<String>,
}

impl std::fmt::Display for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {}", self.all - self.silent.len(), self.all)?;
        if self.silent.is_empty() { Ok(()) } else { write!(f, ": {} down", self.silent.join(", ")) }
    }
}

/// The overall state of a group. The discriminant is the exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    Protected = 0,
    Unprotected = 1,
    Down = 2,
}

/// The verdict on one group.
#[derive(Debug)]
pub struct Answer {
    pub grade: Grade,
    word: &'static str,
    pub what: String,
    why: Vec<String>,
    next: Option<String>,
}

impl Answer {
    /// Returns the assessment as JSON.
    fn json(&self, group: &str) -> serde_json::Value {
        let grade = match self.grade {
            Grade::Protected => "protected",
            Grade::Unprotected => "unprotected",
            Grade::Down => "down",
        };
        let Answer { word, what, why, next, .. } = self;
        serde_json::json!({"group": group, "grade": grade, "word": word, "what": what, "why": why, "next": next})
    }

    /// Returns the assessment as plain text, for notifications.
    pub fn text(&self) -> String {
        let why = self.why.iter().map(|why| format!("\nreason: {why}"));
        let next = self.next.iter().map(|next| format!("\naction: {next}"));
        format!("{} {}{}", self.word, self.what, why.chain(next).collect::<String>())
    }
}

/// Formats a time that lies the given number of milliseconds in the past.
type At<'a> = &'a dyn Fn(u64) -> String;

impl Facts<'_> {
    fn with(&self, condition: Condition) -> impl Iterator<Item = &Seen> {
        self.seen.iter().filter(move |seen| seen.condition == Some(condition))
    }

    pub fn leader(&self) -> Option<&Seen> {
        self.with(Condition::Leads).chain(self.with(Condition::Lacks)).next()
    }

    /// Returns the assessment, the node table and the last change of primary as JSON.
    pub fn json(&self, config: &Config, me: &str, links: &[Links], at: At) -> serde_json::Value {
        let answering = self.answering();
        let node = |node: &hotspare_config::Node| {
            let seen = self.seen.iter().find(|seen| seen.name == node.name);
            serde_json::json!({
                "node": node.name,
                "condition": seen.and_then(|seen| seen.condition).map(Condition::word),
                "says": seen.map(Seen::legacy_cell),
                "display": seen.map(Seen::cell),
                "state": seen.map(|seen| &seen.state),
                "votes": votes(config, answering, &node.name),
                "links": links.iter().find(|links| links.node == node.name),
            })
        };
        let moved = self.leader().and_then(|seen| Some((&seen.name, seen.moved.as_ref()?)));
        let moved = moved.map(
            |(to, it)| serde_json::json!({"from": it.from, "to": to, "at": at(it.ms), "ms": it.ms, "out_ms": it.out_ms}),
        );
        let mut said = self.answer(config, me, at).json(&self.group.name);
        said["nodes"] = config.nodes.iter().map(node).collect();
        said["moved"] = moved.into();
        said["catching_up"] = serde_json::json!(self.leader().and_then(|seen| seen.catching_up.as_ref()));
        said
    }

    /// Returns the reachable voters according to the primary, or else to any reporting candidate.
    fn answering(&self) -> Option<&Vec<String>> {
        let told = self.leader().into_iter().chain(self.seen.iter().filter(|seen| seen.condition.is_some()));
        told.filter_map(|seen| seen.voters.as_ref()).next()
    }

    /// Assesses the group as seen from node `me`.
    pub fn answer(&self, config: &Config, me: &str, at: At) -> Answer {
        let name = &self.group.name;
        if let Some(QuorumLoss { reachable_voters: answering, rejected }) = &self.cut_off {
            let silent: Vec<_> = config.voters.iter().filter(|voter| !answering.contains(voter)).cloned().collect();
            let (few, all) = (answering.len(), config.voters.len());
            return Answer {
                grade: Grade::Down,
                word: "CUT OFF",
                what: format!("{me} reaches {few} of {all} voters, so the state of {name} is unknown"),
                why: vec![if *rejected {
                    hotspare_local::OTHER_VOTERS.into()
                } else {
                    format!("{} unreachable", are(&silent))
                }],
                next: Some(if *rejected {
                    "copy the configuration from a working node, then run `hotspare apply`".into()
                } else {
                    format!("check the network to {}, and run `hotspare status` there", silent.join(" and "))
                }),
            };
        }
        match self.leader() {
            Some(leader) => self.serves(config, leader),
            None => self.down(at),
        }
    }

    fn serves(&self, config: &Config, leader: &Seen) -> Answer {
        let (name, on) = (&self.group.name, &leader.name);
        let unprotected =
            |word, what, why, next| Answer { grade: Grade::Unprotected, word, what, why, next: Some(next) };
        if leader.condition == Some(Condition::Lacks) {
            let what = format!("{name} is only partly running on {on}");
            let next = Some(format!("on {on}, run `hotspare doctor`"));
            return Answer { grade: Grade::Down, word: "DOWN", what, why: vec![leader.state.clone()], next };
        }
        if leader.paused {
            let what = format!("{name} runs on {on}, but automatic failover is paused");
            return unprotected("PAUSED", what, Vec::new(), "hotspare resume".into());
        }
        if !leader.state.is_empty() && leader.state != "leads" {
            let what = format!("{name} runs on {on}, which reports a problem");
            return unprotected("DEGRADED", what, vec![leader.state.clone()], leader.next());
        }
        // A resync in progress also explains why there is no eligible standby.
        if let Some(answer) = self.one_copy(leader).filter(|_| leader.catching_up.is_some()) {
            return answer;
        }
        let others: Vec<&Seen> = self.seen.iter().filter(|seen| seen.name != *on).collect();
        let ready: Vec<String> = self.with(Condition::Ready).map(|seen| seen.name.clone()).collect();
        if ready.is_empty() {
            let what = format!("no standby: {name} runs on {on}, and no other node can take over");
            let next = match others.iter().find(|seen| seen.condition.is_some()) {
                Some(seen) => seen.next(),
                None if others.is_empty() => "add a second candidate (see `hotspare add-node --help`)".into(),
                None => format!("check the power and network of {}", others[0].name),
            };
            let data = self.one_copy(leader).into_iter().flat_map(|answer| answer.why);
            return unprotected("DEGRADED", what, others.iter().map(|seen| seen.trouble()).chain(data).collect(), next);
        }
        let unwell: Vec<&Seen> = self.with(Condition::Ready).filter(|seen| seen.unwell().is_some()).collect();
        if let Some(first) = unwell.first() {
            let names: Vec<_> = unwell.iter().map(|seen| seen.name.clone()).collect();
            let what = format!("{name} runs on {on}, but {} unhealthy", are(&names));
            let why = unwell.iter().filter_map(|seen| Some(format!("{}: {}", seen.name, seen.unwell()?)));
            return unprotected("DEGRADED", what, why.collect(), first.next());
        }
        let voters = leader.voters.as_ref().filter(|_| !config.fence_votes());
        let silent: Vec<String> = voters.map_or_else(Vec::new, |answering| {
            config.voters.iter().filter(|voter| !answering.contains(voter)).cloned().collect()
        });
        let left = voters.map(|answering| answering.len().saturating_sub(1));
        if left.is_some_and(|left| left < config.voters.len() / 2 + 1) && !silent.is_empty() {
            let what = format!("quorum at risk: {name} runs on {on}, and stops if one more voter fails");
            let next = format!("check the power and network of {}", silent.join(" and "));
            return unprotected("DEGRADED", what, vec![format!("{} unreachable", are(&silent))], next);
        }
        if let Some(answer) = self.one_copy(leader) {
            return answer;
        }
        let what = format!("{name} runs on {on}, and {} can take over", ready.join(" or "));
        Answer { grade: Grade::Protected, word: "OK", what, why: Vec::new(), next: None }
    }

    /// Reports a replicated volume that has only one replica in sync.
    fn one_copy(&self, leader: &Seen) -> Option<Answer> {
        let volume = self.group.volumes.first().filter(|volume| volume.backings.len() > 1)?;
        let [only] = self.copies.as_slice() else { return None };
        let (name, on) = (&self.group.name, &leader.name);
        let inspect = format!("on {on}, run `hotspare volume status {}`", volume.name);
        let (so_far, next) = match &leader.catching_up {
            Some(copy) => {
                let left = copy.seconds_left.map(|seconds| format!(", {} left", span(u64::from(seconds) * 1000)));
                let next = format!("wait for {} to resync (for details: {inspect})", copy.node);
                (format!(", resync at {} %{}", copy.percent, left.unwrap_or_default()), next)
            }
            None => (String::new(), inspect),
        };
        Some(Answer {
            grade: Grade::Unprotected,
            word: "DEGRADED",
            what: format!("one replica in sync{so_far}: {name} runs on {on}"),
            why: vec![format!("only {only} has all acknowledged writes")],
            next: Some(next),
        })
    }

    fn down(&self, at: At) -> Answer {
        let name = &self.group.name;
        let of = if name == "default" { String::new() } else { format!(" {name}") };
        let down = |what, why, next| Answer { grade: Grade::Down, word: "DOWN", what, why, next };
        if let Some(seen) = self.with(Condition::Starting).next() {
            let away = self
                .with(Condition::Ready)
                .next()
                .map(|other| format!(", or run `hotspare switchover{of} --to {}`", other.name));
            let next = format!(
                "if this takes too long, check `systemctl list-jobs` on {}{}",
                seen.name,
                away.unwrap_or_default()
            );
            return down(format!("{name} is starting on {}", seen.name), vec![seen.state.clone()], Some(next));
        }
        let since = self.served_ms.map(|ms| format!(" since {} ({})", at(ms), span(ms))).unwrap_or_default();
        // If no candidate reports at all, this node may be the one that is partitioned.
        let deaf = self.seen.iter().all(|seen| seen.condition.is_none());
        let what = format!("{name} {}{since}", if deaf { "has no reachable candidate" } else { "is not running" });
        let mut failed: Vec<(&Seen, &Failed)> =
            self.seen.iter().filter_map(|seen| Some((seen, seen.failed.as_ref()?))).collect();
        failed.sort_by_key(|(_, failed)| std::cmp::Reverse(failed.ms));
        if let Some((last, what_failed)) = failed.last() {
            let unit = what_failed.unit();
            let why = failed
                .iter()
                .map(|(seen, failed)| format!("{} failed on {} ({})", failed.unit(), seen.name, at(failed.ms)));
            let (why, node) = (why.collect(), &last.name);
            let next = format!(
                "on {node}, check `journalctl -u {unit}` and fix the cause, then run `hotspare switchover{of} --to {node}`"
            );
            return down(what, why, Some(next));
        }
        let heard = self.seen.iter().find(|seen| seen.condition.is_some());
        let next = match heard {
            _ if self.seen.iter().any(|seen| seen.paused) => {
                format!("run `hotspare resume` or `hotspare switchover{of}`")
            }
            Some(seen) => seen.next(),
            None => {
                let names: Vec<_> = self.seen.iter().map(|seen| seen.name.as_str()).collect();
                format!("check the power and network of {}", names.join(" and "))
            }
        };
        down(what, self.seen.iter().map(Seen::trouble).collect(), Some(next))
    }
}

impl Seen {
    fn trouble(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), _) => format!("{} failed on {}", failed.unit(), self.name),
            (None, None) => format!("{} is unreachable", self.name),
            (None, Some(_)) => format!("{}: {}", self.name, self.state),
        }
    }

    /// Returns the action that is most likely to make the node eligible.
    fn next(&self) -> String {
        if self.state == OUT {
            return format!("on {}, run `hotspare back`", self.name);
        }
        if self.unwell().is_some() {
            return format!("on {}, run `hotspare health`", self.name);
        }
        format!("on {}, run `hotspare doctor`", self.name)
    }

    /// Returns the node's critical health findings.
    fn unwell(&self) -> Option<&str> {
        self.state.split_once(NOT_WELL).map(|(_, what)| what)
    }

    fn cell(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), Some(Condition::Unready)) => format!("failed; retry in {}", span(failed.retry_ms)),
            _ => self.role().into(),
        }
    }

    fn role(&self) -> &'static str {
        match self.condition {
            Some(Condition::Unready) => "not ready",
            Some(Condition::Ready) => "standby",
            Some(Condition::Leads) => "primary",
            Some(Condition::Lacks) => "primary (partial)",
            condition => condition.map_or("unreachable", Condition::word),
        }
    }

    /// Returns the value of the JSON key `says`, which keeps its released wording.
    fn legacy_cell(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), Some(Condition::Unready)) => format!("failed; may try in {}", span(failed.retry_ms)),
            (_, Some(Condition::Unready)) => "not ready".into(),
            (_, Some(Condition::Lacks)) => "leads in part".into(),
            (_, condition) => condition.map_or("silent", Condition::word).into(),
        }
    }
}

impl Failed {
    /// Returns the name of the failed unit.
    fn unit(&self) -> &str {
        self.what.split(' ').next().filter(|unit| !unit.is_empty()).unwrap_or("a service")
    }
}

/// Returns the value of the JSON key `votes` for `node`.
fn votes(config: &Config, answering: Option<&Vec<String>>, node: &String) -> &'static str {
    match answering {
        _ if !config.voters.contains(node) => "-",
        Some(answering) if answering.contains(node) => "yes",
        Some(_) => "silent",
        None => "?",
    }
}

fn are(names: &[String]) -> String {
    format!("{} {}", names.join(" and "), if names.len() == 1 { "is" } else { "are" })
}

pub fn span(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{:.1} s", std::time::Duration::from_millis(ms).as_secs_f64()),
        10_000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(name: &str, condition: Condition) -> Seen {
        let voters = ["alpha", "beta", "witness"].map(str::to_owned).to_vec();
        let state = if condition == Condition::Leads { "leads".into() } else { "stands by for alpha".into() };
        Seen { name: name.into(), condition: Some(condition), state, voters: Some(voters), ..Seen::default() }
    }

    fn shown(change: impl Fn(&mut Facts)) -> (Grade, String) {
        let config = Config::parse("three-node.kdl", include_str!("../../../../kdl-examples/three-node.kdl")).unwrap();
        let group = &config.groups[0];
        let seen = vec![seen("alpha", Condition::Leads), seen("beta", Condition::Ready)];
        let mut facts = Facts { group, seen, served_ms: Some(15_000), copies: Vec::new(), cut_off: None };
        change(&mut facts);
        let at = |ms: u64| format!("{} s before", ms / 1000);
        render(&config, "beta", &[facts], &[], &at, false)
    }

    #[test]
    fn healthy_group_is_ok() {
        let expected = "\
OK       default runs on alpha, and beta can take over
  node     default  votes
  alpha    primary  yes
  beta *   standby  yes
  witness  -        yes
";
        assert_eq!(shown(|_| {}), (Grade::Protected, expected.into()));
    }

    #[test]
    fn failed_group_is_down_with_an_action() {
        let failed = |ms| Some(Failed { what: "nginx.service (exit-code)".into(), ms, retry_ms: 122_000 - ms });
        let (grade, text) = shown(|facts| {
            facts.seen.iter_mut().for_each(|seen| seen.condition = Some(Condition::Unready));
            facts.seen[0].failed = failed(21_000);
            facts.seen[1].failed = failed(15_000);
        });
        let expected = "\
DOWN     default is not running since 15 s before (15 s)
  reason: nginx.service failed on alpha (21 s before)
  reason: nginx.service failed on beta (15 s before)
  action: on beta, check `journalctl -u nginx.service` and fix the cause, then run `hotspare switchover --to beta`
  node     default                 votes
  alpha    failed; retry in 101 s  yes
  beta *   failed; retry in 107 s  yes
  witness  -                       yes
";
        assert_eq!((grade, text.as_str()), (Grade::Down, expected));
    }

    #[test]
    fn each_degradation_has_a_reason_and_an_action() {
        let first = |change: &dyn Fn(&mut Facts)| {
            let (grade, text) = shown(change);
            (grade, text.lines().take_while(|line| !line.starts_with("  node")).collect::<Vec<_>>().join("\n"))
        };
        let (grade, text) = first(&|facts| facts.seen[1] = Seen { name: "beta".into(), ..Seen::default() });
        assert_eq!(grade, Grade::Unprotected);
        assert_eq!(
            text,
            "DEGRADED no standby: default runs on alpha, and no other node can take over\n  reason: beta is unreachable\n  action: check the power and network of beta"
        );
        let (grade, text) = first(&|facts| facts.seen.iter_mut().for_each(|seen| seen.condition = None));
        assert!(
            grade == Grade::Down
                && text.contains("default has no reachable candidate")
                && text.contains("network of alpha and beta"),
            "{text}"
        );
        let (grade, text) = first(&|facts| facts.seen[0].paused = true);
        assert!(grade == Grade::Unprotected && text.ends_with("action: hotspare resume"), "{text}");
        let (grade, text) = first(&|facts| facts.seen[0].voters = Some(vec!["alpha".into(), "beta".into()]));
        assert!(
            grade == Grade::Unprotected && text.contains("quorum at risk") && text.contains("network of witness"),
            "{text}"
        );
        let (grade, text) = first(&|facts| facts.seen[1].state += "; not well: nginx.service: could not start here");
        assert_eq!(
            (grade, text.as_str()),
            (
                Grade::Unprotected,
                "DEGRADED default runs on alpha, but beta is unhealthy\n  reason: beta: nginx.service: could not start here\n  action: on beta, run `hotspare health`"
            )
        );
        let (grade, text) = first(&|facts| facts.seen[0].state += "; not well: /var: 99 % full");
        assert!(grade == Grade::Unprotected && text.ends_with("action: on alpha, run `hotspare health`"), "{text}");
        let (grade, text) =
            first(&|facts| facts.cut_off = Some(QuorumLoss { reachable_voters: vec!["beta".into()], rejected: false }));
        assert!(grade == Grade::Down && text.contains("CUT OFF  beta reaches 1 of 3 voters"), "{text}");
        let (grade, text) = first(&|facts| {
            facts.seen[0].paused = true;
            facts.seen[0].condition = Some(Condition::Lacks);
            facts.seen[0].state = "leads; web.service does not run".into();
        });
        assert!(grade == Grade::Down && text.contains("reason: leads; web.service does not run"), "{text}");
    }

    #[test]
    fn json_keeps_its_released_values() {
        let config = Config::parse("three-node.kdl", include_str!("../../../../kdl-examples/three-node.kdl")).unwrap();
        let mut alpha = seen("alpha", Condition::Leads);
        alpha.moved = Some(Moved { from: "beta".into(), ms: 60_000, out_ms: 900 });
        alpha.voters = Some(vec!["alpha".into(), "witness".into()]);
        let silent = Seen { name: "beta".into(), ..Seen::default() };
        let group = &config.groups[0];
        let facts = Facts { group, seen: vec![alpha, silent], served_ms: None, copies: Vec::new(), cut_off: None };
        let said = facts.json(&config, "alpha", &[], &|ms| format!("{} s before", ms / 1000));
        assert_eq!((&said["grade"], &said["word"]), (&"unprotected".into(), &"DEGRADED".into()));
        let cells = ["node", "says", "votes"];
        let nodes: Vec<_> =
            said["nodes"].as_array().unwrap().iter().map(|node| cells.map(|cell| node[cell].as_str())).collect();
        assert_eq!(
            nodes,
            [
                [Some("alpha"), Some("leads"), Some("yes")],
                [Some("beta"), Some("silent"), Some("silent")],
                [Some("witness"), None, Some("yes")],
            ]
        );
        assert_eq!((&said["moved"]["to"], &said["moved"]["at"]), (&"alpha".into(), &"60 s before".into()));
    }

    #[test]
    fn shows_the_last_takeover() {
        let (_, text) = shown(|facts| {
            facts.seen[0].moved = Some(Moved { from: "beta".into(), ms: 60_000, out_ms: 900 });
            facts.seen[1].failed = Some(Failed { what: "nginx.service".into(), ms: 61_000, retry_ms: 1000 });
        });
        assert!(
            text.ends_with("last takeover  60 s before beta -> alpha, nginx.service failed, outage up to 0.9 s\n"),
            "{text}"
        );
    }

    #[test]
    fn many_groups_are_sorted_by_severity_and_summarised() {
        let more =
            (0..63).map(|n| format!("group \"g{n}\" {{ candidates \"alpha\" \"beta\"; unit \"g{n}.service\"; }}\n"));
        let text = include_str!("../../../../kdl-examples/three-node.kdl").to_owned() + &more.collect::<String>();
        let config = Config::parse("many.kdl", &text).unwrap();
        let well = vec![seen("alpha", Condition::Leads), seen("beta", Condition::Ready)];
        let of = |group| Facts { group, seen: well.clone(), served_ms: None, copies: Vec::new(), cut_off: None };
        let mut facts: Vec<_> = config.groups.iter().filter(|group| !group.is_lock()).map(of).collect();
        facts[63].seen[0].condition = Some(Condition::Unready);
        facts[1].seen[0].moved = Some(Moved { from: "beta".into(), ms: 1, out_ms: 900 });
        let (grade, text) = render(&config, "beta", &facts, &[], &|_| "12:00".into(), false);
        assert!(grade == Grade::Down && text.starts_with("DOWN     g62 is not running"), "{text}");
        assert!(text.contains("  alpha    not ready 1, primary 63  yes\n"), "{text}");
        assert!(text.ends_with("last takeover  12:00 g0: beta -> alpha, outage up to 0.9 s\n"), "{text}");
    }
}
