//! Creates replicas and validates them against the configuration.
//!
//! Foreign data ([`signatures`]) and the only up-to-date replica ([`existing`]) are overwritten only if `--destroy`
//! names them.

mod blank;
mod existing;
mod sectors;

pub use blank::{create_if_blank, has_metadata};

use crate::storage::local_backing;
use crate::tools::make_file_system;
use existing::{ExistingReplica, VoterRecord};
use hotspare_backing::backing::Backing;
use hotspare_backing::length;
use hotspare_backing::offline::new_superblock;
use hotspare_backing::signatures::Signature;
use hotspare_config::{Group, Node, Volume};
use hotspare_core::{Checkpoint, Epoch, NodeId};
use hotspare_daemon::{Exit, Failure, say};
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::history::History;
use hotspare_volume::layout::{self, MetadataError, PEERS_MAX};
use hotspare_volume::{Range, SectorSizes, Superblock};
use std::io;

/// The `--destroy` keyword for what may be the only up-to-date replica.
const LAST_COPY: &str = "last-copy";

/// The options of `create`.
pub struct CreateOptions<'a> {
    /// This backing is the source of the initial sync.
    pub first: bool,
    /// Replace an existing replica.
    pub again: bool,
    /// The type of file system to create.
    pub format: Option<&'a str>,
    /// The signatures that may be overwritten.
    pub destroy: &'a [String],
    /// Overrides the logical sector size.
    pub sector_size: Option<u32>,
}

impl CreateOptions<'_> {
    /// Returns whether the data on the backing is preserved.
    fn keeps_data(&self) -> bool {
        self.first && self.format.is_none()
    }

    fn may_destroy(&self, kind: &str) -> bool {
        self.destroy
            .iter()
            .any(|named| named.eq_ignore_ascii_case(kind))
    }
}

/// Creates this node's replica.
pub fn create(
    cluster: &str,
    group: &Group,
    volume: &Volume,
    me: &Node,
    options: &CreateOptions<'_>,
) -> Result<Exit, Failure> {
    let place = local_backing(group, volume, me)?;
    let shown = place.path.display().to_string();
    if options.format.is_some() {
        crate::stack::check_requirements(volume)?;
        warn_about_hidden_data(volume);
    }
    let mut backing = Backing::open(place)?;
    let dir = &length::directory();
    let noted = backing.length(length::recorded(dir, &volume.name));
    let unread = || Exit::IoErr.context(format!("cannot read {shown}"));
    let existing = ExistingReplica::find(&mut backing, noted).map_err(unread())?;
    let record = existing::query_record(cluster, group);
    if let (ExistingReplica::None, true, Some(_)) = (
        &existing,
        options.first,
        length::recorded(dir, &volume.name),
    ) {
        check_first_after_disk_loss(&shown, volume, me, options, &record.copies)?;
    }
    check_existing_replica(&shown, volume, me, options, &existing, &backing, &record)?;
    let found = hotspare_backing::signatures::scan(&place.path)?;
    backing.capacity = backing.capacity_of(backing.total);
    let head = backing
        .read(Range {
            at: 0,
            len: backing
                .capacity
                .min(hotspare_backing::signatures::PROBE_LEN),
        })
        .map_err(unread())?;
    let destroyed = check_signatures(&shown, options, &existing, &found, head.bytes(), &backing)?;
    let kept = || {
        found
            .iter()
            .filter(|signature| !destroyed.contains(signature))
    };
    let content = sectors::BackingContent {
        previous: existing
            .content()
            .and_then(|content| content.sectors)
            .or(existing.was_used().then(SectorSizes::default)),
        needs: kept().find_map(|signature| signature.needs_sector(head.bytes())),
        is_file_system: kept().any(Signature::is_file_system),
    };
    let sectors = sectors::choose(
        options,
        volume.frontend,
        backing.disk().sectors().map_err(unread())?,
        content,
    );
    say!(
        "{shown}: {}",
        describe_plan(&volume.name, options, &existing, &found, &destroyed)
    );
    if !destroyed.is_empty() || options.format.is_some() {
        let size = backing.capacity;
        drop(backing); // wipefs and mkfs need exclusive access
        if !destroyed.is_empty() {
            hotspare_backing::signatures::erase(&place.path, &destroyed)?;
        }
        match options.format {
            Some(kind) if volume.stack.has_devices() => {
                crate::stack::format(volume, kind, &place.path, size)?
            }
            Some(kind) => make_file_system(kind, &place.path, size)?,
            None => {}
        }
        backing = Backing::open(place)?;
    }
    let epoch = existing
        .content()
        .map_or(Epoch(0), |content| content.min_epoch)
        .max(Epoch(record.epoch));
    let size = write_metadata(
        &mut backing,
        group,
        volume,
        me,
        options.first.then_some((epoch, sectors)),
    )?;
    let noted = if backing.external().is_some() {
        backing
            .erase_internal_metadata()
            .map_err(Exit::IoErr.context(format!("{shown}: cannot write the metadata")))?;
        length::forget(dir, &volume.name)
    } else {
        length::record(dir, &volume.name, backing.total)
    };
    noted.map_err(Exit::CantCreate.context(format!(
        "cannot write {}",
        length::path(dir, &volume.name).display()
    )))?;
    let what = if options.first {
        "it is the source of the initial sync"
    } else {
        "empty, until the initial sync has finished"
    };
    say!(
        "{shown}: created a replica of \"{}\" with {size} usable bytes; {what}",
        volume.name
    );
    if options.first {
        say!("The volume has {sectors} on every node. Use --sector-size to override this.");
    }
    if !options.first && record.copies.iter().all(|name| *name == me.name) {
        say!("{}", initial_sync_advice(&volume.name));
    }
    Ok(Exit::Done)
}

/// Warns about mount points whose content a new, empty file system would hide.
fn warn_about_hidden_data(volume: &Volume) {
    for place in volume.mounts().map(|mount| &mount.mount_point) {
        if std::fs::read_dir(place).is_ok_and(|mut entries| entries.next().is_some()) {
            eprintln!(
                "warning: {place} contains data that the empty volume will hide. To move it to the volume, see `hotspare volume add --help`."
            );
        }
    }
}

/// Returns the advice for a volume whose replicas are all empty.
pub fn initial_sync_advice(volume: &str) -> String {
    format!(
        "If no node has the data yet, run `hotspare volume create {volume} --first` on the node that should \
         provide it. If that node already has a replica, stop hotspare-replicate@{volume} and add --again."
    )
}

/// Writes the metadata of a new replica and returns its usable size. With `first`, the operator declares the data
/// authoritative as of that epoch. This overrides the voters' checkpoints so far but no later ones, because an image of
/// this moment may be restored in the future (R12).
fn write_metadata(
    backing: &mut Backing,
    group: &Group,
    volume: &Volume,
    me: &Node,
    first: Option<(Epoch, SectorSizes)>,
) -> Result<u64, Failure> {
    let failed = || {
        Exit::IoErr.context(format!(
            "{}: cannot write the metadata",
            backing.path().display()
        ))
    };
    let mut peers = [NodeId::default(); PEERS_MAX];
    let others = group.candidates.iter().filter(|name| **name != me.name);
    peers
        .iter_mut()
        .zip(others)
        .for_each(|(peer, name)| *peer = NodeId::from_name(name));
    let failed = failed();
    let written = (|| {
        backing.begin()?; // an older replica may have had its metadata elsewhere
        let mut content = new_superblock(backing, volume.id, me.id, peers, first.is_some());
        let (epoch, sectors) = first.unzip();
        content.sectors = sectors;
        content.history.checkpoint = epoch
            .filter(|epoch| epoch.0 > 0)
            .map(Checkpoint::last_of)
            .unwrap_or_default();
        backing.write_all(0, &content)
    })();
    written.map_err(failed)?;
    Ok(backing.capacity)
}

/// Refuses `--first` on a node whose replica has vanished, probably with a replaced disk. Its content would overwrite
/// the other replicas.
fn check_first_after_disk_loss(
    shown: &str,
    volume: &Volume,
    me: &Node,
    options: &CreateOptions<'_>,
    in_sync: &[String],
) -> Result<(), Failure> {
    if in_sync.is_empty() || options.may_destroy(LAST_COPY) {
        return Ok(());
    }
    let name = &volume.name;
    let others = in_sync
        .iter()
        .filter(|name| **name != me.name)
        .cloned()
        .collect::<Vec<_>>();
    let help = if others.is_empty() {
        format!(
            "Only this node was in sync, so reattach its old disk, or run `hotspare force --volume {name} --reason \
             'the in-sync disk is lost'` on a \
             node with an older replica"
        )
    } else {
        format!("Omit --first to resync from {}", others.join(" and "))
    };
    let message = format!(
        "{shown} has no replica of \"{name}\", but this node had one\n{help}. To discard all data of the volume, \
         add --destroy {LAST_COPY}"
    );
    Err(Failure::new(Exit::CantCreate, message))
}

/// Refuses to overwrite a replica unless that was requested and the data exists elsewhere.
fn check_existing_replica(
    shown: &str,
    volume: &Volume,
    me: &Node,
    options: &CreateOptions<'_>,
    existing: &ExistingReplica,
    backing: &Backing,
    record: &VoterRecord,
) -> Result<(), Failure> {
    let name = &volume.name;
    let refused = |message| Err(Failure::new(Exit::CantCreate, message));
    let keep = format!("To keep its data, run: hotspare volume create {name} --first --again");
    match existing {
        ExistingReplica::Valid(content) if !options.again => refused(format!(
            "{shown} already contains a replica ({})\nAdd --again to replace it and discard its data.",
            summarize(content)
        )),
        ExistingReplica::Damaged(why, rest) if !options.again => {
            let rest = rest
                .as_ref()
                .map(|rest| format!(" (readable part: {})", summarize(rest)));
            refused(format!(
                "{shown} contains a replica with unusable metadata: {why}{}\nIf `hotspare status` shows another \
                 replica in sync, add --again to replace this one and discard its data.\n{keep}",
                rest.unwrap_or_default()
            ))
        }
        _ if options.keeps_data() || options.may_destroy(LAST_COPY) => Ok(()),
        _ => match existing::unique_data_reason(existing, backing, volume, me, record) {
            None => Ok(()),
            Some(why) => refused(format!(
                "{shown} may hold the only up-to-date replica: {why}\n{}{keep}\nTo discard it, add --destroy \
                 {LAST_COPY}",
                if options.first {
                    ""
                } else {
                    "Wait until `hotspare status` shows another replica in sync.\n"
                }
            )),
        },
    }
}

fn summarize(content: &Superblock) -> String {
    format!(
        "epoch {}, {}",
        content.min_epoch,
        if content.consistent {
            "consistent"
        } else {
            "inconsistent"
        }
    )
}

/// Returns the signatures that `--destroy` names, and refuses to overwrite any other. Signatures inside a used volume
/// belong to that volume.
fn check_signatures<'a>(
    shown: &str,
    options: &CreateOptions<'_>,
    existing: &ExistingReplica,
    found: &'a [Signature],
    head: &[u8],
    backing: &Backing,
) -> Result<Vec<&'a Signature>, Failure> {
    let absent =
        |kind: &&String| **kind != LAST_COPY && !found.iter().any(|signature| signature.is(kind));
    if let Some(kind) = options.destroy.iter().find(absent) {
        let there = if found.is_empty() {
            "no known signature".into()
        } else {
            hotspare_backing::signatures::describe(found)
        };
        let message = format!(
            "{shown} has no {kind} signature to destroy (found: {there})\nCheck that this is the right disk."
        );
        return Err(Failure::new(Exit::DataErr, message));
    }
    let (destroyed, kept): (Vec<_>, Vec<_>) = found
        .iter()
        .partition(|signature| options.may_destroy(&signature.kind));
    // External metadata survives a disk swap, and internal metadata can survive an mkfs over the whole disk.
    let used = existing.was_used()
        && backing
            .external()
            .is_none_or(|external| external.check_owner().is_ok());
    let inside = |signature: &Signature| {
        used && signature
            .end(head)
            .is_none_or(|end| end <= backing.capacity)
    };
    if options.keeps_data() {
        // Data cannot collide with metadata that is external or stays where it was.
        let same = existing
            .content()
            .is_some_and(|content| content.size <= backing.capacity);
        let mut outcome_unknown = kept
            .iter()
            .filter(|signature| backing.external().is_none() && !(same && inside(signature)));
        outcome_unknown
            .try_for_each(|signature| check_fits(shown, signature, head, backing.capacity))?;
        return Ok(destroyed);
    }
    let made_again = |signature: &Signature| {
        options.format.is_some_and(|kind| signature.is(kind)) && signature.is_unused(head)
    };
    let missed: Vec<&Signature> = kept
        .into_iter()
        .filter(|signature| !inside(signature) && !made_again(signature))
        .collect();
    if missed.is_empty() {
        return Ok(destroyed);
    }
    let mut kinds: Vec<&str> = missed
        .iter()
        .map(|signature| signature.kind.as_str())
        .collect();
    kinds.dedup();
    let message = format!(
        "{shown} contains data that would be overwritten: {}\nTo keep it as the volume's data, use --first without \
         --format. To discard it, add --destroy {}",
        hotspare_backing::signatures::describe(missed),
        kinds.join(",")
    );
    Err(Failure::new(Exit::CantCreate, message))
}

/// Describes in one line what is about to happen to the data.
fn describe_plan(
    volume: &str,
    options: &CreateOptions<'_>,
    existing: &ExistingReplica,
    found: &[Signature],
    destroyed: &[&Signature],
) -> String {
    let kept: Vec<&Signature> = found
        .iter()
        .filter(|signature| !destroyed.contains(signature))
        .collect();
    let there = match (existing, kept.as_slice()) {
        (ExistingReplica::None, []) => "the existing content (no known signature)".into(),
        (ExistingReplica::None, kept) => {
            format!(
                "the {}",
                hotspare_backing::signatures::describe(kept.iter().copied())
            )
        }
        (_, []) => "the existing replica".into(),
        (_, kept) => format!(
            "the existing replica (with {})",
            hotspare_backing::signatures::describe(kept.iter().copied())
        ),
    };
    let mut line = match options.format {
        Some(kind) => {
            format!("{there} is discarded; \"{volume}\" starts with a new {kind} file system")
        }
        None if options.first => {
            format!(
                "{there} is kept as the data of \"{volume}\" and will overwrite the other replicas"
            )
        }
        None => format!("{there} will be overwritten by the initial sync of \"{volume}\""),
    };
    if !destroyed.is_empty() {
        line = format!(
            "the {} is destroyed; {line}",
            hotspare_backing::signatures::describe(destroyed.iter().copied())
        );
    }
    line
}

/// Applies an operator's `abandon` decision that names this replica, and returns whether it did. The replica becomes
/// authoritative, and the voters assign it a new generation.
pub fn apply_abandon(content: &mut Superblock, volume: &Volume, me: &Node) -> bool {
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

/// Checks that preserved data ends before the internal metadata begins.
fn check_fits(
    shown: &str,
    signature: &Signature,
    head: &[u8],
    capacity: u64,
) -> Result<(), Failure> {
    let file = "external metadata (add metadata=\"...\" to the `backing` line)";
    let message = match signature.end(head) {
        Some(end) if end <= capacity => return Ok(()),
        Some(end) => {
            let smaller = signature
                .shrink_tool()
                .map(|tool| format!("shrink it with {tool}, or "));
            format!(
                "{shown}: the {signature} occupies {end} bytes, but only {capacity} are left beside the metadata\nEnlarge \
                 the device by {} bytes, or {}use {file}.",
                end - capacity,
                smaller.unwrap_or_default()
            )
        }
        None => format!(
            "{shown}: the {signature} may extend to the end of the disk, where the metadata would be stored\nUse {file}, \
             or discard it with --destroy {}",
            signature.kind
        ),
    };
    Err(Failure::new(Exit::DataErr, message))
}

/// Returns the command that rebuilds the replica on `node`, unless its group has several volumes. It could not rebuild
/// the first of several missing replicas.
pub fn rebuild_command(group: &Group, volume: &str, node: &str) -> Option<String> {
    (group.volumes.len() == 1).then(|| format!("hotspare volume replace-disk {volume} {node}"))
}

/// Builds the error for unusable metadata, with advice. `rebuild` is from [`rebuild_command`].
pub fn metadata_error(
    shown: &str,
    volume: &str,
    rebuild: Option<String>,
    why: MetadataError,
    noted: bool,
) -> Failure {
    let help = match why {
        MetadataError::Absent | MetadataError::Damaged if !noted => format!(
            "Run `hotspare volume create {volume}`, with --first on the node that has the data. If a replica \
             existed and the device has grown since, write its previous size in bytes to {}",
            length::path(&length::directory(), volume).display()
        ),
        MetadataError::Absent => match rebuild {
            Some(rebuild) => format!(
                "If `hotspare status` shows another replica in sync, run `{rebuild}`. Otherwise, or without SSH, run \
                 `hotspare volume create {volume}`, with --first on the node that has the data."
            ),
            None => format!(
                "Run `hotspare volume create {volume}`, with --first on the node that has the data."
            ),
        },
        MetadataError::OtherVersion(_) => "Install the version of hotspare that wrote it.".into(),
        MetadataError::Damaged | MetadataError::Invalid => {
            let rebuild = rebuild
                .map(|rebuild| format!("`{rebuild} --overwrite`, or without SSH, "))
                .unwrap_or_default();
            format!(
                "If `hotspare status` shows another replica in sync, run {rebuild}`hotspare volume create {volume} \
                 --again`. Only if no other replica is usable, add --first to `volume create`, which overwrites the \
                 other replicas with the local data."
            )
        }
    };
    Failure::new(Exit::DataErr, format!("{shown}: {why}\n{help}"))
}

/// Checks that the superblock belongs to this volume and this node.
pub fn check_owner(
    shown: &str,
    content: &Superblock,
    volume: &Volume,
    me: &Node,
    capacity: u64,
) -> Result<(), Failure> {
    let wrong = |what: String| Err(Failure::new(Exit::DataErr, format!("{shown}: {what}")));
    if content.volume != volume.id {
        return wrong(format!(
            "the replica belongs to another volume, or to another cluster's \"{0}\"\nIf the volume was renamed, \
             run `hotspare volume create {0} --again` on every node, adding --first on the one with the newest \
             data.",
            volume.name
        ));
    }
    if content.node != me.id {
        return wrong(format!(
            "the replica belongs to another node, not to {}\nCheck whether the disk was moved or cloned.",
            me.name
        ));
    }
    if content.size > capacity {
        return wrong(format!(
            "the volume has {} bytes, but the capacity is only {capacity}\nRestore the backing's previous size.",
            content.size
        ));
    }
    Ok(())
}

/// Assigns a bitmap slot to each new candidate, reusing those of removed candidates if necessary, and marks it entirely
/// dirty. Returns whether there was a new candidate.
///
/// The pages are written first, so that their old content is never attributed to the new peer.
///
/// # Errors
/// Returns I/O errors from the disk.
pub fn add_new_peers(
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

    #[test]
    fn new_file_system_stays_within_the_data_area() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backing");
        std::fs::File::create(&path)
            .unwrap()
            .set_len(16 << 20)
            .unwrap();
        make_file_system("ext4", &path, 8 << 20).unwrap();
        let head = std::fs::read(&path).unwrap();
        let found = hotspare_backing::signatures::scan(&path).unwrap();
        assert!(check_fits("x", &found[0], &head, 8 << 20).is_ok());
        let refused = check_fits("x", &found[0], &head, (8 << 20) - 1)
            .unwrap_err()
            .message;
        assert!(
            refused.contains("device by 1 bytes") && refused.contains("resize2fs"),
            "{refused}"
        );
        assert!(
            make_file_system("ext4", &path, 4096).is_err(),
            "too small for mkfs"
        );
    }
}
