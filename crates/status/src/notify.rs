//! `hotspare notify`: run the user's hook when a group changes primary, goes down, degrades or recovers.
//!
//! For each group, the first reachable candidate that runs it sends the notification, or else every witness that does.
//! A node reports its local faults itself. A recovery is sent by the node that sent the alert, because a node that
//! was down has not seen the problem.

mod queue;

use crate::assessment::assess;
use crate::group::GroupState;
use crate::snapshot::Snapshot;
use crate::verdict::{Assessment, Diagnosis, Protection};
use hotspare_config::Config;
use hotspare_core::Timestamp;
use hotspare_daemon::clock;
use hotspare_daemon::say_error;
use hotspare_local_node::hook::{Hook, Notification};
use hotspare_os::{files, prelude::*};
use hotspare_ui::args::Notify;
use queue::Queue;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a grade must persist. The brief outage of a failover does not need its own notification.
const DEBOUNCE: Duration = Duration::from_secs(10);
/// If no grade persists for this long, the worst one is announced.
const FLAPPING: Duration = Duration::from_secs(60);

/// A change that is worth a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Transition {
    event: &'static str,
    from: String,
}

/// The last notified state of a group, and the grade that is currently observed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct GroupWatch {
    grade: Protection,
    primary: String,
    observed: Option<(Protection, Timestamp)>,
    /// The worst grade since one last persisted, and the beginning of that period.
    unsettled: Option<(Protection, Timestamp)>,
    /// Whether this node sent the open alert.
    alert_sent: bool,
}

impl GroupWatch {
    fn poll(
        &mut self,
        now: Timestamp,
        grade: Protection,
        primary: Option<&str>,
    ) -> Vec<Transition> {
        let mut transitions = Vec::new();
        if let Some(primary) = primary.filter(|primary| *primary != self.primary) {
            let from = std::mem::replace(&mut self.primary, primary.to_owned());
            transitions.extend((!from.is_empty()).then_some(Transition {
                event: "moved",
                from,
            }));
        }

        let since = self
            .observed
            .filter(|(candidate, _)| *candidate == grade)
            .map_or(now, |(_, since)| since);
        self.observed = Some((grade, since));
        let is_settled = now.longest_since(since) >= DEBOUNCE;
        let (worst, began) = self
            .unsettled
            .map_or((grade, now), |(worst, began)| (worst.max(grade), began));
        self.unsettled = (!is_settled).then_some((worst, began));

        let grade = if is_settled { grade } else { worst };
        if grade != self.grade && (is_settled || now.longest_since(began) >= FLAPPING) {
            self.grade = grade;
            let event = event_for(grade);
            transitions.push(Transition {
                event,
                from: String::new(),
            });
        }
        transitions
    }

    /// Returns whether this node sends `event`, given whether it is the elected sender.
    fn sends(&mut self, event: &str, elected: bool) -> bool {
        match event {
            "back" => std::mem::take(&mut self.alert_sent),
            "moved" => elected,
            _ => {
                self.alert_sent = elected;
                elected
            }
        }
    }

    /// Serialises the state. It survives a restart but not a reboot, during which other nodes notify.
    fn serialize(&self) -> String {
        format!(
            "{} {} {}",
            self.grade as u8,
            u8::from(self.alert_sent),
            self.primary
        )
    }

    fn parse(line: &str) -> GroupWatch {
        let mut words = line.split(' ');
        GroupWatch {
            grade: match words.next().unwrap_or_default() {
                "1" => Protection::Unprotected,
                "2" => Protection::Down,
                _ => Protection::Protected,
            },
            alert_sent: words.next() == Some("1"),
            primary: words.next().unwrap_or_default().into(),
            ..GroupWatch::default()
        }
    }
}

/// Returns the event that announces a new grade.
pub fn event_for(grade: Protection) -> &'static str {
    match grade {
        Protection::Protected => "back",
        Protection::Unprotected => "degraded",
        Protection::Down => "down",
    }
}

/// Watches all groups until stopped, or sends one test notification.
pub fn notify(args: &Notify) -> Result<Exit> {
    let hook = args.unit.as_deref().map_or(Hook::Program, Hook::Unit);
    hook.validate()?;
    if args.test {
        let cluster = Snapshot::collect()?.config.cluster;
        let notification = Notification {
            event: "test".into(),
            cluster,
            text: "this is a test of hotspare notify".into(),
            ..Notification::default()
        };
        return hook
            .run(&notification)
            .map(|()| Exit::Done)
            .map_err(|why| Failure::new(Exit::No, why));
    }

    let mut groups: BTreeMap<String, GroupWatch> = BTreeMap::new();
    let mut queue = Queue::open(hook.state_directory().join(".pending"));
    loop {
        // Skip this round if the daemons are restarting.
        if let Ok(snapshot) = Snapshot::collect() {
            poll(&snapshot, hook, &args.on, &mut groups, &mut queue);
        }
        queue.deliver(Duration::from_nanos(clock::now().boot), |notification| {
            hook.run(notification)
        });
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// The current state of something that notifications are sent about.
pub struct Subject {
    /// Empty for this node in a cluster that has only locks.
    group: String,
    pub grade: Protection,
    primary: Option<String>,
    text: String,
    /// Whether this node sends the alerts.
    pub is_sender: bool,
    /// The new primary reports a takeover if it can, because other nodes may not have noticed the failure yet.
    sends_takeovers: bool,
}

/// Returns the groups, or this node if no group has a service.
pub fn subjects(snapshot: &Snapshot) -> Vec<Subject> {
    let Snapshot { config, me, .. } = snapshot;
    let verdict = assess(snapshot);
    // A node that knows none of the services leaves them to the others.
    if verdict.groups.is_empty() && verdict.unknown().is_none() {
        let faults: Vec<String> = verdict.ungrouped_faults().map(Diagnosis::note).collect();
        let text = match faults.is_empty() {
            true => format!("OK {me} has no problem"),
            false => format!(
                "DEGRADED {me} has a problem\nreason: {}",
                faults.join("\nreason: ")
            ),
        };
        return vec![Subject {
            group: String::new(),
            grade: verdict.grade(),
            primary: None,
            text,
            is_sender: true,
            sends_takeovers: false,
        }];
    }

    let subject = |group: &Assessment| {
        let primary = group.state.primary().map(|primary| primary.name.clone());
        Subject {
            group: group.name().into(),
            grade: group.grade(),
            text: group.text(),
            is_sender: group.has_only_local_faults() || is_elected(config, me, &group.state, None),
            sends_takeovers: is_elected(config, me, &group.state, primary.as_deref()),
            primary,
        }
    };
    verdict.groups.iter().map(subject).collect()
}

/// Checks every group once. `on` lists the events to send, or is empty for all.
fn poll(
    snapshot: &Snapshot,
    hook: Hook,
    on: &[String],
    groups: &mut BTreeMap<String, GroupWatch>,
    queue: &mut Queue,
) {
    for Subject {
        group,
        grade,
        primary,
        text,
        is_sender,
        sends_takeovers,
    } in subjects(snapshot)
    {
        let path = hook
            .state_directory()
            .join(if group.is_empty() { ".node" } else { &group });
        let primary = primary.as_deref();
        let recall = || GroupWatch::parse(&files::read_or_empty(&path));
        let watched = groups.entry(group.clone()).or_insert_with(recall);
        let before = watched.serialize();

        for Transition { event, from } in watched.poll(clock::now(), grade, primary) {
            let sends = if event == "moved" {
                sends_takeovers
            } else {
                is_sender
            };
            if watched.sends(event, sends)
                && (on.is_empty() || on.iter().any(|wanted| wanted == event))
            {
                let notification = Notification {
                    event: event.into(),
                    cluster: snapshot.config.cluster.clone(),
                    group: group.clone(),
                    node: primary.unwrap_or_default().into(),
                    from,
                    text: text.clone(),
                };
                queue.push(Duration::from_nanos(clock::now().boot), notification);
            }
        }

        if watched.serialize() != before
            && let Err(error) = files::write(&path, watched.serialize(), 0o644)
        {
            say_error!("{error}; a restart may repeat a notification");
        }
    }
}

/// Returns whether `me` sends for `group`. The `preferred` candidate goes before the others, which follow the order of the
/// nodes. Any node sends if no reachable candidate does.
fn is_elected(config: &Config, me: &str, group: &GroupState, preferred: Option<&str>) -> bool {
    let can_send = |name: &&str| {
        let mut reporting = group.reporting();
        reporting.any(|it| it.name == *name && !it.lacks_notifier)
    };
    let names = config.nodes.iter().map(|node| node.name.as_str());
    let sender = preferred.into_iter().chain(names).find(can_send);
    sender.is_none_or(|it| it == me)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::CandidateState;
    use hotspare_wire::CandidateCondition;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_secs(seconds))
    }

    #[test]
    fn takeovers_are_immediate_and_grades_are_debounced() {
        let mut watched = GroupWatch::default();
        let mut poll = |second, grade, primary| {
            let transitions = watched.poll(at(second), grade, primary);
            transitions
                .iter()
                .map(|transitions| format!("{} {}", transitions.event, transitions.from))
                .collect::<Vec<_>>()
                .join(", ")
        };
        assert_eq!(
            poll(0, Protection::Protected, Some("alpha")),
            "",
            "nothing was known before"
        );
        assert_eq!(poll(1, Protection::Down, None), "");
        assert_eq!(
            poll(3, Protection::Unprotected, Some("beta")),
            "moved alpha"
        );
        assert_eq!(poll(12, Protection::Unprotected, Some("beta")), "");
        assert_eq!(poll(13, Protection::Unprotected, Some("beta")), "degraded ");
        assert_eq!(poll(40, Protection::Unprotected, Some("beta")), "");
        assert_eq!(poll(41, Protection::Down, None), "");
        assert_eq!(poll(51, Protection::Down, None), "down ");
        assert_eq!(
            poll(52, Protection::Protected, Some("beta")),
            "",
            "it has not moved"
        );
        assert_eq!(poll(62, Protection::Protected, Some("beta")), "back ");
        assert_eq!(
            GroupWatch::parse(&watched.serialize()).serialize(),
            "0 0 beta"
        );
        assert!(!watched.sends("back", true), "another node sent the alert");
        assert!(
            watched.sends("down", true)
                && watched.sends("back", false)
                && !watched.sends("back", true)
        );
    }

    #[test]
    fn a_flapping_group_is_announced_once_with_its_worst_grade() {
        let mut watched = GroupWatch::default();
        let events = (0..200).filter_map(|second| {
            let grade = if second < 150 && second % 6 == 5 {
                Protection::Down
            } else {
                Protection::Protected
            };
            Some((second, watched.poll(at(second), grade, None).pop()?.event))
        });
        assert_eq!(events.collect::<Vec<_>>(), [(60, "down"), (160, "back")]);
    }

    #[test]
    fn one_of_the_nodes_with_a_hook_sends() {
        let config = Config::parse(
            "three-node.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        // A candidate is unreachable, or has a notifier or not.
        let senders = |alpha: Option<bool>, beta: Option<bool>, preferred| {
            let candidate = |name: &str, notifies: Option<bool>| CandidateState {
                name: name.into(),
                condition: notifies.map(|_| CandidateCondition::Ready),
                lacks_notifier: notifies == Some(false),
                ..CandidateState::default()
            };
            let facts = GroupState {
                absent_voters: Default::default(),
                group: &config.groups[0],
                candidates: vec![candidate("alpha", alpha), candidate("beta", beta)],
                served_ms: None,
                copies: Vec::new(),
                cut_off: None,
                reachability: None,
            };
            let running = [("alpha", alpha), ("beta", beta), ("witness", Some(true))];
            let running = running.into_iter().filter(|it| it.1 == Some(true));
            let names = running.map(|it| it.0);
            Vec::from_iter(names.filter(|me| is_elected(&config, me, &facts, preferred)))
        };
        assert_eq!(senders(Some(true), Some(true), None), ["alpha"]);
        assert_eq!(senders(Some(true), Some(true), Some("beta")), ["beta"]);
        assert_eq!(senders(Some(true), Some(false), Some("beta")), ["alpha"]);
        assert_eq!(senders(Some(false), Some(true), None), ["beta"]);
        assert_eq!(senders(None, Some(true), None), ["beta"]);
        assert_eq!(senders(None, Some(false), Some("beta")), ["witness"]);
        assert_eq!(senders(None, None, None), ["witness"]);
    }
}
