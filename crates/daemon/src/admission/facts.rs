//! Gathers the state of a node on which the admission of a configuration depends.

use crate::{identity, registers};
use hotspare_config::{Config, Group, PATH};
use hotspare_core::LeaseRecord;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{GroupStatus, NodeStatus, Role, pin_file};
use hotspare_os::{files, paths};
use hotspare_wire::register::StoredRegister;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// How a configuration reaches a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// A program finds it in the file.
    #[default]
    Load,
    /// A command applies it on this node alone.
    Apply,
    /// A command distributes it. Only that command can tell whether a node is catching up.
    Rollout,
}

/// The state of a node.
#[derive(Default)]
pub struct Facts {
    pub origin: Origin,
    /// NixOS has generated the new file.
    pub is_generated: bool,
    /// The node's name, or empty if neither configuration names this machine.
    pub me: String,
    pub lease: Option<NodeStatus>,
    pub voter: Option<ClusterStatus>,
    /// The other candidates have not all confirmed the active configuration.
    pub is_unconfirmed: bool,
    pub open_gates: Vec<String>,
    /// The volumes that are in use here, or on an [affected primary](Facts::affected_primary).
    pub open_volumes: Vec<String>,
    /// Whether each group has a stored promise to a pinned primary.
    pub promises: BTreeMap<String, std::io::Result<bool>>,
    pub registers: BTreeMap<String, StoredRegister>,
    pub register_directory: PathBuf,
    /// The node is known to store no votes for the cluster.
    pub lacks_registers: bool,
}

impl Facts {
    /// Reads what the node stores about the cluster in `file`. It waits for no daemon.
    #[must_use]
    pub fn stored(file: &Path, before: &Config, after: &Config) -> Facts {
        let node = identity::this_node(before, None).or_else(|_| identity::this_node(after, None));
        let standalone = Path::new(paths::WITNESS_STATE).join(&before.cluster);
        let mut directory = Path::new(paths::ARBITER_STATE).join(&before.cluster);
        if standalone.exists() && !directory.exists() {
            directory = standalone;
        }

        let mut facts = Facts {
            me: node.map_or_default(|it| it.name.clone()),
            lacks_registers: matches!(directory.try_exists(), Ok(false)),
            register_directory: directory,
            is_generated: crate::active_config::is_generated(file),
            ..Facts::default()
        };
        let owner = registers::owner(&facts.me, &before.cluster);
        for group in before.groups.iter().chain(&after.groups) {
            if let Some(stored) = registers::read(&facts.register_directory, &group.name, &owner) {
                facts.registers.insert(group.name.clone(), stored);
            }
        }

        // In any other cluster, the node only votes.
        if file == Path::new(PATH) {
            facts.is_unconfirmed = Path::new(paths::PREVIOUS).exists();
            facts.open_gates = stems(paths::GATES, ".kdl");
            facts.open_volumes = stems(paths::REPLICAS_DIR, ".open");
            for group in before.groups_of(&facts.me) {
                let promise =
                    pin_file::has_stored_promise(Path::new(paths::STATE), before, &group.name);
                facts.promises.insert(group.name.clone(), promise);
            }
        }
        facts
    }

    #[must_use]
    pub fn is_primary(&self, group: &str) -> bool {
        self.group(group).map_or_else(
            || self.open_gates.iter().any(|name| name == group),
            |status| status.role == Role::Primary,
        )
    }

    /// Returns the primary of `group` if it is this node, or if it is about to get the same change. In that case both
    /// must refuse it, or the group would lose its standby. A rollout asks the primary itself.
    #[must_use]
    pub fn affected_primary(&self, group: &Group) -> Option<&str> {
        if self.is_primary(&group.name) {
            return Some(&self.me);
        }
        let differing = &self.voter.as_ref()?.config_differs;
        let holder = self.holder(&group.name)?;
        let is_alike =
            holder != self.me && !self.is_unconfirmed && differing.iter().all(|it| it != holder);
        (self.origin == Origin::Apply && is_alike && !group.is_lock()).then_some(holder)
    }

    pub(super) fn group(&self, name: &str) -> Option<&GroupStatus> {
        self.lease
            .as_ref()?
            .groups
            .iter()
            .find(|it| it.name == name)
    }

    /// Returns whether nobody has asked the daemons.
    pub(super) fn is_stored_only(&self) -> bool {
        self.origin == Origin::Load && self.voter.is_none()
    }

    /// Returns the last lease that the group's register records. It may have ended long ago.
    pub(super) fn recorded(&self, group: &str) -> Option<LeaseRecord> {
        Some(self.registers.get(group)?.register.accepted?.1)
    }

    /// Returns the node that may hold the lease. A voter in quarantine has forgotten its grants, but not the holder.
    pub(super) fn holder(&self, group: &str) -> Option<&str> {
        let record = self.voter.as_ref()?.group(group)?.record()?;
        let recorded = record.recorded.as_deref().filter(|_| record.quarantine);
        record.holder.as_deref().or(recorded)
    }
}

fn stems(directory: &str, suffix: &str) -> Vec<String> {
    files::names(directory)
        .filter_map(|name| Some(name.strip_suffix(suffix)?.to_owned()))
        .collect()
}
