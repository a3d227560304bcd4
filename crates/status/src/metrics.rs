//! `hotspare metrics`: export the cluster status in OpenMetrics format.

use crate::assessment::assess;
use crate::group::GroupState;
use crate::snapshot::Snapshot;
use crate::verdict::Verdict;
use hotspare_config::Config;
use hotspare_daemon::{Exit, Failure, escape_controls, print};
use hotspare_local::replica::PeerProgress;
use hotspare_wire::CandidateCondition;
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::time::{Duration, SystemTime};

/// Maximum size of an HTTP request in bytes.
const REQUEST_MAX: u64 = 8192;

/// Prints the metrics. With `http`, standard input and output are a connection from hotspare-metrics.socket.
pub fn metrics(http: bool) -> Result<Exit, Failure> {
    if http {
        let mut lines = BufReader::new(std::io::stdin().lock().take(REQUEST_MAX)).lines();
        while lines
            .next()
            .and_then(Result::ok)
            .is_some_and(|line| !line.is_empty())
        {}
    }
    let text =
        Snapshot::collect_with_details().map(|snapshot| render(&snapshot, &assess(&snapshot)));
    match (http, text) {
        (false, text) => print(text?),
        (true, Ok(text)) => respond(
            "200 OK",
            "application/openmetrics-text; version=1.0.0; charset=utf-8",
            &text,
        ),
        (true, Err(failure)) => respond(
            "503 Service Unavailable",
            "text/plain; charset=utf-8",
            &failure.message,
        ),
    }
    Ok(Exit::Done)
}

/// Writes an HTTP response, bypassing `print`, which escapes carriage returns. A closed connection is ignored.
fn respond(status: &str, kind: &str, body: &str) {
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    let _ = std::io::stdout().write_all((head + body).as_bytes());
}

/// A writer for the samples of one gauge.
struct Gauge<'a> {
    text: &'a mut String,
    name: &'static str,
}

impl<'a> Gauge<'a> {
    fn new(text: &'a mut String, name: &'static str, help: &str) -> Gauge<'a> {
        let _ = writeln!(
            text,
            "# TYPE hotspare_{name} gauge\n# HELP hotspare_{name} {help}"
        );
        Gauge { text, name }
    }

    fn line(&mut self, labels: &[(&str, &str)], value: f64) {
        // Escape control characters first, because the resulting backslashes need escaping too.
        let quoted = |text: &str| {
            escape_controls(text, false)
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n")
        };
        let labels: Vec<_> = labels
            .iter()
            .map(|(name, text)| format!("{name}=\"{}\"", quoted(text)))
            .collect();
        let _ = writeln!(
            self.text,
            "hotspare_{}{{{}}} {value}",
            self.name,
            labels.join(",")
        );
    }
}

/// Renders the metrics of replica units, if any group has one. Only the primary knows `peers`.
fn render_replicas(
    config: &Config,
    facts: &[GroupState],
    peers: &[(&str, &PeerProgress)],
) -> String {
    let (mut text, cluster) = (String::new(), ("cluster", config.cluster.as_str()));
    if config.groups.iter().all(|group| group.replica.is_none()) {
        return text;
    }
    let mut gauge = Gauge::new(
        &mut text,
        "replica_in_sync",
        "1 if the node's replica unit is in the in-sync set",
    );
    for state in facts.iter().filter(|state| state.group.replica.is_some()) {
        for node in &state.group.candidates {
            gauge.line(
                &[cluster, ("group", &state.group.name), ("node", node)],
                state.copies.contains(node).into(),
            );
        }
    }
    let mut gauge = Gauge::new(
        &mut text,
        "replica_lag_bytes",
        "Amount of the primary's log that the node has not applied",
    );
    for (group, peer, bytes) in peers
        .iter()
        .filter_map(|(group, peer)| Some((group, peer, peer.lag_bytes?)))
    {
        gauge.line(
            &[cluster, ("group", group), ("node", &peer.node)],
            bytes as f64,
        );
    }
    let mut gauge = Gauge::new(
        &mut text,
        "replica_clone_ratio",
        "Progress of the node's clone, from 0 to 1",
    );
    for (group, peer, percent) in peers
        .iter()
        .filter_map(|(group, peer)| Some((group, peer, peer.clone_percent?)))
    {
        gauge.line(
            &[cluster, ("group", group), ("node", &peer.node)],
            f64::from(percent) / 100.0,
        );
    }
    text
}

pub fn render(snapshot: &Snapshot, verdict: &Verdict) -> String {
    let Snapshot { config, me, .. } = snapshot;
    let facts = &snapshot.groups();
    let cluster = ("cluster", config.cluster.as_str());
    let mut text = render_replicas(config, facts, &snapshot.replicas().collect::<Vec<_>>());
    let mut gauge = Gauge::new(&mut text, "grade", "Group status: 0 OK, 1 degraded, 2 down");
    for group in &verdict.groups {
        gauge.line(
            &[cluster, ("group", group.name())],
            f64::from(group.grade() as u8),
        );
    }
    let help = "Worst status that this node sees, including faults outside any group: 0 OK, 1 degraded, 2 down";
    Gauge::new(&mut text, "node_grade", help)
        .line(&[cluster, ("node", me)], f64::from(verdict.grade() as u8));
    let help = "Least time that remained before the primary would have been stopped, over the last 24 hours";
    let mut gauge = Gauge::new(&mut text, "lease_margin_seconds", help);
    for group in snapshot.leased.iter().flat_map(|status| &status.groups) {
        if let Some(ms) = group.lease_margin_ms {
            gauge.line(
                &[cluster, ("group", &group.name)],
                Duration::from_millis(ms).as_secs_f64(),
            );
        }
    }
    for (name, condition, help) in [
        (
            "leads",
            CandidateCondition::Primary,
            "1 if the node is the primary of the group",
        ),
        (
            "ready",
            CandidateCondition::Ready,
            "1 if the node is an eligible standby",
        ),
    ] {
        let mut gauge = Gauge::new(&mut text, name, help);
        for group in facts {
            for candidate in &group.candidates {
                let is = f64::from(u8::from(candidate.condition == Some(condition)));
                gauge.line(
                    &[
                        cluster,
                        ("group", &group.group.name),
                        ("node", &candidate.name),
                    ],
                    is,
                );
            }
        }
    }
    let primary = |group: &GroupState| group.primary().cloned();
    let mut gauge = Gauge::new(
        &mut text,
        "voter_answers",
        "1 if the voter is reachable from the primary",
    );
    if let Some(voters) = facts
        .iter()
        .filter_map(primary)
        .find_map(|candidate| candidate.voters)
    {
        for voter in &config.voters {
            gauge.line(
                &[cluster, ("node", voter)],
                f64::from(u8::from(voters.contains(voter))),
            );
        }
    }
    let mut gauge = Gauge::new(
        &mut text,
        "links_silent",
        "Number of links to the node that carry no heartbeats",
    );
    for links in snapshot.links() {
        gauge.line(
            &[cluster, ("node", &links.node)],
            f64::from(u32::try_from(links.silent.len()).unwrap_or(u32::MAX)),
        );
    }
    let mut gauge = Gauge::new(
        &mut text,
        "address_reachable",
        "1 if another node reaches the address",
    );
    for group in facts {
        for checked in group
            .observations()
            .iter()
            .flat_map(|observed| &observed.addresses)
        {
            let Some(reachable) = checked.reachable else {
                continue;
            };
            gauge.line(
                &[
                    cluster,
                    ("group", &group.group.name),
                    ("address", &checked.address.to_string()),
                ],
                reachable.into(),
            );
        }
    }
    let moves: Vec<_> = facts
        .iter()
        .filter_map(|group| Some((group.group.name.clone(), primary(group)?.moved?)))
        .collect();
    let mut gauge = Gauge::new(
        &mut text,
        "last_move_timestamp_seconds",
        "Time of the last failover or switchover",
    );
    for (group, moved) in &moves {
        let at = SystemTime::from(snapshot.at.timestamp())
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        let at = at.saturating_sub(Duration::from_millis(moved.ms)).as_secs();
        gauge.line(
            &[cluster, ("group", group)],
            Duration::from_secs(at).as_secs_f64(),
        );
    }
    let mut gauge = Gauge::new(
        &mut text,
        "last_outage_seconds",
        "Time until the units had started in the last failover or switchover",
    );
    for (group, moved) in &moves {
        gauge.line(
            &[cluster, ("group", group)],
            Duration::from_millis(moved.out_ms).as_secs_f64(),
        );
    }
    if let Some(findings) = &snapshot.details.health {
        let health = findings
            .iter()
            .map(|finding| finding.grade)
            .max()
            .unwrap_or_default();
        let help = "Result of hotspare health: 0 healthy, 1 warning, 2 critical";
        Gauge::new(&mut text, "health", help)
            .line(&[cluster, ("node", me)], f64::from(health as u8));
    }
    text + "# EOF\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{healthy, link, report};
    use hotspare_local::health::{Finding, Grade};
    use hotspare_local::status::voter::Takeover;

    #[test]
    fn exports_one_sample_per_group_and_node() {
        let mut snapshot = healthy();
        report(&mut snapshot, 0).voters.pop();
        report(&mut snapshot, 0).moved = Some(Takeover {
            from: "beta".into(),
            ms: 60_000,
            out_ms: 900,
        });
        report(&mut snapshot, 1).heard_ms = 9000;
        snapshot.details.links = vec![link("beta", 9000)];
        snapshot.details.health = Some(vec![Finding {
            grade: Grade::Bad,
            ..Finding::default()
        }]);
        let text = render(&snapshot, &assess(&snapshot));
        let config = &snapshot.config;
        let of = format!("cluster=\"{}\"", config.cluster);
        for line in [
            format!("hotspare_grade{{{of},group=\"default\"}} 1"),
            format!("hotspare_leads{{{of},group=\"default\",node=\"alpha\"}} 1"),
            format!("hotspare_ready{{{of},group=\"default\",node=\"beta\"}} 0"),
            format!("hotspare_voter_answers{{{of},node=\"witness\"}} 0"),
            format!("hotspare_links_silent{{{of},node=\"beta\"}} 1"),
            format!("hotspare_last_move_timestamp_seconds{{{of},group=\"default\"}} 40"),
            format!("hotspare_last_outage_seconds{{{of},group=\"default\"}} 0.9"),
            format!("hotspare_health{{{of},node=\"beta\"}} 2"),
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(text.ends_with("# EOF\n"));
        let mut quoted = String::new();
        Gauge {
            text: &mut quoted,
            name: "x",
        }
        .line(&[("node", "a\"\\\nb")], 1.0);
        assert_eq!(quoted, "hotspare_x{node=\"a\\\"\\\\\\nb\"} 1\n");
    }

    #[test]
    fn label_values_are_escaped() {
        crate::samples::awkward(2, |words| {
            let mut text = String::new();
            Gauge {
                text: &mut text,
                name: "x",
            }
            .line(&[("cluster", &words[0]), ("node", &words[1])], 1.0);
            assert_eq!(
                escape_controls(&text, false),
                text,
                "it is printed as it is"
            );
            let inside = text
                .strip_prefix("hotspare_x{cluster=\"")
                .and_then(|rest| rest.strip_suffix("\"} 1\n"));
            let (mut letters, mut quotes) = (inside.unwrap().chars(), 0);
            while let Some(letter) = letters.next() {
                match letter {
                    '\\' => assert!(matches!(letters.next(), Some('\\' | '"' | 'n')), "{text}"),
                    '"' => quotes += 1,
                    _ => assert_ne!(letter, '\n'),
                }
            }
            assert_eq!(
                quotes, 2,
                "the end of one name and the beginning of the next: {text}"
            );
        });
    }
}
