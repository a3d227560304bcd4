//! What this node's daemons have heard from the other nodes, for commands that depend on a node being off.

use hotspare_config::Config;
use hotspare_daemon::say_error;
use hotspare_ipc::status::links::{self, LinkStatus};
use hotspare_ipc::status::voter::{ClusterStatus, ReportedCandidate};
use hotspare_ipc::{ControlReply, ControlRequest, GroupStatus, NodeStatus};
use hotspare_local_node::{active, control};
use hotspare_os::prelude::*;
use std::time::Duration;

/// The time for a handshake and for the messages that are sent every second, in addition to one round of hellos.
const LISTEN_MARGIN: Duration = Duration::from_millis(1500);

/// The status of the local daemons after they have listened for `window`.
#[derive(Default)]
pub struct Observation {
    /// `None` only on a node that is no candidate.
    pub lease: Option<NodeStatus>,
    pub voter: Option<ClusterStatus>,
    /// Empty without the optional heartbeat daemon.
    pub links: Vec<LinkStatus>,
    pub window: Duration,
}

impl Observation {
    /// Listens until every running node must have sent something, because a daemon that has just started knows nothing.
    ///
    /// Fails if the lease client of a candidate does not answer, or the arbiter of any other node.
    pub fn listen(config: &Config, me: &str) -> Result<Observation> {
        let groups = config.groups_of(me).filter(|group| !group.is_lock());
        let round = groups.map(|group| group.timetable.listening_time()).min();
        let round = round.or_else(|| {
            config
                .groups
                .iter()
                .map(|group| group.timetable.listening_time())
                .min()
        });
        let window = round.unwrap_or_default() + LISTEN_MARGIN;
        Observation::read(config, me, window)?;
        say_error!(
            "hotspare: listening for the other nodes for {:.0} s",
            window.as_secs_f64()
        );
        std::thread::sleep(window);
        Observation::read(config, me, window)
    }

    fn read(config: &Config, me: &str, window: Duration) -> Result<Observation> {
        let unknown = |failure: Failure| failure.prefix("cannot check which nodes are running");
        let lease = match control::call(&ControlRequest::Status) {
            Ok(ControlReply::Status(status)) => Some(*status),
            _ if config.groups_of(me).next().is_none() => None,
            Ok(other) => {
                return Err(unknown(failure!(Protocol, "unexpected reply {other:?}")));
            }
            Err(failure) => return Err(unknown(failure)),
        };

        let voter = active::voter_status();
        if lease.is_none() && voter.is_none() {
            control::arbiter_status().map_err(unknown)?;
            return Err(unknown(failure!(
                No,
                "this node is neither a candidate nor a voter",
                help = "Run the command on one."
            )));
        }
        Ok(Observation {
            lease,
            voter,
            links: links::query(Duration::from_secs(1)).unwrap_or_default(),
            window,
        })
    }

    /// Returns the groups of the lease client.
    pub fn groups(&self) -> &[GroupStatus] {
        self.lease.as_ref().map_or(&[], |status| &status.groups)
    }

    /// Returns the reports that the arbiter has received while listening, each with the name of its group.
    pub fn reports(&self) -> impl Iterator<Item = (&str, &ReportedCandidate)> {
        let groups = self.voter.iter().flat_map(|status| &status.groups);
        let reports = groups.flat_map(|group| {
            group
                .reports
                .iter()
                .map(|report| (group.name.as_str(), report))
        });
        reports.filter(|(_, report)| self.is_recent(report.heard_ms))
    }

    /// Returns whether any daemon has received a message from node `name` while listening.
    pub fn hears(&self, name: &str) -> bool {
        let voters = self
            .groups()
            .iter()
            .flat_map(|group| &group.voters)
            .map(|it| (&it.name, it.silent_ms));
        let candidates = self
            .groups()
            .iter()
            .flat_map(|group| &group.candidates)
            .map(|it| (&it.name, it.silent_ms));
        let links = self.links.iter().map(|link| (&link.peer, link.heard_ms));
        let reports = self
            .reports()
            .map(|(_, report)| (&report.node, Some(report.heard_ms)));
        let mut ages = voters.chain(candidates).chain(links).chain(reports);
        ages.any(|(node, age)| node == name && age.is_some_and(|age| self.is_recent(age)))
    }

    fn is_recent(&self, age_ms: u64) -> bool {
        Duration::from_millis(age_ms) < self.window
    }
}
