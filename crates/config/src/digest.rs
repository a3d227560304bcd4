//! The digest by which nodes compare their configurations.

/// Ends a line that the NixOS module derives from the node's services, which a witness does not have.
const DERIVED: &[u8] = b" // derived by the NixOS module\n";

/// Hashes a configuration without its derived lines.
#[must_use]
pub fn digest(text: &[u8]) -> u64 {
    let shared: Vec<&[u8]> =
        text.split_inclusive(|byte| *byte == b'\n').filter(|line| !line.ends_with(DERIVED)).collect();
    hotspare_core::id::fnv1a(&shared.concat())
}

#[cfg(test)]
mod tests {
    use super::digest;

    #[test]
    fn only_derived_lines_are_left_out() {
        let shared = b"a // derived\r\n\nc";
        assert_eq!(digest(shared), hotspare_core::id::fnv1a(shared), "earlier releases hash the whole text");
        assert_eq!(digest(b"a // derived\r\n  b // derived by the NixOS module\n\nc"), digest(shared));
    }
}
