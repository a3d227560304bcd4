//! `create --if-blank`: idempotent creation for declarative deployments.

use super::existing::{query_group, query_record};
use super::{CreateOptions, create};
use crate::storage::local_backing;
use hotspare_backing::{length, offline, signatures};
use hotspare_config::{BackingConfig, Group, Node, Volume};
use hotspare_daemon::notify;
use hotspare_daemon::say;
use hotspare_ipc::{Client, GroupStatus};
use hotspare_os::prelude::*;
use hotspare_os::wait;
use hotspare_volume::layout;
use std::time::Duration;

/// How long a lease client that has just started may take to learn from the voters that the volume has data.
const VOTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns whether the backing has hotspare metadata, valid or not. Works while the backing is in use.
pub fn has_metadata(backing: &BackingConfig, volume: &str) -> bool {
    if let Some(file) = &backing.metadata {
        return file.exists();
    }
    offline::has_superblocks(
        &backing.path,
        length::recorded(&length::directory(), volume),
        layout::has_signature,
    )
}

/// Creates this node's replica unless it exists.
///
/// Fails without writing if the backing has a foreign signature.
pub fn create_if_blank(
    cluster: &str,
    group: &Group,
    volume: &Volume,
    me: &Node,
    mut options: CreateOptions<'_>,
    waits: bool,
) -> Result<Exit> {
    let backing = local_backing(group, volume, me)?;
    let path = backing.path.display();
    let name = &volume.name;
    if has_metadata(backing, name) {
        say!("{path} already contains a replica; nothing to do");
        return Ok(Exit::Done);
    }

    let found = signatures::scan(&backing.path)?;
    ensure!(
        found.is_empty(),
        CantCreate,
        "cannot create a replica on {path}: it is not blank ({})",
        signatures::describe(&found),
        help = "For the ways to keep or discard its data, run: hotspare volume create \
                {name}"
    );

    let is_replacement = options.first && has_data_elsewhere(cluster, group, volume, me, waits);
    if has_metadata(backing, name) {
        return Ok(Exit::Done); // An operator has created it meanwhile.
    }
    if is_replacement {
        say!("volume {name} may already have data; ignoring --first");
        options = CreateOptions {
            first: false,
            format: None,
            sector_size: None,
            ..options
        };
    }
    create(cluster, group, volume, me, &options)
}

/// Returns whether a blank backing is a replacement for a lost replica, and not the start of a new volume. Voters that
/// have lost the in-sync set look like those of a new group, so only the other candidates can tell.
fn has_data_elsewhere(
    cluster: &str,
    group: &Group,
    volume: &Volume,
    me: &Node,
    waits: bool,
) -> bool {
    if length::recorded(&length::directory(), &volume.name).is_some() {
        return true;
    }
    // The voters' record covers the whole group. If this node has another of its volumes, this one is being added.
    let exists = |other: &Volume| {
        other
            .backings
            .get(&me.name)
            .is_some_and(|backing| has_metadata(backing, &other.name))
    };
    if group.volumes.iter().any(exists) {
        return false;
    }

    for () in wait::attempts(VOTER_TIMEOUT, 200) {
        if !query_record(cluster, group).copies.is_empty() {
            return true;
        }
        if Client::leased().is_err() {
            break;
        }
    }

    while waits && let Some(peer) = awaited_peer(&group.candidates, &me.name, query_group(group)) {
        // A boot or a switch must not wait for another node.
        notify::ready(&format!(
            "waiting for {peer}, which may have the data, to report a blank replica and this configuration"
        ));
        std::thread::sleep(Duration::from_millis(500));
        if exists(volume) || !query_record(cluster, group).copies.is_empty() {
            return true;
        }
    }
    false
}

/// Returns another candidate that has not reported blank replicas.
fn awaited_peer<'a>(
    names: &'a [String],
    me: &str,
    seen: Option<GroupStatus>,
) -> Option<&'a String> {
    let reports = seen.unwrap_or_default().candidates;
    let is_blank = |name: &str| reports.iter().any(|it| it.name == name && it.blank);
    names.iter().find(|name| *name != me && !is_blank(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::CandidateSummary;

    #[test]
    fn a_new_volume_waits_for_every_other_candidate() {
        let names = ["alpha", "beta", "gamma"].map(String::from);
        let awaited = |blank: &[&str]| {
            let report = |name: &String| CandidateSummary {
                name: name.clone(),
                blank: blank.contains(&name.as_str()),
                ..CandidateSummary::default()
            };
            let seen = GroupStatus {
                candidates: names.iter().map(report).collect(),
                ..GroupStatus::default()
            };
            awaited_peer(&names, "alpha", Some(seen))
        };

        assert_eq!(awaited_peer(&names, "alpha", None), Some(&names[1]));
        assert_eq!(awaited(&["beta"]), Some(&names[2]));
        assert_eq!(awaited(&["beta", "gamma"]), None);
        assert_eq!(awaited_peer(&names[..1], "alpha", None), None);
    }
}
