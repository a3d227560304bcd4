//! Messages between the footprint monitors of a group's candidates, which the lease clients relay without reading them.
//!
//! Older releases ignore them (`fragments`).

use crate::{Frame, FrameBody, fragments};
use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};

/// A reserved group ID that identifies this message.
pub(crate) const MESSAGE_ID: GroupId = GroupId(u64::MAX - 59);
/// The longest message that fits in one datagram, in bytes.
pub const MESSAGE_MAX: usize = 720;

pub(crate) fn write(w: &mut Writer, group: GroupId, message: &[u8]) {
    let mut body = Writer(Vec::new());
    body.u64(group.0);
    body.0.extend(message);
    fragments::write(w, MESSAGE_ID, &body.0);
}

pub(crate) fn read(bytes: &[u8]) -> Result<Frame, Malformed> {
    let mut r = Reader(fragments::read(bytes)?);
    Ok(Frame {
        group: GroupId(r.u64()?),
        body: FrameBody::Footprint(r.0.to_vec()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_MAX, decode, encode};

    #[test]
    fn a_message_fits_in_a_datagram_of_requests_for_an_unknown_group() {
        for length in [0, MESSAGE_MAX] {
            let sent = [Frame {
                group: GroupId(9),
                body: FrameBody::Footprint(vec![7; length]),
            }];
            let bytes = encode(&sent);
            assert!(bytes.len() + 64 <= DATAGRAM_MAX);
            assert!(
                bytes
                    .chunks(25)
                    .all(|request| request[..8] == MESSAGE_ID.0.to_be_bytes() && request[8] == 33)
            );
            assert_eq!(decode(&bytes).unwrap(), sent);
        }
    }
}
