//! `hotspare metrics`: export the cluster status in OpenMetrics format.

use crate::assessment::assess;
use crate::group::GroupState;
use crate::snapshot::Snapshot;
use crate::verdict::Verdict;
use crate::volumes::{self, VolumeSummary};
use hotspare_daemon::{clock, escape_controls, print};
use hotspare_ipc::Role;
use hotspare_ipc::page::{LeaseState, LeaseWatch};
use hotspare_os::prelude::*;
use hotspare_wire::CandidateCondition;
use std::io::{BufRead, BufReader, Read, Write};
use std::time::Duration;

/// Maximum size of an HTTP request in bytes.
const REQUEST_MAX: u64 = 8192;
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// Checks whether the services of `group` are up on this node, under a lease that is valid now.
fn serves(group: &str) -> bool {
    let status = hotspare_local_node::control::group_status(group);
    status.is_some_and(|it| it.role == Role::Primary && it.stopping.is_none())
        && LeaseWatch::open(group).is_ok_and(|mut it| it.check(clock::now()) == LeaseState::Valid)
}

/// Checks whether `path` has the form `/ANYTHING/GROUP`.
fn ends_with_group(path: &str) -> bool {
    let (start, name) = path.rsplit_once('/').unwrap_or_default();
    !start.is_empty()
        && hotspare_local_node::node::config().is_some_and(|it| it.group(name).is_some())
}

/// Prints the metrics. With `http`, standard input and output are a connection from hotspare-metrics.socket.
pub fn metrics(http: bool) -> Result<Exit> {
    if http {
        let lines = BufReader::new(std::io::stdin().lock().take(REQUEST_MAX)).lines();
        let head = Vec::from_iter(
            lines
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty()),
        );
        let target = head.first().and_then(|line| line.split([' ', '?']).nth(1));
        // A mistyped path must not get the 200 of the metrics on every node.
        if let Some(path) = target.filter(|it| it.starts_with("/primary") || ends_with_group(it)) {
            match path.strip_prefix("/primary/").is_some_and(serves) {
                true => respond("200 OK", PLAIN_TEXT, "primary\n"),
                false => respond("503 Service Unavailable", PLAIN_TEXT, "not primary\n"),
            }
            return Ok(Exit::Done);
        }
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
        (true, Err(failure)) => {
            respond("503 Service Unavailable", PLAIN_TEXT, &failure.to_string())
        }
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

/// Writes gauges, whose samples all have the cluster as their first label.
struct Writer<'a> {
    text: String,
    cluster: &'a str,
    gauge: &'a str,
}

impl<'a> Writer<'a> {
    /// Begins the gauge to which the following samples belong.
    fn gauge(&mut self, name: &'a str, help: &str) {
        self.gauge = name;
        self.text += &format!("# TYPE hotspare_{name} gauge\n# HELP hotspare_{name} {help}\n");
    }

    fn sample(&mut self, labels: &[(&str, &str)], value: impl Into<f64>) {
        // Escape control characters first, because the resulting backslashes need escaping too.
        let quoted = |text: &str| {
            escape_controls(text, false)
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n")
        };
        let labels: Vec<_> = [("cluster", self.cluster)]
            .iter()
            .chain(labels)
            .map(|(name, text)| format!("{name}=\"{}\"", quoted(text)))
            .collect();
        self.text += &format!(
            "hotspare_{}{{{}}} {}\n",
            self.gauge,
            labels.join(","),
            value.into()
        );
    }

    /// Only the primary knows the progress of the replica units.
    fn replicas(&mut self, snapshot: &Snapshot, states: &[GroupState]) {
        self.gauge(
            "replica_in_sync",
            "1 if the node's replica unit is in the in-sync set",
        );
        for state in states.iter().filter(|state| state.group.replica.is_some()) {
            for node in &state.group.candidates {
                self.sample(
                    &[("group", &state.group.name), ("node", node)],
                    state.copies.contains(node),
                );
            }
        }

        self.gauge(
            "replica_lag_bytes",
            "Amount of the primary's log that the node has not applied",
        );
        for (group, peer) in snapshot.replicas() {
            if let Some(bytes) = peer.lag_bytes {
                self.sample(&[("group", group), ("node", &peer.node)], bytes as f64);
            }
        }

        self.gauge(
            "replica_clone_ratio",
            "Progress of the node's clone, from 0 to 1",
        );
        for (group, peer) in snapshot.replicas() {
            if let Some(percent) = peer.clone_percent {
                self.sample(
                    &[("group", group), ("node", &peer.node)],
                    f64::from(percent) / 100.0,
                );
            }
        }
    }

    fn volumes(&mut self, snapshot: &Snapshot) {
        let all = volumes::summarize(snapshot);
        let mut gauge = |name, help, value: fn(&VolumeSummary) -> Option<u64>| {
            self.gauge(name, help);
            for (it, value) in all.iter().filter_map(|it| Some((it, value(it)?))) {
                self.sample(&[("group", it.group), ("volume", it.name)], value as f64);
            }
        };
        gauge("volume_size_bytes", "Size of the volume", |it| {
            it.size_bytes
        });
        gauge(
            "volume_used_bytes",
            "Used space of its file systems",
            |it| it.used_bytes,
        );
        gauge(
            "volume_backup_interval_seconds",
            "Scheduled time between its backups",
            |it| it.backup_interval_seconds,
        );
        gauge(
            "volume_last_backup_timestamp_seconds",
            "Time of its last complete backup",
            |it| it.last_backup?.try_into().ok(),
        );

        self.gauge("volume_in_sync", "1 if the node's replica is in sync");
        for volume in &all {
            for (node, is_in_sync) in volume
                .replicas
                .iter()
                .filter_map(|it| Some((it.node, it.in_sync?)))
            {
                let labels = [
                    ("group", volume.group),
                    ("volume", volume.name),
                    ("node", node),
                ];
                self.sample(&labels, is_in_sync);
            }
        }
    }

    fn network(&mut self, snapshot: &Snapshot, states: &[GroupState]) {
        self.gauge(
            "voter_answers",
            "1 if the voter is reachable from the primary",
        );
        if let Some(voters) = states
            .iter()
            .find_map(|state| state.primary()?.voters.as_ref())
        {
            for voter in &snapshot.config.voters {
                self.sample(&[("node", voter)], voters.contains(voter));
            }
        }

        self.gauge(
            "links_silent",
            "Number of links to the node that carry no heartbeats",
        );
        for links in snapshot.links() {
            self.sample(&[("node", &links.node)], links.silent.len() as f64);
        }

        self.gauge("address_reachable", "1 if another node reaches the address");
        for state in states {
            for checked in state.observations().iter().flat_map(|it| &it.addresses) {
                if let Some(reachable) = checked.reachable {
                    self.sample(
                        &[
                            ("group", &state.group.name),
                            ("address", &checked.address.to_string()),
                        ],
                        reachable,
                    );
                }
            }
        }
    }
}

pub fn render(snapshot: &Snapshot, verdict: &Verdict) -> String {
    let Snapshot { config, me, .. } = snapshot;
    let states = &snapshot.groups();
    let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
    let mut out = Writer {
        text: String::new(),
        cluster: &config.cluster,
        gauge: "",
    };
    if config.groups.iter().any(|group| group.replica.is_some()) {
        out.replicas(snapshot, states);
    }

    if config.volumes().next().is_some() {
        out.volumes(snapshot);
    }

    out.gauge("grade", "Group status: 0 OK, 1 degraded, 2 down");
    for group in &verdict.groups {
        out.sample(&[("group", group.name())], group.grade() as u8);
    }
    out.gauge(
        "node_grade",
        "Worst status that this node sees, including faults outside any \
         group: 0 OK, 1 degraded, 2 down",
    );
    out.sample(&[("node", me)], verdict.grade() as u8);

    out.gauge(
        "lease_margin_seconds",
        "Least time that remained before the primary would have been stopped, \
         over the last 24 hours",
    );
    for group in snapshot.local_groups() {
        if let Some(ms) = group.lease_margin_ms {
            out.sample(&[("group", &group.name)], seconds(ms));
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
        out.gauge(name, help);
        for state in states {
            for node in &state.candidates {
                out.sample(
                    &[("group", &state.group.name), ("node", &node.name)],
                    node.condition == Some(condition),
                );
            }
        }
    }
    out.network(snapshot, states);

    let moves = states
        .iter()
        .filter_map(|state| Some((&state.group.name, state.primary()?.moved.as_ref()?)));
    let now = u64::try_from(snapshot.at.timestamp().as_millisecond()).unwrap_or_default();
    out.gauge(
        "last_move_timestamp_seconds",
        "Time of the last failover or switchover",
    );
    for (group, moved) in moves.clone() {
        out.sample(
            &[("group", group)],
            (now.saturating_sub(moved.ms) / 1000) as f64,
        );
    }
    out.gauge(
        "last_outage_seconds",
        "Time until the units had started in the last failover or switchover",
    );
    for (group, moved) in moves {
        out.sample(&[("group", group)], seconds(moved.out_ms));
    }

    if let Some(findings) = &snapshot.details.health {
        let worst = findings.iter().map(|finding| finding.grade).max();
        out.gauge(
            "health",
            "Result of hotspare health: 0 healthy, 1 warning, 2 critical",
        );
        out.sample(&[("node", me)], worst.unwrap_or_default() as u8);
    }
    out.text + "# EOF\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{healthy, link, report};
    use hotspare_ipc::health::{Finding, Grade};
    use hotspare_ipc::status::voter::Takeover;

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
        assert_eq!(
            sample("c", "a\"\\\nb"),
            "hotspare_x{cluster=\"c\",node=\"a\\\"\\\\\\nb\"} 1\n"
        );
    }

    fn sample(cluster: &str, node: &str) -> String {
        let mut out = Writer {
            text: String::new(),
            cluster,
            gauge: "x",
        };
        out.sample(&[("node", node)], 1.0);
        out.text
    }

    #[test]
    fn label_values_are_escaped() {
        crate::samples::awkward(2, |words| {
            let text = sample(&words[0], &words[1]);
            assert_eq!(
                escape_controls(&text, false),
                text,
                "it is printed as it is"
            );
            let inside = text.strip_circumfix("hotspare_x{cluster=\"", "\"} 1\n");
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
