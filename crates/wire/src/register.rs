//! The on-disk format of a group's register: two slots that are written alternately, each with two identical sectors.
//!
//! ```text
//!  register  [slot 0: copy, copy][slot 1: copy, copy]                                       (a copy is one sector of 512)
//!  copy      [magic 8][version 4][owner 8][sequence 8][boot 8][lease ns 8][length 2][stage 1][era 4]…
//!            …[state][fnv1a 8][voters 8][fnv1a 8][zeros]
//!  state     [zeros 8][16][promised 24][0], or [zeros 8][16][promised 24][1][accepted ballot 24][accepted value][0]
//! ```
//! The voter list (`hotspare_core::voters`) follows the first checksum and has its own. A stored register may
//! have zeros there, which mean "unknown".
//!
//! A power failure during a write corrupts at most one sector. The other copy in that slot is intact, with either the
//! new or its previous contents, and the other slot is untouched. A slot without an intact copy is therefore real
//! corruption. It may have held a promise, so the register is rejected. With only one copy per slot, corruption of the
//! newest slot would look like a torn write and silently lose a promise.
//!
//! Both the arbiter and the simulator use this format.

use crate::codec::{stage_byte, stage_of};
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::id::fnv1a;
pub use hotspare_core::startup::StoredRegister;
use hotspare_core::voter::Register;
use std::time::Duration;

const MAGIC: &[u8; 8] = b"hotspreg";
/// The size of the header that precedes the state.
pub const HEADER: usize = 51;
/// The only supported format version.
pub const REGISTER_VERSION: u32 = 3;
const SECTOR: usize = 512;
/// The size of a slot, which is written with one call.
pub const SLOT: usize = 2 * SECTOR;
/// The size of a register.
pub const BYTES: usize = 2 * SLOT;

/// An error from decoding a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidRegister {
    /// The register is corrupt, for the given reason.
    Damaged(&'static str),
    /// The register has this unsupported version.
    OtherVersion(u32),
    /// The register belongs to another node, cluster or group.
    Foreign,
}

/// Decodes both slots and returns the newer one with its sequence number.
///
/// Fails if the register is corrupt, has another version or does not belong to `owner`.
pub fn read(bytes: &[u8], owner: u64) -> Result<(u64, StoredRegister), InvalidRegister> {
    if bytes.len() != BYTES {
        return Err(InvalidRegister::Damaged("wrong file size"));
    }
    let (first, second) = (
        read_slot(&bytes[..SLOT], owner)?,
        read_slot(&bytes[SLOT..], owner)?,
    );
    Ok(if first.0 > second.0 { first } else { second })
}

fn read_slot(slot: &[u8], owner: u64) -> Result<(u64, StoredRegister), InvalidRegister> {
    let (one, other) = (
        read_copy(&slot[..SECTOR], owner)?,
        read_copy(&slot[SECTOR..], owner)?,
    );
    let copies = [one, other].into_iter().flatten();
    let newest = copies.clone().max_by_key(|(sequence, _)| *sequence);
    // A copy that was torn just before its voter list is still valid. If its twin is older, the write was never
    // acknowledged and can be ignored.
    let chosen = newest
        .filter(|(_, kept)| kept.voters.is_some())
        .or(copies.min_by_key(|(sequence, _)| *sequence));
    chosen.ok_or(InvalidRegister::Damaged(
        "both copies in a slot have a bad checksum",
    ))
}

/// Returns `Ok(None)` if the copy fails its checksum.
fn read_copy(slot: &[u8], owner: u64) -> Result<Option<(u64, StoredRegister)>, InvalidRegister> {
    let word = |at: usize| u64::from_be_bytes(slot[at..at + 8].try_into().expect("8 bytes"));
    let length = usize::from(u16::from_be_bytes([slot[44], slot[45]]));
    let end = HEADER + length;
    if &slot[..8] != MAGIC || end + 24 > SECTOR || fnv1a(&slot[..end]) != word(end) {
        return Ok(None);
    }
    let found = u32::from_be_bytes(slot[8..12].try_into().expect("4 bytes"));
    if found != REGISTER_VERSION {
        return Err(InvalidRegister::OtherVersion(found));
    }
    if word(12) != owner {
        return Err(InvalidRegister::Foreign);
    }
    let voters = Some(word(end + 8)).filter(|voters| *voters != 0);
    let sum = voters.map_or(0, |_| fnv1a(&slot[..end + 16]));
    if sum != word(end + 16) {
        return Ok(None);
    }
    let damaged = InvalidRegister::Damaged("invalid contents");
    let stage = stage_of(slot[46]).map_err(|_| damaged)?;
    let era = u32::from_be_bytes(slot[47..51].try_into().expect("4 bytes"));
    let register = read_state(&slot[HEADER..end]).map_err(|_| damaged)?;
    let (boot, lease) = (word(28), Duration::from_nanos(word(36)));
    Ok(Some((
        word(20),
        StoredRegister {
            register,
            boot,
            lease,
            stage,
            era,
            voters,
        },
    )))
}

/// A constant prefix. Like the trailing zero byte, it is part of the stored format, but has no meaning.
const STATE_HEAD: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 16];

fn write_state(register: &Register) -> Vec<u8> {
    let mut w = Writer(STATE_HEAD.to_vec());
    w.ballot(register.promised);
    w.accepted(register.accepted);
    w.u8(0);
    w.0
}

fn read_state(bytes: &[u8]) -> Result<Register, Malformed> {
    let mut r = Reader(bytes);
    if r.take()? != STATE_HEAD {
        return Err(Malformed::Unknown {
            what: "state",
            value: bytes[8],
        });
    }
    let register = Register {
        promised: r.ballot()?,
        accepted: r.accepted()?,
    };
    match r.u8()? {
        0 => r.end().map(|()| register),
        value => Err(Malformed::Unknown {
            what: "state terminator",
            value,
        }),
    }
}

/// Encodes the slot for `sequence`, and returns it with its offset in the register.
#[must_use]
pub fn slot(sequence: u64, owner: u64, kept: &StoredRegister) -> (usize, [u8; SLOT]) {
    let body = write_state(&kept.register);
    let mut slot = Vec::with_capacity(SLOT);
    slot.extend(MAGIC);
    slot.extend(REGISTER_VERSION.to_be_bytes());
    slot.extend(owner.to_be_bytes());
    slot.extend(sequence.to_be_bytes());
    slot.extend(kept.boot.to_be_bytes());
    slot.extend(hotspare_core::time::nanos(kept.lease).to_be_bytes());
    slot.extend(
        u16::try_from(body.len())
            .expect("the state fits in a sector")
            .to_be_bytes(),
    );
    slot.push(stage_byte(kept.stage));
    slot.extend(kept.era.to_be_bytes());
    slot.extend(body);
    slot.extend(fnv1a(&slot).to_be_bytes());
    if let Some(voters) = kept.voters {
        slot.extend(voters.to_be_bytes());
        slot.extend(fnv1a(&slot).to_be_bytes());
    }
    slot.resize(SECTOR, 0);
    slot.extend_from_within(..);
    let place = usize::from(sequence % 2 == 1) * SLOT;
    (place, slot.try_into().expect("resized"))
}
