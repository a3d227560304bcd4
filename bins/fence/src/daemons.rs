//! Communication with the local daemons during fencing.
//!
//! The lease client is notified before and after a fence action, because the proof only applies to the incarnation that
//! it knew at the start (F1). The heartbeat daemon and the lease client also reveal whether a supposedly fenced node is
//! still sending.

use hotspare_config::{Config, FenceProofKind};
use hotspare_daemon::say_error;
use hotspare_ipc::status::links::LinkStatus;
use hotspare_ipc::{Client, ControlError, ControlReply, ControlRequest, Trigger};
use hotspare_os::paths::HEARTBEAT;
use hotspare_os::prelude::*;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// An unresponsive daemon must not block fencing.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(2);

/// A node is unreachable after this many intervals without traffic. Automatic fencing has usually waited longer
/// already.
const MISSED_HEARTBEATS: u32 = 3;
/// Stands in for the link name, which the lease client does not report.
const LINKS: &str = "the cluster's links";

/// Returns a link on which `node` is still sending, which disproves any claim that it is off. Returns `None`
/// immediately if the node has long been unreachable or no local daemon is running. A heartbeat daemon that has just
/// started is given time to receive something.
pub fn live_link(node: &str, config: &Config) -> Option<String> {
    let interval = config.heartbeat.interval;
    let rounds = config
        .groups
        .iter()
        .map(|group| group.timetable.listening_time());
    live_link_quick(node, interval)
        .or_else(|| lease_traffic_continues(node, interval, rounds.max()?).then(|| LINKS.into()))
}

/// Whether the lease client still receives messages from `node`. They arrive once per `round`, which can be many
/// intervals. The wait is skipped if the node's heartbeats stopped at the same time as these messages.
fn lease_traffic_continues(node: &str, interval: Duration, round: Duration) -> bool {
    let began = Instant::now();
    loop {
        let since = began.elapsed();
        let beat = heartbeat_age(node).flatten().map(|(_, age)| age);
        let Some(age) = lease_traffic_age(node) else {
            return false;
        };
        if since > age + interval {
            return true;
        }
        if age >= round * 2 || beat.is_some_and(|beat| beat <= age + interval * MISSED_HEARTBEATS) {
            return false;
        }
        thread::sleep(interval / 2);
    }
}

/// The fast part of [`live_link`], which waits for a few heartbeat intervals at most.
pub fn live_link_quick(node: &str, interval: Duration) -> Option<String> {
    let began = Instant::now();
    loop {
        let since = began.elapsed();
        let Some((link, age)) = latest_traffic(node, interval * MISSED_HEARTBEATS)? else {
            if since >= interval * MISSED_HEARTBEATS {
                return None;
            }
            thread::sleep(interval / 2);
            continue;
        };
        // Allow one interval for packets that were already in flight.
        if since > age + interval {
            return Some(link);
        }
        if age >= interval * MISSED_HEARTBEATS {
            return None;
        }
        thread::sleep(interval / 2);
    }
}

/// Returns the link and age of the latest traffic from `node`, if any. Heartbeats are optional on both sides.
fn latest_traffic(node: &str, lately: Duration) -> Option<Option<(String, Duration)>> {
    let beats = heartbeat_age(node);
    let Some(age) = lease_traffic_age(node).filter(|age| *age < lately) else {
        return beats;
    };
    let later = beats.flatten().filter(|(_, beat)| *beat <= age);
    Some(later.or_else(|| Some((LINKS.into(), age))))
}

/// Returns the age of the latest message from `node` as a voter or candidate of any group.
fn lease_traffic_age(node: &str) -> Option<Duration> {
    let Ok((_, ControlReply::Status(status))) = call(&ControlRequest::Status) else {
        return None;
    };
    let voters = status
        .groups
        .iter()
        .flat_map(|group| &group.voters)
        .map(|line| (&line.name, line.silent_ms));
    let candidates = status
        .groups
        .iter()
        .flat_map(|group| &group.candidates)
        .map(|line| (&line.name, line.silent_ms));
    voters
        .chain(candidates)
        .filter(|(name, _)| *name == node)
        .filter_map(|(_, ms)| ms)
        .min()
        .map(Duration::from_millis)
}

/// Returns the link and age of the latest heartbeat. The outer `None` means that the heartbeat daemon is not running.
fn heartbeat_age(node: &str) -> Option<Option<(String, Duration)>> {
    let mut client = Client::connect(Path::new(HEARTBEAT), "hotspare-heartbeat").ok()?;
    client.set_timeout(Some(DAEMON_TIMEOUT)).ok()?;
    client.send(&ControlRequest::Status).ok()?;
    Some(latest(std::iter::from_fn(|| client.line().ok()), node))
}

fn latest(links: impl Iterator<Item = String>, node: &str) -> Option<(String, Duration)> {
    let of_node = links.filter_map(|line| {
        let link: LinkStatus = serde_json::from_str(&line).ok()?;
        // Use the wall age. The silence timer excludes stalls of the heartbeat daemon and would be too short.
        let age = Duration::from_millis(link.heard_ms?);
        (link.peer == node).then_some((link.link, age))
    });
    of_node.min_by_key(|(_, age)| *age)
}

/// Sends a request to the lease client on a new connection.
fn call(request: &ControlRequest) -> Result<(Client, ControlReply), ControlError> {
    let mut client = Client::leased()?;
    client.set_timeout(Some(DAEMON_TIMEOUT))?;
    client.call(request).map(|reply| (client, reply))
}

/// A fence action in progress that the lease client has been notified of.
pub struct FenceAction(Client);

impl FenceAction {
    /// Notifies the lease client that `node` is about to be fenced.
    pub fn begin(node: &str) -> Result<Self> {
        // Clear the trigger file. If the lease client has died, the path unit would otherwise fence the node
        // repeatedly.
        Trigger::new(node, "fence").clear();
        let reply = call(&ControlRequest::Fence { node: node.into() });
        match reply.map_err(|error| Failure::new(Exit::Unavailable, error))? {
            (client, ControlReply::Done { text }) => {
                say_error!("hotspare-fence: {text}");
                Ok(Self(client))
            }
            (_, ControlReply::Error { reason, .. }) => fail!(Unavailable, "{reason}"),
            (_, other) => fail!(
                Unavailable,
                "unexpected reply from the lease client: {other:?}"
            ),
        }
    }

    /// Reports the result to the lease client.
    pub fn end(mut self, proof: Option<FenceProofKind>) {
        let proof = proof.map(|proof| proof.as_str().to_owned());
        let text = match self.0.call(&ControlRequest::Fenced { proof }) {
            Ok(ControlReply::Done { text }) => text,
            Ok(other) => format!("unexpected reply from the lease client: {other:?}"),
            Err(error) => format!("cannot report the result to the lease client: {error}"),
        };
        say_error!("hotspare-fence: {text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_recently_active_link_is_chosen() {
        let lines = [
            r#"{"peer":"alpha","link":"192.0.2.1","state":"dead","heard_ms":9000}"#,
            r#"{"peer":"alpha","link":"198.51.100.1","state":"alive","heard_ms":40}"#,
            r#"{"peer":"beta","link":"192.0.2.2","state":"alive","heard_ms":1}"#,
            r#"{"peer":"gamma","link":"192.0.2.3","state":"unknown","heard_ms":null}"#,
            "nonsense",
        ];
        let latest = |node| latest(lines.iter().map(|line| (*line).to_owned()), node);
        assert_eq!(
            latest("alpha"),
            Some(("198.51.100.1".into(), Duration::from_millis(40)))
        );
        assert_eq!(
            (latest("gamma"), latest("delta")),
            (None, None),
            "never seen"
        );
    }
}
