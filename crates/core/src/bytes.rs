//! Binary encoding for messages and registers: fixed big-endian layouts, with all lengths checked.

#![allow(clippy::missing_errors_doc, clippy::must_use_candidate)] // all readers fail the same way

use crate::copies::REPLICAS_MAX;
use crate::message::{FenceProof, LiveLease};
use crate::{Ballot, Epoch, InSyncSet, Incarnation, LeaseRecord, NodeId, NodeSet, Timestamp};
use std::fmt;
use std::time::Duration;

/// A decoding error. Peers are authenticated, so it indicates a version mismatch or a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// The number of missing bytes.
    Short(usize),
    Unknown {
        what: &'static str,
        value: u8,
    },
    /// The number of unread bytes.
    Trailing(usize),
    /// The declared length exceeds the limit.
    TooLong(u64),
    /// The payload checksum does not match.
    Sum,
    Text,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Malformed::Short(bytes) => write!(f, "the message ends {bytes} bytes early"),
            Malformed::Unknown { what, value } => write!(f, "unknown {what} {value}"),
            Malformed::Trailing(bytes) => write!(f, "{bytes} bytes left over at the end"),
            Malformed::TooLong(length) => write!(f, "declared length {length} exceeds the limit"),
            Malformed::Text => write!(f, "its text is not UTF-8"),
            Malformed::Sum => write!(f, "payload checksum mismatch"),
        }
    }
}

impl std::error::Error for Malformed {}

/// Encodes values for the wire and for disk.
pub struct Writer(pub Vec<u8>);

impl Writer {
    pub fn u8(&mut self, value: u8) {
        self.0.push(value);
    }
    pub fn u64(&mut self, value: u64) {
        self.0.extend(value.to_be_bytes());
    }
    pub fn bool(&mut self, value: bool) {
        self.u8(u8::from(value));
    }
    /// Writes `text`, truncated to `max` bytes and at most 255.
    pub fn text(&mut self, text: &str, max: usize) {
        let cut = &text[..text.floor_char_boundary(max.min(255))];
        self.u8(u8::try_from(cut.len()).expect("cut"));
        self.0.extend(cut.as_bytes());
    }
    pub fn span(&mut self, value: Duration) {
        self.u64(crate::time::nanos(value));
    }
    pub fn stamp(&mut self, value: Timestamp) {
        self.u64(value.boot);
        self.u64(value.raw);
    }
    pub fn ballot(&mut self, value: Ballot) {
        self.u64(value.counter);
        self.u64(value.node.0);
        self.u64(value.nonce);
    }
    pub fn incarnation(&mut self, value: Incarnation) {
        self.u64(value.boot);
        self.u64(value.nonce);
    }
    pub fn value(&mut self, value: LeaseRecord) {
        self.u64(value.epoch.0);
        self.u64(value.holder.0);
        self.incarnation(value.incarnation);
        self.copies(value.copies);
    }
    /// Writes the in-sync set. Generation zero means a group without data and has no further fields.
    pub fn copies(&mut self, value: InSyncSet) {
        self.u64(value.generation);
        if value.generation != 0 {
            self.u64(value.rev);
            self.u8(u8::try_from(value.insync.iter().count()).expect("few"));
            value.insync.iter().for_each(|node| self.u64(node.0));
        }
    }
    pub fn option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.bool(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }
    pub fn accepted(&mut self, value: Option<(Ballot, LeaseRecord)>) {
        self.option(value, |w, (ballot, value)| {
            w.ballot(ballot);
            w.value(value);
        });
    }
    pub fn live(&mut self, value: Option<LiveLease>) {
        self.option(value, |w, live| {
            w.u64(live.holder.0);
            w.u64(live.epoch.0);
            w.span(live.left);
        });
    }
}

/// Decodes what [`Writer`] encodes.
pub struct Reader<'a>(pub &'a [u8]);

impl Reader<'_> {
    pub fn take<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (head, rest) = self
            .0
            .split_first_chunk::<N>()
            .ok_or(Malformed::Short(N - self.0.len().min(N)))?;
        self.0 = rest;
        Ok(*head)
    }
    pub fn u8(&mut self) -> Result<u8, Malformed> {
        Ok(self.take::<1>()?[0])
    }
    pub fn u64(&mut self) -> Result<u64, Malformed> {
        Ok(u64::from_be_bytes(self.take()?))
    }
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            value => Err(Malformed::Unknown {
                what: "flag",
                value,
            }),
        }
    }
    pub fn text(&mut self) -> Result<String, Malformed> {
        let length = usize::from(self.u8()?);
        let (text, rest) = self
            .0
            .split_at_checked(length)
            .ok_or(Malformed::Short(length - self.0.len().min(length)))?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).map_err(|_| Malformed::Text)
    }
    pub fn span(&mut self) -> Result<Duration, Malformed> {
        Ok(Duration::from_nanos(self.u64()?))
    }
    pub fn stamp(&mut self) -> Result<Timestamp, Malformed> {
        Ok(Timestamp {
            boot: self.u64()?,
            raw: self.u64()?,
        })
    }
    pub fn node(&mut self) -> Result<NodeId, Malformed> {
        Ok(NodeId(self.u64()?))
    }
    pub fn ballot(&mut self) -> Result<Ballot, Malformed> {
        Ok(Ballot {
            counter: self.u64()?,
            node: self.node()?,
            nonce: self.u64()?,
        })
    }
    pub fn incarnation(&mut self) -> Result<Incarnation, Malformed> {
        Ok(Incarnation {
            boot: self.u64()?,
            nonce: self.u64()?,
        })
    }
    pub fn epoch(&mut self) -> Result<Epoch, Malformed> {
        Ok(Epoch(self.u64()?))
    }
    pub fn value(&mut self) -> Result<LeaseRecord, Malformed> {
        let (epoch, holder, incarnation) = (self.epoch()?, self.node()?, self.incarnation()?);
        Ok(LeaseRecord {
            epoch,
            holder,
            incarnation,
            copies: self.copies()?,
        })
    }
    pub fn copies(&mut self) -> Result<InSyncSet, Malformed> {
        let generation = self.u64()?;
        if generation == 0 {
            return Ok(InSyncSet::default());
        }
        let (rev, count) = (self.u64()?, self.u8()?);
        let wrong = Malformed::Unknown {
            what: "number of copies",
            value: count,
        };
        if usize::from(count) > REPLICAS_MAX {
            return Err(wrong);
        }
        let nodes = (0..count)
            .map(|_| self.node())
            .collect::<Result<Vec<_>, _>>()?;
        // Require the canonical encoding: sorted, unique and non-null.
        let insync = NodeSet::from_nodes(nodes.iter().copied())
            .filter(|set| set.iter().eq(nodes))
            .ok_or(wrong)?;
        Ok(InSyncSet {
            generation,
            rev,
            insync,
        })
    }
    pub fn fenced(&mut self) -> Result<FenceProof, Malformed> {
        Ok(FenceProof {
            node: self.node()?,
            incarnation: self.incarnation()?,
        })
    }
    pub fn option<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        if self.bool()? {
            read(self).map(Some)
        } else {
            Ok(None)
        }
    }
    pub fn accepted(&mut self) -> Result<Option<(Ballot, LeaseRecord)>, Malformed> {
        self.option(|r| Ok((r.ballot()?, r.value()?)))
    }
    pub fn live(&mut self) -> Result<Option<LiveLease>, Malformed> {
        self.option(|r| {
            Ok(LiveLease {
                holder: r.node()?,
                epoch: r.epoch()?,
                left: r.span()?,
            })
        })
    }
    pub fn end(&self) -> Result<(), Malformed> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(Malformed::Trailing(self.0.len()))
        }
    }
}
