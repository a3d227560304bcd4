//! The version of hotspare that a node names in its handshakes.

/// A version number: major, minor and patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub [u16; 3]);

impl Release {
    /// The version of this build.
    pub const CURRENT: Release = Release([
        number(env!("CARGO_PKG_VERSION_MAJOR")),
        number(env!("CARGO_PKG_VERSION_MINOR")),
        number(env!("CARGO_PKG_VERSION_PATCH")),
    ]);

    /// The oldest version that can be a peer. The handshake refuses any other.
    pub const OLDEST: Release = Release([0, 7, 0]);

    /// Describes a node that is older than [`Release::OLDEST`], and the fix. The text follows the node's name.
    #[must_use]
    pub fn refusal() -> String {
        format!(
            "is refused, because it runs a release before {}\nStop hotspare on all nodes and upgrade them together, \
             as described under \"Upgrade with a full stop\" in the manual.",
            Release::OLDEST
        )
    }

    /// Parses a version such as "1.2.3".
    #[must_use]
    pub fn from_text(text: &str) -> Option<Release> {
        let parts = text.split('.').map(|part| part.parse().ok());
        Some(Release(parts.collect::<Option<Vec<_>>>()?.try_into().ok()?))
    }

    pub(crate) fn to_bytes(self) -> impl Iterator<Item = u8> {
        self.0.into_iter().flat_map(u16::to_be_bytes)
    }

    /// Parses the beginning of `bytes`. A later release can append more.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Release> {
        Some(Release(
            bytes.as_chunks().0.first_chunk()?.map(u16::from_be_bytes),
        ))
    }
}

impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

const fn number(text: &str) -> u16 {
    match u16::from_str_radix(text, 10) {
        Ok(number) => number,
        Err(_) => panic!("a part of the version does not fit into 16 bits"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_fixed_and_can_be_extended() {
        let release = Release([1, 258, 3]);
        assert_eq!(release.to_bytes().collect::<Vec<_>>(), [0, 1, 1, 2, 0, 3]);
        assert_eq!(Release::parse(&[0, 1, 1, 2, 0, 3, 9]), Some(release));
        assert_eq!(Release::parse(&[0, 1, 1, 2, 0]), None);
        assert_eq!(Release::CURRENT.to_string(), env!("CARGO_PKG_VERSION"));
        assert_eq!(Release::from_text("1.258.3"), Some(release));
    }
}
