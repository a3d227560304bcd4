//! Finds an existing replica on a backing and decides whether it is safe to overwrite.

use crate::storage::backing::Backing;
use crate::storage::external::Own;
use hotspare_config::{Group, Node, Volume};
use hotspare_local::{Client, ControlReply, ControlRequest};
use hotspare_volume::layout::{self, PEERS_MAX, SHEET, Unusable};
use hotspare_volume::{Range, Superblock};
use serde::Deserialize;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

/// Timeout for querying the in-sync set.
const PATIENCE: Duration = Duration::from_secs(2);
/// Metadata pages to inspect: the superblocks and one bitmap page per peer.
const SHEETS: usize = 2 + PEERS_MAX;

/// The replica found on a backing.
pub enum Former {
    None,
    Copy(Superblock),
    /// Unusable metadata, with the surviving superblock if there is one.
    Damaged(Unusable, Option<Superblock>),
}

impl Former {
    /// Searches the end of `backing`, and its previous end at `noted` bytes.
    ///
    /// # Errors
    /// Fails if the backing cannot be read.
    pub fn find(backing: &mut Backing, noted: Option<u64>) -> io::Result<Former> {
        let why = match backing.find(noted)? {
            Ok((_, content)) => return Ok(Former::Copy(content)),
            Err(why) => why,
        };
        let ends = [Some(backing.total), noted.filter(|noted| *noted < backing.total)];
        for total in ends.into_iter().flatten() {
            let sheets = sheets(backing, backing.room_of(total))?;
            if backing.own().is_some_and(Own::exists) || layout::is_ours(&sheets) {
                return Ok(Former::Damaged(why, layout::either_superblock(&sheets)));
            }
        }
        Ok(Former::None)
    }

    pub fn content(&self) -> Option<&Superblock> {
        match self {
            Former::Copy(content) => Some(content),
            Former::Damaged(_, rest) => rest.as_ref(),
            Former::None => None,
        }
    }

    /// Returns whether the replica has been used, so that the backing's content belongs to the volume.
    pub fn was_used(&self) -> bool {
        !matches!(self, Former::None) && self.content().is_none_or(|content| content.generation != 0)
    }
}

fn sheets(backing: &Backing, at: u64) -> io::Result<Vec<u8>> {
    match backing.own() {
        Some(own) if own.exists() => {
            let mut bytes = vec![0; 2 * SHEET];
            own.file().read_exact_at(&mut bytes, Own::BASE)?;
            Ok(bytes)
        }
        Some(_) => Ok(vec![0; 2 * SHEET]),
        None => Ok(backing.read(Range { at, len: (SHEETS * SHEET) as u64 })?.bytes().to_vec()),
    }
}

/// The voters' record of a group.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Voted {
    /// The nodes whose replicas are in sync.
    pub copies: Vec<String>,
    pub epoch: u64,
    holder: Option<String>,
}

impl Voted {
    /// Queries the local lease client, then the local voter. Returns an empty record if neither knows.
    pub fn ask(cluster: &str, group: &Group) -> Voted {
        let heard = by_the_lease_client(group).filter(|heard| !heard.copies.is_empty());
        heard.or_else(|| by_the_voter(cluster, group)).unwrap_or_default()
    }
}

fn by_the_lease_client(group: &Group) -> Option<Voted> {
    let mut client = Client::leased().ok()?;
    client.patience(Some(PATIENCE)).ok()?;
    let Ok(ControlReply::Status(status)) = client.call(&ControlRequest::Status) else { return None };
    let seen = status.groups.into_iter().find(|seen| seen.name == group.name)?;
    Some(Voted { copies: seen.copies, epoch: seen.epoch, holder: seen.holder })
}

fn by_the_voter(cluster: &str, group: &Group) -> Option<Voted> {
    let mut client = Client::connect(Path::new(hotspare_local::ARBITER), "hotspare-arbiter").ok()?;
    client.patience(Some(PATIENCE)).ok()?;
    noted(&client.line().ok()?, cluster, &group.name)
}

/// Extracts a group's record from the arbiter's status JSON.
fn noted(said: &str, cluster: &str, group: &str) -> Option<Voted> {
    let said: serde_json::Value = serde_json::from_str(said).ok()?;
    let said = said.as_array()?.iter().find(|seen| seen["cluster"] == cluster)?;
    Voted::deserialize(said["groups"].as_array()?.iter().find(|seen| seen["name"] == group)?).ok()
}

/// Explains why the replica may hold unique data. Returns `None` if another replica has it all, or if it is unusable.
pub fn missed(former: &Former, backing: &Backing, (volume, me): (&Volume, &Node), voted: &Voted) -> Option<String> {
    let (content, counting) = (former.content(), &voted.copies);
    if !former.was_used() || content.is_some_and(|content| !content.whole && !content.past.restored) {
        return None;
    }
    let mine = content.is_none_or(|content| (content.volume, content.node) == (volume.id, me.id));
    if mine && counting.iter().any(|name| *name != me.name) {
        // The record dates from the last lease term. Only a current primary is known to still have its replica.
        let led = voted.holder.as_ref().is_some_and(|holder| *holder != me.name);
        return (!led).then(|| "no other node is primary, so the other replicas may no longer exist".into());
    }
    if mine && !counting.is_empty() {
        return Some("the voters list no other replica as in sync".into());
    }
    let equal = content.is_some_and(|content| {
        let bits = backing.bits(content);
        (0..content.peer_count()).any(|peer| bits.count(peer) == 0)
    });
    let help = "neither hotspare-leased nor a local voter has a record";
    (!equal).then(|| format!("its metadata shows no other up-to-date replica ({help})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_sync_set_is_read_from_the_arbiter_status() {
        let said = r#"[{"cluster": "far", "groups": [{"name": "default", "copies": ["gamma"]}]},
            {"cluster": "lab", "groups": [{"name": "other"}, {"name": "default", "copies": ["alpha", "beta"]}]}]"#;
        assert_eq!(noted(said, "lab", "default").unwrap().copies, ["alpha", "beta"]);
        assert_eq!(noted(said, "lab", "other"), Some(Voted::default()), "an earlier release");
        assert_eq!(noted("", "lab", "default"), None);
    }
}
