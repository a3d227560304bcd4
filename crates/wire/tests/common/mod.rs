//! A readable notation for expected bytes.
#![allow(dead_code, reason = "each test binary uses only some helpers")]

/// Parses bytes: `7` is a big-endian 64-bit number, and `x0701` is two literal bytes.
pub fn bytes(text: &str) -> Vec<u8> {
    let one = |word: &str| match word.strip_prefix('x') {
        Some(hex) => unhex(hex),
        None => word.parse::<u64>().unwrap().to_be_bytes().to_vec(),
    };
    text.split_whitespace().flat_map(one).collect()
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}
