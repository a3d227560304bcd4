//! Identifies backing disks for udev (`units/udev/63-zz-hotspare-copies.rules`). A file system, partition table or LVM
//! label on a backing belongs to the volume and must be hidden, or a mount by UUID would bypass replication.

use hotspare_backing::{length, offline};
use hotspare_config::{BackingConfig, Config, Node, PATH, Volume};
use hotspare_core::NodeId;
use hotspare_daemon::say;
use hotspare_daemon::{active_config, identity};
use hotspare_volume::layout::{MetadataError, either_superblock, read_superblocks};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The internal flag that udev passes before the names of a disk.
pub const FLAG: &str = "--inside";

/// The internal flag for [`filter_links`].
pub const FILTER_FLAG: &str = "--links-without";

/// Prints the symlinks that a disk keeps. The first argument lists the directories to drop, such as "by-uuid,by-label",
/// and the others are the current links. udev 252 cannot remove single links itself.
pub fn filter_links(arguments: &[PathBuf]) -> ExitCode {
    let Some((hidden, links)) = arguments.split_first() else {
        return ExitCode::FAILURE;
    };
    let is_hidden = |link: &Path| {
        hidden
            .to_string_lossy()
            .split(',')
            .any(|name| link.parent().is_some_and(|parent| parent.ends_with(name)))
    };
    say!(
        "{}",
        links
            .iter()
            .filter(|link| !is_hidden(link))
            .map(|link| link.to_string_lossy())
            .collect::<Vec<_>>()
            .join(" ")
    );
    ExitCode::SUCCESS
}

/// Prints the volume that a disk backs. `names` holds the device node followed by its symlinks in /dev.
pub fn print_properties(names: &[PathBuf]) -> ExitCode {
    let config = active_config::find(Path::new(PATH), active_config::parse)
        .ok()
        .map(|found| found.config);
    let found = config.as_ref().and_then(|config| {
        let me = identity::this_node(config, None).ok()?;
        let names: Vec<PathBuf> = names
            .iter()
            .map(|name| Path::new("/dev").join(name))
            .collect();
        // A RAID member or physical volume may end with the metadata of a device on top of it, and must stay visible so
        // that this device can be assembled.
        let holds_others = std::env::var("ID_FS_USAGE")
            .is_ok_and(|usage| ["raid", "crypto"].contains(&usage.as_str()));
        volume_on(config, me, &names, &length::directory(), holds_others)
    });
    let Some(volume) = found else {
        return ExitCode::FAILURE;
    };
    say!("HOTSPARE_COPY={}", volume.name);
    ExitCode::SUCCESS
}

/// Returns the volume that the disk backs according to both the configuration and the metadata. Either alone may be
/// outdated and would hide an unrelated file system.
fn volume_on<'a>(
    config: &'a Config,
    me: &Node,
    names: &[PathBuf],
    lengths: &Path,
    holds_others: bool,
) -> Option<&'a Volume> {
    let device = names.first()?;
    let is_device = |path: &Path| {
        names.iter().any(|name| name == path)
            || fs::canonicalize(path).is_ok_and(|at| at == *device)
    };
    config.volumes().map(|(_, volume)| volume).find(|volume| {
        let Some(place) = volume.backings.get(&me.name) else {
            return false;
        };
        let noted = length::recorded(lengths, &volume.name);
        // At boot, symlinks from later udev rules do not exist yet, so rely on the node id in the metadata.
        let unknown = || !holds_others && place.metadata.is_none() && !place.path.exists();
        let owner = if is_device(&place.path) {
            None
        } else {
            Some(me.id)
        };
        (owner.is_none() || unknown()) && has_replica(device, place, volume, owner, noted)
    })
}

fn has_replica(
    device: &Path,
    place: &BackingConfig,
    volume: &Volume,
    owner: Option<NodeId>,
    noted: Option<u64>,
) -> bool {
    if let Some(metadata) = &place.metadata {
        // At boot, the file's file system may not be mounted yet. Then even its grandparent directory is missing.
        return metadata.exists() || metadata.ancestors().nth(2).is_some_and(|dir| !dir.exists());
    }

    offline::has_superblocks(device, noted, |pages| {
        match either_superblock(pages) {
            // One valid superblock suffices. If the other is damaged, no daemon holds the disk to prevent a mount.
            Some(content) => {
                content.volume == volume.id && owner.is_none_or(|node| content.node == node)
            }
            None => matches!(read_superblocks(pages), Err(MetadataError::OtherVersion(_))),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_backing::backing::{Backing, internal_metadata};
    use hotspare_core::Epoch;
    use hotspare_volume::geometry::BLOCK;
    use hotspare_volume::layout::METADATA_BLOCK;
    use hotspare_volume::{Superblock, layout};
    use std::fs::File;

    #[test]
    fn backing_is_identified_by_configuration_and_metadata() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, link) = (dir.path().join("sdb"), dir.path().join("data"));
        File::create(&disk).unwrap().set_len(4 << 20).unwrap();
        let text = include_str!("../../../../kdl-examples/volume.kdl")
            .replace("/dev/vg0/data", link.to_str().unwrap());
        let config = Config::parse("volume.kdl", &text).unwrap();
        let found = |node: &str, names: &[&PathBuf]| {
            let names: Vec<PathBuf> = names.iter().map(|name| (*name).clone()).collect();
            volume_on(
                &config,
                config.node(node).unwrap(),
                &names,
                dir.path(),
                false,
            )
            .map(|volume| volume.name.as_str())
        };
        assert_eq!(
            found("alpha", &[&disk, &link]),
            None,
            "no replica exists yet"
        );
        let backing = Backing::open(&internal_metadata(&disk)).unwrap();
        let (volume, node) = (
            config.volume("data").unwrap().1.id,
            NodeId::from_name("alpha"),
        );
        let (peers, size, min_epoch) = (
            [NodeId::default(); layout::PEERS_MAX],
            backing.capacity,
            Epoch(1),
        );
        let (block, generation, whole, past) = (BLOCK, 1, true, Default::default());
        let content = Superblock {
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
        for sequence in [1, 2] {
            let (at, bytes) = layout::superblock(sequence, &content);
            backing.write_meta(at, &bytes).unwrap();
        }
        assert_eq!(
            found("alpha", &[&disk, &link]),
            Some("data"),
            "the link is about to be made"
        );
        assert_eq!(
            found("alpha", &[&disk]),
            Some("data"),
            "a later rule creates the link"
        );
        File::create(&link).unwrap();
        assert_eq!(found("alpha", &[&disk]), None, "a former backing");
        fs::remove_file(&link).unwrap();
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        assert_eq!(found("alpha", &[&disk]), Some("data"));
        assert_eq!(found("beta", &[&disk]), None, "beta uses another disk");
        let (at, bytes) = layout::superblock(
            3,
            &Superblock {
                node: NodeId::from_name("beta"),
                ..content
            },
        );
        backing.write_meta(at, &bytes).unwrap();
        assert_eq!(
            found("alpha", &[&disk]),
            Some("data"),
            "a configured clone of beta's disk"
        );
        fs::remove_file(&link).unwrap();
        assert_eq!(
            found("alpha", &[&disk]),
            None,
            "nothing ties the disk to alpha"
        );
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        File::options()
            .write(true)
            .open(&disk)
            .unwrap()
            .set_len(600 << 20)
            .unwrap();
        assert_eq!(found("alpha", &[&disk]), None);
        length::record(dir.path(), "data", 4 << 20).unwrap();
        assert_eq!(found("alpha", &[&disk]), Some("data"), "the disk has grown");
        backing.write_meta(0, &[0x5a; METADATA_BLOCK]).unwrap();
        assert_eq!(
            found("alpha", &[&disk]),
            Some("data"),
            "one superblock is damaged"
        );
    }
}
