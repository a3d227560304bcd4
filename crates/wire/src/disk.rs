//! The format of the heartbeat disk, a heartbeat path that is independent of the network. Blocks are 4096 bytes.
//!
//! ```text
//!  block 0       slot table           [hspareds][version 4][cluster 8][count 2][node 8]...
//!  block 1 + 2n  heartbeat of node n  [hsparebt][version 4][cluster 8][node 8][boot 8][sequence 8][config 8]
//!                                     [count 2][node 8]...
//!  block 2 + 2n  pill for node n      [hsparepl][version 4][cluster 8][node 8][boot 8][by 8]
//! ```
//! Each block is padded with zeros and ends with a CRC-32C of its contents. Numbers are little-endian. A block is
//! written whole, by one node at a time. A torn block fails its checksum and is read again.

use hotspare_core::NodeId;

/// The block size in bytes.
pub const BLOCK: usize = 4096;
/// The number of slots, which equals the maximum number of nodes.
pub const SLOTS_MAX: usize = 64;
/// The total number of blocks.
pub const BLOCKS: u64 = 1 + 2 * SLOTS_MAX as u64;
const VERSION: u32 = 1;
const SLOT_TABLE: &[u8; 8] = b"hspareds";
const BEAT: &[u8; 8] = b"hsparebt";
const PILL: &[u8; 8] = b"hsparepl";

/// An error from decoding a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    #[error("the block is empty")]
    Blank,
    #[error("the block belongs to another cluster")]
    Foreign,
    #[error("the block is corrupt or contains other data")]
    Damaged,
    #[error("the block has format version {0}, but this release supports {VERSION}")]
    OtherVersion(u32),
}

/// The heartbeat that a node writes periodically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskHeartbeat {
    pub node: NodeId,
    /// The boot ID, which changes when the node is reset.
    pub boot: u64,
    pub sequence: u64,
    /// The digest of the node's configuration.
    pub config: u64,
    /// The peers whose disk heartbeats the node sees.
    pub hears: Vec<NodeId>,
}

/// A poison pill, which instructs a node to reset itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoisonPill {
    pub node: NodeId,
    /// The boot that the pill applies to. Later boots ignore it.
    pub boot: u64,
    pub by: NodeId,
}

/// Returns the heartbeat block of a slot. The slot's pill is in the next block.
#[must_use]
pub fn beat_block(place: usize) -> u64 {
    1 + 2 * place as u64
}

fn block(kind: &[u8; 8], cluster: u64, words: &[u64], list: Option<&[NodeId]>) -> Vec<u8> {
    let mut bytes = [
        kind.as_slice(),
        &VERSION.to_le_bytes(),
        &cluster.to_le_bytes(),
    ]
    .concat();
    words
        .iter()
        .for_each(|word| bytes.extend(word.to_le_bytes()));
    if let Some(list) = list {
        assert!(list.len() <= SLOTS_MAX, "more nodes than slots");
        bytes.extend(
            u16::try_from(list.len())
                .expect("checked above")
                .to_le_bytes(),
        );
        list.iter()
            .for_each(|node| bytes.extend(node.0.to_le_bytes()));
    }
    bytes.resize(BLOCK - 4, 0);
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

/// Validates a block and returns its fixed fields and node list.
fn read<const N: usize>(
    kind: &[u8; 8],
    cluster: u64,
    bytes: &[u8],
) -> Result<([u64; N], Vec<NodeId>), BlockError> {
    let (body, sum) = bytes
        .split_at_checked(BLOCK - 4)
        .filter(|(_, sum)| sum.len() == 4)
        .ok_or(BlockError::Damaged)?;
    if bytes.iter().all(|byte| *byte == 0) {
        return Err(BlockError::Blank);
    }
    let word = |at: usize| {
        u64::from_le_bytes(*body[at..].first_chunk().expect("the slice is long enough"))
    };
    if !body.starts_with(kind) || sum != crc32c::crc32c(body).to_le_bytes() {
        return Err(BlockError::Damaged);
    }
    let version = u32::from_le_bytes(*body[8..].first_chunk().expect("the slice is long enough"));
    if version != VERSION {
        return Err(BlockError::OtherVersion(version));
    }
    if word(12) != cluster {
        return Err(BlockError::Foreign);
    }
    let words = std::array::from_fn(|n| word(20 + 8 * n));
    let list = 20 + 8 * N;
    let count = usize::from(u16::from_le_bytes(
        *body[list..]
            .first_chunk()
            .expect("the slice is long enough"),
    ));
    if count > SLOTS_MAX {
        return Err(BlockError::Damaged);
    }
    Ok((
        words,
        (0..count).map(|n| NodeId(word(list + 2 + 8 * n))).collect(),
    ))
}

/// Encodes the slot table.
#[must_use]
pub fn encode_slot_table(cluster: u64, nodes: &[NodeId]) -> Vec<u8> {
    block(SLOT_TABLE, cluster, &[], Some(nodes))
}

/// Decodes the slot table.
pub fn decode_slot_table(cluster: u64, bytes: &[u8]) -> Result<Vec<NodeId>, BlockError> {
    read::<0>(SLOT_TABLE, cluster, bytes).map(|(_, nodes)| nodes)
}

#[must_use]
pub fn encode_disk_beat(cluster: u64, beat: &DiskHeartbeat) -> Vec<u8> {
    let words = [beat.node.0, beat.boot, beat.sequence, beat.config];
    block(BEAT, cluster, &words, Some(&beat.hears))
}

pub fn decode_disk_beat(cluster: u64, bytes: &[u8]) -> Result<DiskHeartbeat, BlockError> {
    let ([node, boot, sequence, config], hears) = read(BEAT, cluster, bytes)?;
    Ok(DiskHeartbeat {
        node: NodeId(node),
        boot,
        sequence,
        config,
        hears,
    })
}

#[must_use]
pub fn encode_pill(cluster: u64, pill: PoisonPill) -> Vec<u8> {
    block(PILL, cluster, &[pill.node.0, pill.boot, pill.by.0], None)
}

pub fn decode_pill(cluster: u64, bytes: &[u8]) -> Result<PoisonPill, BlockError> {
    let ([node, boot, by], _) = read(PILL, cluster, bytes)?;
    Ok(PoisonPill {
        node: NodeId(node),
        boot,
        by: NodeId(by),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn blocks_round_trip(words: [u64; 4], hears in prop::collection::vec(any::<u64>(), 0..=SLOTS_MAX), cluster: u64) {
            let hears: Vec<NodeId> = hears.into_iter().map(NodeId).collect();
            prop_assert_eq!(decode_slot_table(cluster, &encode_slot_table(cluster, &hears)), Ok(hears.clone()));
            let beat = DiskHeartbeat { node: NodeId(words[0]), boot: words[1], sequence: words[2], config: words[3], hears };
            let bytes = encode_disk_beat(cluster, &beat);
            prop_assert_eq!(bytes.len(), BLOCK);
            prop_assert_eq!(decode_disk_beat(cluster, &bytes), Ok(beat));
            let pill = PoisonPill { node: NodeId(words[0]), boot: words[1], by: NodeId(words[2]) };
            prop_assert_eq!(decode_pill(cluster, &encode_pill(cluster, pill)), Ok(pill));
        }

        #[test]
        fn contents_are_validated_despite_a_correct_checksum(mut bytes in prop::collection::vec(any::<u8>(), BLOCK - 4), count in 0..200_u16) {
            for kind in [SLOT_TABLE, BEAT, PILL] {
                bytes[..20].copy_from_slice(&[kind.as_slice(), &VERSION.to_le_bytes(), &7_u64.to_le_bytes()].concat());
                bytes[52..54].copy_from_slice(&count.to_le_bytes()); // The node count of a heartbeat.
                let whole = [bytes.as_slice(), &crc32c::crc32c(&bytes).to_le_bytes()].concat();
                let _ = (decode_slot_table(7, &whole), decode_pill(7, &whole));
                let listed = decode_disk_beat(7, &whole).map(|beat| beat.hears.len());
                prop_assert!(kind != BEAT || listed.is_ok_and(|listed| listed == usize::from(count)) == (count <= 64));
            }
        }

        #[test]
        fn arbitrary_and_corrupt_blocks_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..5000), at in 0..BLOCK, bit in 0..8_u32) {
            prop_assert!(decode_disk_beat(1, &bytes).is_err() && decode_pill(1, &bytes).is_err());
            let mut flipped = encode_pill(1, PoisonPill { node: NodeId(1), boot: 2, by: NodeId(3) });
            flipped[at] ^= 1_u8 << bit;
            prop_assert_eq!(decode_pill(1, &flipped), Err(BlockError::Damaged));
        }
    }

    #[test]
    fn errors_name_their_cause() {
        let places = encode_slot_table(7, &[NodeId(1), NodeId(2)]);
        assert_eq!(decode_slot_table(8, &places), Err(BlockError::Foreign));
        assert_eq!(decode_pill(7, &places), Err(BlockError::Damaged));
        assert_eq!(decode_slot_table(7, &[0; BLOCK]), Err(BlockError::Blank));
        assert_eq!(decode_slot_table(7, b"short"), Err(BlockError::Damaged));
        let mut newer = places[..BLOCK - 4].to_vec();
        newer[8] = 2;
        newer.extend(crc32c::crc32c(&newer).to_le_bytes());
        assert_eq!(
            decode_slot_table(7, &newer),
            Err(BlockError::OtherVersion(2))
        );
    }
}
