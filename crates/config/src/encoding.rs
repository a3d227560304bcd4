//! Reads the configuration file and decodes it to text.

use crate::limits;

/// The decoded contents of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedText {
    pub text: String,
    /// The file is not Unicode and was assumed to be Windows-1252.
    pub legacy_encoding: bool,
}

/// Decodes UTF-8, UTF-16 with or without a byte-order mark, and Windows-1252.
///
/// Returns the reason if `bytes` is not text in one of these encodings.
pub fn decode(bytes: &[u8]) -> Result<DecodedText, String> {
    let wide = |start: usize, unit: fn([u8; 2]) -> u16| {
        let units = bytes[start..]
            .chunks_exact(2)
            .map(|pair| unit([pair[0], pair[1]]));
        let text = char::decode_utf16(units).collect::<Result<String, _>>();
        text.map(|text| DecodedText {
            text,
            legacy_encoding: false,
        })
        .map_err(|_| "the file is invalid UTF-16; save it as UTF-8".into())
    };

    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err("the file is encoded in UTF-32; save it as UTF-8".into());
        }
        [0xff, 0xfe, ..] => return wide(2, u16::from_le_bytes),
        [0xfe, 0xff, ..] => return wide(2, u16::from_be_bytes),
        [first, 0, second, 0, ..] if *first != 0 && *second != 0 => {
            return wide(0, u16::from_le_bytes);
        }
        [0, first, 0, second, ..] if *first != 0 && *second != 0 => {
            return wide(0, u16::from_be_bytes);
        }
        _ => {}
    }
    if let Some(zero) = bytes.iter().position(|byte| *byte == 0) {
        let line = 1 + bytes[..zero].iter().filter(|byte| **byte == b'\n').count();
        return Err(format!("not a text file: line {line} contains a NUL byte"));
    }

    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(DecodedText {
            text: text.to_owned(),
            legacy_encoding: false,
        }),
        Err(_) => Ok(DecodedText {
            text: bytes
                .iter()
                .map(|byte| decode_windows_1252(*byte))
                .collect(),
            legacy_encoding: true,
        }),
    }
}

/// Decodes one byte of Windows-1252, which differs from Latin-1 only in 0x80 to 0x9f.
fn decode_windows_1252(byte: u8) -> char {
    const HIGH: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž',
        '\u{8f}', '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}',
        'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => HIGH[usize::from(byte) - 0x80],
        _ => char::from(byte),
    }
}

/// Reads a file up to the size limit, without hanging on an endless device or a FIFO that has no writer.
pub fn read(path: &std::path::Path) -> std::io::Result<Vec<u8>> {
    use rustix::fs::{Mode, OFlags, fcntl_setfl, open};
    use std::io::Read;
    let file = open(
        path,
        OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    fcntl_setfl(&file, OFlags::empty())?; // Block if a FIFO does have a writer.
    let mut bytes = Vec::new();
    let most = limits::FILE as u64;
    std::fs::File::from(file)
        .take(most + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > limits::FILE {
        let message = format!("the file is larger than the limit of {} KiB", most >> 10);
        return Err(std::io::Error::new(
            std::io::ErrorKind::FileTooLarge,
            message,
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "cluster \"demo\" // für “alle”\r\n";
        let wide =
            |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        let all = [
            text.as_bytes().to_vec(),
            [&[0xff, 0xfe][..], &little].concat(),
            [&[0xfe, 0xff][..], &big].concat(),
            little,
            big,
            b"cluster \"demo\" // f\xfcr \x93alle\x94\r\n".to_vec(),
        ];
        for (n, bytes) in all.iter().enumerate() {
            let found = decode(bytes).unwrap();
            assert_eq!(
                (found.text.as_str(), found.legacy_encoding),
                (text, n == 5),
                "number {n}"
            );
        }
        assert!(decode(b"\x7fELF\x02\x01\x01\0\0\0").is_err());
        assert!(decode(&[0x1f, 0x8b, 8, 0, 0, 0]).is_err());
    }
}
