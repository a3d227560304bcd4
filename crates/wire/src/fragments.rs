//! Decodes the fragment encoding, which peers of [`crate::Release::OLDEST`] send before they have a session, for
//! reachability checks and to a quorum disk's voter. Nothing encodes it, so it goes when that release does.
//!
//! A frame is a group ID and a tagged message. Messages without a tag are split into fragments for a reserved group.

use crate::Frame;
use crate::codec::{NO_GROUP, kind, read_body};
use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader};
use std::collections::BTreeMap;

/// The tag that precedes each fragment.
const FRAGMENT_TAG: u8 = 33;
const FRAGMENT: usize = 16;

/// How a kind of frame is carried.
enum Layout {
    Tagged,
    /// One fragment with the body.
    Node,
    /// One fragment with the group and the body.
    Group,
    /// A section with the group and the body, and one with the appendix. A datagram has only one such frame.
    Sections,
}

fn layout(kind: u8) -> Layout {
    match kind {
        kind::VOTERS | kind::DISK_TEST | kind::ECHO => Layout::Node,
        kind::COVERS..=kind::RESERVED => Layout::Group,
        kind::REPORT
        | kind::CONNECTIONS
        | kind::CANDIDATE
        | kind::REACHABILITY
        | kind::FOOTPRINT
        | kind::DEPLOYMENT => Layout::Sections,
        _ => Layout::Tagged,
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<Frame>, Malformed> {
    let mut r = Reader(bytes);
    let mut frames = Vec::new();
    let mut sections = BTreeMap::<u8, Vec<u8>>::new();

    while !r.0.is_empty() {
        let group = GroupId(r.u64()?);
        let kind = u8::try_from(u64::MAX - group.0).unwrap_or(kind::TAGGED);
        let layout = layout(kind);
        if matches!(layout, Layout::Tagged) || r.0.first() != Some(&FRAGMENT_TAG) {
            let body = read_body(kind::TAGGED, &mut r, &[])?;
            frames.push(Frame { group, body });
            continue;
        }

        let [_, fragment @ ..] = r.take::<{ 1 + FRAGMENT }>()?;
        match layout {
            Layout::Sections => sections.entry(kind).or_default().extend(fragment),
            _ => frames.push(read_frame(kind, Reader(&fragment), &[])?),
        }
    }

    for (kind, bytes) in sections {
        let first = read_section(&bytes)?;
        let appendix = match &bytes[(2 + first.len()).next_multiple_of(FRAGMENT)..] {
            [] => &[],
            rest => read_section(rest)?,
        };
        frames.push(read_frame(kind, Reader(first), appendix)?);
    }
    Ok(frames)
}

fn read_frame(kind: u8, mut r: Reader, appendix: &[u8]) -> Result<Frame, Malformed> {
    let group = match layout(kind) {
        Layout::Node => NO_GROUP,
        _ => GroupId(r.u64()?),
    };
    let body = read_body(kind, &mut r, appendix)?;
    Ok(Frame { group, body })
}

fn read_section(bytes: &[u8]) -> Result<&[u8], Malformed> {
    let length = usize::from(u16::from_be_bytes(Reader(bytes).take()?));
    bytes
        .get(2..length)
        .ok_or(Malformed::Short(length.saturating_sub(bytes.len())))
}
