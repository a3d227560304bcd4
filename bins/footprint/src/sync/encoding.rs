//! Packs the items of an offer. The lease clients relay them in small messages, so fewer bytes arrive sooner.

use hotspare_footprint::copy::Contents;
use hotspare_footprint::copy::merge::Index;
use hotspare_footprint::files::digest;
use miniz_oxide::deflate::compress_to_vec_zlib;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use std::io;

const ITEM_MAX: usize = 64 << 20;

pub fn compress(bytes: &[u8]) -> Vec<u8> {
    compress_to_vec_zlib(bytes, 3)
}

/// Reads a compressed index.
pub fn read_index(bytes: &[u8]) -> io::Result<Index> {
    let json = decompress_to_vec_zlib_with_limit(bytes, ITEM_MAX)
        .map_err(|error| io::Error::other(error.to_string()))?;
    Ok(serde_json::from_slice(&json)?)
}

/// Joins contents, each after its length.
pub fn bundle<'a>(contents: impl Iterator<Item = &'a Vec<u8>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for content in contents {
        bytes.extend((content.len() as u32).to_be_bytes());
        bytes.extend(content);
    }
    compress(&bytes)
}

/// Returns the contents in a bundle. The installer refuses a change for which one is missing.
pub fn unbundle(bytes: &[u8]) -> Contents {
    let bytes = decompress_to_vec_zlib_with_limit(bytes, ITEM_MAX).unwrap_or_default();
    let mut rest = bytes.as_slice();
    let mut contents = Contents::new();
    while let Some((length, after)) = rest.split_first_chunk()
        && let Some((content, after)) = after.split_at_checked(u32::from_be_bytes(*length) as usize)
    {
        contents.insert(digest(content), content.into());
        rest = after;
    }
    contents
}
