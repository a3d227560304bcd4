//! Backward-compatible message extensions. A new message is split into fragments that older releases parse as requests
//! for an unknown group, and so ignore without a warning. Each such message has its own datagram.

use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};

/// The tag of an existing request with a 16-byte payload.
pub(crate) const KIND: u8 = 33;
const FRAGMENT: usize = 16;

/// Writes `body` as fragments. The reserved group ID `of` identifies the message type.
pub(crate) fn write(w: &mut Writer, of: GroupId, body: &[u8]) {
    let length = u16::try_from(2 + body.len()).expect("it fits into a datagram");
    let mut bytes = [&length.to_be_bytes(), body].concat();
    bytes.resize(bytes.len().next_multiple_of(FRAGMENT), 0);
    for piece in bytes.chunks(FRAGMENT) {
        w.u64(of.0);
        w.u8(KIND);
        w.0.extend(piece);
    }
}

/// Returns the first body in the concatenated fragments of a datagram.
pub(crate) fn read(fragments: &[u8]) -> Result<&[u8], Malformed> {
    let length = usize::from(u16::from_be_bytes(Reader(fragments).take()?));
    fragments
        .get(2..length)
        .ok_or(Malformed::Short(length.saturating_sub(fragments.len())))
}

/// Returns the fragments after the first body. A message is extended by appending a body, which older releases skip.
pub(crate) fn next(fragments: &[u8]) -> Option<&[u8]> {
    let first = 2 + read(fragments).ok()?.len();
    fragments
        .get(first.next_multiple_of(FRAGMENT)..)
        .filter(|rest| !rest.is_empty())
}
