//! The messages with which a lease client tells the voters which resources its requests cover (G1).
//!
//! Each is a single fragment, which older releases ignore ([`crate::fragments`]). It shares a datagram with the
//! request or reply that it precedes.

use crate::{Frame, FrameBody, fragments};
use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::resources::ResourceId;

/// The reserved group IDs of the messages.
const COVERS: GroupId = GroupId(u64::MAX - 40);
const QUERY: GroupId = GroupId(u64::MAX - 41);
const MEMBER: GroupId = GroupId(u64::MAX - 42);
const RESERVED: GroupId = GroupId(u64::MAX - 43);
pub(crate) const MESSAGE_IDS: [GroupId; 4] = [COVERS, QUERY, MEMBER, RESERVED];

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

pub(crate) fn write(w: &mut Writer, group: GroupId, message: ResourceMessage) {
    let (id, value) = match message {
        ResourceMessage::Covers(digest) => (COVERS, digest),
        ResourceMessage::Query(digest) => (QUERY, digest),
        ResourceMessage::Member(resource) => (MEMBER, resource.0),
        ResourceMessage::Reserved(resource) => (RESERVED, resource.0),
    };
    w.u64(id.0);
    w.u8(fragments::KIND);
    w.u64(group.0);
    w.u64(value);
}

/// Reads the message that one of [`MESSAGE_IDS`] has introduced.
pub(crate) fn read(r: &mut Reader, id: GroupId) -> Result<Frame, Malformed> {
    let group = GroupId(r.u64()?);
    let message = match id {
        COVERS => ResourceMessage::Covers(r.u64()?),
        QUERY => ResourceMessage::Query(r.u64()?),
        MEMBER => ResourceMessage::Member(ResourceId(r.u64()?)),
        _ => ResourceMessage::Reserved(ResourceId(r.u64()?)),
    };
    Ok(message.frame(group))
}

#[cfg(test)]
mod tests {
    use super::ResourceMessage::{Covers, Member, Query, Reserved};
    use super::*;
    use crate::{decode, encode};

    #[test]
    fn each_message_has_the_layout_of_a_released_request_for_an_unknown_group() {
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
            assert_eq!(encode(&frames), bytes);
            assert_eq!(decode(&bytes).unwrap(), frames);
        }
    }
}
