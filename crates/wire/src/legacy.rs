//! The encoding for releases up to 0.4.0, and for peers whose release is not known yet.
//!
//! A frame is a group ID and a tagged message. An unknown tag makes a release drop the datagram, so most messages
//! after 0.1.0 are split into fragments, which look like requests for a reserved group.

use crate::codec::{NO_GROUP, kind, read_body, write_body};
use crate::{Frame, FrameBody, Release};
use hotspare_core::GroupId;
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::message::PeerMessage;
use std::collections::BTreeMap;

/// The tag of a request of 0.1.0 with a 16-byte payload.
const FRAGMENT_TAG: u8 = 33;
const FRAGMENT: usize = 16;
/// The number of requests or replies that always fit in a datagram.
const MESSAGES_MAX: usize = 6;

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

/// Distributes requests or replies over datagrams that each begin with `head`.
pub(crate) fn pack(head: &[Frame], frames: &[Frame], release: Option<Release>) -> Vec<Vec<u8>> {
    let mut shared = Vec::new();
    let mut alone = Vec::new();
    for message in frames.chunk_by(Frame::qualifies) {
        match message[0].body {
            FrameBody::Peer(PeerMessage::Pin { .. }) if release.is_none() => {}
            FrameBody::Peer(PeerMessage::Pin { .. })
            | FrameBody::Start(_)
            | FrameBody::Candidate(_) => alone.push(message),
            _ => shared.push(message),
        }
    }

    let chunks = shared.chunks(MESSAGES_MAX).chain(alone.chunks(1));
    chunks
        .map(|chunk| encode(&[head, &chunk.concat()].concat()))
        .collect()
}

/// Encodes `frames` as the plaintext of one datagram, which every release can read.
#[must_use]
pub fn encode(frames: &[Frame]) -> Vec<u8> {
    let mut w = Writer(Vec::with_capacity(128 * frames.len()));
    for frame in frames {
        let mut body = Writer(Vec::new());
        let mut appendix = Writer(Vec::new());
        let kind = write_body(&mut body, &mut appendix, &frame.body);
        let addressed = [&frame.group.0.to_be_bytes(), &body.0[..]].concat();

        match layout(kind) {
            Layout::Tagged => w.0.extend(addressed),
            Layout::Node => write_fragments(&mut w, kind, &body.0),
            Layout::Group => write_fragments(&mut w, kind, &addressed),
            Layout::Sections => {
                for section in [addressed, appendix.0].iter().filter(|it| !it.is_empty()) {
                    let length = u16::try_from(2 + section.len()).expect("it fits in a datagram");
                    write_fragments(
                        &mut w,
                        kind,
                        &[&length.to_be_bytes(), &section[..]].concat(),
                    );
                }
            }
        }
    }
    w.0
}

fn write_fragments(w: &mut Writer, kind: u8, bytes: &[u8]) {
    for piece in bytes.chunks(FRAGMENT) {
        w.u64(u64::MAX - u64::from(kind));
        w.u8(FRAGMENT_TAG);
        w.0.extend(piece);
        w.0.extend(&[0; FRAGMENT][piece.len()..]);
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
