//! Follows the renaming of a volume. The metadata holds only a hash of the old name, but this node's state files are
//! named after it, so the replica can be recognised and kept.

use hotspare_backing::backing::Backing;
use hotspare_backing::length;
use hotspare_config::{Config, Volume};
use hotspare_os::{files, paths};
use hotspare_volume::Superblock;
use std::io;

/// Reassigns the replica to `volume` if that is its new name. Returns the superblock's sequence number.
pub fn follow_rename(
    config: &Config,
    volume: &Volume,
    backing: &Backing,
    sequence: u64,
    content: &mut Superblock,
) -> io::Result<u64> {
    let former = Some(&*content).filter(|content| content.volume != volume.id);
    let Some(former) = former.and_then(|content| former_name(config, content)) else {
        return Ok(sequence);
    };
    tracing::warn!(
        "{}: adopting the replica of \"{former}\", which is no longer configured",
        volume.name
    );
    let sequence = rename(backing, sequence, content, volume.id)?;
    let _ = length::forget(&length::directory(), &former); // a stale record is harmless until the name is reused
    Ok(sequence)
}

/// Returns the replica's old volume name, if it belonged to this cluster and is no longer configured.
fn former_name(config: &Config, content: &Superblock) -> Option<String> {
    let names = [length::directory(), paths::REPLICAS_DIR.into()]
        .into_iter()
        .flat_map(files::list)
        .filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
    find_old_name(config, content.volume, names)
}

fn find_old_name(
    config: &Config,
    id: u64,
    mut names: impl Iterator<Item = String>,
) -> Option<String> {
    names.find(|name| Volume::id_of(&config.cluster, name) == id && config.volume(name).is_none())
}

/// Reassigns the replica to the volume `id` and returns the new sequence number. After a power loss in between, it
/// still belongs to the old volume and needs a full resync.
fn rename(backing: &Backing, sequence: u64, content: &mut Superblock, id: u64) -> io::Result<u64> {
    let bits = backing.bits(content);
    content.volume = id;
    backing.rewrite_metadata(sequence, content, &bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::NodeId;
    use hotspare_volume::layout::{self, PAGE_WORDS};

    #[test]
    fn renaming_preserves_the_bitmap() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 << 20).unwrap();
        let backing =
            Backing::open(&hotspare_backing::backing::internal_metadata(file.path())).unwrap();
        let mut peers = [NodeId::default(); layout::PEERS_MAX];
        peers[0] = NodeId(7);
        let config = Config::parse(
            "volume.kdl",
            include_str!("../../../../kdl-examples/volume.kdl"),
        )
        .unwrap();
        let volume = config.volume("data").unwrap().1;
        let (page, id) = (
            std::iter::once(6).chain(std::iter::repeat_n(0, PAGE_WORDS - 1)),
            volume.id,
        );
        let first = layout::page(1, 0, 0, page);
        let mut content =
            hotspare_backing::offline::new_superblock(&backing, 1, NodeId(3), peers, true);
        backing
            .write_meta(
                layout::page_at(&content.geometry(backing.capacity), 0, 0),
                &first,
            )
            .unwrap();
        assert_eq!(backing.bits(&content).count(0), 2);
        let sequence = rename(&backing, 4, &mut content, id).unwrap();
        assert_eq!(backing.superblock().unwrap(), Ok((sequence, content)));
        assert_eq!(
            (content.volume, backing.bits(&content).count(0)),
            (id, 2),
            "no full resync"
        );
    }

    #[test]
    fn old_name_must_be_unused_and_from_this_cluster() {
        let text = include_str!("../../../../kdl-examples/volume.kdl");
        let config = Config::parse("volume.kdl", text).unwrap();
        let id = Volume::id_of(&config.cluster, "old");
        let find_old_name = |id, names: &[&str]| {
            find_old_name(&config, id, names.iter().map(|name| (*name).to_owned()))
        };
        assert_eq!(
            find_old_name(id, &["data", "older", "old"]),
            Some("old".into())
        );
        assert_eq!(
            find_old_name(id, &["data"]),
            None,
            "no state file has that name"
        );
        assert_eq!(
            find_old_name(Volume::id_of("elsewhere", "old"), &["old"]),
            None,
            "another cluster's"
        );
        assert_eq!(
            find_old_name(config.volume("data").unwrap().1.id, &["data"]),
            None,
            "still configured"
        );
    }
}
