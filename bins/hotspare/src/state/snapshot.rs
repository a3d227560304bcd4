//! Collects the state of the cluster from the daemons on this node.

use crate::local::control;
use crate::local::node;
use crate::state::assessment::{
    CandidateState, Grade, GroupState, LinkSummary, QuorumLoss, Takeover, UnitFailure, render,
};
use hotspare_config::{Config, Group, PATH};
use hotspare_daemon::{Exit, Failure, permissions, print};
use hotspare_local::replica::PeerProgress;
use hotspare_local::{ControlReply, ControlRequest, GroupStatus, NodeStatus, Role};
use hotspare_wire::CandidateCondition;
use serde_json::Value;
use std::io::IsTerminal;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Age at which a report is stale. Candidates report every second.
const REPORT_EXPIRY_MS: u64 = 3500;

/// Returns the values of the JSON keys `answers` and `notes`. Both are empty if no daemon responds.
pub fn assessments_json() -> (Vec<Value>, Vec<String>) {
    let Ok(snapshot) = Snapshot::collect() else { return Default::default() };
    let (links, heartbeat_note) = query_links();
    let answers =
        snapshot.groups().iter().map(|group| group.json(&snapshot.config, &snapshot.me, &links, &clock_time)).collect();
    (answers, snapshot.notes().into_iter().map(|(_, note)| note).chain(heartbeat_note).collect())
}

pub fn show() -> Result<Exit, Failure> {
    let (grade, text) = render_status()?;
    print(text);
    Ok(exit(grade))
}

/// Returns the exit status for a grade.
pub fn exit(grade: Grade) -> Exit {
    match grade {
        Grade::Protected => Exit::Done,
        Grade::Unprotected => Exit::No,
        Grade::Down => Exit::Down,
    }
}

/// The status replies of the local daemons at one point in time.
pub struct Snapshot {
    pub config: Config,
    pub me: String,
    leased: Option<NodeStatus>,
    arbiter: Option<Value>,
}

impl Snapshot {
    /// Queries the lease client and the arbiter.
    ///
    /// # Errors
    /// Fails if neither responds, or if access is denied.
    pub fn collect() -> Result<Snapshot, Failure> {
        let leased = match control::call(&ControlRequest::Status) {
            Ok(ControlReply::Status(status)) => Ok(*status),
            Ok(other) => Err(Failure::new(Exit::Protocol, format!("unexpected reply from hotspare-leased: {other:?}"))),
            Err(failure) => Err(failure),
        };
        let arbiter = control::arbiter_status().ok().map(|reply| serde_json::json!(reply));
        let leased = match leased {
            Ok(status) => Some(status),
            Err(failure) if failure.exit != Exit::Unavailable => return Err(failure),
            Err(failure) if arbiter.is_none() => {
                return Err(Failure::new(failure.exit, node::no_daemons_message().unwrap_or(failure.message)));
            }
            Err(_) => None,
        };
        let config =
            node::config().ok_or_else(|| Failure::new(Exit::Config, "this node has no active configuration"))?;
        // Take the node name from the daemons, because the key that may determine it is readable only by root.
        let votes_as = || {
            let clusters = arbiter.iter().filter_map(Value::as_array).flatten();
            clusters.filter(|reply| reply["cluster"] == config.cluster).find_map(|reply| reply["node"].as_str())
        };
        let me = leased.as_ref().map(|status| status.node.as_str()).or_else(votes_as).unwrap_or_default().to_owned();
        Ok(Snapshot { config, me, leased, arbiter })
    }

    /// Returns the arbiter's status for this cluster.
    fn voter(&self) -> Option<&Value> {
        self.arbiter.iter().filter_map(Value::as_array).flatten().find(|reply| reply["cluster"] == self.config.cluster)
    }

    /// Checks whether this witness is part of a change of the voters, but the candidates do not report to it yet.
    fn is_between_lists(&self) -> bool {
        let is_changing = self.config.unfinished_voter_change().is_some();
        is_changing && self.leased.is_none() && !self.config.voters.contains(&self.me)
    }

    /// Returns the state of each group that has a service.
    pub fn groups(&self) -> Vec<GroupState<'_>> {
        let cluster = self.voter();
        let groups = self.config.groups.iter().filter(|group| !group.is_lock() && !self.is_between_lists());
        groups.filter_map(|group| facts(&self.config, &self.me, group, cluster, self.leased.as_ref())).collect()
    }

    /// Returns the other nodes' replica units of the groups that are primary here, each with its group.
    pub fn replicas(&self) -> impl Iterator<Item = (&str, &PeerProgress)> {
        let groups = self.leased.iter().flat_map(|status| &status.groups);
        groups.flat_map(|group| group.replicas.iter().map(|peer| (group.name.as_str(), peer)))
    }

    /// Returns the graded notes shown below the table: fence devices, missing daemons and pending changes.
    pub fn notes(&self) -> Vec<(Grade, String)> {
        let Snapshot { config, me, leased, arbiter } = self;
        // A two-node cluster relies on fencing for failover, so a failing device removes its redundancy.
        let fences = leased.iter().filter(|_| config.fence_votes()).flat_map(|status| &status.fences);
        let fences = fences.filter(|line| !line.wrong.is_empty()).map(|line| {
            let wrong = line.wrong.join("; ");
            format!("DEGRADED the fence devices of {} failed their test: {wrong} (hotspare-fence test)", line.node)
        });
        let missing = if leased.is_none() { node::missing_leased_message() } else { None };
        let arbiter_note = arbiter.is_none() && config.voters.contains(me);
        let arbiter_note = arbiter_note
            .then(|| format!("hotspare-arbiter is not running, so {me} has no vote: systemctl start hotspare-arbiter"));
        let worse = fences.chain(missing.or(arbiter_note)).map(|note| (Grade::Unprotected, note));
        let voter = crate::local::active::voter_status();
        let wrong = || {
            crate::local::active::load_file()
                .err()
                .or_else(|| permissions::unreadable(Path::new(PATH)))
                .into_iter()
                .chain(crate::local::active::describe_differences(Vec::new(), voter.as_ref()))
                .collect()
        };
        let pending =
            leased.as_ref().map_or_else(wrong, |status| crate::local::active::pending(status, voter.as_ref()));
        let waits = leased.iter().flat_map(blocked_writes).map(|(_, line)| line);
        let unreachable: Vec<String> = self.groups().iter().flat_map(GroupState::reachability_warnings).collect();
        let more = pending.into_iter().map(|line| format!("pending  {line}")).chain(waits).chain(unreachable);
        worse.chain(more.chain(health_warnings(leased.is_some())).map(|note| (Grade::Protected, note))).collect()
    }
}

/// Formats the wall-clock time `ms` milliseconds ago.
pub fn clock_time(ms: u64) -> String {
    let now = jiff::Zoned::now();
    let then = now.saturating_sub(Duration::from_millis(ms));
    then.strftime(if then.date() == now.date() { "%H:%M:%S" } else { "%b %-d %H:%M" }).to_string()
}

/// Returns the overall grade and the status screen.
pub fn render_status() -> Result<(Grade, String), Failure> {
    let snapshot = Snapshot::collect()?;
    let facts = snapshot.groups();
    let colour = std::io::stdout().is_terminal();
    let (links, heartbeat_note) = query_links();
    let (mut grade, mut text) = render(&snapshot.config, &snapshot.me, &facts, &links, &clock_time, colour);
    if snapshot.is_between_lists() {
        text.insert_str(
            0,
            "The voters are changing, and no node reports to this one. Check the status on a candidate.\n",
        );
    } else if facts.is_empty() {
        text.insert_str(0, "OK       no group has a service; `hotspare status -v` lists locks\n");
    }
    text.extend(snapshot.replicas().map(|(group, peer)| format!("replica  {group} on {peer}\n")));
    for (worse, note) in snapshot.notes() {
        grade = grade.max(worse);
        text.push_str(&format!("{note}\n"));
    }
    text.extend(heartbeat_note.map(|note| note + "\n"));
    Ok((grade, text))
}

/// Returns local health warnings. A candidate's critical findings appear in the group assessment instead.
fn health_warnings(is_candidate: bool) -> Vec<String> {
    let found = hotspare_local::health::read(Path::new(hotspare_local::health::FINDINGS_FILE)).unwrap_or_default();
    let only_here =
        found.into_iter().filter(|finding| !is_candidate || finding.grade < hotspare_local::health::Grade::Bad);
    only_here.map(|finding| format!("warning  {} ({})", finding.describe(), finding.next)).collect()
}

/// Merges the arbiter's and the lease client's view of a group. Returns `None` if neither knows it.
fn facts<'a>(
    config: &Config,
    me: &str,
    group: &'a Group,
    cluster: Option<&Value>,
    leased: Option<&NodeStatus>,
) -> Option<GroupState<'a>> {
    let here = leased.and_then(|status| status.groups.iter().find(|line| line.name == group.name));
    let arbiter_view =
        cluster.and_then(|reply| reply["groups"].as_array()?.iter().find(|line| line["name"] == group.name));
    if here.is_none() && arbiter_view.is_none() {
        return None;
    }
    let reports = || arbiter_view.and_then(|arbiter_view| arbiter_view["reports"].as_array()).into_iter().flatten();
    let candidate =
        group.candidates.iter().map(|name| match (reports().find(|report| report["node"] == *name), here) {
            (Some(report), _)
                if report["heard_ms"].as_u64().is_some_and(|ms| ms < REPORT_EXPIRY_MS)
                    && !is_superseded(report, reports()) =>
            {
                from_report(name, report)
            }
            (Some(_), _) => CandidateState { name: name.clone(), ..CandidateState::default() },
            // The node runs an earlier release, or has not reported since the arbiter started.
            (None, Some(here)) => from_lease_client(name, me, here),
            (None, None) => {
                let holds = arbiter_view.is_some_and(|arbiter_view| arbiter_view["holder"] == *name);
                let condition = holds.then_some(CandidateCondition::Primary);
                CandidateState { name: name.clone(), condition, ..CandidateState::default() }
            }
        });
    let answering = |here: &GroupStatus| QuorumLoss {
        reachable_voters: voters_of(here),
        rejected: here.voters.iter().any(|voter| voter.refuses),
    };
    let copies = arbiter_view.map(|arbiter_view| strings(&arbiter_view["copies"])).filter(|copies| !copies.is_empty());
    Some(GroupState {
        group,
        candidates: candidate.collect(),
        reachability: here
            .and_then(|here| here.reachability.clone())
            .or_else(|| serde_json::from_value(arbiter_view?["reachability"].clone()).ok()),
        served_ms: arbiter_view.and_then(|arbiter_view| arbiter_view["served_ms"].as_u64()),
        copies: copies.or(here.map(|here| here.copies.clone())).unwrap_or_default(),
        cut_off: here.filter(|here| !here.quorum && config.voters.len() > 1).map(answering),
    })
}

/// Returns whether `report` comes from a former primary: it has not expired, but another primary has reported since.
fn is_superseded<'a>(report: &Value, mut all: impl Iterator<Item = &'a Value>) -> bool {
    let is_primary_now = |report: &Value| report["condition"] == "leads" || report["condition"] == "lacks";
    is_primary_now(report)
        && all.any(|other| is_primary_now(other) && other["heard_ms"].as_u64() < report["heard_ms"].as_u64())
}

fn voters_of(here: &GroupStatus) -> Vec<String> {
    here.voters.iter().filter(|voter| voter.answering && !voter.refuses).map(|voter| voter.name.clone()).collect()
}

fn strings(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().filter_map(|word| Some(word.as_str()?.to_owned())).collect()
}

fn from_report(name: &str, report: &Value) -> CandidateState {
    let ms = |value: &Value| value.as_u64().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (failed, moved) = (&report["failed"], &report["moved"]);
    CandidateState {
        name: name.into(),
        condition: CandidateCondition::from_name(report["condition"].as_str().unwrap_or_default()),
        state: text(&report["state"]),
        reasons: serde_json::from_value(report["reasons"].clone()).ok(),
        paused: report["paused"] == true,
        failed: failed.is_object().then(|| UnitFailure {
            what: text(&failed["what"]),
            ms: ms(&failed["ms"]),
            retry_ms: ms(&failed["retry_ms"]),
        }),
        moved: moved.is_object().then(|| Takeover {
            from: text(&moved["from"]),
            ms: ms(&moved["ms"]),
            out_ms: ms(&moved["out_ms"]),
        }),
        catching_up: serde_json::from_value(report["catching_up"].clone()).ok(),
        voters: Some(strings(&report["voters"])),
    }
}

/// Derives a candidate's state from the local lease client, for when the arbiter has no report.
fn from_lease_client(name: &str, me: &str, here: &GroupStatus) -> CandidateState {
    let line = here.candidates.iter().find(|line| line.name == name);
    let silent = |ms: Option<u64>| ms.is_none_or(|ms| ms >= REPORT_EXPIRY_MS);
    let condition = match line {
        Some(_) if name == me && here.role == Role::Starting => Some(CandidateCondition::Starting),
        Some(_) if name == me && here.role == Role::Stopping => Some(CandidateCondition::Stopping),
        Some(line) if line.holder => Some(CandidateCondition::Primary),
        Some(line) if line.ready => Some(CandidateCondition::Ready),
        Some(line) if name != me && silent(line.silent_ms) => None,
        Some(_) => Some(CandidateCondition::Unready),
        None => None,
    };
    let state = if name == me { here.state.clone() } else { String::new() };
    CandidateState {
        name: name.into(),
        condition,
        state,
        reasons: line.and_then(|line| line.reasons.clone()),
        voters: Some(voters_of(here)),
        ..CandidateState::default()
    }
}

/// Returns the state of the links to each node, or nothing if the heartbeat daemon is not running.
pub fn links() -> Vec<LinkSummary> {
    query_links().0
}

/// Returns the link states, or a note if the optional heartbeat daemon is installed but stopped.
fn query_links() -> (Vec<LinkSummary>, Option<String>) {
    let Ok(asked) = Command::new("hotspare-heartbeat").args(["listen", "--once", "--json"]).output() else {
        return Default::default();
    };
    if asked.status.code() == Some(Exit::Unavailable as i32) {
        let note = "hotspare-heartbeat is not running, so links are not shown: systemctl start hotspare-heartbeat";
        return (Vec::new(), Some(note.into()));
    }
    let mut nodes: Vec<LinkSummary> = Vec::new();
    for line in String::from_utf8_lossy(&asked.stdout).lines() {
        let Ok(link) = serde_json::from_str::<Value>(line) else { continue };
        let (Some(peer), Some(name)) = (link["peer"].as_str(), link["link"].as_str()) else { continue };
        if nodes.last().is_none_or(|last| last.node != peer) {
            nodes.push(LinkSummary { node: peer.into(), all: 0, silent: Vec::new() });
        }
        let last = nodes.last_mut().expect("it was pushed");
        last.all += 1;
        if matches!(link["state"].as_str(), Some("dead" | "unknown")) {
            last.silent.push(name.into());
        }
    }
    (nodes, None)
}

/// Returns a `(group, message)` pair for each local volume whose writes are waiting for a replica.
pub fn blocked_writes(status: &NodeStatus) -> Vec<(String, String)> {
    let Some(config) = crate::local::node::config() else { return Vec::new() };
    let led =
        status.groups.iter().filter(|group| group.role == Role::Primary).filter_map(|group| config.group(&group.name));
    let volumes = led.flat_map(|group| group.volumes.iter().map(|volume| (group.name.clone(), volume.name.as_str())));
    let line = |(group, volume): (String, &str)| {
        let asked =
            std::process::Command::new("hotspare-replicate").args(["status", volume, "--json"]).output().ok()?;
        let reply: serde_json::Value = serde_json::from_slice(&asked.stdout).ok()?;
        let (node, since) = (reply["waits"]["node"].as_str()?, reply["waits"]["milliseconds"].as_u64()?);
        let since = std::time::Duration::from_millis(since).as_secs_f64();
        Some((group, format!("writes to {volume} have been waiting for the replica on {node} for {since:.1} s")))
    };
    volumes.filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_of_an_earlier_release_is_recognised_without_a_report() {
        let config = Config::parse("three-node.kdl", include_str!("../../../../kdl-examples/three-node.kdl")).unwrap();
        let reply = |heard_ms: u64| {
            let beta = serde_json::json!({"node": "beta", "heard_ms": heard_ms, "condition": "ready", "voters": ["alpha", "beta"]});
            serde_json::json!({"groups": [{"name": "default", "holder": "alpha", "reports": [beta]}]})
        };
        let conditions = |reply: &Value| {
            let facts = facts(&config, "witness", &config.groups[0], Some(reply), None).unwrap();
            facts.candidates.iter().map(|candidate| candidate.condition).collect::<Vec<_>>()
        };
        assert_eq!(conditions(&reply(10)), [Some(CandidateCondition::Primary), Some(CandidateCondition::Ready)]);
        assert_eq!(conditions(&reply(4000)), [Some(CandidateCondition::Primary), None], "the report is stale");
        assert!(facts(&config, "gamma", &config.groups[0], None, None).is_none(), "no local daemon knows the group");
    }

    #[test]
    fn a_former_primary_is_superseded_by_its_successor() {
        let reply = |condition: &str, ms: u64| serde_json::json!({"condition": condition, "heard_ms": ms});
        let all = [reply("leads", 1900), reply("leads", 3), reply("ready", 1)];
        assert_eq!(all.each_ref().map(|report| is_superseded(report, all.iter())), [true, false, false]);
    }
}
