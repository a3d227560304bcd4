//! Decides whether a node may change from its admitted configuration to another one.
//!
//! Commands and loaders share these rules. A command adds the status of the daemons to the [`Facts`]. A loader has only
//! what is stored on the node, and leaves a change that needs more to `hotspare apply`.

pub mod data;
mod facts;
pub mod leases;
pub mod local_data;
#[cfg(test)]
mod tests;
pub mod voters;

pub use facts::{Facts, Origin};
use hotspare_config::sync_paths::controls_logins;
use hotspare_config::{Config, limits};
use hotspare_os::prelude::*;
use std::collections::BTreeSet;

/// A change of the configuration on one node.
pub struct Change<'a> {
    pub before: &'a Config,
    pub after: &'a Config,
    pub facts: &'a Facts,
}

impl Change<'_> {
    /// Returns whether it brings a new quorum override, with which an operator has accepted losses.
    fn is_override(&self) -> bool {
        self.after.era() > self.before.era()
    }
}

/// Lists the reasons why a node with these `facts` must not change from `before` to `after`.
#[must_use]
pub fn refusals(before: &Config, after: &Config, facts: &Facts) -> Vec<String> {
    let change = &Change {
        before,
        after,
        facts,
    };
    let mut lines = leases::disrupted_primaries(change);
    lines.extend(data::volume_in_use(change));
    lines.extend(data::left_behind(change));
    lines.extend(copied_logins(change));
    let places = |config: &Config| config.location_problems(|_, _| None);
    lines.extend(
        places(after)
            .difference(&places(before))
            .take(limits::SHOWN)
            .cloned(),
    );
    if before.cluster != after.cluster {
        lines.extend(leases::renamed_cluster(change));
        return lines;
    }

    lines.extend(data::moved(change));
    lines.extend(data::stranded(change));
    lines.extend(data::outdated_registers(change));
    lines.extend(voters::withdrawn_override(change));
    lines.extend(voters::unsafe_list(change));
    lines.extend(voters::other_generation(change));
    lines.extend(voters::premature_stage(change));
    lines.extend(leases::endangered_holders(change));
    lines.extend(leases::voided_pins(change));
    lines.extend(leases::pair_mode(change));
    let mut seen = BTreeSet::new();
    lines.retain(|it| seen.insert(it.clone()));
    lines
}

/// Refuses a new `sync-path` with which one mistake would lock the administrator out of every candidate.
fn copied_logins(change: &Change) -> Vec<String> {
    let paths = |config: &Config| {
        BTreeSet::from_iter(config.groups.iter().flat_map(|it| it.sync_paths.clone()))
    };
    let added = &paths(change.after) - &paths(change.before);
    let refused = added.iter().filter(|path| controls_logins(path));
    refused
        .map(|path| {
            format!("cannot copy {path}: it controls logins; name only the service's own files")
        })
        .collect()
}

/// Fails if there are [`refusals`].
pub fn check(before: &Config, after: &Config, facts: &Facts) -> Result {
    let lines = refusals(before, after, facts);
    ensure!(lines.is_empty(), No, "{}", lines.join("\n"));
    Ok(())
}

/// Explains that a loader lacks the facts to admit `what`.
fn needs_command(what: &str) -> String {
    format!("{what} needs checks that a boot cannot make\nRun: hotspare apply")
}
