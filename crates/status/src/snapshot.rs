//! Collects the state of the cluster from this node's daemons and files. All I/O for a verdict happens here.

use super::absence;
use super::group::GroupState;
use crate::select;
use hotspare_checks::health::has_recovered;
use hotspare_config::{Config, Group};
use hotspare_core::eligibility::Reason;
use hotspare_core::heartbeat::Health;
use hotspare_daemon::datagrams::Port;
use hotspare_ipc::replica::PeerProgress;
use hotspare_ipc::status::links::{self, LinkStatus};
use hotspare_ipc::status::volume::{self, VolumeStatus};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::volume_facts::{self, VolumeFacts};
use hotspare_ipc::{ControlError, ControlReply, ControlRequest, GroupStatus, NodeStatus, health};
use hotspare_local_node::{active, control, node};
use hotspare_os::failure;
use hotspare_os::{paths, prelude::*, process, wait};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// How long to wait for a daemon that only adds details.
const DETAIL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a daemon that has just started needs for the reports of the other nodes, which repeat every second.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// The status replies of the local daemons at one point in time.
pub struct Snapshot {
    pub config: Config,
    /// The daemons run with a configuration of which there is no copy, so `config` is an edit that is not applied.
    pub is_config_unknown: bool,
    pub me: String,
    pub at: jiff::ZonedDateTime,
    pub leased: Result<NodeStatus>,
    /// The arbiter's status in each of its clusters.
    pub arbiter: Result<Vec<ClusterStatus>>,
    /// What keeps a missing daemon from starting.
    pub startup_problem: Option<String>,
    pub details: Details,
}

/// Local information that is displayed but never affects a grade.
#[derive(Default)]
pub struct Details {
    pub links: Vec<LinkStatus>,
    /// Why `links` is empty, although hotspare-heartbeat is installed.
    pub links_error: Option<ControlError>,
    /// The missing nodes whose machines are up.
    pub responding: BTreeSet<String>,
    /// The local replicas that answered.
    pub volumes: Vec<VolumeStatus>,
    pub volume_facts: BTreeMap<String, VolumeFacts>,
    /// `None` if hotspare-health.service is not running.
    pub health: Option<Vec<health::Finding>>,
    /// Changes of the configuration that are not active.
    pub pending: Vec<String>,
    /// The notes of commands that have not finished.
    pub unfinished: Vec<String>,
    /// The result of [`Snapshot::local_versions`].
    pub local_versions: BTreeSet<String>,
}

/// The state of the links to one node.
#[derive(serde::Serialize)]
pub struct LinkSummary {
    #[serde(skip)]
    pub node: String,
    pub all: usize,
    pub silent: Vec<String>,
}

impl std::fmt::Display for LinkSummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {}", self.all - self.silent.len(), self.all)?;
        if self.silent.is_empty() {
            Ok(())
        } else {
            write!(f, ": {} down", self.silent.join(", "))
        }
    }
}

impl Snapshot {
    /// Queries the lease client and the arbiter, which is enough for every grade.
    ///
    /// Fails if neither responds, or if access is denied.
    pub fn collect() -> Result<Snapshot> {
        wait::poll(REPORT_DELAY, 200, Snapshot::query, |result| {
            !result.as_ref().is_ok_and(Snapshot::is_partial)
        })
    }

    fn is_partial(&self) -> bool {
        self.groups()
            .iter()
            .flat_map(|it| &it.candidates)
            .any(|node| node.lacks_report)
    }

    fn query() -> Result<Snapshot> {
        let leased = match query_lease_client() {
            Err(failure) if failure.exit != Exit::Unavailable => return Err(failure),
            reply => reply,
        };
        let arbiter = control::arbiter_status();
        if let (Err(failure), Err(_)) = (&leased, &arbiter) {
            return Err(node::no_daemons_message()
                .map_or(failure.clone(), |text| Failure::new(failure.exit, text)));
        }

        let config = active_config()?;
        // Take the node name from the daemons, because the key that may determine it is readable only by root.
        let voter = arbiter
            .iter()
            .flatten()
            .find(|status| status.cluster == config.cluster);
        let me = leased
            .as_ref()
            .ok()
            .map(|status| &status.node)
            .or(voter.map(|status| &status.node))
            .cloned();
        let me = me
            .or_else(|| Some(node::config_and_name()?.1))
            .unwrap_or_default();

        // A failover depends on what the daemons have loaded.
        let loaded = leased
            .as_ref()
            .ok()
            .map(|status| &status.config)
            .or_else(|| voter?.config.as_ref());
        let applied = loaded.and_then(|digest| active::loaded_config(digest));
        let is_config_unknown = loaded.is_some() && applied.is_none();
        let config = applied.unwrap_or(config);

        let lacks_leased = leased.is_err() && config.groups_of(&me).next().is_some();
        let startup_problem = lacks_leased.then(node::startup_problem).flatten();
        Ok(Snapshot {
            config,
            is_config_unknown,
            me,
            at: jiff::ZonedDateTime::now(),
            leased,
            arbiter,
            startup_problem,
            details: Details::default(),
        })
    }

    /// Like [`Snapshot::collect`], but with the [`Details`].
    pub fn collect_with_details() -> Result<Snapshot> {
        let snapshot = Snapshot::collect()?;
        let mut details = Details::default();
        match links::query(DETAIL_TIMEOUT) {
            Ok(links) => details.links = links,
            Err(error) => {
                details.links_error = process::find("hotspare-heartbeat").and(Some(error))
            }
        }

        let volumes = snapshot
            .config
            .groups_of(&snapshot.me)
            .flat_map(|group| &group.volumes);
        details.volumes = volumes
            .filter_map(|volume| volume::query(&volume.name, DETAIL_TIMEOUT).ok())
            .collect();
        let groups = snapshot.config.groups_of(&snapshot.me);
        details.volume_facts = groups.flat_map(|it| volume_facts::read(&it.name)).collect();
        details.unfinished = hotspare_ipc::unfinished::describe_all();

        details.local_versions = snapshot.local_versions();
        details.health = health::read(Path::new(paths::FINDINGS_FILE)).ok();
        if let Some(findings) = &mut details.health {
            findings.retain(|it| !has_recovered(it));
        }

        details.responding = snapshot.probe_missing_nodes();
        let links = &details.links[..];
        let links = if snapshot.leased.is_ok() { links } else { &[] };
        details.pending = active::pending(&snapshot.config, snapshot.voter(), links);
        Ok(Snapshot {
            details,
            ..snapshot
        })
    }

    /// Returns the nodes that do not answer, although their machines are up.
    fn probe_missing_nodes(&self) -> BTreeSet<String> {
        let groups = self.groups();
        let port = Port::Arbiter.number(&self.config);
        let mut probes = Vec::new();
        for node in self
            .config
            .active_nodes()
            .filter(|node| node.name != self.me && self.is_missing(&groups, &node.name))
        {
            for ip in node.link_addresses() {
                probes.push((
                    node.name.clone(),
                    std::thread::spawn(move || absence::is_up((ip, port).into())),
                ));
            }
        }
        probes
            .into_iter()
            .filter_map(|(name, probe)| probe.join().ok()?.then_some(name))
            .collect()
    }

    /// Returns whether one of `groups` lacks the report or the vote of `node`.
    fn is_missing(&self, groups: &[GroupState], node: &String) -> bool {
        groups.iter().any(|group| {
            group.missing().contains(node)
                || self.config.voters.contains(node) && group.lacks_vote(node)
        })
    }

    /// Returns the problems that the voters have reported.
    pub fn voter_problems(&self) -> impl Iterator<Item = (&String, &Reason)> {
        let of_lease_client = self.leased.iter().flat_map(|status| &status.voter_problems);
        let all = of_lease_client.chain(
            self.voter()
                .into_iter()
                .flat_map(|status| &status.voter_problems),
        );
        all.flat_map(|(name, reasons)| reasons.iter().map(move |reason| (name, reason)))
    }

    /// Returns the arbiter's status for this cluster.
    pub fn voter(&self) -> Option<&ClusterStatus> {
        self.arbiter
            .iter()
            .flatten()
            .find(|status| status.cluster == self.config.cluster)
    }

    pub fn local_groups(&self) -> impl Iterator<Item = &GroupStatus> {
        self.leased.iter().flat_map(|status| &status.groups)
    }

    /// Returns the lease client's status for `group`.
    pub fn local_group(&self, group: &str) -> Option<&GroupStatus> {
        self.local_groups().find(|here| here.name == group)
    }

    /// Checks whether this witness is part of a change of the voters, but the candidates do not report to it yet.
    pub fn is_between_lists(&self) -> bool {
        let is_changing = self.config.unfinished_voter_change().is_some();
        is_changing && self.leased.is_err() && !self.config.voters.contains(&self.me)
    }

    /// Returns the state of each group that has a service.
    pub fn groups(&self) -> Vec<GroupState<'_>> {
        let groups = self
            .config
            .groups
            .iter()
            .filter(|group| !group.is_lock() && !self.is_between_lists());
        groups.filter_map(|group| self.group_state(group)).collect()
    }

    fn group_state<'a>(&self, group: &'a Group) -> Option<GroupState<'a>> {
        let here = self.local_group(&group.name);
        let voter = self.voter().and_then(|voter| voter.group(&group.name));
        let mut state = GroupState::merge(group, &self.me, voter, here)?;

        for node in &mut state.candidates {
            node.require_reasons();
            if node.condition.is_none() {
                node.absence = absence::explain(self, &node.name, Port::Lease);
            }
        }

        let explain =
            |name: &String| Some((name.clone(), absence::explain(self, name, Port::Arbiter)?));
        state.absent_voters = self
            .config
            .voters
            .iter()
            .filter(|name| state.lacks_vote(name))
            .filter_map(explain)
            .collect();
        Some(state)
    }

    /// Returns the other voters that run, but look unreachable because they lack the group or have another voter list.
    pub fn mismatched_voters(&self, state: &GroupState) -> Vec<String> {
        if state.cut_off.as_ref().is_some_and(|loss| loss.rejected) {
            return Vec::new();
        }
        let seen = self
            .local_group(&state.group.name)
            .map_or(&[][..], |here| here.voters.as_slice());
        select(&self.config.voters, |name| {
            let refuses = seen
                .iter()
                .any(|voter| voter.name == *name && voter.refuses);
            let differs = self
                .voter()
                .is_some_and(|status| status.config_differs.contains(name));
            let is_missing = state.answering().is_some_and(|all| !all.contains(name));
            *name != self.me && (refuses || (differs && is_missing))
        })
    }

    /// Returns the versions that the local daemons know.
    pub fn versions(&self) -> impl Iterator<Item = (&String, &String)> {
        let of_lease_client = self.leased.iter().flat_map(|status| &status.versions);
        of_lease_client.chain(self.voter().into_iter().flat_map(|status| &status.versions))
    }

    /// Returns the versions of the local daemons that answered.
    pub fn local_versions(&self) -> BTreeSet<String> {
        let of_lease_client = self
            .leased
            .iter()
            .map(|status| status.versions.get(&status.node));
        let of_arbiter = self.voter().map(|status| status.versions.get(&status.node));
        of_lease_client
            .chain(of_arbiter)
            .flatten()
            .cloned()
            .collect()
    }

    /// Returns the other nodes' replica units of the groups that are primary here, each with its group.
    pub fn replicas(&self) -> impl Iterator<Item = (&str, &PeerProgress)> {
        self.local_groups().flat_map(|group| {
            group
                .replicas
                .iter()
                .map(|peer| (group.name.as_str(), peer))
        })
    }

    /// Returns the state of the links to each node.
    pub fn links(&self) -> Vec<LinkSummary> {
        let groups = self.groups();
        let summarise = |links: &[LinkStatus]| {
            let node = links[0].peer.clone();
            let is_missing = self.is_missing(&groups, &node);
            // A lease can expire long before the heartbeats are declared dead.
            let is_overdue =
                |ms| Duration::from_millis(ms) > self.config.heartbeat.interval * 3 / 2;
            let silent = links.iter().filter(|link| {
                matches!(link.state, Health::Dead | Health::Unknown)
                    || is_missing && link.heard_ms.is_some_and(is_overdue)
            });
            LinkSummary {
                node,
                all: links.len(),
                silent: silent.map(|link| link.link.clone()).collect(),
            }
        };
        self.details
            .links
            .chunk_by(|one, next| one.peer == next.peer)
            .filter(|links| !self.lacks_heartbeats(links))
            .map(summarise)
            .collect()
    }

    /// Returns whether the node at the end of `links` is reachable, but runs no heartbeat daemon for this cluster.
    fn lacks_heartbeats(&self, links: &[LinkStatus]) -> bool {
        let node = &links[0].peer;
        let voters = self.local_groups().flat_map(|group| &group.voters);
        let answers = voters
            .filter(|voter| voter.name == *node)
            .map(|voter| voter.answering)
            .max();
        let is_reachable = answers.unwrap_or_else(|| self.versions().any(|(name, _)| name == node));
        is_reachable && links.iter().all(|link| link.heard_ms.is_none())
    }

    /// Returns a `(group, message)` pair for each local volume whose writes are waiting for a replica.
    pub fn blocked_writes(&self) -> Vec<(String, String)> {
        let describe = |status: &VolumeStatus| {
            let stall = status.waits.as_ref()?;
            let seconds = Duration::from_millis(stall.milliseconds).as_secs_f64();
            let text = format!(
                "writes to {} have been waiting for the replica on {} for {seconds:.1} s",
                status.volume, stall.node
            );
            Some((status.group.clone(), text))
        };
        self.details.volumes.iter().filter_map(describe).collect()
    }

    /// Formats the wall-clock time `ms` milliseconds before the snapshot.
    pub fn clock_time(&self, ms: u64) -> String {
        let then = self.at.saturating_sub(Duration::from_millis(ms));
        then.strftime(if then.date() == self.at.date() {
            "%H:%M:%S"
        } else {
            "%b %-d %H:%M"
        })
        .to_string()
    }
}

pub fn query_lease_client() -> Result<NodeStatus> {
    match control::call(&ControlRequest::Status)? {
        ControlReply::Status(status) => Ok(*status),
        other => Err(failure!(
            Protocol,
            "unexpected reply from hotspare-leased: {other:?}"
        )),
    }
}

pub(crate) fn active_config() -> Result<Config> {
    node::config().context(Exit::Config, "this node has no active configuration")
}
