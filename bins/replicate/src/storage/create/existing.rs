//! Finds an existing replica on a backing and decides whether it is safe to overwrite.

use hotspare_backing::backing::Backing;
use hotspare_backing::external::ExternalMetadata;
use hotspare_config::{Group, Node, Volume};
use hotspare_ipc::status::voter;
pub use hotspare_ipc::status::voter::VoterRecord;
use hotspare_ipc::{Client, ControlReply, ControlRequest, GroupStatus};
use hotspare_volume::layout::{self, METADATA_BLOCK, MetadataError, PEERS_MAX};
use hotspare_volume::{Range, Superblock};
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// Timeout for querying the in-sync set.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Metadata pages to inspect: the superblocks and one bitmap page per peer.
const PAGES: usize = 2 + PEERS_MAX;

/// The replica found on a backing.
pub enum ExistingReplica {
    None,
    Valid(Superblock),
    /// Unusable metadata, with the surviving superblock if there is one.
    Damaged(MetadataError, Option<Superblock>),
}

impl ExistingReplica {
    /// Searches the end of `backing`, and its previous end at `noted` bytes.
    pub fn find(backing: &mut Backing, noted: Option<u64>) -> io::Result<ExistingReplica> {
        let why = match backing.find(noted)? {
            Ok((_, content)) => return Ok(ExistingReplica::Valid(content)),
            Err(why) => why,
        };
        let ends = [
            Some(backing.total),
            noted.filter(|noted| *noted < backing.total),
        ];
        for total in ends.into_iter().flatten() {
            let pages = read_pages(backing, backing.capacity_of(total))?;
            if backing.external().is_some_and(ExternalMetadata::exists)
                || layout::has_signature(&pages)
            {
                return Ok(ExistingReplica::Damaged(
                    why,
                    layout::either_superblock(&pages),
                ));
            }
        }
        Ok(ExistingReplica::None)
    }

    pub fn content(&self) -> Option<&Superblock> {
        match self {
            ExistingReplica::Valid(content) => Some(content),
            ExistingReplica::Damaged(_, rest) => rest.as_ref(),
            ExistingReplica::None => None,
        }
    }

    /// Returns whether the replica has been used, so that the backing's content belongs to the volume.
    pub fn was_used(&self) -> bool {
        !matches!(self, ExistingReplica::None)
            && self.content().is_none_or(|content| content.generation != 0)
    }
}

fn read_pages(backing: &Backing, at: u64) -> io::Result<Vec<u8>> {
    match backing.external() {
        Some(external) if external.exists() => {
            let mut bytes = vec![0; 2 * METADATA_BLOCK];
            external
                .file()
                .read_exact_at(&mut bytes, ExternalMetadata::BASE)?;
            Ok(bytes)
        }
        Some(_) => Ok(vec![0; 2 * METADATA_BLOCK]),
        None => Ok(backing
            .read(Range {
                at,
                len: (PAGES * METADATA_BLOCK) as u64,
            })?
            .bytes()
            .to_vec()),
    }
}

/// Queries the local lease client, then the local voter. Returns an empty record if neither knows.
pub fn query_record(cluster: &str, group: &Group) -> VoterRecord {
    let last_seen = query_lease_client(group).filter(|last_seen| !last_seen.copies.is_empty());
    let voter = || {
        voter::query(cluster, TIMEOUT)
            .ok()??
            .group(&group.name)?
            .record()
            .cloned()
    };
    let voter = voter().unwrap_or_default();
    VoterRecord {
        generation: voter.generation.clone(),
        ..last_seen.unwrap_or(voter)
    }
}

fn query_group(group: &Group) -> Option<GroupStatus> {
    let mut client = Client::leased().ok()?;
    client.set_timeout(Some(TIMEOUT)).ok()?;
    let Ok(ControlReply::Status(status)) = client.call(&ControlRequest::Status) else {
        return None;
    };
    status
        .groups
        .into_iter()
        .find(|seen| seen.name == group.name)
}

fn query_lease_client(group: &Group) -> Option<VoterRecord> {
    let seen = query_group(group)?;
    Some(VoterRecord {
        copies: seen.copies,
        epoch: seen.epoch,
        holder: seen.holder,
        ..VoterRecord::default()
    })
}

/// Returns whether `hotspare force --volume` has chosen another replica in place of this one.
pub fn is_abandoned(content: &Superblock, volume: &Volume, record: &VoterRecord) -> bool {
    let own = content.generation;
    let is_replaced = match &volume.abandon {
        Some(abandon) if abandon.generation == own => !abandon.is_restore(),
        _ => record
            .generation
            .as_ref()
            .is_some_and(|it| *it != format!("{own:x}")),
    };
    is_replaced && own != 0 && content.consistent && content.volume == volume.id
}

/// Explains why the replica may hold unique data. Returns `None` if another replica has it all, or if it is unusable.
pub fn unique_data_reason(
    existing: &ExistingReplica,
    backing: &Backing,
    volume: &Volume,
    me: &Node,
    record: &VoterRecord,
) -> Option<String> {
    let content = existing.content();
    let in_sync = &record.copies;
    if !existing.was_used()
        || content.is_some_and(|content| !content.consistent && !content.history.restored)
    {
        return None;
    }

    let mine = content.is_none_or(|content| (content.volume, content.node) == (volume.id, me.id));
    if mine && in_sync.iter().any(|name| *name != me.name) {
        // The record dates from the last lease term. Only a current primary is known to still have its replica.
        let led = record
            .holder
            .as_ref()
            .is_some_and(|holder| *holder != me.name);
        return (!led)
            .then(|| "no other node is primary, so the other replicas may no longer exist".into());
    }
    if mine && !in_sync.is_empty() {
        return Some("the voters list no other replica as in sync".into());
    }

    let equal = content.is_some_and(|content| {
        let bits = backing.bits(content);
        (0..content.peer_count()).any(|peer| bits.count(peer) == 0)
    });
    let help = "neither hotspare-leased nor a local voter has a record";
    (!equal).then(|| format!("its metadata shows no other up-to-date replica ({help})"))
}
