//! Messages between the footprint monitors of a group's candidates, which the lease clients relay without reading them.

/// The longest message that fits in one datagram, in bytes.
pub const MESSAGE_MAX: usize = 720;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_MAX, Frame, FrameBody, decode, encode};
    use hotspare_core::GroupId;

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
                bytes.chunks(25).all(
                    |request| request[..8] == (u64::MAX - 59).to_be_bytes() && request[8] == 33
                )
            );
            assert_eq!(decode(&bytes).unwrap(), sent);
        }
    }
}
