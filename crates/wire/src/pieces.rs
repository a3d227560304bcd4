//! Backward-compatible message extensions. A new message is split into fragments that older releases parse as requests
//! for an unknown group, and so ignore without a warning. Each such message has its own datagram.

use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};

/// The tag of an existing request with a 16-byte payload.
pub(crate) const KIND: u8 = 33;
const PIECE: usize = 16;

/// Writes `body` as fragments. The reserved group ID `of` identifies the message type.
pub(crate) fn write(w: &mut Writer, of: GroupId, body: &[u8]) {
    let length = u16::try_from(2 + body.len()).expect("it fits into a datagram");
    let mut bytes = [&length.to_be_bytes(), body].concat();
    bytes.resize(bytes.len().next_multiple_of(PIECE), 0);
    for piece in bytes.chunks(PIECE) {
        w.u64(of.0);
        w.u8(KIND);
        w.0.extend(piece);
    }
}

/// Returns the first body in the concatenated fragments of a datagram.
pub(crate) fn read(pieces: &[u8]) -> Result<&[u8], Malformed> {
    let length = usize::from(u16::from_be_bytes(Reader(pieces).take()?));
    pieces.get(2..length).ok_or(Malformed::Short(length.saturating_sub(pieces.len())))
}

/// Returns the fragments after the first body. A message is extended by appending a body, which older releases skip.
pub(crate) fn next(pieces: &[u8]) -> Option<&[u8]> {
    let first = 2 + read(pieces).ok()?.len();
    pieces.get(first.next_multiple_of(PIECE)..).filter(|rest| !rest.is_empty())
}
