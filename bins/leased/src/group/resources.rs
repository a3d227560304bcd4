//! Tells the voters which resources this node's requests cover, and restarts a group that cannot follow a move (G3).

use super::gate_files::{file, is_stale};
use super::{GroupAction, GroupDriver};
use hotspare_config::{Config, Group, MovedResource};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::lease::{LeaseTerm, PhaseName};
use hotspare_core::message::ToVoter;
use hotspare_core::resources::{ResourceId, ResourceSet, digest};
use hotspare_core::{GroupId, NodeId, Timestamp, majority};
use hotspare_daemon::clock;
use hotspare_ipc::gate_files::GENERATED;
use hotspare_os::{files, paths};
use hotspare_wire::{Frame, FrameBody, ResourceMessage};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

/// A group whose gate was open when this daemon loaded its configuration. It may have left the configuration.
#[derive(Clone)]
pub struct RunningGroup {
    pub name: String,
    pub units: Vec<String>,
    /// When its gate saved the configuration, which identifies the lease term.
    started: SystemTime,
    resources: ResourceSet,
    /// The resources that the active configuration moves into or out of it, and that need a new term.
    moved: Vec<MovedResource>,
}

impl RunningGroup {
    /// Compares the configurations that the gates have saved with the `active` one.
    pub fn find_all(active: &Config) -> Vec<Self> {
        let mut parsed = BTreeMap::new();
        let running = files::list(paths::GATES).filter_map(|path| {
            let name = path.file_name()?.to_str()?.strip_suffix(".kdl")?.to_owned();
            let saved = parsed
                .entry(hotspare_config::read(&path).ok()?)
                .or_insert_with_key(|text| {
                    hotspare_config::load_from(&path, text)
                        .map(|saved| (saved.moved_resources(active), saved))
                });
            let (moved, saved) = saved.as_ref().ok()?;
            let group = hotspare_ipc::deployment::as_saved(saved.group(&name)?);
            Some(Self {
                units: crate::observers::required_units(&group),
                started: start_time(&name)?,
                resources: group.resources(),
                moved: moved
                    .iter()
                    .filter(|it| it.restarts_groups && (it.from == name || it.to == name))
                    .cloned()
                    .chain(lost_member(&name, saved, active))
                    .collect(),
                name,
            })
        });
        running.collect()
    }

    pub fn is_regrouped(&self) -> bool {
        !self.moved.is_empty()
    }

    /// Returns whether systemd still has the units of that term loaded.
    fn is_loaded(&self) -> bool {
        start_time(&self.name) == Some(self.started) || is_stale(&self.name)
    }
}

/// Finds an implicit member of the running group `from` that another group lists now.
fn lost_member(from: &str, saved: &Config, active: &Config) -> Option<MovedResource> {
    let covered = gate_resources(from);
    let is_moved = |unit: &&String| {
        covered.contains(&ResourceId::from_name(unit))
            && !saved.groups.iter().any(|it| it.units.contains(unit))
    };
    let mut others = active.groups.iter().filter(|it| it.name != from);
    others.find_map(|to| {
        Some(MovedResource {
            name: to.units.iter().find(is_moved)?.clone(),
            from: from.into(),
            to: to.name.clone(),
            restarts_groups: true,
        })
    })
}

fn start_time(group: &str) -> Option<SystemTime> {
    std::fs::metadata(file(group, "kdl"))
        .and_then(|metadata| metadata.modified())
        .ok()
}

/// Returns the resources of the units that started the gate, which systemd may have generated from another file than
/// this daemon has loaded.
fn gate_resources(group: &str) -> ResourceSet {
    read_resources(file(group, "resources"))
}

/// Reads a list of resources, which may be the value of a drop-in's variable.
fn read_resources(path: impl AsRef<Path>) -> ResourceSet {
    files::read_or_empty(path)
        .split([',', '=', '\n'])
        .filter_map(|id| u64::from_str_radix(id, 16).ok())
        .map(ResourceId)
        .collect()
}

/// The resources that one group's requests cover.
pub struct Coverage {
    group: GroupId,
    configured: ResourceSet,
    /// The drop-in with the resources of the next gate.
    drop_in: String,
    next: ResourceSet,
    /// The resources of the current or next gate, if they differ.
    in_use: Option<ResourceSet>,
    /// Requests that were sent earlier did not cover all of them.
    since: Timestamp,
    /// The resources before an extension that has not been granted yet.
    before_extension: Option<ResourceSet>,
    /// When a voter last refused an extension.
    refused_at: Option<Timestamp>,
    /// Other groups on this node whose loaded units include resources of this group.
    predecessors: Vec<RunningGroup>,
    /// The latest request that can grant the lease. A voter drops it if it must query the set first.
    last_request: Option<ToVoter>,
    /// The conflict that applies to a voter's next reply.
    announced: BTreeMap<NodeId, ResourceId>,
    /// The conflict that came with each voter's last reply.
    reserved: BTreeMap<NodeId, (Timestamp, ResourceId)>,
}

impl Coverage {
    pub fn new(group: &Group, running: &[RunningGroup]) -> Self {
        let configured = group.resources();
        let in_use = file(&group.name, "claim").exists().then(|| {
            let own = running.iter().find(|it| it.name == group.name);
            own.map_or(&configured, |own| &own.resources) | &gate_resources(&group.name)
        });
        let overlaps =
            |it: &&RunningGroup| it.name != group.name && !it.resources.is_disjoint(&configured);
        let gate = group.unit_name("cluster-lease", "service");
        Self {
            group: group.id,
            drop_in: format!("{GENERATED}/{gate}.d/50-resources.conf"),
            next: configured.clone(),
            predecessors: running.iter().filter(overlaps).cloned().collect(),
            in_use: in_use.filter(|in_use| *in_use != configured),
            configured,
            since: Timestamp::default(),
            before_extension: None,
            refused_at: None,
            last_request: None,
            announced: BTreeMap::new(),
            reserved: BTreeMap::new(),
        }
    }

    /// Follows a new configuration. Without a running gate, [`Coverage::update`] then changes what is covered.
    pub fn reconfigure(&mut self, group: &Group, running: &[RunningGroup]) {
        let new = Self::new(group, running);
        let (needed, covered) = (new.current().clone(), self.current().clone());
        self.in_use = Some(covered);
        self.configured = new.configured;
        self.predecessors = new.predecessors;
        if file(&group.name, "claim").exists() && self.before_extension.is_none() {
            self.set_in_use(needed);
        }
    }

    fn current(&self) -> &ResourceSet {
        self.in_use.as_ref().unwrap_or(&self.configured)
    }

    fn set_in_use(&mut self, resources: ResourceSet) {
        self.before_extension = None;
        if !resources.is_subset(self.current()) {
            self.since = clock::now();
        }
        self.in_use = Some(resources).filter(|resources| *resources != self.configured);
    }

    /// Covers the resources of a gate that has just attached.
    pub fn add_gate(&mut self, group: &str) {
        self.set_in_use(&self.configured | &gate_resources(group));
    }

    /// Adds `resources` to the requests, and returns whether `term` covers them (G4). A voter that has reserved one
    /// refuses the whole renewal, so the next ones leave them out again.
    fn extend(&mut self, resources: &ResourceSet, term: &LeaseTerm, now: Timestamp) -> bool {
        if !resources.is_subset(self.current()) {
            if self
                .refused_at
                .is_some_and(|at| now.longest_since(at) < term.lease * 2)
            {
                return false;
            }
            let before = self
                .before_extension
                .take()
                .unwrap_or_else(|| self.current().clone());
            self.set_in_use(self.current() | resources);
            self.before_extension = Some(before);
        }
        let is_granted = self.is_granted(term);
        if is_granted {
            self.before_extension = None;
        }
        is_granted
    }

    /// Returns whether the voters knew all covered resources when they granted `term`.
    pub fn is_granted(&self, term: &LeaseTerm) -> bool {
        term.sent.both_past(self.since)
    }

    /// Returns whether `voter` has reserved one of the resources for another group.
    pub fn is_reserved_by(&self, voter: NodeId) -> bool {
        self.reserved.contains_key(&voter)
    }

    /// Returns whether another group's units must be regenerated before this group can start here.
    pub fn has_predecessor(&mut self) -> bool {
        self.predecessors.retain(RunningGroup::is_loaded);
        !self.predecessors.is_empty()
    }

    /// Notes the requests among `actions`. Without a gate, it covers the next one, which then waits for no renewal.
    pub fn update(&mut self, actions: &[GroupAction], phase: PhaseName, has_gate: bool) {
        for action in actions {
            if let GroupAction::ToVoter {
                message: it @ (ToVoter::Renew { .. } | ToVoter::Accept { .. }),
                ..
            } = action
            {
                self.last_request = Some(*it);
            }
        }
        if phase == PhaseName::Watching {
            self.last_request = None;
        }

        // A handover keeps the old set, because the voters may refuse the new one.
        if !has_gate && phase != PhaseName::HandingOver && *self.current() != self.next {
            self.set_in_use(self.next.clone());
        }
    }

    pub fn read_drop_in(&mut self) {
        self.next = &self.configured | &read_resources(&self.drop_in);
    }

    /// Returns the frame that must precede each of this group's frames to a voter.
    pub fn digest_frame(&self) -> Frame {
        ResourceMessage::Covers(digest(self.current())).frame(self.group)
    }

    /// Returns one frame for each resource that the group's requests cover.
    pub fn member_frames(&self) -> impl Iterator<Item = Frame> {
        self.current()
            .iter()
            .map(|it| ResourceMessage::Member(*it).frame(self.group))
    }

    /// Handles a message from a voter, and returns the frames to send back.
    pub fn on_message(&mut self, voter: NodeId, message: ResourceMessage) -> Vec<Frame> {
        let group = self.group;
        match message {
            ResourceMessage::Query(unknown) if unknown == digest(self.current()) => {
                let members = self.member_frames();
                let request = self.last_request.map(|it| Frame {
                    group,
                    body: FrameBody::ToVoter(it),
                });
                return members.chain(request).collect();
            }
            ResourceMessage::Reserved(resource) => {
                self.announced.insert(voter, resource);
                if let Some(before) = self.before_extension.take_if(|it| !it.contains(&resource)) {
                    self.set_in_use(before);
                    self.refused_at = Some(clock::now());
                }
            }
            _ => {}
        }
        Vec::new()
    }

    /// Notes a reply from a voter, which ends its conflict unless it has announced one again.
    pub fn note_reply(&mut self, voter: NodeId, now: Timestamp) {
        match self.announced.remove(&voter) {
            Some(resource) => self.reserved.insert(voter, (now, resource)),
            None => self.reserved.remove(&voter),
        };
    }
}

impl GroupDriver {
    /// Extends the lease term to these resources. Fails until that has been granted.
    pub fn cover(&mut self, resources: Vec<u64>) -> Result<(), &'static str> {
        let term = match self.lease_term {
            Some(term) if self.is_stable_primary() => term,
            _ => return Err("this node is not the primary"),
        };
        let resources = resources.into_iter().map(ResourceId).collect();
        if self.coverage.extend(&resources, &term, clock::now()) {
            Ok(())
        } else if self.coverage.refused_at.is_some() {
            Err("another group still uses one of its new units or addresses")
        } else {
            Err("the voters have not granted its new units and addresses yet")
        }
    }

    /// Ends a resumed term that would otherwise block another group or lack a resource that it was given.
    pub(super) fn restart_if_regrouped(&mut self, running: &[RunningGroup]) {
        let own = running.iter().find(|it| it.name == self.config.name);
        if let Some(moved) = own.and_then(|own| own.moved.first()) {
            tracing::warn!(
                "{}: restarting the group, because {moved}",
                self.config.name
            );
            self.lease.end_regrouped_term();
        }
    }

    /// Reports a resource that so many voters have reserved for another group that this node cannot get the lease.
    pub(super) fn resource_in_use(&mut self, config: &Config, now: Timestamp) -> Option<Reason> {
        let reserved = &mut self.coverage.reserved;
        reserved.retain(|_, (at, _)| now.longest_since(*at) < self.config.timetable.lease);
        let (_, resource) = reserved.values().next()?;
        let voters = self.lease.status().voters;
        if voters
            .iter()
            .filter(|it| it.answering && !reserved.contains_key(&it.node))
            .count()
            >= majority(config.voters.len())
        {
            return None;
        }

        let name = self
            .config
            .resource_names()
            .find(|name| ResourceId::from_name(name) == *resource);
        let name = name.unwrap_or_else(|| "one of its loaded units or addresses".into());
        let text = format!(
            "{name} is still in use by another group (apply the same configuration on all nodes, or switch that group over)"
        );
        Some(Reason::new(Cause::ResourceInUse, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::{Epoch, Incarnation, LeaseRecord};
    use std::time::Duration;

    const LEASE: Duration = Duration::from_secs(2);

    fn granted_now() -> LeaseTerm {
        let incarnation = Incarnation { boot: 1, nonce: 1 };
        LeaseTerm {
            value: LeaseRecord::lease_term(Epoch(1), NodeId(1), incarnation),
            sent: clock::now(),
            lease: LEASE,
            held: true,
            may_suspend: false,
        }
    }

    #[test]
    fn an_extension_needs_a_later_grant_and_a_refusal_leaves_the_lease_as_it_was() {
        let text = include_str!("../../../../kdl-examples/three-node.kdl");
        let mut group = Config::parse("", text).unwrap().groups.remove(0);
        group.name = "extension-test".into();
        let mut coverage = Coverage::new(&group, &[]);
        let added = ResourceSet::from([ResourceId::from_name("new.service")]);

        let earlier = granted_now();
        assert!(!coverage.extend(&added, &earlier, clock::now()));
        assert!(added.is_subset(coverage.current()));

        let conflict = ResourceMessage::Reserved(*added.first().unwrap());
        coverage.on_message(NodeId(2), conflict);
        assert!(!coverage.extend(&added, &granted_now(), clock::now()));
        assert_eq!(*coverage.current(), group.resources());

        let later = clock::now().plus(LEASE * 2);
        assert!(!coverage.extend(&added, &earlier, later));
        assert!(coverage.extend(&added, &granted_now(), later));
    }
}
