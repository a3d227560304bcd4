//! Creates replicas.
//!
//! Foreign data ([`signatures`]) and the only up-to-date replica ([`existing`]) are overwritten only if `--destroy`
//! names them.

mod blank;
mod existing;
mod sectors;

pub use blank::{create_if_blank, has_metadata};

use crate::stack::{self, make_file_system};
use crate::storage::{local_backing, saved::SavedVersions};
use existing::{ExistingReplica, VoterRecord};
use hotspare_backing::backing::Backing;
use hotspare_backing::length;
use hotspare_backing::offline::new_superblock;
use hotspare_backing::signatures::{self, Signature, describe};
use hotspare_config::{Group, Node, Volume};
use hotspare_core::{Checkpoint, Epoch, NodeId};
use hotspare_daemon::{say, say_error};
use hotspare_os::prelude::*;
use hotspare_volume::layout::PEERS_MAX;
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
    /// Stop after the checks and the plan.
    pub dry_run: bool,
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
) -> Result<Exit> {
    let place = local_backing(group, volume, me)?;
    let shown = place.path.display().to_string();
    if options.format.is_some() {
        stack::check_requirements(volume)?;
        warn_about_hidden_data(volume);
    }

    let mut backing = Backing::open(place)?;
    let dir = &length::directory();
    let noted = backing.length(length::recorded(dir, &volume.name));
    let unread = || Exit::IoErr.context(format!("cannot read {shown}"));
    let existing = ExistingReplica::find(&mut backing, noted).map_err(unread())?;
    let record = existing::query_record(cluster, group);
    if matches!(existing, ExistingReplica::None)
        && options.first
        && length::recorded(dir, &volume.name).is_some()
    {
        check_first_after_disk_loss(&shown, volume, me, options, &record.copies)?;
    }
    check_existing_replica(&shown, volume, me, options, &existing, &backing, &record)?;

    let found = signatures::scan(&place.path)?;
    backing.capacity = backing.capacity_of(backing.total);
    let head = backing
        .read(Range {
            at: 0,
            len: backing.capacity.min(signatures::PROBE_LEN),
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
    if options.dry_run {
        return Ok(Exit::Done);
    }

    let mut saved = SavedVersions::load(dir, &volume.name).reading(dir)?;
    let is_kept = !options.first && !options.may_destroy(LAST_COPY);
    match existing.content().filter(|_| is_kept) {
        Some(content) if existing::is_abandoned(content, volume, &record) => {
            let help = format!(
                "Make room in {}, or discard them with: hotspare volume create {} --again --destroy {LAST_COPY}",
                dir.display(),
                volume.name
            );
            let result = saved.save_unreplicated(&backing, content);
            let what = "cannot save the writes that only this replica has";
            result.context(Exit::IoErr, what).help(help)?
        }
        _ => saved.end(), // A new replica has none of the old blocks.
    }

    if !destroyed.is_empty() || options.format.is_some() {
        let size = backing.capacity;
        drop(backing); // wipefs and mkfs need exclusive access
        if !destroyed.is_empty() {
            signatures::erase(&place.path, &destroyed)?;
        }
        match options.format {
            Some(kind) if volume.stack.has_devices() => {
                stack::format(volume, kind, &place.path, size)?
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
    let unwritten = || Exit::IoErr.context(format!("{shown}: cannot write the metadata"));
    let size = write_metadata(
        &mut backing,
        group,
        volume,
        me,
        options.first.then_some((epoch, sectors)),
    )
    .map_err(unwritten())?;
    let noted = if backing.external().is_some() {
        backing.erase_internal_metadata().map_err(unwritten())?;
        length::forget(dir, &volume.name)
    } else {
        length::record(dir, &volume.name, backing.total)
    };
    noted.writing(length::path(dir, &volume.name))?;

    let name = &volume.name;
    let created = format!("{shown}: created a replica of \"{name}\" with {size} usable bytes");
    if options.first {
        say!("{created}; it is the source of the initial sync");
        say!("The volume has {sectors} on every node. Use --sector-size to override this.");
    } else {
        say!("{created}; empty, until the initial sync has finished");
        if record.copies.iter().all(|node| *node == me.name) {
            say!("{}", initial_sync_advice(name));
        }
    }
    Ok(Exit::Done)
}

/// Warns about mount points whose content a new, empty file system would hide.
fn warn_about_hidden_data(volume: &Volume) {
    for place in volume.mounts().map(|mount| &mount.mount_point) {
        if std::fs::read_dir(place).is_ok_and(|mut entries| entries.next().is_some()) {
            say_error!(
                "warning: {place} contains data that the empty volume will hide. \
                 To move it to the volume, see `hotspare volume add --help`."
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
) -> io::Result<u64> {
    let mut peers = [NodeId::default(); PEERS_MAX];
    let others = group.candidates.iter().filter(|name| **name != me.name);
    peers
        .iter_mut()
        .zip(others)
        .for_each(|(peer, name)| *peer = NodeId::from_name(name));

    backing.begin()?; // an older replica may have had its metadata elsewhere
    let mut content = new_superblock(backing, volume.id, me.id, peers, first.is_some());
    let (epoch, sectors) = first.unzip();
    content.sectors = sectors;
    content.history.checkpoint = epoch
        .filter(|epoch| epoch.0 > 0)
        .map_or_default(Checkpoint::last_of);
    backing.write_all(0, &content)?;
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
) -> Result {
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
    Err(failure!(
        CantCreate,
        "{shown} has no replica of \"{name}\", but this node had one",
        help = "{help}. To discard all data of the volume, add --destroy {LAST_COPY}"
    ))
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
) -> Result {
    let name = &volume.name;

    let keep = format!("To keep its data, run: hotspare volume create {name} --first --again");

    match existing {
        ExistingReplica::Valid(content) if !options.again => fail!(
            CantCreate,
            "{shown} already contains a replica ({})",
            summarize(content),
            help = "Add --again to replace it and discard its data."
        ),
        ExistingReplica::Damaged(why, rest) if !options.again => {
            let rest = rest
                .as_ref()
                .map(|rest| format!(" (readable part: {})", summarize(rest)));
            Err(failure!(
                CantCreate,
                "{shown} contains a replica with unusable metadata: {why}{}",
                rest.unwrap_or_default(),
                help = "If `hotspare status` shows another replica in sync, add --again to \
                        replace this one and discard its data.\n{keep}"
            ))
        }
        _ if options.keeps_data() || options.may_destroy(LAST_COPY) => Ok(()),
        _ => match existing::unique_data_reason(existing, backing, volume, me, record) {
            None => Ok(()),
            Some(why) => fail!(
                CantCreate,
                "{shown} may hold the only up-to-date replica: {why}",
                help = "{}{keep}\nTo discard it, add --destroy {LAST_COPY}",
                if options.first {
                    ""
                } else {
                    "Wait until `hotspare status` shows another replica in sync.\n"
                }
            ),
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
) -> Result<Vec<&'a Signature>> {
    let absent =
        |kind: &&String| **kind != LAST_COPY && !found.iter().any(|signature| signature.is(kind));
    if let Some(kind) = options.destroy.iter().find(absent) {
        let there = if found.is_empty() {
            "no known signature".into()
        } else {
            describe(found)
        };
        fail!(
            DataErr,
            "{shown} has no {kind} signature to destroy (found: {there})",
            help = "Check that this is the right disk."
        );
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
        signature
            .end(head)
            .is_none_or(|end| end <= backing.capacity)
    };

    if options.keeps_data() {
        // Data cannot collide with metadata that is external or stays where it was. An unused first replica
        // already has its data, such as a LUKS container, whose header does not tell where it ends.
        let same = existing.content().is_some_and(|content| {
            content.size <= backing.capacity && (used || content.consistent)
        });
        let mut at_risk = kept
            .iter()
            .filter(|signature| backing.external().is_none() && !(same && inside(signature)));
        at_risk.try_for_each(|signature| check_fits(shown, signature, head, backing.capacity))?;
        return Ok(destroyed);
    }

    let made_again = |signature: &Signature| {
        options.format.is_some_and(|kind| signature.is(kind)) && signature.is_unused(head)
    };
    let missed: Vec<&Signature> = kept
        .into_iter()
        .filter(|signature| !(used && inside(signature) || made_again(signature)))
        .collect();
    if missed.is_empty() {
        return Ok(destroyed);
    }

    let mut kinds: Vec<&str> = missed
        .iter()
        .map(|signature| signature.kind.as_str())
        .collect();
    kinds.dedup();
    Err(failure!(
        CantCreate,
        "{shown} contains data that would be overwritten: {}",
        describe(missed),
        help = "To keep it as the volume's data, use --first without --format. To \
                discard it, add --destroy {}",
        kinds.join(",")
    ))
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
            format!("the {}", describe(kept.iter().copied()))
        }
        (_, []) => "the existing replica".into(),
        (_, kept) => format!(
            "the existing replica (with {})",
            describe(kept.iter().copied())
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
            describe(destroyed.iter().copied())
        );
    }
    line
}

/// Checks that preserved data ends before the internal metadata begins.
fn check_fits(shown: &str, signature: &Signature, head: &[u8], capacity: u64) -> Result {
    let file = "external metadata (add metadata=\"...\" to the `backing` line)";
    match signature.end(head) {
        Some(end) if end <= capacity => Ok(()),
        Some(end) => {
            let smaller = signature
                .shrink_tool()
                .map(|tool| format!("shrink it with {tool}, or "));
            fail!(
                DataErr,
                "{shown}: the {signature} occupies {end} bytes, but only {capacity} are left beside the metadata",
                help = "Enlarge the device by {} bytes, or {}use {file}.",
                end - capacity,
                smaller.unwrap_or_default()
            )
        }
        None => fail!(
            DataErr,
            "{shown}: the {signature} may extend to the end of the disk, where the metadata would be stored",
            help = "Use {file}, or discard it with --destroy {}",
            signature.kind
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let found = signatures::scan(&path).unwrap();
        assert!(check_fits("x", &found[0], &head, 8 << 20).is_ok());
        let refused = check_fits("x", &found[0], &head, (8 << 20) - 1)
            .unwrap_err()
            .to_string();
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
