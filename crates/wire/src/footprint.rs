//! Messages between the footprint monitors of a group's candidates, which the lease clients relay without reading them.

/// The longest message that fits in one datagram, in bytes.
pub const MESSAGE_MAX: usize = 720;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_MAX, Frame, FrameBody, decode, encode};
    use hotspare_core::GroupId;

    #[test]
    fn a_message_fits_in_a_datagram() {
        for length in [0, MESSAGE_MAX] {
            let sent = [Frame {
                group: GroupId(9),
                body: FrameBody::Footprint(vec![7; length]),
            }];
            let bytes = encode(&sent);
            assert!(bytes.len() + 64 <= DATAGRAM_MAX);
            assert_eq!(decode(&bytes).unwrap(), sent);
        }
    }
}
