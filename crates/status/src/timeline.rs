//! Reconstructs a failover or switchover from the journals of all nodes.

pub mod page;

use hotspare_config::{Config, Group};
use hotspare_daemon::message_id as id;
use hotspare_daemon::say_error;
use hotspare_ipc::moves::{self, FailoverRecord};
use hotspare_local_node::journal;
use hotspare_os::{cmd, fail};
use hotspare_os::{paths, prelude::*, process};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// systemd's message IDs for unit state changes.
const STARTED: &str = "39f53479d3a045ac8e11786248231fbf";
const STOPPED: &str = "9d1aaa27d60140bd96365438aad20286";
const FAILED: &str = "be02cf6855d2428ba40df7e9d022f03d";
/// Maximum number of records read from each node.
const RECORDS: &str = "5000";
/// The first event of a failover that the old primary did not log.
const LAST_SEEN: &str = "last sign of life";
/// How far from the lease grant to search for related records.
const SEARCH_WINDOW_US: u64 = 600_000_000;
/// An observation that precedes a logged stop by less than this describes that stop.
const OBSERVATION_SLACK_US: u64 = 100_000;
const FIELDS: &str = "MESSAGE_ID,MESSAGE,UNIT,HOTSPARE_GROUP,HOTSPARE_EPOCH,HOTSPARE_NODE,HOTSPARE_PEER,\
    HOTSPARE_SILENT_USEC,HOTSPARE_OUTAGE_USEC,HOTSPARE_AGE_USEC";

/// The relevant fields of a journal record.
#[derive(Clone, Debug, Deserialize)]
struct Record {
    #[serde(rename = "__REALTIME_TIMESTAMP", deserialize_with = "number")]
    at: u64,
    #[serde(rename = "MESSAGE_ID", default)]
    id: String,
    #[serde(rename = "MESSAGE", default)]
    text: String,
    #[serde(rename = "UNIT", default)]
    unit: String,
    #[serde(rename = "HOTSPARE_GROUP", default)]
    group: String,
    #[serde(rename = "HOTSPARE_EPOCH", default)]
    epoch: String,
    #[serde(rename = "HOTSPARE_NODE", default)]
    holder: String,
    #[serde(rename = "HOTSPARE_PEER", default)]
    peer: String,
    #[serde(rename = "HOTSPARE_SILENT_USEC", default)]
    silent_us: String,
    #[serde(rename = "HOTSPARE_OUTAGE_USEC", default)]
    outage_us: String,
    #[serde(rename = "HOTSPARE_AGE_USEC", default)]
    age_us: String,
    /// The node whose journal contains the record.
    #[serde(skip)]
    node: String,
}

fn number<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    String::deserialize(from)?
        .parse()
        .map_err(serde::de::Error::custom)
}

impl Record {
    fn is_any(&self, ids: &[&str]) -> bool {
        ids.contains(&self.id.as_str())
    }

    fn epoch(&self) -> u64 {
        self.epoch.parse().unwrap_or_default()
    }
}

/// An event, timed in milliseconds since the start of the outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TimelineEvent {
    pub ms: i64,
    pub node: String,
    pub what: String,
}

/// One failover or switchover of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Timeline {
    pub cluster: String,
    pub group: String,
    pub epoch: u64,
    /// The previous primary, or empty if it is unknown.
    pub from: String,
    pub to: String,
    /// Start of the outage, in milliseconds since the Unix epoch.
    pub began_ms: u64,
    /// Whether the start of the outage was inferred from the last contact with the old primary.
    pub estimated: bool,
    /// Whether the start of the outage comes from the reachability checks.
    pub observed: bool,
    /// Time until the new primary acquired the lease. `out_ms` is the time until the group was fully up.
    pub granted_ms: u64,
    pub out_ms: Option<u64>,
    /// Time until the first response to a client, if there was one within a minute.
    pub answered_ms: Option<u64>,
    #[serde(rename = "events")]
    pub timeline_events: Vec<TimelineEvent>,
    /// Nodes whose journal could not be read.
    pub away: Vec<String>,
}

/// Returns hotspare's local journal records, and systemd's records about `units`, as JSON lines.
pub fn journal(units: &[String]) -> Result<String> {
    let mut command = cmd!(
        "journalctl",
        "--output=json",
        "--all",
        "--no-pager",
        "-n",
        RECORDS,
        format!("--output-fields={FIELDS}")
    );
    command.args(journal::all_matches());
    for unit in units {
        command
            .args(["+", "_PID=1"])
            .args([STARTED, STOPPED, FAILED].map(|id| format!("MESSAGE_ID={id}")));
        command.arg(format!("UNIT={unit}"));
    }
    Ok(process::text(&command.capture()?.stdout))
}

pub fn local_history(group: &str) -> Result<Vec<FailoverRecord>> {
    let all = moves::read(Path::new(paths::MOVES)).reading(paths::MOVES)?;
    Ok(all.into_iter().filter(|one| one.group == group).collect())
}

/// Returns the active configuration and the named group.
pub fn find(group: &str) -> Result<(Config, Group)> {
    let config = crate::snapshot::active_config()?;
    let Some(of) = config.group(group).cloned() else {
        let known: Vec<_> = config
            .groups
            .iter()
            .map(|group| group.name.as_str())
            .collect();
        fail!(
            Usage,
            "unknown group \"{group}\" (configured groups: {})",
            known.join(", ")
        );
    };
    Ok((config, of))
}

/// Formats milliseconds since the Unix epoch in the local time zone.
pub fn date(ms: u64) -> String {
    let at = i64::try_from(ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.map_or_default(|at| {
        at.to_zoned_datetime(jiff::tz::TimeZone::system())
            .strftime("%Y-%m-%d %H:%M:%S")
            .to_string()
    })
}

/// Builds the timeline of the takeover in `epoch`, or of the last one, from all reachable nodes.
pub fn gather(config: &Config, of: &Group, epoch: Option<u64>) -> Option<Timeline> {
    let mut records = Vec::new();
    let mut away = Vec::new();
    for node in &config.nodes {
        match hotspare_remote::Node::ssh(&node.name).journal(&relevant_units(of)) {
            Ok(text) => records.extend(read(&text, &node.name)),
            Err(error) => {
                say_error!(
                    "hotspare: cannot read the journal of {}: {}",
                    node.name,
                    error.reason
                );
                away.push(node.name.clone());
            }
        }
    }

    records.sort_by_key(|record| record.at);
    let timeline = build(config, of, epoch, &records)?;
    Some(Timeline { away, ..timeline })
}

fn read(text: &str, node: &str) -> Vec<Record> {
    let records = text
        .lines()
        .filter_map(|line| serde_json::from_str::<Record>(line).ok());
    records
        .map(|record| Record {
            node: node.to_owned(),
            ..record
        })
        .collect()
}

/// Builds a timeline from records that are sorted by time.
fn build(
    config: &Config,
    group: &Group,
    epoch: Option<u64>,
    records: &[Record],
) -> Option<Timeline> {
    let own = || records.iter().filter(|record| record.group == group.name);
    let with_id = |id: &'static str| own().filter(move |record| record.id == id);
    let granted = with_id(id::ACQUIRED)
        .rfind(|it| epoch.map_or(it.epoch() > 1, |epoch| it.epoch() == epoch))?;
    let epoch = granted.epoch();
    let from = own()
        .filter(|it| it.at <= granted.at && it.is_any(&[id::ACQUIRED, id::ARBITER_REGISTER]))
        .rfind(|it| group.candidates.contains(&it.holder) && it.epoch() != epoch)
        .map_or_default(|it| it.holder.clone());

    let later = |id| with_id(id).filter(|it| it.at >= granted.at);
    let up = later(id::ROLE_UP).find(|it| it.epoch() == epoch);
    let next = later(id::ACQUIRED)
        .find(|it| it.at > granted.at)
        .map_or(u64::MAX, |next| next.at);
    let answered =
        later(id::ADDRESS_FIRST_RESPONSE).find(|it| it.node == granted.node && it.at < next);
    let restored = later(id::SERVICE_RESTORED)
        .find(|it| it.node == granted.node && it.epoch() == epoch && !it.peer.is_empty());

    // The end of an outage is logged only after the services' probation.
    let ended = restored.and_then(|it| it.at.checked_sub(it.age_us.parse().ok()?));
    // Until then, the start of the role tells when the outage began.
    let last_served = restored.or(up).and_then(|it| {
        ended
            .unwrap_or(it.at)
            .checked_sub(it.outage_us.parse().ok()?)
    });
    let (logged_at, logged) = outage_start(group, records, granted, &from);
    // A stop that the old primary logged is exact, unless clients had lost the service before it.
    let observed =
        last_served.filter(|at| logged.is_none() || at + OBSERVATION_SLACK_US < logged_at);
    let began = observed.unwrap_or(logged_at).min(granted.at);
    let first = match (logged, observed) {
        (Some(record), None) => describe(record, &group.name),
        (Some(_), Some(_)) => "last seen serving clients".into(),
        (None, _) if began == granted.at => "no records of the previous primary".into(),
        (None, _) => LAST_SEEN.into(),
    };

    let end = up.map_or(granted.at + SEARCH_WINDOW_US, |up| up.at);
    let since = |at: u64| at.saturating_sub(began) / 1000;
    let mut timeline_events = vec![TimelineEvent {
        ms: 0,
        node: from.clone(),
        what: first,
    }];
    let entries = records
        .iter()
        .filter(|record| (began..=end).contains(&record.at) && is_relevant(record, group));
    let entries = entries.chain(answered.filter(|record| record.at > end));
    timeline_events.extend(entries.map(|record| TimelineEvent {
        ms: since(record.at).cast_signed(),
        node: record.node.clone(),
        what: describe(record, &group.name),
    }));
    timeline_events.dedup_by(|next, before| next.what == before.what && next.node == before.node);

    Some(Timeline {
        cluster: config.cluster.clone(),
        group: group.name.clone(),
        epoch,
        from,
        to: granted.node.clone(),
        began_ms: began / 1000,
        estimated: logged.is_none() && observed.is_none() && began < granted.at,
        observed: observed.is_some(),
        granted_ms: since(granted.at),
        out_ms: up.map(|up| since(up.at.max(ended.unwrap_or_default()))),
        answered_ms: answered.map(|record| since(record.at)),
        timeline_events,
        away: Vec::new(),
    })
}

/// Returns the record with which the old primary stopped and its time, or else only when it was last seen.
fn outage_start<'a>(
    group: &Group,
    records: &'a [Record],
    granted: &Record,
    from: &str,
) -> (u64, Option<&'a Record>) {
    let is_near = |at: u64| at <= granted.at && at + SEARCH_WINDOW_US > granted.at;
    let near = || records.iter().filter(|record| is_near(record.at));
    let before = || near().filter(|record| record.node == from);

    let ends = [
        id::SWITCHOVER_STARTED,
        id::LOST,
        id::GATE_BEGIN_STOP,
        id::RELEASED,
    ];
    // A gate that began to stop and then got its renewal has gone on serving.
    let is_up = |record: &&Record| {
        record.group == group.name && record.is_any(&[id::ROLE_UP, id::GATE_RESUMED])
    };
    let last_up = before().rfind(is_up).map_or(0, |up| up.at);
    let end = before()
        .filter(|record| record.at > last_up)
        .find(|record| {
            record.group == group.name && record.is_any(&ends)
                || record.id == FAILED && group.units.contains(&record.unit)
        });
    if let Some(end) = end {
        return (end.at, Some(end));
    }

    let silent = |record: &Record| record.at.checked_sub(record.silent_us.parse().ok()?);
    let last_seen = records
        .iter()
        .filter(|record| record.peer == from && record.is_any(&[id::PEER_LATE, id::PEER_DEAD]))
        .filter_map(silent)
        .filter(|at| is_near(*at))
        .max();
    let wrote = before().map(|record| record.at).max();

    // Heartbeats are optional. A suspicion is logged a fixed time after the last renewal that reached the voters.
    let suspected = near().rfind(|record| {
        record.id == id::HOLDER_NOT_RENEWING && record.group == group.name && record.peer == from
    });
    let unrenewed =
        u64::try_from((group.timetable.lease - group.timetable.expiry_margin()).as_micros()).ok();
    let renewed = suspected.and_then(|record| record.at.checked_sub(unrenewed?));
    (
        last_seen.max(wrote).max(renewed).unwrap_or(granted.at),
        None,
    )
}

/// Returns the units whose state changes are shown. A probe unit becomes active on its first success.
fn relevant_units(group: &Group) -> Vec<String> {
    group
        .units
        .iter()
        .cloned()
        .chain((0..group.probes.len()).map(|n| group.probe_unit(n)))
        .collect()
}

/// Returns whether the record belongs in the timeline.
fn is_relevant(record: &Record, group: &Group) -> bool {
    let noise = [
        id::ARBITER_REGISTER,
        id::BID_STARTED,
        id::BID_LOST,
        id::REFRESHED,
        id::VOTER_BACK,
        id::ARBITER_JOINED,
    ];
    let unit =
        record.is_any(&[STARTED, STOPPED, FAILED]) && relevant_units(group).contains(&record.unit);
    // systemd logs a start that an unmet condition skipped with the same message ID as a real one.
    unit && !record.text.contains("skipped") || record.group == group.name && !record.is_any(&noise)
}

fn describe(record: &Record, group: &str) -> String {
    let message = record
        .text
        .strip_prefix(&format!("{group}: "))
        .unwrap_or(&record.text);
    match record.id.as_str() {
        STARTED if record.unit.starts_with("cluster-probe-") => {
            format!("probe succeeded ({})", record.unit)
        }
        STARTED => format!("{} has started", record.unit),
        STOPPED => format!("{} has stopped", record.unit),
        FAILED => format!("{} has failed", record.unit),
        _ => message.to_owned(),
    }
}

impl Timeline {
    pub fn text(&self) -> String {
        let mut text = format!("{}\n", self.title());
        let width = self
            .timeline_events
            .iter()
            .map(|moment| moment.node.len())
            .max()
            .unwrap_or_default();
        for TimelineEvent { ms, node, what } in &self.timeline_events {
            text += &format!("{ms:>7} ms  {node:<width$}  {what}\n");
        }
        text + &self.summary() + "\n"
    }

    pub fn title(&self) -> String {
        let from = if self.from.is_empty() {
            "(none)"
        } else {
            &self.from
        };
        format!(
            "{}: {from} -> {}, {} (epoch {})",
            self.group,
            self.to,
            date(self.began_ms),
            self.epoch
        )
    }

    /// Returns the time from the lease grant until the group was fully up.
    pub fn start_ms(&self) -> Option<u64> {
        Some(self.out_ms?.saturating_sub(self.granted_ms))
    }

    /// Summarises the outage and its phases.
    pub fn summary(&self) -> String {
        let span = |ms: u64| {
            if ms < 1000 {
                format!("{ms} ms")
            } else {
                hotspare_ui::format::span(ms)
            }
        };
        // The node may have kept serving for a moment after it was last seen.
        let most = if self.estimated || self.observed {
            "about "
        } else {
            ""
        };
        let granted = span(self.granted_ms);
        // A later first response only means that no client was waiting.
        let answered = self
            .answered_ms
            .filter(|ms| *ms <= self.out_ms.unwrap_or_default() + 1000)
            .map_or_default(|ms| format!("; first response to a client after {}", span(ms)));

        match self.out_ms {
            Some(out) => {
                let start = span(self.start_ms().unwrap_or_default());
                format!(
                    "outage {most}{}: {granted} until {} acquired the lease, {start} to start the group{answered}",
                    span(out),
                    self.to
                )
            }
            None => format!(
                "{} acquired the lease after {granted}, but the group did not finish starting",
                self.to
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Journal records of a cold start, then a power cut.
    const RECORDS: &str = include_str!("timeline/records.txt");

    fn records() -> Vec<Record> {
        let lines = RECORDS.lines().filter_map(|line| line.split_once(' '));
        lines.flat_map(|(node, line)| read(line, node)).collect()
    }

    fn timeline_of(records: &[Record], epoch: Option<u64>) -> Timeline {
        let config = Config::parse(
            "three-node.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        build(&config, &config.groups[0], epoch, records).unwrap()
    }

    #[test]
    fn an_outage_that_is_logged_late_keeps_its_length() {
        let plain = timeline(None);
        let is_up = |it: &&Record| it.id == id::ROLE_UP && it.epoch() == plain.epoch;
        for (start_us, out_ms) in [(0, 9000), (20_000_000, 29_000)] {
            let mut records = records();
            let up = records.iter().find(is_up).unwrap().clone();
            records.push(Record {
                at: up.at + start_us + 5_000_000,
                id: id::SERVICE_RESTORED.into(),
                peer: plain.from.clone(),
                outage_us: (9_000_000 + start_us).to_string(),
                age_us: "5000000".into(),
                ..up
            });
            assert_eq!(timeline_of(&records, None).out_ms, Some(out_ms));
        }
    }

    #[test]
    fn an_outage_has_its_length_before_its_end_is_logged() {
        let mut records = records();
        let up = records.iter_mut().rfind(|it| it.id == id::ROLE_UP).unwrap();
        up.outage_us = "9000000".into();
        let epoch = up.epoch();
        assert_eq!(timeline_of(&records, Some(epoch)).out_ms, Some(9000));
    }

    fn timeline(epoch: Option<u64>) -> Timeline {
        timeline_of(&records(), epoch)
    }

    #[test]
    fn a_stop_that_a_renewal_cancelled_does_not_start_the_outage() {
        let mut records = records();
        let up = records
            .iter()
            .position(|record| record.id == id::ROLE_UP)
            .unwrap();
        for (id, later) in [(id::GATE_RESUMED, 2000), (id::GATE_BEGIN_STOP, 1000)] {
            records.insert(
                up + 1,
                Record {
                    id: id.into(),
                    at: records[up].at + later,
                    ..records[up].clone()
                },
            );
        }
        assert_eq!(
            timeline_of(&records, Some(2)).out_ms,
            timeline(Some(2)).out_ms
        );
    }

    #[test]
    fn a_power_cut_starts_when_the_node_was_last_seen() {
        let timeline = timeline(Some(2));
        assert_eq!(
            (timeline.from.as_str(), timeline.to.as_str()),
            ("alpha", "beta")
        );
        assert_eq!((timeline.granted_ms, timeline.out_ms), (1439, Some(1567)));
        let entries: Vec<_> = timeline
            .timeline_events
            .iter()
            .map(|it| format!("{} {} {}", it.ms, it.node, it.what))
            .collect();
        assert_eq!(
            entries,
            [
                "0 alpha last sign of life",
                "1439 beta holds the lease, epoch 2, granted by a majority after 1522 ms",
                "1443 beta gate: open, epoch 2",
                "1541 beta nginx.service has started",
                "1542 beta probe succeeded (cluster-probe-1.service)",
                "1543 beta 192.0.2.100/24 on eth1: claimed",
                "1548 beta 192.0.2.100/24 on eth1: the first client has an answer",
                "1567 beta primary in epoch 2: everything is up after 127 ms",
            ]
        );
        let message = "outage about 1.6 s: 1.4 s until beta acquired the lease, 128 ms to start the group; first response to a client after 1.5 s";
        assert_eq!(timeline.summary(), message);
    }

    #[test]
    fn html_escapes_names() {
        let page = |word: &str| {
            let mut timeline = timeline(Some(2));
            (timeline.group, timeline.to, timeline.away) =
                (word.into(), format!("to {word}"), vec![word.into()]);
            timeline.timeline_events[0].what = word.into();
            page::render(&timeline)
        };
        let marks = |page: String| {
            page.chars()
                .filter(|letter| "<>\"".contains(*letter))
                .collect::<String>()
        };
        let plain = marks(page("w"));
        crate::samples::awkward(1, |words| {
            assert_eq!(marks(page(&words[0])), plain, "{words:?}")
        });
        assert_eq!(marks(page("<script>alert(1)</script> & \"more\"")), plain);
    }
}
