//! The NBD protocol (doc/proto.md in the NBD project): fixed newstyle negotiation, simple replies, flush, FUA, trim and
//! write-zeroes.

use hotspare_volume::geometry::{BLOCK, PIECE_BLOCKS, SECTOR};
use hotspare_volume::{Op, Range, SectorSizes, WriteKind};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

pub const REQUEST_MAGIC: u32 = 0x2560_9513;
pub const REPLY_MAGIC: u32 = 0x6744_6698;
const OPTION_REPLY: u64 = 0x0003_e889_0455_65a9;
/// Maximum length of a request segment, in bytes.
pub const SEGMENT_LEN: u64 = BLOCK * PIECE_BLOCKS;
/// The same for a write with data. A replica stays in sync only if its link carries one segment within the grace period.
const DATA_SEGMENT_LEN: u64 = 128 << 10;
/// Maximum length of a read or write, in bytes.
pub const DATA_MAX: u32 = 32 << 20;
/// Transmission flags: HAS_FLAGS, SEND_FLUSH, SEND_FUA, SEND_WRITE_ZEROES and CAN_MULTI_CONN.
const FLAGS: u16 = 1 | 1 << 2 | 1 << 3 | 1 << 6 | 1 << 8;
/// `NBD_FLAG_SEND_TRIM`.
pub const TRIM: u16 = 1 << 5;
/// Limit on concurrent connections.
pub const CONNECTIONS_MAX: usize = 16;
/// `NBD_CMD_FLAG_NO_HOLE`: write-zeroes must not deallocate.
pub const NO_HOLE: u16 = 1 << 1;
/// Length of a request header.
pub const HEADER_LEN: usize = 28;
/// A private option, with which the device server asks to use the connection for [`crate::net::lending`]. The last byte
/// is the version of the request log.
pub const LEND_OPTION: u32 = u32::from_be_bytes(*b"hsl\x01");
/// Timeout of the handshake.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// Error codes in replies: EIO, EINVAL and ENOSPC.
pub const FAILED: u32 = 5;
pub const INVALID: u32 = 22;
pub const NO_SPACE: u32 = 28;

/// The properties of a volume that are announced to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Export {
    /// In bytes.
    pub size: u64,
    /// Whether the backing supports discard.
    pub trims: bool,
    pub sectors: SectorSizes,
}

impl Export {
    pub fn flags(&self) -> u16 {
        FLAGS | if self.trims { TRIM } else { 0 }
    }
}

pub fn protocol_error(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

pub fn read_array<const N: usize>(stream: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// What a connection carries after the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Requests,
    Lending,
}

/// Performs the server side of the handshake, and agrees to lending only if that is `offered`. Returns `None` if the
/// client aborts cleanly.
pub fn server_handshake(
    wire: &mut &UnixStream,
    export: Export,
    serving: bool,
    offered: Mode,
) -> io::Result<Option<Mode>> {
    let mut mode = Mode::Requests;
    let info = [
        export.size.to_be_bytes().as_slice(),
        &export.flags().to_be_bytes(),
    ]
    .concat();
    wire.write_all(b"NBDMAGICIHAVEOPT")?;
    wire.write_all(&(1_u16 | 2).to_be_bytes())?;
    let client = u32::from_be_bytes(read_array(wire)?);
    if client & 1 == 0 {
        return Err(protocol_error(
            "the NBD client does not support fixed newstyle negotiation",
        ));
    }

    loop {
        if read_array::<8>(wire)? != *b"IHAVEOPT" {
            return Err(protocol_error("bad magic in an NBD option"));
        }
        let [option, length] = [
            u32::from_be_bytes(read_array(wire)?),
            u32::from_be_bytes(read_array(wire)?),
        ];
        if length > 4096 {
            return Err(protocol_error("an NBD option is too long"));
        }
        let mut data = vec![0; length as usize];
        wire.read_exact(&mut data)?;

        match option {
            1 if !serving => return Err(protocol_error("the volume is not served on this node")),
            1 => {
                wire.write_all(&info)?;
                if client & 2 == 0 {
                    wire.write_all(&[0; 124])?;
                }
                return Ok(Some(mode));
            }
            2 => {
                option_reply(wire, option, 1, &[])?;
                return Ok(None);
            }
            LEND_OPTION if offered == Mode::Lending => {
                mode = Mode::Lending;
                option_reply(wire, option, 1, &[])?;
            }
            3 => {
                option_reply(wire, option, 2, &[0; 4])?;
                option_reply(wire, option, 1, &[])?;
            }
            6 | 7 if !serving => option_reply(
                wire,
                option,
                0x8000_0006,
                b"the volume is not served on this node",
            )?,
            6 | 7 => {
                option_reply(wire, option, 3, &[[0, 0].as_slice(), &info].concat())?;
                // Minimum, preferred and maximum block size.
                let sizes = [
                    export.sectors.logical(),
                    export.sectors.physical(),
                    DATA_MAX,
                ];
                let sizes: Vec<u8> = [0, 3]
                    .into_iter()
                    .chain(sizes.iter().flat_map(|size| size.to_be_bytes()))
                    .collect();
                option_reply(wire, option, 3, &sizes)?;
                option_reply(wire, option, 1, &[])?;
                if option == 7 {
                    return Ok(Some(mode));
                }
            }
            _ => option_reply(wire, option, 0x8000_0001, &[])?,
        }
    }
}

/// Performs the client side of the handshake. Returns the export and the mode that the server has agreed to.
pub fn client_handshake(wire: &mut &UnixStream, wanted: Mode) -> io::Result<(Export, Mode)> {
    let greeting: [u8; 18] = read_array(wire)?;
    if greeting[..16] != *b"NBDMAGICIHAVEOPT" {
        return Err(protocol_error("bad magic in the NBD handshake"));
    }

    let flags = 1_u32 | 2; // fixed newstyle, no zeros
    let [flags, lend, go, length] = [flags, LEND_OPTION, 7, 6].map(u32::to_be_bytes);
    let lend = if wanted == Mode::Lending {
        [b"IHAVEOPT".as_slice(), &lend, &[0; 4]].concat()
    } else {
        Vec::new()
    };
    wire.write_all(&[flags.as_slice(), &lend, b"IHAVEOPT", &go, &length, &[0; 6]].concat())?;

    let mut export = None;
    let mut sectors = SectorSizes::default();
    let mut mode = Mode::Requests;
    loop {
        let head: [u8; 20] = read_array(wire)?;
        let word = |at: usize| u32::from_be_bytes(*head[at..].first_chunk().expect("four bytes"));
        if head[..8] != OPTION_REPLY.to_be_bytes() || word(16) > 4096 {
            return Err(protocol_error("invalid NBD option reply"));
        }
        let mut data = vec![0; word(16) as usize];
        wire.read_exact(&mut data)?;

        match (word(12), export) {
            (1, _) if word(8) == LEND_OPTION => mode = Mode::Lending,
            (1, Some((size, trims))) => {
                return Ok((
                    Export {
                        size,
                        trims,
                        sectors,
                    },
                    mode,
                ));
            }
            (3, _) if data.starts_with(&[0, 0]) => {
                let Some((size, flags)) = data[2..].split_first_chunk() else {
                    continue;
                };
                let trims = flags
                    .first_chunk()
                    .is_some_and(|flags| u16::from_be_bytes(*flags) & TRIM != 0);
                export = Some((u64::from_be_bytes(*size), trims));
            }
            (3, _) if data.starts_with(&[0, 3]) => {
                let [logical, physical, _] = data[2..].as_chunks().0 else {
                    continue;
                };
                let info =
                    SectorSizes::new(u32::from_be_bytes(*logical), u32::from_be_bytes(*physical));
                sectors = info.ok_or_else(|| protocol_error("invalid sector sizes"))?;
            }
            (3, _) => {}
            _ => return Err(protocol_error(String::from_utf8_lossy(&data))),
        }
    }
}

fn option_reply(wire: &mut &UnixStream, option: u32, kind: u32, data: &[u8]) -> io::Result<()> {
    let length = u32::try_from(data.len()).expect("short");
    let words = [option, kind, length].map(u32::to_be_bytes).concat();
    wire.write_all(&[OPTION_REPLY.to_be_bytes().as_slice(), &words, data].concat())
}

/// A parsed NBD request header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    pub handle: u64,
    /// `None` for an unknown command, which is answered with an error.
    pub op: Option<Op>,
    pub range: Range,
    /// Whether this is a trim, which is advisory and may be ignored.
    pub trims: bool,
}

impl RequestHeader {
    /// Returns the payload length.
    pub fn data(&self) -> u64 {
        if matches!(
            self.op,
            Some(Op::Write {
                what: WriteKind::Data,
                ..
            })
        ) {
            self.range.len
        } else {
            0
        }
    }

    /// Returns the memory that the request needs until it is answered.
    pub fn memory_cost(&self) -> u64 {
        if self.op == Some(Op::Read) {
            self.range.len
        } else {
            self.data()
        }
    }

    /// Returns the error code to report if the request fails on a volume of `size` bytes.
    pub fn failure(&self, size: u64) -> u32 {
        let aligned = self.range.at.is_multiple_of(SECTOR) && self.range.len.is_multiple_of(SECTOR);
        let past = self
            .range
            .at
            .checked_add(self.range.len)
            .is_none_or(|end| end > size);
        match self.op {
            Some(Op::Flush) => FAILED,
            Some(_) if self.range.len > 0 && aligned && !past => FAILED,
            Some(Op::Write { .. }) if self.range.len > 0 && aligned && !self.trims => NO_SPACE,
            _ => INVALID,
        }
    }

    /// Splits the request into ranges for the engine.
    pub fn segments(&self) -> Vec<Range> {
        let limit = if self.data() > 0 {
            DATA_SEGMENT_LEN
        } else {
            SEGMENT_LEN
        };
        if self.op == Some(Op::Flush) {
            vec![Range { at: 0, len: 0 }]
        } else {
            split(self.range, limit)
        }
    }
}

/// Parses a request header. Returns `None` for a disconnect request.
pub fn parse_request(head: &[u8; HEADER_LEN]) -> io::Result<Option<RequestHeader>> {
    let word = |at: usize| u64::from_be_bytes(head[at..at + 8].try_into().expect("eight"));
    if u32::from_be_bytes(head[..4].try_into().expect("four")) != REQUEST_MAGIC {
        return Err(protocol_error("bad magic in an NBD request"));
    }

    let [flags, kind] = [4, 6].map(|at| u16::from_be_bytes([head[at], head[at + 1]]));
    let handle = word(8);
    let at = word(16);
    let length = u32::from_be_bytes(head[24..].try_into().expect("four"));
    let durable = flags & 1 != 0;
    let keeps_space = flags & NO_HOLE != 0;

    let write = |what| Some(Op::Write { what, durable });
    let op = match kind {
        0 => Some(Op::Read),
        1 => write(WriteKind::Data),
        2 => return Ok(None),
        3 => Some(Op::Flush),
        4 => write(WriteKind::Discard),
        6 if keeps_space => write(WriteKind::Zeroes),
        6 => write(WriteKind::Discard), // discarded ranges read as zeros
        _ => None,
    };

    let header = RequestHeader {
        handle,
        op,
        range: Range {
            at,
            len: u64::from(length),
        },
        trims: kind == 4,
    };
    if header.memory_cost() > u64::from(DATA_MAX) {
        return Err(protocol_error(format!(
            "NBD request of {length} bytes exceeds the limit of {DATA_MAX}"
        )));
    }
    Ok(Some(header))
}

/// Encodes a reply header. `error` is 0 on success.
pub fn answer(handle: u64, error: u32) -> [u8; 16] {
    let mut head = [0; 16];
    head[..4].copy_from_slice(&REPLY_MAGIC.to_be_bytes());
    head[4..8].copy_from_slice(&error.to_be_bytes());
    head[8..].copy_from_slice(&handle.to_be_bytes());
    head
}

/// Splits a range into segments of at most `limit` bytes.
fn split(range: Range, limit: u64) -> Vec<Range> {
    let Some(end) = range.at.checked_add(range.len) else {
        return vec![range];
    }; // the engine rejects it
    let starts = (range.at..end).step_by(usize::try_from(limit).expect("small"));
    starts
        .map(|at| Range {
            at,
            len: limit.min(end - at),
        })
        .collect()
}

#[cfg(test)]
pub mod testing {
    /// Encodes a request without flags.
    pub fn request(kind: u16, handle: u64, at: u64, length: u32, data: &[u8]) -> Vec<u8> {
        let magic = super::REQUEST_MAGIC.to_be_bytes();
        let head = [
            magic.as_slice(),
            &[0, 0],
            &kind.to_be_bytes(),
            &handle.to_be_bytes(),
        ];
        [
            head.concat().as_slice(),
            &at.to_be_bytes(),
            &length.to_be_bytes(),
            data,
        ]
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshake_returns_the_export_or_an_error() {
        let export = Export {
            size: 12345,
            trims: false,
            sectors: SectorSizes::new(4096, 16384).unwrap(),
        };
        let meet = |serving, offered, wanted| {
            let (client, server) = UnixStream::pair().unwrap();
            let greeting = std::thread::spawn(move || {
                server_handshake(&mut &server, export, serving, offered)
            });
            let joined = client_handshake(&mut &client, wanted);
            drop(client);
            (joined, greeting.join().unwrap())
        };
        for (offered, wanted, mode) in [
            (Mode::Lending, Mode::Lending, Mode::Lending),
            (Mode::Lending, Mode::Requests, Mode::Requests),
            (Mode::Requests, Mode::Requests, Mode::Requests),
        ] {
            let (joined, greeted) = meet(true, offered, wanted);
            assert_eq!(
                (joined.unwrap(), greeted.unwrap()),
                ((export, mode), Some(mode))
            );
        }
        let (joined, greeted) = meet(false, Mode::Lending, Mode::Lending);
        assert_eq!(
            joined.unwrap_err().to_string(),
            "the volume is not served on this node"
        );
        assert!(
            greeted.is_err(),
            "the client disconnected during negotiation"
        );
    }

    #[test]
    fn failed_requests_get_the_right_error_code() {
        let request = |flags: u16, kind: u16, at: u64, length: u32| {
            let words = [flags.to_be_bytes(), kind.to_be_bytes()].concat();
            let head = [
                &REQUEST_MAGIC.to_be_bytes(),
                words.as_slice(),
                &[0; 8],
                &at.to_be_bytes(),
                &length.to_be_bytes(),
            ];
            parse_request(head.concat().first_chunk().unwrap())
                .unwrap()
                .unwrap()
        };
        let failure = |kind, at, length| request(0, kind, at, length).failure(8192);
        assert_eq!(
            [failure(0, 0, 512), failure(1, 4096, 4096), failure(3, 0, 0)],
            [FAILED; 3],
            "valid requests"
        );
        assert_eq!(
            [
                failure(1, 8192, 512),
                failure(6, 4096, 8192),
                failure(1, u64::MAX - 511, 1024)
            ],
            [NO_SPACE; 3]
        );
        assert_eq!(
            [failure(0, 8192, 512), failure(4, 8192, 512)],
            [INVALID; 2],
            "read or trim past the end"
        );
        assert_eq!(
            [
                failure(1, 1, 512),
                failure(0, 0, 7),
                failure(1, 0, 0),
                failure(9, 0, 512)
            ],
            [INVALID; 4]
        );
        let what = |flags, kind| request(flags, kind, 0, 512).op;
        let write = |what, durable| Some(Op::Write { what, durable });
        assert_eq!(what(NO_HOLE | 1, 6), write(WriteKind::Zeroes, true));
        assert_eq!(
            [what(0, 6), what(0, 4)],
            [write(WriteKind::Discard, false); 2]
        );
    }

    #[test]
    fn only_writes_with_data_get_short_segments() {
        let count = |kind| {
            let request = testing::request(kind, 1, 0, 4 << 20, &[]);
            parse_request(request.first_chunk().unwrap())
                .unwrap()
                .unwrap()
                .segments()
                .len()
        };
        assert_eq!(
            [0, 1, 4, 6].map(count),
            [1, 32, 1, 1],
            "read, write, trim and zeroing"
        );
    }

    #[test]
    fn long_ranges_are_split_without_overflow() {
        let range = |at, len| Range { at, len };
        let split = |range| split(range, SEGMENT_LEN);
        assert_eq!(split(range(512, 1024)), [range(512, 1024)]);
        assert_eq!(
            split(range(4096, SEGMENT_LEN + 512)),
            [range(4096, SEGMENT_LEN), range(4096 + SEGMENT_LEN, 512)]
        );
        assert_eq!(split(range(0, 0)), []);
        assert_eq!(split(range(u64::MAX - 5, 100)), [range(u64::MAX - 5, 100)]);
    }
}
