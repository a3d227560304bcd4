//! The encoding that lets all groups share datagrams: a frame carries only what differs from an earlier one.
//!
//! No datagram depends on another, so loss, reordering and restarts need no recovery.
//!
//! ```text
//!  entry    [flags and slot 1]([group 8])([length 2][record] for a new slot, or a patch)
//!  record   [body][appendix][length of the appendix 1][kind 1]
//!  patch    ([length 1][offset 1][bytes])* [0]
//! ```

use crate::codec::{NO_GROUP, read_body, write_body};
use crate::{Frame, PLAINTEXT_MAX};
use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};

/// Begins the plaintext. In [`crate::fragments`], it is an unknown tag.
pub(crate) const MARKER: [u8; 9] = [255, 255, 255, 255, 255, 255, 255, 255, 66];
/// The group differs from that of the previous entry.
const HAS_GROUP: u8 = 0x80;
const HAS_PATCH: u8 = 0x40;
/// The highest slot number, which stands for the next unused slot.
const NEW_SLOT: u8 = 0x3f;

/// A datagram that is being filled.
struct Encoder {
    out: Writer,
    group: GroupId,
    /// The latest record of each length and kind.
    slots: Vec<Vec<u8>>,
    record: Writer,
}

impl Encoder {
    fn new(head: &[Frame]) -> Encoder {
        let mut encoder = Encoder {
            out: Writer(Vec::with_capacity(2 * PLAINTEXT_MAX)),
            group: NO_GROUP,
            slots: Vec::new(),
            record: Writer(Vec::with_capacity(256)),
        };
        encoder.out.0.extend(MARKER);
        head.iter().for_each(|frame| encoder.push(frame));
        encoder
    }

    fn push(&mut self, frame: &Frame) {
        let mut appendix = Writer(Vec::new());
        self.record.0.clear();
        let kind = write_body(&mut self.record, &mut appendix, &frame.body);
        let record = &mut self.record.0;
        record.extend(&appendix.0);
        record.extend([u8::try_from(appendix.0.len()).expect("a few fields"), kind]);

        let start = self.out.0.len();
        if std::mem::replace(&mut self.group, frame.group) == frame.group {
            self.out.u8(0);
        } else {
            self.out.u8(HAS_GROUP);
            self.out.u64(frame.group.0);
        }

        let is_similar = |old: &[u8]| old.len() == record.len() && old.ends_with(&[kind]);
        let similar = (0..NEW_SLOT)
            .zip(&mut self.slots)
            .rfind(|(_, old)| is_similar(old));
        let flags = match similar {
            Some((slot, old)) if old == record => slot,
            Some((slot, old)) if old.len() <= u8::MAX.into() => {
                write_patch(&mut self.out, old, record);
                old.copy_from_slice(record);
                slot | HAS_PATCH
            }
            _ => {
                let length = u16::try_from(record.len()).expect("it fits in a datagram");
                self.out.0.extend(length.to_be_bytes());
                self.out.0.extend_from_slice(record);
                self.slots.push(record.clone());
                NEW_SLOT
            }
        };
        self.out.0[start] |= flags;
    }
}

fn write_patch(w: &mut Writer, old: &[u8], new: &[u8]) {
    let mut end = 0;
    while let Some(start) = (end..new.len()).find(|&at| old[at] != new[at]) {
        end = (start..new.len())
            .find(|&at| old[at] == new[at])
            .unwrap_or(new.len());
        w.0.extend([end - start, start].map(|it| u8::try_from(it).expect("a short record")));
        w.0.extend(&new[start..end]);
    }
    w.u8(0);
}

/// Encodes `frames` as one plaintext, whatever its length.
#[must_use]
pub fn encode(frames: &[Frame]) -> Vec<u8> {
    Encoder::new(frames).out.0
}

/// Fills datagrams that each begin with `head`. The frames of a message stay together.
pub(crate) fn pack<'a>(
    head: &[Frame],
    messages: impl Iterator<Item = &'a [Frame]>,
) -> Vec<Vec<u8>> {
    let mut datagrams = Vec::new();
    let mut open = None;
    for message in messages {
        let encoder = open.get_or_insert_with(|| Encoder::new(head));
        let length = encoder.out.0.len();
        message.iter().for_each(|frame| encoder.push(frame));

        if encoder.out.0.len() > PLAINTEXT_MAX {
            datagrams.push(encoder.out.0[..length].to_vec());
            *encoder = Encoder::new(&[head, message].concat());
        }
    }
    datagrams.extend(open.map(|encoder| encoder.out.0));
    datagrams
}

/// Decodes the entries that follow the [`MARKER`].
pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<Frame>, Malformed> {
    let mut r = Reader(bytes);
    let mut frames = Vec::new();
    let mut slots = Vec::new();
    let mut group = NO_GROUP;

    while let Ok(flags) = r.u8() {
        let invalid = Malformed::Unknown {
            what: "entry",
            value: flags,
        };
        if flags & HAS_GROUP != 0 {
            group = GroupId(r.u64()?);
        }
        let mut slot = usize::from(flags & NEW_SLOT);
        if slot == NEW_SLOT.into() {
            let length = usize::from(u16::from_be_bytes(r.take()?));
            slot = slots.len();
            slots.push(r.0.split_off(..length).ok_or(invalid)?.to_vec());
        }

        let record = slots.get_mut(slot).ok_or(invalid)?;
        while flags & HAS_PATCH != 0
            && let length @ 1.. = usize::from(r.u8()?)
        {
            let start = usize::from(r.u8()?);
            let old = record.get_mut(start..start + length).ok_or(invalid)?;
            old.copy_from_slice(r.0.split_off(..length).ok_or(invalid)?);
        }

        let (fields, &[appended, kind]) = record.split_last_chunk().ok_or(invalid)?;
        let end = fields.len().checked_sub(appended.into()).ok_or(invalid)?;
        let body = read_body(kind, &mut Reader(&fields[..end]), &fields[end..])?;
        frames.push(Frame { group, body });
    }
    Ok(frames)
}
