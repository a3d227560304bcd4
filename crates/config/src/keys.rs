//! Parsing of base64 keys.

use crate::characters::{is_blank, is_double_quote, is_invisible, is_single_quote};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// Decodes a 32-byte key. Tolerates surrounding whitespace or quotes, missing padding and the URL-safe alphabet.
#[must_use]
pub fn parse_key(text: &str) -> Option<[u8; 32]> {
    let around = |c: char| {
        c == '"'
            || c.is_whitespace()
            || is_blank(c)
            || is_invisible(c)
            || is_double_quote(c)
            || is_single_quote(c)
    };
    let mut word = text
        .trim_matches(around)
        .replace('-', "+")
        .replace('_', "/");
    word.retain(|c| !c.is_whitespace()); // Email clients wrap long lines.
    let config =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    GeneralPurpose::new(&STANDARD, config)
        .decode(word)
        .ok()?
        .try_into()
        .ok()
}
