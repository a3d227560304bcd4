//! Turns a peer's encrypted records into messages, without copying them.
//!
//! ```text
//!  | start of a message, decrypted | gap | records that are still encrypted |
//! ```
//! Decryption moves each record across the gap, which consists of the lengths and tags of the earlier records.

use crate::net::sockets::RecvBuffer;
use hotspare_volume::codec::MESSAGE_MAX;
use hotspare_wire::stream::Decryptor;
use std::io::{self, Read};

/// The receiving side of a peer session.
pub struct Inbox {
    decryptor: Decryptor,
    buffer: RecvBuffer,
    /// The length of the decrypted part.
    plain: usize,
    gap: usize,
}

impl Inbox {
    pub fn new(decryptor: Decryptor) -> Inbox {
        Inbox {
            decryptor,
            buffer: RecvBuffer::new(),
            plain: 0,
            gap: 0,
        }
    }

    /// Reads once, passes each complete message to `take` without its length prefix, and returns their total length.
    ///
    /// Fails on a connection or protocol error, or if `take` fails. The inbox must not be used afterwards.
    pub fn read(
        &mut self,
        from: &mut impl Read,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<usize> {
        self.buffer.fill(from)?;
        let mut total = 0;
        while self.decrypt_record()? {
            while let Some(message) = self.message()? {
                take(message)?;
                let length = 4 + message.len();
                self.buffer.skip(length);
                self.plain -= length;
                total += length;
            }
            if self.plain == 0 {
                self.buffer.skip(std::mem::take(&mut self.gap));
            }
        }
        Ok(total)
    }

    /// Appends the next record to the decrypted part. Returns false if it has not arrived completely.
    fn decrypt_record(&mut self) -> io::Result<bool> {
        let bytes = &mut self.buffer.rest_mut()[self.plain..];
        let Some(length) = bytes[self.gap..].first_chunk::<2>() else {
            return Ok(false);
        };
        let start = self.gap + 2;
        let end = start + usize::from(u16::from_be_bytes(*length));
        let Some(bytes) = bytes.get_mut(..end) else {
            return Ok(false);
        };
        let length = self
            .decryptor
            .decrypt_within(bytes, start)
            .map_err(io::Error::other)?;
        self.plain += length;
        self.gap = end - length;
        Ok(true)
    }

    /// Returns the first message, if all of it is decrypted.
    fn message(&self) -> io::Result<Option<&[u8]>> {
        let Some((length, rest)) = self.buffer.rest()[..self.plain].split_first_chunk::<4>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if length > MESSAGE_MAX {
            return Err(io::Error::other(format!(
                "message too long ({length} bytes)"
            )));
        }
        Ok(rest.get(..length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_wire::session::{HandshakeParameters, Key};
    use hotspare_wire::stream::{
        Encryptor, HEADER_BYTES, PeerFeatures, RECORD_MAX, initiate, respond,
    };

    /// Connects two ends with the cipher that `features` selects.
    fn connect(features: PeerFeatures) -> (Encryptor, Inbox) {
        let (cluster, ours, theirs) = (
            HandshakeParameters::new("c", b"", 0),
            Key::generate(),
            Key::generate(),
        );
        let (call, first) = initiate(&ours, &cluster, &theirs.public(), 7).unwrap();
        let (_, second, mut answers, mut decryptor) =
            respond(&theirs, &cluster, 7, &first[HEADER_BYTES..]).unwrap();
        let (mut encryptor, mut back, _) = call.finish(&second[2..]).unwrap();
        features.negotiate_cipher(&mut encryptor, &mut back);
        features.negotiate_cipher(&mut answers, &mut decryptor);
        (encryptor, Inbox::new(decryptor))
    }

    fn framed(message: &[u8]) -> Vec<u8> {
        [
            u32::try_from(message.len())
                .unwrap()
                .to_be_bytes()
                .as_slice(),
            message,
        ]
        .concat()
    }

    /// Delivers `stream` in reads of at most `step` bytes.
    fn deliver(
        inbox: &mut Inbox,
        stream: &[u8],
        step: usize,
        messages: &mut Vec<Vec<u8>>,
    ) -> io::Result<()> {
        for mut part in stream.chunks(step) {
            while !part.is_empty() {
                inbox.read(&mut part, |message| {
                    messages.push(message.to_vec());
                    Ok(())
                })?;
            }
        }
        Ok(())
    }

    #[test]
    fn messages_arrive_whole_however_records_and_reads_divide_them() {
        let lengths = [
            1,
            0,
            4096,
            RECORD_MAX - 5,
            RECORD_MAX - 4,
            RECORD_MAX - 3,
            65_536,
            9,
            1_200_000,
            77,
        ];
        let sent = lengths.map(|length| {
            (0..length)
                .map(|at| u8::try_from((at + length) % 251).unwrap())
                .collect()
        });
        let sent: Vec<Vec<u8>> = sent.into();
        let each: Vec<Vec<u8>> = sent.iter().map(|message| framed(message)).collect();
        for features in [
            PeerFeatures::local(),
            PeerFeatures::from_record(&[0, !4]).unwrap(),
        ] {
            for (parts, step) in [
                (&each, 1001),
                (&each, 1 << 20),
                (&vec![each.concat()], 70_001),
            ] {
                let (mut encryptor, mut inbox) = connect(features);
                let (mut stream, mut received) = (Vec::new(), Vec::new());
                parts
                    .iter()
                    .for_each(|part| encryptor.encrypt(part, &mut stream));
                deliver(&mut inbox, &stream, step, &mut received).unwrap();
                assert!(received == sent, "reads of {step} bytes");
                assert!(inbox.buffer.rest().is_empty());
            }
        }
    }

    #[test]
    fn a_message_with_a_changed_bit_or_an_excessive_length_is_not_delivered() {
        for at in [2, 40_000, 65_536, 70_000] {
            let (mut encryptor, mut inbox) = connect(PeerFeatures::local());
            let (mut stream, mut received) = (Vec::new(), Vec::new());
            encryptor.encrypt(&framed(&vec![7; 70_000]), &mut stream);
            stream[at] ^= 1;
            assert!(
                deliver(&mut inbox, &stream, 1 << 20, &mut received).is_err()
                    && received.is_empty(),
                "{at}"
            );
        }
        let (mut encryptor, mut inbox) = connect(PeerFeatures::local());
        let mut stream = Vec::new();
        encryptor.encrypt(&u32::MAX.to_be_bytes(), &mut stream);
        assert!(
            deliver(&mut inbox, &stream, 64, &mut Vec::new())
                .unwrap_err()
                .to_string()
                .contains("too long")
        );
    }
}
