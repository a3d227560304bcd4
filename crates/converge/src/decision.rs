//! Decides when the additions to a group take effect, and whose data they get. It does no I/O.

use crate::report::{Progress, Report, mask};
use hotspare_config::parts::Parts;
use hotspare_ipc::activation;

/// The rules that the simulator disables, one at a time, to show that each is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    AwaitsSwitch,
    SilenceIsNotEmpty,
    SeveralSourcesWait,
    HandsOverToSource,
    AwaitsReadyStandbys,
    KeepsDataOnVolume,
    StandbyFollowsPrimary,
    FollowsRejection,
    FollowsAcceptance,
    CommitsTogether,
    KeepsMovedData,
    StandbyAwaitsProof,
    CommandAwaitsProof,
    SettlesAfterProof,
    IgnoresLostNodes,
    AwaitsChoice,
    ReturnsInStep,
}

#[cfg(test)]
thread_local! {
    pub static DISABLED: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    pub fn applies(self) -> bool {
        #[cfg(test)]
        return DISABLED.get() != Some(self);
        #[cfg(not(test))]
        true
    }
}

/// Another candidate.
#[derive(Clone, Debug)]
pub struct Peer {
    pub name: String,
    pub report: Option<Report>,
    /// Its lease client has been silent for some time.
    pub is_gone: bool,
}

/// What a candidate knows about the parts of a group that are not in effect on it.
#[derive(Clone, Debug, Default)]
pub struct Situation {
    pub me: String,
    pub own: Report,
    pub peers: Vec<Peer>,
    pub import_from: Option<String>,
    pub additions: Parts,
    /// The additions that are volumes, and those that are directories on one.
    pub volumes: Parts,
    pub directories: Parts,
    /// Those of them that the group's storage already has.
    pub existing: Parts,
    /// The directories that a running member of the group uses here.
    pub in_use: Parts,
    /// The units and probes that must pass their trial on a primary before a lease term may start with them.
    pub untried: Parts,
}

#[derive(Debug, PartialEq)]
pub enum Wait {
    /// These nodes have another configuration.
    Switch(Vec<String>),
    /// These nodes are unreachable, and may have data.
    Return(Vec<String>),
    /// These nodes have data for this part.
    Choice(String, Vec<String>),
    /// This node is the source, and these standbys are not ready for that.
    Standbys(Vec<String>),
    /// Only that node can import its data.
    Handover(String),
}

#[derive(Debug, PartialEq)]
pub enum StandbyAction {
    None,
    /// Stop the additions that run here, and hold back the users of the new directories.
    Prepare,
    Admit(Parts),
}

impl Situation {
    /// Returns the additions that the primary can put into effect now, with its local data for the storage among them.
    pub fn on_primary(&self) -> Result<Parts, Wait> {
        let storage = &self.volumes | &self.directories;
        let mut new = storage.clone();
        if Rule::KeepsDataOnVolume.applies() {
            new = &storage - &self.existing;
        }
        if self.additions.is_empty() || !storage.is_empty() && new.is_empty() {
            return Ok(self.additions.clone());
        }
        // A volume must be mounted to show its directories.
        if !self.volumes.is_subset(&new) {
            return Ok(&self.volumes - &new);
        }

        if Rule::AwaitsSwitch.applies() {
            self.ensure_none(|peer| self.differs(peer), Wait::Switch)?;
        }
        if new.is_empty() {
            return Ok(self.additions.clone());
        }
        let is_missed = |peer: &Peer| {
            peer.is_gone && self.import_from.as_ref().is_none_or(|it| *it == peer.name)
        };
        if Rule::SilenceIsNotEmpty.applies() {
            self.ensure_none(is_missed, Wait::Return)?;
        }

        let admitted = self.own_share(&new)?;
        let is_unready = |peer: &Peer| self.report_of(peer).is_some_and(|it| !it.is_ready);
        if Rule::AwaitsReadyStandbys.applies() {
            self.ensure_none(is_unready, Wait::Standbys)?;
        }
        Ok(
            if admitted == new && (self.volumes.is_empty() || self.directories.is_empty()) {
                self.additions.clone()
            } else {
                admitted
            },
        )
    }

    /// Returns the `new` storage that this node provides next. Volumes come before their directories.
    fn own_share(&self, new: &Parts) -> Result<Parts, Wait> {
        let mut own = Parts::new();
        let mut other = None;
        let mut is_needed_here = false;
        for part in new {
            match self.source_of(part)? {
                Some(node) if *node != self.me && Rule::HandsOverToSource.applies() => {
                    if self.volumes.contains(part) {
                        return Err(Wait::Handover(node.clone()));
                    }
                    other = Some(node.clone());
                }
                source => {
                    is_needed_here |= source.is_some();
                    own.insert(part.clone());
                }
            }
        }
        match other {
            Some(node) if !is_needed_here => Err(Wait::Handover(node)),
            _ if self.volumes.is_empty() => Ok(own),
            _ => Ok(self.volumes.clone()),
        }
    }

    /// Returns the node whose data `part` gets, or `None` if it starts empty.
    fn source_of(&self, part: &String) -> Result<Option<&String>, Wait> {
        let peers = self.peers.iter();
        let peers = peers.filter_map(|peer| Some((&peer.name, self.report_of(peer)?)));
        let all = [(&self.me, &self.own)].into_iter().chain(peers);
        let nodes = Vec::from_iter(
            all.filter(|(_, it)| it.has_data(part))
                .map(|(node, _)| node),
        );

        if nodes.len() <= 1 || !Rule::SeveralSourcesWait.applies() {
            Ok(nodes.first().copied())
        } else if let Some(chosen) = self.import_from.as_ref().filter(|it| nodes.contains(it)) {
            Ok(Some(chosen))
        } else if self.in_use.contains(part) && self.own.has_data(part) {
            Ok(Some(&self.me))
        } else {
            Err(Wait::Choice(
                part.clone(),
                nodes.into_iter().cloned().collect(),
            ))
        }
    }

    /// Returns whether the primary runs the additions of this standby, or is about to.
    pub fn is_primary_ahead(&self) -> bool {
        !self.additions.is_empty() && self.primary().is_some_and(|it| it.is_source)
    }

    fn primary(&self) -> Option<Progress> {
        let mut reports = self.peers.iter().filter_map(|peer| self.report_of(peer));
        reports.find_map(|it| it.primary)
    }

    /// Returns what this node reports as the primary that has made `decision`.
    pub fn progress(&self, decision: &Result<Parts, Wait>) -> Progress {
        Progress {
            has_volumes: self.volumes.is_empty(),
            has_directories: self.directories.is_empty(),
            is_source: matches!(decision, Ok(_) | Err(Wait::Standbys(_))),
            untried: mask(&self.untried),
            is_waiting: false,
        }
    }

    /// Returns how far the change has come for a standby with untried additions, which may have to try them itself.
    pub fn await_proof(&self, expects_primary: bool) -> activation::Progress {
        use activation::Progress::{Applying, AwaitsNode, Deferred, InEffect};
        let is_primary = |it: &&Peer| it.report.as_ref().is_some_and(|it| it.primary.is_some());
        match (self.primary(), self.peers.iter().find(is_primary)) {
            _ if !Rule::CommandAwaitsProof.applies() => InEffect,
            // The primary says what it waits for.
            (Some(primary), _) if primary.is_waiting => InEffect,
            (None, Some(peer)) => AwaitsNode(Wait::Switch(vec![peer.name.clone()]).describe("")),
            (None, None) if !expects_primary => {
                Deferred("the additions start once the group has a primary".into())
            }
            _ => Applying,
        }
    }

    pub fn on_standby(&self) -> StandbyAction {
        let primary = self.primary().unwrap_or_default();
        let needs_storage = !self.volumes.is_empty() || !self.directories.is_empty();
        let has_storage = primary.has_volumes && primary.has_directories;
        let untried = self.primary().map_or(u64::MAX, |it| it.untried);
        let mut proven = self.additions.clone();
        if Rule::StandbyAwaitsProof.applies() {
            proven.retain(|it| !self.untried.contains(it) || mask([it]) & untried == 0);
        }

        if self.additions.is_empty() {
            StandbyAction::None
        } else if !needs_storage || has_storage || !Rule::StandbyFollowsPrimary.applies() {
            match (proven.is_empty(), self.own.is_ready) {
                (false, _) => StandbyAction::Admit(proven),
                (true, false) => StandbyAction::Prepare,
                (true, true) => StandbyAction::None,
            }
        } else if !self.volumes.is_empty() && primary.has_volumes {
            StandbyAction::Admit(self.volumes.clone())
        } else if primary.is_source && !self.own.is_ready {
            StandbyAction::Prepare
        } else {
            StandbyAction::None
        }
    }

    /// Returns whether `peer` is reachable, and is not known to have this node's configuration.
    pub fn differs(&self, peer: &Peer) -> bool {
        !peer.is_gone && self.report_of(peer).is_none()
    }

    /// Returns whether the primary has this configuration, and has closed the volumes that it lacks.
    pub fn has_primary_closed_volumes(&self) -> bool {
        let mut reports = self.peers.iter().filter_map(|peer| self.report_of(peer));
        reports.any(|it| it.primary.is_some() && !it.has_former_volumes)
    }

    /// Returns the report of `peer` if it has this node's configuration.
    fn report_of<'a>(&self, peer: &'a Peer) -> Option<&'a Report> {
        peer.report
            .as_ref()
            .filter(|it| it.config == self.own.config)
    }

    fn ensure_none(
        &self,
        is_awaited: impl Fn(&Peer) -> bool,
        wait: fn(Vec<String>) -> Wait,
    ) -> Result<(), Wait> {
        let awaited = self.peers.iter().filter(|peer| is_awaited(peer));
        let names = Vec::from_iter(awaited.map(|peer| peer.name.clone()));
        if names.is_empty() {
            Ok(())
        } else {
            Err(wait(names))
        }
    }
}

impl Wait {
    /// `setting` is how this node's configuration spells `import-from`.
    pub fn describe(&self, setting: &str) -> String {
        match self {
            Wait::Switch(nodes) => {
                format!(
                    "the additions start once the same configuration is deployed to {}",
                    nodes.join(", ")
                )
            }
            Wait::Return(nodes) => format!(
                "the new storage waits for {}, which is unreachable and may have data for it; to go on without it, \
                 set {setting} to another node",
                nodes.join(", ")
            ),
            Wait::Choice(part, nodes) => format!(
                "{} each have data for {}; set {setting} to the node whose data the group should use",
                nodes.join(" and "),
                part.trim_start_matches("bind ")
            ),
            Wait::Standbys(nodes) => format!(
                "the new storage waits until {} has prepared for it",
                nodes.join(", ")
            ),
            Wait::Handover(node) => {
                format!("{node} has the data for the new storage, so the group switches over to it")
            }
        }
    }
}
