//! `create --if-blank`: idempotent creation for declarative deployments.

use super::existing::query_record;
use super::{CreateOptions, create};
use crate::storage::local_backing;
use hotspare_backing::{length, offline, signatures};
use hotspare_config::{BackingConfig, Group, Node, Volume};
use hotspare_daemon::say;
use hotspare_ipc::Client;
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
) -> Result<Exit> {
    let backing = local_backing(group, volume, me)?;
    let path = backing.path.display();
    let name = &volume.name;
    if has_metadata(backing, name) {
        hotspare_ui::outcome::note_change(false);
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

    if options.first && has_data_elsewhere(cluster, group, volume, me) {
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

/// Returns whether a blank backing is a replacement for a lost replica, and not the start of a new volume.
fn has_data_elsewhere(cluster: &str, group: &Group, volume: &Volume, me: &Node) -> bool {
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
    false
}
