//! What a candidate tells the others about one group.

use crate::agreement::Stance;
use hotspare_config::{Config, Group, digest};
use hotspare_ipc::activation::Progress as State;
use hotspare_nixos_state::Manifest;
use hotspare_wire::footprint::MESSAGE_MAX;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// It travels as JSON. Later releases may add fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The result of [`config_digest`].
    pub config: u64,
    /// The hashes of the volumes that have data here, and of the new directories that have local data.
    pub data: BTreeSet<u32>,
    /// Set by the primary.
    pub primary: Option<Progress>,
    /// A standby would not start a service without the directories that are about to be imported.
    pub is_ready: bool,
    /// Its backing files have their declared sizes.
    pub has_grown: bool,
    /// The primary still writes to a volume that its configuration lacks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_former_volumes: bool,
    /// The volume sizes for the replicas that new candidates should create, once the primary has settled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offers: Option<BTreeMap<u32, u64>>,
    /// The versions that have used the primary's data.
    pub manifest: Option<Manifest>,
    /// Its view of the whole configuration.
    pub stance: Option<Stance>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<crate::backups::VolumeReport>,
}

/// How much of the configuration the primary uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    pub has_volumes: bool,
    pub has_directories: bool,
    /// It is the source of the rest, and waits until the standbys are ready.
    pub is_source: bool,
    /// The [`mask`] of the additions that have not passed their trial.
    pub untried: u64,
    /// It comes no further by itself.
    pub is_waiting: bool,
}

impl Progress {
    pub fn with_state(self, state: &State) -> Progress {
        Progress {
            is_waiting: matches!(state, State::Deferred(_) | State::AwaitsNode(_)),
            ..self
        }
    }
}

/// Returns one bit for each of `parts`. Any number of them fits in a report, and a collision only prolongs a wait.
pub fn mask<'a>(parts: impl IntoIterator<Item = &'a String>) -> u64 {
    let bits = parts.into_iter().map(|it| 1 << (hash(it) % u64::BITS));
    bits.fold(0, |all, bit| all | bit)
}

pub fn hash(part: &str) -> u32 {
    digest(part.as_bytes()) as u32
}

/// Returns the digest of the cluster's settings, and of the group's storage and its source. On NixOS, derived lines can
/// name these.
pub fn config_digest(config: &Config, group: &Group) -> u64 {
    let storage = group.storage_parts().into_iter();
    let storage = Vec::from_iter(storage.chain(group.import_from.clone())).join("\n");
    digest(format!("{:x}\n{storage}", config.settings).as_bytes())
}

impl Report {
    pub fn has_data(&self, part: &str) -> bool {
        self.data.contains(&hash(part))
    }

    /// Omits the versions that do not fit in a message. The manifest on the volume still protects them.
    pub fn encode(mut self) -> String {
        loop {
            let text = serde_json::json!(self).to_string();
            let versions = self.manifest.as_mut().map(|it| &mut it.versions);
            if text.len() <= MESSAGE_MAX || versions.and_then(|it| it.pop_last()).is_none() {
                return text;
            }
        }
    }
}
