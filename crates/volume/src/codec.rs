//! Encoding and decoding of the messages between replicas.
//!
//! ```text
//!  message   [length 4][kind 1][fields][data]
//! ```
//! The stream's cipher authenticates every message (R9), so there are no checksums.
//!
//! Messages that carry history ([`crate::history`]) or [`SectorSizes`] have a shorter kind for when those are empty.

mod kind;

use crate::geometry::{BLOCK, PIECE_BLOCKS};
use crate::history::{HistoryMark, Incarnations, ReplicaProgress};
use crate::layout::PEERS_MAX;
use crate::{
    FlushProgress, Range, SectorSizes, SessionMode, SessionRefusal, ToPrimary, ToReplica, WriteKind,
};
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::{Checkpoint, Epoch, NodeId};

/// The maximum data size of a message.
pub const DATA_MAX: usize = (BLOCK * PIECE_BLOCKS) as usize;
/// The maximum size of a message, which must also fit the bitmap of a very large volume.
pub const MESSAGE_MAX: usize = DATA_MAX + (64 << 20);

/// A decoded message in either direction, with its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    ToReplica(ToReplica, &'a [u8]),
    ToPrimary(ToPrimary),
}

/// Encodes the header of a message. The caller sends `data` unchanged after it.
#[must_use]
pub fn encode_to_replica(message: &ToReplica, data: &[u8]) -> Vec<u8> {
    let mut w = Writer(vec![0; 4]);
    match message {
        ToReplica::Hello {
            volume,
            size,
            epoch,
            generation,
            terms,
            known,
            starts,
            sectors,
        } => {
            let past = sectors.is_some()
                || (*known, *starts) != (HistoryMark::default(), Incarnations::default());
            w.u8(match sectors {
                Some(_) => kind::HELLO_WITH_SECTORS,
                None if past => kind::HELLO_WITH_HISTORY,
                None => kind::HELLO,
            });
            [*volume, *size, epoch.0, *generation]
                .into_iter()
                .for_each(|word| w.u64(word));
            w.u8(match terms {
                SessionMode::Resync => 0,
                SessionMode::Member => 1,
                SessionMode::Asynchronous => 2,
            });
            if past {
                put_mark(&mut w, *known);
                w.u64(starts.compared.0);
                starts
                    .all
                    .iter()
                    .flat_map(|(start, last)| [*start, *last])
                    .for_each(|word| w.u64(word));
            }
            w.0.extend(sectors.iter().flat_map(|sectors| sectors.shifts()));
        }
        ToReplica::Write {
            number,
            what,
            range,
            durable,
        } => {
            w.u8(kind::WRITE);
            w.u64(*number);
            w.u8(match what {
                WriteKind::Data => 0,
                WriteKind::Discard => 1,
                WriteKind::Zeroes => 2,
            });
            w.u64(range.at);
            w.u64(range.len);
            w.bool(*durable);
        }
        ToReplica::Intent { range } => {
            w.u8(kind::INTENT);
            w.u64(range.at);
            w.u64(range.len);
        }
        ToReplica::Copy { copy, last, range } => {
            w.u8(kind::COPY);
            [*copy, *last, range.at, range.len]
                .into_iter()
                .for_each(|word| w.u64(word));
        }
        ToReplica::Flush { flush } => {
            w.u8(kind::FLUSH);
            w.u64(*flush);
        }
        ToReplica::Join { at, durable } => {
            w.u8(if has_history(durable) {
                kind::JOIN_WITH_HISTORY
            } else {
                kind::JOIN
            });
            w.u64(*at);
            put_durable(&mut w, durable);
        }
        ToReplica::Durable(durable) => {
            w.u8(if has_history(durable) {
                kind::DURABLE_WITH_HISTORY
            } else {
                kind::DURABLE
            });
            put_durable(&mut w, durable);
        }
        ToReplica::Grow { size } => {
            w.u8(kind::GROW);
            w.u64(*size);
        }
        ToReplica::Check {
            check,
            range,
            digest,
        } => {
            w.u8(kind::CHECK);
            [*check, range.at, range.len]
                .into_iter()
                .for_each(|word| w.u64(word));
            w.0.extend(digest);
        }
    }
    finish(w, data.len())
}

fn put_mark(w: &mut Writer, mark: HistoryMark) {
    [mark.epoch.0, mark.number, mark.start]
        .into_iter()
        .for_each(|word| w.u64(word));
}

fn put_progress(w: &mut Writer, replica_progress: ReplicaProgress) {
    put_mark(w, replica_progress.mark);
    w.u64(replica_progress.checkpoint.to_bits());
}

fn has_history(durable: &FlushProgress) -> bool {
    durable.noted != Checkpoint::default()
        || durable
            .nodes
            .iter()
            .any(|(.., mark)| *mark != HistoryMark::default())
}

fn put_durable(w: &mut Writer, durable: &FlushProgress) {
    w.u64(durable.size);
    w.u8(u8::try_from(durable.nodes.len()).expect("the replica count fits in a byte"));
    for (node, number, _) in &durable.nodes {
        w.u64(node.0);
        w.u64(*number);
    }
    if has_history(durable) {
        durable
            .nodes
            .iter()
            .for_each(|(.., mark)| put_mark(w, *mark));
        w.u64(durable.noted.to_bits());
    }
}

fn finish(w: Writer, data: usize) -> Vec<u8> {
    let mut bytes = w.0;
    let length = u32::try_from(bytes.len() - 4 + data)
        .expect("bounded")
        .to_be_bytes();
    bytes[..4].copy_from_slice(&length);
    bytes
}

/// Encodes a message to the primary.
#[must_use]
pub fn encode_to_primary(message: &ToPrimary) -> Vec<u8> {
    let mut w = Writer(vec![0; 4]);
    match message {
        ToPrimary::Welcome { room, differs } => {
            w.u8(kind::WELCOME);
            w.u64(*room);
            w.u64(differs.len() as u64);
            for run in differs.chunk_by(|one, other| one == other) {
                w.u64(run.len() as u64);
                w.u64(run[0]);
            }
        }
        ToPrimary::Refused { why } => {
            w.u8(kind::REFUSED);
            let (kind, word) = match why {
                SessionRefusal::LaterEpoch(epoch) => (0, epoch.0),
                SessionRefusal::OtherGeneration(generation) => (1, *generation),
                SessionRefusal::OtherVolume => (2, 0),
                SessionRefusal::Inconsistent => (3, 0),
                SessionRefusal::Busy => (4, 0),
                SessionRefusal::NoCapacity(room) => (5, *room),
                SessionRefusal::RolledBack => (6, 0),
                SessionRefusal::PrimaryRolledBack => (7, 0),
            };
            w.u8(kind);
            w.u64(word);
        }
        ToPrimary::Wrote { number } => {
            w.u8(kind::WROTE);
            w.u64(*number);
        }
        ToPrimary::Copied { copy } => {
            w.u8(kind::COPIED);
            w.u64(*copy);
        }
        ToPrimary::Flushed {
            flush,
            replica_progress,
        } if *replica_progress == ReplicaProgress::default() => {
            w.u8(kind::FLUSHED);
            w.u64(*flush);
        }
        ToPrimary::Flushed {
            flush,
            replica_progress,
        } => {
            w.u8(kind::FLUSHED_WITH_HISTORY);
            w.u64(*flush);
            put_progress(&mut w, *replica_progress);
        }
        ToPrimary::Joined { replica_progress }
            if *replica_progress == ReplicaProgress::default() =>
        {
            w.u8(kind::JOINED)
        }
        ToPrimary::Joined { replica_progress } => {
            w.u8(kind::JOINED_WITH_HISTORY);
            put_progress(&mut w, *replica_progress);
        }
        ToPrimary::Restarting => w.u8(kind::RESTARTING),
        ToPrimary::Retained { all } => {
            w.u8(kind::RETAINED);
            w.bool(*all);
        }
        ToPrimary::Grown { size } => {
            w.u8(kind::GROWN);
            w.u64(*size);
        }
        ToPrimary::Checked { check, same } => {
            w.u8(kind::CHECKED);
            w.u64(*check);
            w.bool(*same);
        }
    }
    finish(w, 0)
}

/// Decodes a message without its length prefix. A bitmap with more than `extents` words is rejected.
///
/// Fails if the message is malformed.
pub fn decode(bytes: &[u8], extents: usize) -> Result<Message<'_>, Malformed> {
    let mut r = Reader(bytes);
    let kind = r.u8()?;
    let message = match kind {
        kind::HELLO | kind::HELLO_WITH_HISTORY | kind::HELLO_WITH_SECTORS => {
            let [volume, size, epoch, generation] = [r.u64()?, r.u64()?, r.u64()?, r.u64()?];
            let terms = match r.u8()? {
                0 => SessionMode::Resync,
                1 => SessionMode::Member,
                2 => SessionMode::Asynchronous,
                value => {
                    return Err(Malformed::Unknown {
                        what: "session mode",
                        value,
                    });
                }
            };
            let (mut known, mut starts) = (HistoryMark::default(), Incarnations::default());
            if kind != kind::HELLO {
                (known, starts.compared) = (read_mark(&mut r)?, Epoch(r.u64()?));
                for start in &mut starts.all {
                    *start = (r.u64()?, r.u64()?);
                }
            }
            let sectors = (kind == kind::HELLO_WITH_SECTORS)
                .then(|| read_sectors(&mut r))
                .transpose()?;
            ToReplica::Hello {
                volume,
                size,
                epoch: Epoch(epoch),
                generation,
                terms,
                known,
                starts,
                sectors,
            }
        }
        kind::WRITE => {
            let number = r.u64()?;
            let what = match r.u8()? {
                0 => WriteKind::Data,
                1 => WriteKind::Discard,
                2 => WriteKind::Zeroes,
                value => {
                    return Err(Malformed::Unknown {
                        what: "write",
                        value,
                    });
                }
            };
            let range = read_range(&mut r)?;
            ToReplica::Write {
                number,
                what,
                range,
                durable: r.bool()?,
            }
        }
        kind::INTENT => ToReplica::Intent {
            range: read_range(&mut r)?,
        },
        kind::COPY => {
            let [copy, last] = [r.u64()?, r.u64()?];
            ToReplica::Copy {
                copy,
                last,
                range: read_range(&mut r)?,
            }
        }
        kind::FLUSH => ToReplica::Flush { flush: r.u64()? },
        kind::JOIN | kind::JOIN_WITH_HISTORY => ToReplica::Join {
            at: r.u64()?,
            durable: read_durable(&mut r, kind == kind::JOIN_WITH_HISTORY)?,
        },
        kind::DURABLE | kind::DURABLE_WITH_HISTORY => {
            ToReplica::Durable(read_durable(&mut r, kind == kind::DURABLE_WITH_HISTORY)?)
        }
        kind::GROW => ToReplica::Grow { size: r.u64()? },
        kind::CHECK => {
            let (check, range) = (r.u64()?, read_range(&mut r)?);
            ToReplica::Check {
                check,
                range,
                digest: r.take()?,
            }
        }
        _ => return Ok(Message::ToPrimary(decode_to_primary(kind, r, extents)?)),
    };

    let data = match &message {
        ToReplica::Write {
            what: WriteKind::Data,
            range,
            ..
        }
        | ToReplica::Copy { range, .. } => read_data(&mut r, range.len)?,
        _ => &[],
    };
    if r.0.is_empty() {
        Ok(Message::ToReplica(message, data))
    } else {
        Err(Malformed::Trailing(r.0.len()))
    }
}

fn read_range(r: &mut Reader<'_>) -> Result<Range, Malformed> {
    Ok(Range {
        at: r.u64()?,
        len: r.u64()?,
    })
}

fn read_sectors(r: &mut Reader<'_>) -> Result<SectorSizes, Malformed> {
    let shifts = r.take()?;
    SectorSizes::of_shifts(shifts).ok_or(Malformed::Unknown {
        what: "sector size",
        value: shifts[0],
    })
}

fn read_mark(r: &mut Reader<'_>) -> Result<HistoryMark, Malformed> {
    Ok(HistoryMark {
        epoch: Epoch(r.u64()?),
        number: r.u64()?,
        start: r.u64()?,
    })
}

fn read_progress(r: &mut Reader<'_>) -> Result<ReplicaProgress, Malformed> {
    Ok(ReplicaProgress {
        mark: read_mark(r)?,
        checkpoint: Checkpoint::from_bits(r.u64()?),
    })
}

fn read_durable(r: &mut Reader<'_>, past: bool) -> Result<FlushProgress, Malformed> {
    let (size, count) = (r.u64()?, r.u8()?);
    if usize::from(count) > PEERS_MAX + 1 {
        return Err(Malformed::Unknown {
            what: "replica count",
            value: count,
        });
    }
    let node = |_| Ok((NodeId(r.u64()?), r.u64()?, HistoryMark::default()));
    let mut nodes = (0..count)
        .map(node)
        .collect::<Result<Vec<_>, Malformed>>()?;
    if !past {
        return Ok(FlushProgress {
            nodes,
            noted: Checkpoint::default(),
            size,
        });
    }
    for (.., mark) in &mut nodes {
        *mark = read_mark(r)?;
    }
    Ok(FlushProgress {
        nodes,
        noted: Checkpoint::from_bits(r.u64()?),
        size,
    })
}

fn read_data<'a>(r: &mut Reader<'a>, length: u64) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(length)
        .ok()
        .filter(|length| *length <= DATA_MAX)
        .ok_or(Malformed::TooLong(length))?;
    let missing = length.saturating_sub(r.0.len());
    r.0.split_off(..length).ok_or(Malformed::Short(missing))
}

fn decode_to_primary(kind: u8, mut r: Reader<'_>, extents: usize) -> Result<ToPrimary, Malformed> {
    let message = match kind {
        kind::WELCOME => {
            let (room, count) = (r.u64()?, r.u64()?);
            let length = usize::try_from(count)
                .ok()
                .filter(|length| *length <= extents)
                .ok_or(Malformed::TooLong(count))?;
            let mut differs = Vec::with_capacity(length);
            while differs.len() < length {
                let (run, word) = (r.u64()?, r.u64()?);
                let left = length - differs.len();
                let run = usize::try_from(run)
                    .ok()
                    .filter(|run| (1..=left).contains(run))
                    .ok_or(Malformed::TooLong(run))?;
                differs.resize(differs.len() + run, word);
            }
            ToPrimary::Welcome { room, differs }
        }
        kind::REFUSED => {
            let (kind, word) = (r.u8()?, r.u64()?);
            let why = match kind {
                0 => SessionRefusal::LaterEpoch(Epoch(word)),
                1 => SessionRefusal::OtherGeneration(word),
                2 => SessionRefusal::OtherVolume,
                3 => SessionRefusal::Inconsistent,
                4 => SessionRefusal::Busy,
                5 => SessionRefusal::NoCapacity(word),
                6 => SessionRefusal::RolledBack,
                7 => SessionRefusal::PrimaryRolledBack,
                value => {
                    return Err(Malformed::Unknown {
                        what: "refusal",
                        value,
                    });
                }
            };
            ToPrimary::Refused { why }
        }
        kind::WROTE => ToPrimary::Wrote { number: r.u64()? },
        kind::COPIED => ToPrimary::Copied { copy: r.u64()? },
        kind::FLUSHED => ToPrimary::Flushed {
            flush: r.u64()?,
            replica_progress: ReplicaProgress::default(),
        },
        kind::FLUSHED_WITH_HISTORY => ToPrimary::Flushed {
            flush: r.u64()?,
            replica_progress: read_progress(&mut r)?,
        },
        kind::JOINED => ToPrimary::Joined {
            replica_progress: ReplicaProgress::default(),
        },
        kind::JOINED_WITH_HISTORY => ToPrimary::Joined {
            replica_progress: read_progress(&mut r)?,
        },
        kind::RESTARTING => ToPrimary::Restarting,
        kind::RETAINED => ToPrimary::Retained { all: r.bool()? },
        kind::CHECKED => ToPrimary::Checked {
            check: r.u64()?,
            same: r.bool()?,
        },
        kind::GROWN => ToPrimary::Grown { size: r.u64()? },
        value => {
            return Err(Malformed::Unknown {
                what: "replication message",
                value,
            });
        }
    };

    if r.0.is_empty() {
        Ok(message)
    } else {
        Err(Malformed::Trailing(r.0.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encoded(message: &ToReplica, data: &[u8]) -> Vec<u8> {
        let mut bytes = encode_to_replica(message, data);
        bytes.extend(data);
        assert_eq!(
            u32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize,
            bytes.len() - 4
        );
        bytes
    }

    fn range() -> impl Strategy<Value = Range> {
        (any::<u64>(), 0..40_000_u64).prop_map(|(at, len)| Range { at, len })
    }

    /// Includes the empty mark.
    fn mark() -> impl Strategy<Value = HistoryMark> {
        let some = any::<[u64; 3]>().prop_map(|[epoch, number, start]| HistoryMark {
            epoch: Epoch(epoch),
            number,
            start,
        });
        prop_oneof![Just(HistoryMark::default()), some]
    }

    fn noted() -> impl Strategy<Value = Checkpoint> {
        prop_oneof![
            Just(Checkpoint::default()),
            any::<u64>().prop_map(Checkpoint::from_bits)
        ]
    }

    fn replica_progress() -> impl Strategy<Value = ReplicaProgress> {
        (mark(), noted()).prop_map(|(mark, noted)| ReplicaProgress {
            mark,
            checkpoint: noted,
        })
    }

    fn starts() -> impl Strategy<Value = Incarnations> {
        let some = any::<([(u64, u64); 8], u64)>().prop_map(|(all, compared)| Incarnations {
            all,
            compared: Epoch(compared),
        });
        prop_oneof![Just(Incarnations::default()), some]
    }

    fn durable() -> impl Strategy<Value = FlushProgress> {
        let nodes =
            prop::collection::vec((any::<u64>().prop_map(NodeId), any::<u64>(), mark()), 0..8);
        (nodes, noted(), any::<u64>()).prop_map(|(nodes, noted, size)| FlushProgress {
            nodes,
            noted,
            size,
        })
    }

    fn to_replica() -> impl Strategy<Value = ToReplica> {
        let what = prop_oneof![
            Just(WriteKind::Data),
            Just(WriteKind::Discard),
            Just(WriteKind::Zeroes)
        ];
        let terms = prop_oneof![
            Just(SessionMode::Member),
            Just(SessionMode::Resync),
            Just(SessionMode::Asynchronous)
        ];
        prop_oneof![
            (
                any::<[u64; 4]>(),
                terms,
                mark(),
                starts(),
                [8_u8..14, 8..18].prop_map(SectorSizes::of_shifts)
            )
                .prop_map(
                    |([volume, size, epoch, generation], terms, known, starts, sectors)| {
                        ToReplica::Hello {
                            volume,
                            size,
                            epoch: Epoch(epoch),
                            generation,
                            terms,
                            known,
                            starts,
                            sectors,
                        }
                    }
                ),
            (any::<u64>(), what, range(), any::<bool>()).prop_map(
                |(number, what, range, durable)| ToReplica::Write {
                    number,
                    what,
                    range,
                    durable
                }
            ),
            (any::<[u64; 2]>(), range()).prop_map(|([copy, last], range)| ToReplica::Copy {
                copy,
                last,
                range
            }),
            range().prop_map(|range| ToReplica::Intent { range }),
            any::<u64>().prop_map(|flush| ToReplica::Flush { flush }),
            any::<u64>().prop_map(|size| ToReplica::Grow { size }),
            (any::<u64>(), durable()).prop_map(|(at, durable)| ToReplica::Join { at, durable }),
            durable().prop_map(ToReplica::Durable),
            (any::<u64>(), range(), any::<[u8; 32]>()).prop_map(|(check, range, digest)| {
                ToReplica::Check {
                    check,
                    range,
                    digest,
                }
            }),
        ]
    }

    fn to_primary() -> impl Strategy<Value = ToPrimary> {
        let word = prop_oneof![Just(0), Just(u64::MAX), any::<u64>()];
        let why = (0..8_u8, any::<u64>()).prop_map(|(kind, word)| match kind {
            0 => SessionRefusal::LaterEpoch(Epoch(word)),
            1 => SessionRefusal::OtherGeneration(word),
            2 => SessionRefusal::OtherVolume,
            3 => SessionRefusal::Inconsistent,
            4 => SessionRefusal::NoCapacity(word),
            5 => SessionRefusal::RolledBack,
            6 => SessionRefusal::PrimaryRolledBack,
            _ => SessionRefusal::Busy,
        });
        prop_oneof![
            (any::<u64>(), prop::collection::vec(word, 0..100))
                .prop_map(|(room, differs)| ToPrimary::Welcome { room, differs }),
            why.prop_map(|why| ToPrimary::Refused { why }),
            any::<u64>().prop_map(|number| ToPrimary::Wrote { number }),
            any::<u64>().prop_map(|copy| ToPrimary::Copied { copy }),
            (any::<u64>(), replica_progress()).prop_map(|(flush, replica_progress)| {
                ToPrimary::Flushed {
                    flush,
                    replica_progress,
                }
            }),
            any::<u64>().prop_map(|size| ToPrimary::Grown { size }),
            replica_progress().prop_map(|replica_progress| ToPrimary::Joined { replica_progress }),
            Just(ToPrimary::Restarting),
            any::<bool>().prop_map(|all| ToPrimary::Retained { all }),
            (any::<u64>(), any::<bool>())
                .prop_map(|(check, same)| ToPrimary::Checked { check, same }),
        ]
    }

    proptest! {
        #[test]
        fn messages_to_a_replica_round_trip(message in to_replica(), seed: u8) {
            let data = match &message {
                ToReplica::Write { what: WriteKind::Data, range, .. } | ToReplica::Copy { range, .. } => (0..range.len).map(|at| seed ^ at.to_le_bytes()[0]).collect(),
                _ => Vec::new(),
            };
            let bytes = encoded(&message, &data);
            prop_assert_eq!(decode(&bytes[4..], 100), Ok(Message::ToReplica(message, &data)));
        }

        #[test]
        fn messages_to_the_primary_round_trip(message in to_primary()) {
            let bytes = encode_to_primary(&message);
            prop_assert_eq!(decode(&bytes[4..], 100), Ok(Message::ToPrimary(message)));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = decode(&bytes, 100);
        }
    }

    #[test]
    fn the_encoding_without_history_is_unchanged() {
        let nodes = vec![(NodeId(3), 4, HistoryMark::default())];
        let durable = FlushProgress {
            nodes,
            noted: Checkpoint::default(),
            size: 2,
        };
        let [size, node, number] = [2_u64, 3, 4].map(u64::to_be_bytes);
        let same = [&[0, 0, 0, 26, 6], size.as_slice(), &[1], &node, &number].concat();
        assert_eq!(encode_to_replica(&ToReplica::Durable(durable), &[]), same);
        let flushed = ToPrimary::Flushed {
            flush: 7,
            replica_progress: ReplicaProgress::default(),
        };
        assert_eq!(
            encode_to_primary(&flushed),
            [0, 0, 0, 9, 20, 0, 0, 0, 0, 0, 0, 0, 7]
        );
        assert_eq!(
            encode_to_primary(&ToPrimary::Joined {
                replica_progress: ReplicaProgress::default()
            }),
            [0, 0, 0, 1, 21]
        );
        let (epoch, known, starts) = (Epoch(0), HistoryMark::default(), Incarnations::default());
        let terms = SessionMode::Member;
        let hello = ToReplica::Hello {
            volume: 0,
            size: 0,
            epoch,
            generation: 0,
            terms,
            known,
            starts,
            sectors: None,
        };
        assert_eq!(
            encode_to_replica(&hello, &[]),
            [[0, 0, 0, 34, 1].as_slice(), &[0; 32], &[1]].concat()
        );
    }

    #[test]
    fn truncated_data_and_oversized_lengths_are_rejected() {
        let message = ToReplica::Write {
            number: 1,
            what: WriteKind::Data,
            range: Range { at: 0, len: 8192 },
            durable: false,
        };
        let mut bytes = encode_to_replica(&message, &[7; 8192]);
        bytes.extend([7; 8192]);
        let last = bytes.len() - 1;
        assert_eq!(decode(&bytes[4..last], 100), Err(Malformed::Short(1)));
        let huge = ToReplica::Copy {
            copy: 1,
            last: 1,
            range: Range {
                at: 0,
                len: u64::MAX,
            },
        };
        assert_eq!(
            decode(&encoded(&huge, &[])[4..], 100),
            Err(Malformed::TooLong(u64::MAX))
        );
        let bits = encode_to_primary(&ToPrimary::Welcome {
            room: 0,
            differs: vec![0; 101],
        });
        assert_eq!(decode(&bits[4..], 100), Err(Malformed::TooLong(101)));
    }
}
