//! The format of a quorum disk. Each structure takes one logical block, of which it uses at most 512 bytes.
//!
//! ```text
//!  disk    [header][31 sectors of groups][2 scratch sectors]
//!  header  [magic 8][version 1][identifier 8][name][cluster][fnv1a 8][zeros]
//!  sector  [group 8][sequence 8][writer 8][grants 8][lease ns 8][stage 1][era 4][voters 8][promised 24][accepted]…
//!          …[released][count 1][resource 4]…[fnv1a 8][zeros]                            (an empty sector is all zeros)
//! ```

use crate::codec::{stage_byte, stage_of};
use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::id::fnv1a;
use hotspare_core::quorum_disk::Sector;
use hotspare_core::startup::StoredRegister;
use hotspare_core::timetable::LEASE_MAX;
use hotspare_core::voter::Register;

const MAGIC: [u8; 8] = *b"hotspqrm";
const VERSION: u8 = 1;

/// The identity of a quorum disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// A digest of the SCSI identifier of the device that was formatted.
    pub identifier: u64,
    pub name: String,
    pub cluster: String,
}

/// Appends the checksum and pads to `size`.
fn seal(mut w: Writer, size: usize) -> Vec<u8> {
    w.u64(fnv1a(&w.0));
    assert!(
        w.0.len() <= size,
        "{} bytes do not fit into a sector",
        w.0.len()
    );
    w.0.resize(size, 0);
    w.0
}

/// Encodes a header as a block of `size` bytes.
#[must_use]
pub fn encode_header(header: &Header, size: usize) -> Vec<u8> {
    let mut w = Writer(MAGIC.to_vec());
    w.u8(VERSION);
    w.u64(header.identifier);
    w.text(&header.name, 63);
    w.text(&header.cluster, 255);
    seal(w, size)
}

/// Decodes a header, or returns `None` if the block does not start like one.
pub fn decode_header(block: &[u8]) -> Result<Option<Header>, Malformed> {
    let mut r = Reader(block);
    if r.take::<8>()? != MAGIC {
        return Ok(None);
    }
    match r.u8()? {
        VERSION => {}
        value => {
            return Err(Malformed::Unknown {
                what: "format version",
                value,
            });
        }
    }
    let header = Header {
        identifier: r.u64()?,
        name: r.text()?,
        cluster: r.text()?,
    };
    if encode_header(&header, block.len()) == block {
        Ok(Some(header))
    } else {
        Err(Malformed::Sum)
    }
}

fn write_sector(sector: &Sector) -> Writer {
    let mut w = Writer(Vec::new());
    for word in [
        sector.group.0,
        sector.sequence,
        sector.writer,
        sector.grants,
    ] {
        w.u64(word);
    }
    let stored = sector.stored;
    w.span(stored.lease);
    w.u8(stage_byte(stored.stage));
    w.0.extend(stored.era.to_be_bytes());
    w.u64(stored.voters.unwrap_or(0));
    w.ballot(stored.register.promised);
    w.accepted(stored.register.accepted);
    w.option(sector.released, Writer::value);
    w.u8(u8::try_from(sector.resources.len()).expect("the voter limits the resources"));
    w.0.extend(sector.resources.iter().flat_map(|hash| hash.to_be_bytes()));
    w
}

/// Encodes a sector, or an empty one, as a block of `size` bytes.
#[must_use]
pub fn encode_sector(sector: Option<&Sector>, size: usize) -> Vec<u8> {
    sector.map_or_else(|| vec![0; size], |sector| seal(write_sector(sector), size))
}

/// Decodes a sector, or returns `None` if it is empty. Encoding the result gives `block` again.
pub fn decode_sector(block: &[u8]) -> Result<Option<Sector>, Malformed> {
    if block.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let mut r = Reader(block);
    let (group, sequence, writer, grants) = (GroupId(r.u64()?), r.u64()?, r.u64()?, r.u64()?);
    let (lease, stage, era) = (r.span()?, stage_of(r.u8()?)?, u32::from_be_bytes(r.take()?));
    let voters = Some(r.u64()?).filter(|digest| *digest != 0);
    let register = Register {
        promised: r.ballot()?,
        accepted: r.accepted()?,
    };
    let released = r.option(Reader::value)?;
    let resources = (0..r.u8()?)
        .map(|_| r.take().map(u32::from_be_bytes))
        .collect::<Result<_, _>>()?;
    r.u64()?; // The checksum is compared below.
    let stored = StoredRegister {
        register,
        boot: 0,
        lease,
        stage,
        era,
        voters,
    };
    let sector = Sector {
        group,
        sequence,
        writer,
        grants,
        stored,
        released,
        resources,
    };
    let is_intact = lease <= LEASE_MAX && encode_sector(Some(&sector), block.len()) == block;
    if is_intact {
        Ok(Some(sector))
    } else {
        Err(Malformed::Sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::copies::REPLICAS_MAX;
    use hotspare_core::quorum_disk::RESOURCES_MAX;
    use hotspare_core::{Ballot, Epoch, InSyncSet, Incarnation, LeaseRecord, NodeId, NodeSet};

    #[test]
    fn the_largest_sector_fits_and_any_changed_byte_is_detected() {
        let term = LeaseRecord::lease_term(Epoch(3), NodeId(1), Incarnation { boot: 4, nonce: 5 });
        let insync = NodeSet::from_nodes((1..=REPLICAS_MAX as u64).map(NodeId)).unwrap();
        let value = LeaseRecord {
            copies: InSyncSet {
                generation: 1,
                rev: 2,
                insync,
            },
            ..term
        };
        let register = Register {
            promised: Ballot::default(),
            accepted: Some((Ballot::default(), value)),
        };
        let sector = Sector {
            group: GroupId(9),
            sequence: 8,
            writer: 7,
            grants: 6,
            stored: StoredRegister {
                register,
                voters: Some(1),
                ..StoredRegister::default()
            },
            released: Some(term),
            resources: (0..RESOURCES_MAX as u32).collect(),
        };
        let block = encode_sector(Some(&sector), 512);
        assert_eq!(decode_sector(&block), Ok(Some(sector)));
        for at in 0..block.len() {
            let mut damaged = block.clone();
            damaged[at] ^= 0x40;
            assert!(decode_sector(&damaged).is_err(), "byte {at}");
        }
        assert_eq!(decode_sector(&encode_sector(None, 4096)), Ok(None));
    }

    #[test]
    fn the_header_has_a_fixed_layout() {
        let header = Header {
            identifier: 1,
            name: "d".into(),
            cluster: "c".into(),
        };
        let mut block = encode_header(&header, 512);
        assert!(block.starts_with(b"hotspqrm\x01\0\0\0\0\0\0\0\x01\x01d\x01c"));
        assert_eq!(decode_header(&block), Ok(Some(header)));
        block[18] = b'e';
        assert_eq!(decode_header(&block), Err(Malformed::Sum));
        assert_eq!(decode_header(&[0; 512]), Ok(None));
    }
}
