//! The messages with which a lease client tells the voters which resources its requests cover (G1).

use crate::{Frame, FrameBody};
use hotspare_core::GroupId;
use hotspare_core::resources::ResourceId;

/// A message about the resources of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceMessage {
    /// The next frame refers to the set with this digest.
    Covers(u64),
    /// The voter does not know the set with this digest.
    Query(u64),
    /// One member of that set.
    Member(ResourceId),
    /// The voter has reserved this member for another group.
    Reserved(ResourceId),
}

impl ResourceMessage {
    /// Addresses the message to `group`.
    #[must_use]
    pub fn frame(self, group: GroupId) -> Frame {
        Frame {
            group,
            body: FrameBody::Resources(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ResourceMessage::{Covers, Member, Query, Reserved};
    use super::*;
    use crate::{decode, encode};

    #[test]
    fn each_message_is_decoded_from_both_encodings() {
        let seven = ResourceId(7);
        for (message, id) in [
            (Covers(7), 0xd7),
            (Query(7), 0xd6),
            (Member(seven), 0xd5),
            (Reserved(seven), 0xd4),
        ] {
            let frames = [message.frame(GroupId(9))];
            let bytes = [
                &[0xff; 7][..],
                &[id, 33],
                &9_u64.to_be_bytes(),
                &7_u64.to_be_bytes(),
            ]
            .concat();
            assert_eq!(decode(&encode(&frames)).unwrap(), frames);
            assert_eq!(decode(&bytes).unwrap(), frames);
        }
    }
}
