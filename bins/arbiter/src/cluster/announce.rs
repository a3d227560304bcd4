//! Tells the other nodes about this voter's configuration and problems, and notes the peers that cannot do so.

use super::{ClusterVoter, Outbox, Outgoing};
use crate::digests::ANNOUNCE_INTERVAL;
use hotspare_core::Timestamp;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::voter_change::ChangeStage;
use hotspare_daemon::admission::voters::node_obstacle;
use hotspare_daemon::{identity, voter_records};
use hotspare_ipc::health;
use hotspare_ipc::status::voter::VotingState;
use hotspare_ipc::status::voter_changes::ChangeReport;
use hotspare_os::paths;
use hotspare_wire::Frame;
use std::net::IpAddr;
use std::path::Path;

impl ClusterVoter {
    pub(super) fn is_announcement_due(&self, now: Timestamp) -> bool {
        now.boot >= self.next_announcement || (self.was_joining && self.joining().next().is_none())
    }

    pub(super) fn announce(&mut self, now: Timestamp) -> Vec<Outgoing> {
        self.next_announcement = now.plus(ANNOUNCE_INTERVAL).boot;
        let problem = self.abstention(now).or_else(|| self.health_problem());
        self.problems
            .record(self.me.id, now, problem.iter().cloned().collect());

        let change = self.change_report(now).map_or(Vec::new(), |it| it.encode());
        self.changes.record(self.me.id, now, change.clone());
        let has_news = problem.is_some() || self.was_joining || !change.is_empty();

        let config = &self.config;
        let report = Frame::voter_report(
            config.digest,
            config.settings,
            Vec::from_iter(problem),
            change,
        );
        let list = identity::voter_list(config).digest();
        let mut outbox = Outbox::default();
        for node in config.nodes.iter().filter(|node| node.id != self.me.id) {
            if config.runs_voter(&node.name) {
                outbox
                    .peers
                    .entry((node.id, list))
                    .or_default()
                    .push(report.clone());
            } else if has_news {
                outbox.client(node.id).push(report.clone());
            }
        }

        let is_joining = self.joining().next().is_some();
        self.was_joining = is_joining;
        self.encrypt(now, outbox)
    }

    fn change_report(&self, now: Timestamp) -> Option<ChangeReport> {
        let lines = &self.config.voter_lines;
        (lines.generation > 0).then(|| ChangeReport {
            record: voter_records::record_of(&self.config),
            is_ready: lines.stage != ChangeStage::Done
                && node_obstacle(&self.config, Some(&self.status(now))).is_none(),
        })
    }

    /// Explains why this voter does not vote in some group.
    fn abstention(&self, now: Timestamp) -> Option<Reason> {
        self.groups
            .values()
            .find_map(|group| match self.voting_state(group, now) {
                VotingState::Voting(_) => None,
                VotingState::Refused { refused } => Some(Reason::new(Cause::OtherMachine, refused)),
                VotingState::Joining { waits_for, .. } if waits_for.is_empty() => Some(
                    Reason::new(Cause::Backoff, "it is joining, which takes 66 s"),
                ),
                VotingState::Joining { waits_for, .. } => Some(Reason::new(
                    Cause::NoQuorum,
                    format!("it is joining, and waits for {}", waits_for.join(" and ")),
                )),
            })
    }

    /// Returns the critical finding of a witness. A candidate's lease client reports its own. The file is on tmpfs.
    fn health_problem(&self) -> Option<Reason> {
        if self
            .config
            .groups_of(&self.me.name)
            .any(|group| !group.is_lock())
        {
            return None;
        }

        let findings = health::read(Path::new(paths::FINDINGS_FILE)).ok()?;
        let critical = findings
            .iter()
            .find(|it| it.grade == health::Grade::Bad && it.group.is_none())?;
        Some(Reason::new(Cause::Unhealthy, critical.describe()))
    }

    /// The source is not authenticated, so status shows this only for a voter that does not answer.
    pub(super) fn note_rejected_handshake(&mut self, now: Timestamp, source: IpAddr) {
        let source = source.to_canonical();
        if let Some(node) = self
            .config
            .active_nodes()
            .find(|node| node.link_addresses().any(|link| link == source))
        {
            let text = format!(
                "its keys differ from those in the configuration of {}",
                self.me.name
            );
            self.problems
                .record(node.id, now, vec![Reason::new(Cause::ConfigDiffers, text)]);
        }
    }
}
