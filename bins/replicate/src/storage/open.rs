//! Opens this node's replica for the daemon, and brings its metadata up to date with the configuration.

use super::adopt;
use hotspare_backing::backing::Backing;
use hotspare_backing::{fingerprint, length, offline};
use hotspare_config::{BackingConfig, Config, Group, Node, Volume};
use hotspare_core::NodeId;
use hotspare_daemon::block;
use hotspare_os::files;
use hotspare_os::prelude::*;
use hotspare_volume::history::History;
use hotspare_volume::layout::{self, MetadataError, Superblock};
use std::io;
use std::path::{Path, PathBuf};

/// Returns the backing, and its superblock with the sequence number.
pub fn open(
    config: &Config,
    group: &Group,
    spec: &Volume,
    me: &Node,
    place: &BackingConfig,
) -> Result<(Backing, u64, Superblock)> {
    open_replica(config, group, spec, me, place).map_err(|failure| {
        let is_device = place.path.starts_with("/dev");
        match is_device
            .then(|| find_elsewhere(spec, me.id, place, local_disks()))
            .flatten()
        {
            Some(disk) => renamed_disk_error(failure.exit, &spec.name, &place.path, &disk),
            None => failure,
        }
    })
}

/// Lists the block devices that can hold a replica, by their stable names where they have one.
fn local_disks() -> impl Iterator<Item = PathBuf> {
    let mut stable = block::stable_names(block::STABLE_NAMES.as_ref());
    // Reading a volume's own device or a drive for removable media could block.
    let is_disk = |name: &String| {
        !["nbd", "ublk", "sr", "fd"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    files::names("/sys/class/block")
        .filter(is_disk)
        .map(move |name| {
            let path = format!("/dev/{name}");
            stable.remove(&path).unwrap_or(path).into()
        })
}

/// Returns the one of `disks` that holds this node's replica, unless the configured disk does.
fn find_elsewhere(
    volume: &Volume,
    me: NodeId,
    place: &BackingConfig,
    mut disks: impl Iterator<Item = PathBuf>,
) -> Option<PathBuf> {
    let has_replica = |path: &PathBuf| {
        let place = BackingConfig {
            path: path.clone(),
            ..place.clone()
        };
        matches!(offline::superblock(&place, &volume.name), Ok(Some(it)) if (it.volume, it.node) == (volume.id, me))
    };
    if has_replica(&place.path) {
        None
    } else {
        disks.find(has_replica)
    }
}

fn renamed_disk_error(exit: Exit, volume: &str, configured: &Path, found: &Path) -> Failure {
    let found = found.display();
    let message = format!(
        "{} does not hold this node's replica of {volume}, but {found} does",
        configured.display()
    );
    Failure::new(exit, message).help(format!(
        "If the disks have changed names, do not replace or erase either. Set this node's `backing` to \"{found}\", \
         apply it with `hotspare push --force` (on NixOS, deploy it), and restart hotspare-replicate@{volume}."
    ))
}

fn open_replica(
    config: &Config,
    group: &Group,
    spec: &Volume,
    me: &Node,
    place: &BackingConfig,
) -> Result<(Backing, u64, Superblock)> {
    let name = &spec.name;
    let mut backing = Backing::open(place)?;
    let shown = backing.path().display().to_string();
    let dir = &length::directory();
    let noted = length::recorded(dir, name);
    if let Some(external) = backing.external() {
        external.check_owner()?;
        external.check_no_internal(noted)?;
    }
    let noted = backing.length(noted);
    length::check_not_shrunk(&shown, noted, backing.total)?;

    let superblock = backing
        .find(noted)
        .context(Exit::IoErr, format!("{shown}: cannot read the metadata"))?;
    let (sequence, mut content) = superblock.map_err(|why| {
        let rebuild = rebuild_command(group, name, &me.name);
        metadata_error(
            &shown,
            name,
            rebuild,
            why,
            noted.is_some() || backing.external().is_some(),
        )
    })?;

    let failed = || Exit::IoErr.context(format!("{shown}: cannot write the metadata"));
    let mut sequence = backing
        .detect_rollback(sequence, &mut content)
        .map_err(failed())?;
    if fingerprint::was_modified(&backing, name) {
        tracing::error!(
            "{shown} was modified outside hotspare. This node is not eligible until a full resync has undone the change"
        );
        sequence = backing
            .invalidate(sequence, &mut content)
            .map_err(failed())?;
    }
    if let Err(error) = fingerprint::discard(name) {
        tracing::warn!("cannot remove the fingerprint of {shown}: {error}");
    }

    let sequence =
        adopt::follow_rename(config, spec, &backing, sequence, &mut content).map_err(failed())?;
    check_owner(&shown, &content, spec, me, backing.capacity)?;
    let (mut sequence, moved) = backing
        .move_to_end(sequence, &content, noted)
        .map_err(failed())?;
    if moved {
        let capacity = backing.capacity;
        tracing::info!(
            "{shown} has grown to a capacity of {capacity} bytes. To use it, run: hotspare volume grow {name} \
             (without ssh: hotspare volume resize {name})"
        );
    }
    if backing.external().is_none()
        && (moved || noted.is_none())
        && let Err(error) = length::record(dir, name, backing.total)
    {
        tracing::error!("{}: {error}", length::path(dir, name).display());
    }

    let takes_over = apply_abandon(&mut content, spec, me);
    let peers_added = add_new_peers(&backing, &mut content, group, me).map_err(failed())?;
    if takes_over || peers_added {
        sequence = backing
            .write_superblock(sequence, &content)
            .map_err(failed())?;
    }
    if takes_over {
        tracing::warn!(
            "{name}: this replica was forced to become authoritative; writes that it missed are lost"
        );
    }
    if peers_added {
        tracing::info!("{name}: the group has a new candidate, which needs a full resync");
    }
    Ok((backing, sequence, content))
}

/// Applies an operator's `abandon` decision that names this replica, and returns whether it did. The replica becomes
/// authoritative, and the voters assign it a new generation.
fn apply_abandon(content: &mut Superblock, volume: &Volume, me: &Node) -> bool {
    let chosen = volume
        .abandon
        .as_ref()
        .filter(|abandon| abandon.to == me.name);
    let whole = content.consistent || content.history.restored;
    let takes_over =
        whole && chosen.is_some_and(|abandon| abandon.generation == content.generation);
    if takes_over {
        // The history of the abandoned generation no longer applies.
        (content.generation, content.consistent, content.history) = (0, true, History::default());
    }
    takes_over
}

/// Returns the command that rebuilds the replica on `node`, unless its group has several volumes. It could not rebuild
/// the first of several missing replicas.
pub fn rebuild_command(group: &Group, volume: &str, node: &str) -> Option<String> {
    (group.volumes.len() == 1).then(|| format!("hotspare volume replace-disk {volume} {node}"))
}

/// Builds the error for unusable metadata, with advice. `rebuild` is from [`rebuild_command`].
fn metadata_error(
    shown: &str,
    volume: &str,
    rebuild: Option<String>,
    why: MetadataError,
    noted: bool,
) -> Failure {
    let create =
        format!("`hotspare volume create {volume}`, with --first on the node that has the data.");

    let help = match why {
        MetadataError::Absent | MetadataError::Damaged if !noted => format!(
            "Run {create} If a replica \
             existed and the device has grown since, write its previous size in bytes to {}",
            length::path(&length::directory(), volume).display()
        ),
        MetadataError::Absent => match rebuild {
            Some(rebuild) => format!(
                "If `hotspare status` shows another replica in sync, run `{rebuild}`. \
                 Otherwise, or without SSH, run {create}"
            ),
            None => format!("Run {create}"),
        },
        MetadataError::OtherVersion(_) => "Install the version of hotspare that wrote it.".into(),
        MetadataError::Damaged | MetadataError::Invalid => {
            let rebuild = rebuild
                .map_or_default(|rebuild| format!("`{rebuild} --overwrite`, or without SSH, "));
            format!(
                "If `hotspare status` shows another replica in sync, run {rebuild}`hotspare volume create {volume} \
                 --again`. Only if no other replica is usable, add --first to `volume create`, which overwrites the \
                 other replicas with the local data."
            )
        }
    };
    failure!(DataErr, "{shown}: {why}", help = "{help}")
}

/// Checks that the superblock belongs to this volume and this node.
fn check_owner(
    shown: &str,
    content: &Superblock,
    volume: &Volume,
    me: &Node,
    capacity: u64,
) -> Result {
    let name = &volume.name;
    ensure!(
        content.volume == volume.id,
        DataErr,
        "{shown}: the replica belongs to another volume, or to another cluster's \"{name}\"",
        help = "If the volume was renamed, run `hotspare volume create {name} \
                --again` on every node, adding --first on the one with the newest \
                data."
    );
    ensure!(
        content.node == me.id,
        DataErr,
        "{shown}: the replica belongs to another node, not to {}",
        me.name,
        help = "Check whether the disk was moved or cloned."
    );
    ensure!(
        content.size <= capacity,
        DataErr,
        "{shown}: the volume has {} bytes, but the capacity is only {capacity}",
        content.size,
        help = "Restore the backing's previous size."
    );
    Ok(())
}

/// Assigns a bitmap slot to each new candidate, reusing those of removed candidates if necessary, and marks it entirely
/// dirty. Returns whether there was a new candidate.
///
/// The pages are written first, so that their old content is never attributed to the new peer.
fn add_new_peers(
    backing: &Backing,
    content: &mut Superblock,
    group: &Group,
    me: &Node,
) -> io::Result<bool> {
    let candidates: Vec<NodeId> = group
        .candidates
        .iter()
        .map(|name| NodeId::from_name(name))
        .collect();
    let before = *content;
    for newcomer in candidates
        .iter()
        .filter(|node| **node != me.id && !before.peers.contains(node))
    {
        let free = content
            .peers
            .iter()
            .position(|peer| *peer == NodeId::default());
        let place = free.or_else(|| {
            content
                .peers
                .iter()
                .position(|peer| !candidates.contains(peer))
        });
        let place = place.expect("the configuration limits candidates to the number of slots");

        let geometry = content.geometry(backing.capacity);
        for page in 0..geometry.pages() {
            backing.write_meta(
                layout::page_at(&geometry, place, page),
                &[0; layout::METADATA_BLOCK],
            )?;
        }
        content.peers[place] = *newcomer;
        content.history.forget(place);
    }
    Ok(*content != before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_backing::backing::internal_metadata;
    use hotspare_core::Epoch;
    use hotspare_volume::geometry::BLOCK;
    use hotspare_volume::layout::PEERS_MAX;

    #[test]
    fn abandon_applies_only_to_a_consistent_replica_of_that_generation() {
        let config = |abandon: &str| {
            let text = include_str!("../../../../kdl-examples/volume.kdl").replace(
                "volume \"data\" {",
                &format!("volume \"data\" {{ {abandon}"),
            );
            hotspare_config::Config::parse("volume.kdl", &text).unwrap()
        };
        let content = Superblock {
            volume: 1,
            node: NodeId::from_name("alpha"),
            peers: [NodeId::default(); PEERS_MAX],
            size: BLOCK,
            block: BLOCK,
            generation: 0xab,
            min_epoch: Epoch(7),
            consistent: true,
            history: History::default(),
            sectors: None,
        };
        let takes = |config: &hotspare_config::Config, node: &str, change: fn(&mut Superblock)| {
            let mut content = content;
            change(&mut content);
            let took = apply_abandon(
                &mut content,
                config.volume("data").unwrap().1,
                config.node(node).unwrap(),
            );
            assert!(!took || content.generation == 0);
            took
        };
        let given_up = config("abandon \"ab\" for=\"alpha\" reason=\"beta has burned down\"");
        assert!(takes(&given_up, "alpha", |_| {}));
        assert!(
            !takes(&given_up, "beta", |_| {}),
            "another replica was chosen"
        );
        assert!(
            !takes(&given_up, "alpha", |content| content.consistent = false),
            "inconsistent"
        );
        assert!(
            takes(&given_up, "alpha", |content| (
                content.consistent,
                content.history.restored
            ) = (false, true)),
            "rolled back but consistent"
        );
        assert!(
            !takes(&given_up, "alpha", |content| content.generation = 0xac),
            "a later generation"
        );
        assert!(!takes(&config(""), "alpha", |_| {}));
    }

    #[test]
    fn a_replica_is_found_after_two_disks_have_swapped_names() {
        let text = include_str!("../../../../kdl-examples/volume.kdl");
        let config = Config::parse("volume.kdl", text).unwrap();
        let volume = config.volume("data").unwrap().1;
        let dir = tempfile::tempdir().unwrap();
        let disks = ["blank", "beta", "alpha", "copy"].map(|name| dir.path().join(name));
        for (path, owner) in disks
            .iter()
            .zip([None, Some("beta"), Some("alpha"), Some("alpha")])
        {
            std::fs::File::create(path)
                .unwrap()
                .set_len(4 << 20)
                .unwrap();
            let Some(owner) = owner.map(NodeId::from_name) else {
                continue;
            };
            let backing = Backing::open(&internal_metadata(path)).unwrap();
            let peers = [NodeId::default(); PEERS_MAX];
            let content = offline::new_superblock(&backing, volume.id, owner, peers, true);
            backing.write_all(0, &content).unwrap();
        }
        let find = |node, configured: &Path| {
            let place = internal_metadata(configured);
            find_elsewhere(
                volume,
                NodeId::from_name(node),
                &place,
                disks.iter().cloned(),
            )
        };
        for configured in [&disks[0], &disks[1], &dir.path().join("missing")] {
            assert_eq!(find("alpha", configured).as_ref(), Some(&disks[2]));
        }
        assert_eq!(find("alpha", &disks[3]), None, "the name is right");
        assert_eq!(find("gamma", &disks[0]), None, "the disk is gone");
    }

    #[test]
    fn new_candidate_gets_a_fully_dirty_slot() {
        let text = include_str!("../../../../kdl-examples/volume.kdl");
        let changed = |candidates: &str| {
            let text = text
                .replace("candidates \"alpha\" \"beta\"", candidates)
                .replace(" node=\"beta\"", " node=\"alpha\"");
            hotspare_config::Config::parse("volume.kdl", &text).unwrap()
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let backing = Backing::open(&internal_metadata(file.path())).unwrap();
        let mut peers = [NodeId::default(); PEERS_MAX];
        peers[0] = NodeId::from_name("beta");
        let size = backing.capacity;
        let node = NodeId::from_name("alpha");
        let generation = 1;
        let min_epoch = Epoch(1);
        let past = History::default();
        let volume = 1;
        let block = BLOCK;
        let whole = true;
        let mut content = Superblock {
            volume,
            node,
            peers,
            size,
            block,
            generation,
            min_epoch,
            consistent: whole,
            history: past,
            sectors: None,
        };
        let take = |content: &mut Superblock, candidates: &str| {
            let config = changed(candidates);
            let group = config.volume("data").unwrap().0;
            let me = config.node("alpha").unwrap();
            add_new_peers(&backing, content, group, me).unwrap()
        };
        assert!(
            !take(&mut content, "candidates \"alpha\" \"beta\""),
            "no new candidate"
        );
        // The previous owner of the second slot was in sync.
        let geometry = content.geometry(backing.capacity);
        let equal = hotspare_volume::bitmap::DirtyBitmaps::new(geometry, 2, |_, _| {
            Some(vec![0; layout::PAGE_WORDS])
        })
        .page(1, 1, 0);
        backing
            .write_meta(layout::page_at(&geometry, 1, 0), &equal)
            .unwrap();
        let seen = |content: &Superblock| backing.bits(content).count(1);
        assert!(take(
            &mut content,
            "candidates \"alpha\" \"witness\" \"beta\""
        ));
        assert_eq!(
            content.peers[..2],
            [NodeId::from_name("beta"), NodeId::from_name("witness")]
        );
        assert_eq!(seen(&content), geometry.blocks(), "every block is dirty");
        content.peers[1..].fill(NodeId(99));
        content.peers[0] = NodeId(98);
        assert!(take(
            &mut content,
            "candidates \"alpha\" \"witness\" \"beta\""
        ));
        assert_eq!(
            content.peers[0],
            NodeId::from_name("witness"),
            "reuses a removed candidate's slot"
        );
    }
}
