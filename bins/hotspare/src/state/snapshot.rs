//! `hotspare status` for people: asks what runs on this machine what it knows of all others, and answers first.

use crate::local::control;
use crate::local::node;
use crate::state::assessment::{Facts, Failed, Grade, Links, Moved, Seen, render};
use hotspare_config::{Config, Group, PATH};
use hotspare_daemon::{Exit, Failure, modes, print};
use hotspare_local::{ControlReply, ControlRequest, GroupStatus, NodeStatus};
use hotspare_wire::Condition;
use serde_json::Value;
use std::io::IsTerminal;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A candidate that said nothing for so long is silent: it reports every second.
const SILENT_MS: u64 = 3500;

/// The same in JSON: `answers` for each group that has a service, and `notes` besides; nothing where it isn't known.
pub fn told() -> (Vec<Value>, Vec<String>) {
    let Ok(known) = Known::ask() else { return Default::default() };
    let (links, deaf) = listen();
    let answers = known.facts().iter().map(|group| group.json(&known.config, &known.me, &links, &clock_time)).collect();
    (answers, known.notes().into_iter().map(|(_, note)| note).chain(deaf).collect())
}

pub fn show() -> Result<Exit, Failure> {
    let (grade, text) = look()?;
    print(text);
    Ok(exit(grade))
}

/// The exit status of an answer.
pub fn exit(grade: Grade) -> Exit {
    match grade {
        Grade::Protected => Exit::Done,
        Grade::Unprotected => Exit::No,
        Grade::Down => Exit::Down,
    }
}

/// What the daemons of this machine know.
pub struct Known {
    pub config: Config,
    pub me: String,
    leased: Option<NodeStatus>,
    votes: Option<Value>,
}

impl Known {
    /// # Errors
    /// If none of them answers, or this user may not ask.
    pub fn ask() -> Result<Known, Failure> {
        let leased = match control::call(&ControlRequest::Status) {
            Ok(ControlReply::Status(status)) => Ok(*status),
            Ok(other) => Err(Failure::new(Exit::Protocol, format!("unexpected answer {other:?}"))),
            Err(failure) => Err(failure),
        };
        let votes = control::arbiter_status().ok().and_then(|said| serde_json::from_str::<Value>(&said).ok());
        let leased = match leased {
            Ok(status) => Some(status),
            Err(failure) if failure.exit != Exit::Unavailable => return Err(failure),
            Err(failure) if votes.is_none() => {
                return Err(Failure::new(failure.exit, node::no_daemons_message().unwrap_or(failure.message)));
            }
            Err(_) => None,
        };
        let config = node::config().ok_or_else(|| Failure::new(Exit::Config, "there is no configuration in force"))?;
        // By the word of the daemons: the key that may say it is for root alone.
        let votes_as = || {
            let clusters = votes.iter().filter_map(Value::as_array).flatten();
            clusters.filter(|said| said["cluster"] == config.cluster).find_map(|said| said["node"].as_str())
        };
        let me = leased.as_ref().map(|status| status.node.as_str()).or_else(votes_as).unwrap_or_default().to_owned();
        Ok(Known { config, me, leased, votes })
    }

    /// Of each group that has a service.
    pub fn facts(&self) -> Vec<Facts<'_>> {
        let mut clusters = self.votes.iter().filter_map(Value::as_array).flatten();
        let cluster = clusters.find(|said| said["cluster"] == self.config.cluster);
        let groups = self.config.groups.iter().filter(|group| !group.is_lock());
        groups.filter_map(|group| facts(&self.config, &self.me, group, cluster, self.leased.as_ref())).collect()
    }

    /// What `hotspare status` says below its table, and how bad that is: fence devices, daemons that are missing here, what waits.
    pub fn notes(&self) -> Vec<(Grade, String)> {
        let Known { config, me, leased, votes } = self;
        // Where one of two may go on only once the other is proven to be off, a device that fails is no protection.
        let fences = leased.iter().filter(|_| config.fence_votes()).flat_map(|status| &status.fences);
        let fences = fences.filter(|line| !line.wrong.is_empty()).map(|line| {
            let wrong = line.wrong.join("; ");
            format!("DEGRADED the fence devices of {} fail: {wrong} (hotspare-fence test)", line.node)
        });
        let missing = if leased.is_none() { node::missing_leased_message() } else { None };
        let mute = votes.is_none() && config.voters.contains(me);
        let mute = mute.then(|| {
            format!("hotspare-arbiter does not run here, so {me} has no vote: systemctl start hotspare-arbiter")
        });
        let worse = fences.chain(missing.or(mute)).map(|note| (Grade::Unprotected, note));
        let wrong = || {
            crate::local::active::load_file().err().or_else(|| modes::unreadable(Path::new(PATH))).into_iter().collect()
        };
        let pending = leased.as_ref().map_or_else(wrong, crate::local::active::pending);
        let waits = leased.iter().flat_map(waits).map(|(_, line)| line);
        let more = pending.into_iter().map(|line| format!("pending  {line}")).chain(waits);
        worse.chain(more.chain(unwell(leased.is_some())).map(|note| (Grade::Protected, note))).collect()
    }
}

/// When something was that is so many milliseconds ago, as the clock on the wall has it.
pub fn clock_time(ms: u64) -> String {
    let now = jiff::Zoned::now();
    let then = now.saturating_sub(Duration::from_millis(ms));
    then.strftime(if then.date() == now.date() { "%H:%M:%S" } else { "%b %-d %H:%M" }).to_string()
}

/// How well this cluster is, and the screen that says so.
pub fn look() -> Result<(Grade, String), Failure> {
    let known = Known::ask()?;
    let facts = known.facts();
    let colour = std::io::stdout().is_terminal();
    let (links, deaf) = listen();
    let (mut grade, mut text) = render(&known.config, &known.me, (&facts, &links), (&clock_time, colour));
    if facts.is_empty() {
        text.insert_str(0, "OK       no group has a service; locks: hotspare status -v\n");
    }
    for (worse, note) in known.notes() {
        grade = grade.max(worse);
        text.push_str(&format!("{note}\n"));
    }
    text.extend(deaf.map(|note| note + "\n"));
    Ok((grade, text))
}

/// What this machine says of itself alone. What is bad for a group is in its answer, on every node.
fn unwell(leads: bool) -> Vec<String> {
    let found = hotspare_local::health::read(Path::new(hotspare_local::health::FOUND)).unwrap_or_default();
    let only_here = found.into_iter().filter(|finding| !leads || finding.grade < hotspare_local::health::Grade::Bad);
    only_here.map(|finding| format!("warning  {} ({})", finding.sentence(), finding.next)).collect()
}

/// What the arbiter has heard of a group, and what the lease client here knows besides; nothing, if neither has anything to do with it.
fn facts<'a>(
    config: &Config,
    me: &str,
    group: &'a Group,
    cluster: Option<&Value>,
    leased: Option<&NodeStatus>,
) -> Option<Facts<'a>> {
    let here = leased.and_then(|status| status.groups.iter().find(|line| line.name == group.name));
    let heard = cluster.and_then(|said| said["groups"].as_array()?.iter().find(|line| line["name"] == group.name));
    if here.is_none() && heard.is_none() {
        return None;
    }
    let reports = || heard.and_then(|heard| heard["reports"].as_array()).into_iter().flatten();
    let seen = group.candidates.iter().map(|name| match (reports().find(|report| report["node"] == *name), here) {
        (Some(report), _)
            if report["heard_ms"].as_u64().is_some_and(|ms| ms < SILENT_MS) && !outdone(report, reports()) =>
        {
            reported(name, report)
        }
        (Some(_), _) => Seen { name: name.clone(), ..Seen::default() },
        // Of an earlier release, or silent since the arbiter here began.
        (None, Some(here)) => known(name, me, here),
        (None, None) => {
            let holds = heard.is_some_and(|heard| heard["holder"] == *name);
            let condition = holds.then_some(Condition::Leads);
            Seen { name: name.clone(), condition, ..Seen::default() }
        }
    });
    let answering = |here: &GroupStatus| {
        let refused = here.voters.iter().any(|voter| voter.refuses).then(|| here.state.clone());
        (voters_of(here), refused)
    };
    let copies = heard.map(|heard| words(&heard["copies"])).filter(|copies| !copies.is_empty());
    Some(Facts {
        group,
        seen: seen.collect(),
        served_ms: heard.and_then(|heard| heard["served_ms"].as_u64()),
        copies: copies.or(here.map(|here| here.copies.clone())).unwrap_or_default(),
        cut_off: here.filter(|here| !here.quorum && config.voters.len() > 1).map(answering),
    })
}

/// It said that it leads, and another one has said so since: it is gone, and has not been silent for long enough to be told by that.
fn outdone<'a>(report: &Value, mut all: impl Iterator<Item = &'a Value>) -> bool {
    let leads = |report: &Value| report["condition"] == "leads" || report["condition"] == "lacks";
    leads(report) && all.any(|other| leads(other) && other["heard_ms"].as_u64() < report["heard_ms"].as_u64())
}

fn voters_of(here: &GroupStatus) -> Vec<String> {
    here.voters.iter().filter(|voter| voter.answering && !voter.refuses).map(|voter| voter.name.clone()).collect()
}

fn words(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().filter_map(|word| Some(word.as_str()?.to_owned())).collect()
}

fn reported(name: &str, report: &Value) -> Seen {
    let ms = |value: &Value| value.as_u64().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (failed, moved) = (&report["failed"], &report["moved"]);
    Seen {
        name: name.into(),
        condition: Condition::of(report["condition"].as_str().unwrap_or_default()),
        state: text(&report["state"]),
        paused: report["paused"] == true,
        failed: failed.is_object().then(|| Failed {
            what: text(&failed["what"]),
            ms: ms(&failed["ms"]),
            retry_ms: ms(&failed["retry_ms"]),
        }),
        moved: moved.is_object().then(|| Moved {
            from: text(&moved["from"]),
            ms: ms(&moved["ms"]),
            out_ms: ms(&moved["out_ms"]),
        }),
        catching_up: serde_json::from_value(report["catching_up"].clone()).ok(),
        voters: Some(words(&report["voters"])),
    }
}

/// Where no arbiter runs here, or one that hears no reports: by the lease client of this node alone.
fn known(name: &str, me: &str, here: &GroupStatus) -> Seen {
    let line = here.candidates.iter().find(|line| line.name == name);
    let silent = |ms: Option<u64>| ms.is_none_or(|ms| ms >= SILENT_MS);
    let condition = match line {
        Some(_) if name == me && here.role == "starting" => Some(Condition::Starting),
        Some(_) if name == me && here.role == "stopping" => Some(Condition::Stopping),
        Some(line) if line.holder => Some(Condition::Leads),
        Some(line) if line.ready => Some(Condition::Ready),
        Some(line) if name != me && silent(line.silent_ms) => None,
        Some(_) => Some(Condition::Unready),
        None => None,
    };
    let state = if name == me { here.state.clone() } else { String::new() };
    Seen { name: name.into(), condition, state, voters: Some(voters_of(here)), ..Seen::default() }
}

/// The ways to each node, by the heartbeats that arrive here; none where nothing listens for them.
pub fn links() -> Vec<Links> {
    listen().0
}

/// The same, and a note if the heartbeat is installed and doesn't run. No failover needs it.
fn listen() -> (Vec<Links>, Option<String>) {
    let Ok(asked) = Command::new("hotspare-heartbeat").args(["listen", "--once", "--json"]).output() else {
        return Default::default();
    };
    if asked.status.code() == Some(Exit::Unavailable as i32) {
        let note = "hotspare-heartbeat does not run here, so links are not shown: systemctl start hotspare-heartbeat";
        return (Vec::new(), Some(note.into()));
    }
    let mut nodes: Vec<Links> = Vec::new();
    for line in String::from_utf8_lossy(&asked.stdout).lines() {
        let Ok(link) = serde_json::from_str::<Value>(line) else { continue };
        let (Some(peer), Some(name)) = (link["peer"].as_str(), link["link"].as_str()) else { continue };
        if nodes.last().is_none_or(|last| last.node != peer) {
            nodes.push(Links { node: peer.into(), all: 0, silent: Vec::new() });
        }
        let last = nodes.last_mut().expect("it was pushed");
        last.all += 1;
        if matches!(link["state"].as_str(), Some("dead" | "unknown")) {
            last.silent.push(name.into());
        }
    }
    (nodes, None)
}

/// Groups whose writes wait, and for which copies: what the programs say that have them here.
pub fn waits(status: &NodeStatus) -> Vec<(String, String)> {
    let Ok(config) = hotspare_config::load(Path::new(hotspare_config::PATH)) else { return Vec::new() };
    let led =
        status.groups.iter().filter(|group| group.role == "primary").filter_map(|group| config.group(&group.name));
    let volumes = led.flat_map(|group| group.volumes.iter().map(|volume| (group.name.clone(), volume.name.as_str())));
    let line = |(group, volume): (String, &str)| {
        let asked =
            std::process::Command::new("hotspare-replicate").args(["status", volume, "--json"]).output().ok()?;
        let said: serde_json::Value = serde_json::from_slice(&asked.stdout).ok()?;
        let (node, since) = (said["waits"]["node"].as_str()?, said["waits"]["milliseconds"].as_u64()?);
        let since = std::time::Duration::from_millis(since).as_secs_f64();
        Some((group, format!("writes to {volume} wait for the copy on {node}, for {since:.1} s by now")))
    };
    volumes.filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_of_an_earlier_release_says_nothing_of_itself_and_leads_all_the_same() {
        let config = Config::parse("three-node.kdl", include_str!("../../../../kdl-examples/three-node.kdl")).unwrap();
        let said = |heard_ms: u64| {
            let beta = serde_json::json!({"node": "beta", "heard_ms": heard_ms, "condition": "ready", "voters": ["alpha", "beta"]});
            serde_json::json!({"groups": [{"name": "default", "holder": "alpha", "reports": [beta]}]})
        };
        let conditions = |said: &Value| {
            let facts = facts(&config, "witness", &config.groups[0], Some(said), None).unwrap();
            facts.seen.iter().map(|seen| seen.condition).collect::<Vec<_>>()
        };
        assert_eq!(conditions(&said(10)), [Some(Condition::Leads), Some(Condition::Ready)]);
        assert_eq!(conditions(&said(4000)), [Some(Condition::Leads), None], "what it said is old");
        assert!(facts(&config, "gamma", &config.groups[0], None, None).is_none(), "nobody here knows anything of it");
    }

    #[test]
    fn who_led_before_does_not_lead_beside_its_successor() {
        let said = |condition: &str, ms: u64| serde_json::json!({"condition": condition, "heard_ms": ms});
        let all = [said("leads", 1900), said("leads", 3), said("ready", 1)];
        assert_eq!(all.each_ref().map(|report| outdone(report, all.iter())), [true, false, false]);
    }
}
