//! GTID positions.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gtid {
    pub domain: u32,
    pub server: u32,
    pub sequence: u64,
}

/// The last transaction of each replication domain. In strict mode, sequence numbers only grow within a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position(BTreeMap<u32, Gtid>);

impl Position {
    /// Parses a comma-separated list, which may name a domain more than once.
    pub fn parse(text: &str) -> Self {
        let gtid = |word: &str| {
            let mut parts = word.trim().split('-');
            Some(Gtid {
                domain: parts.next()?.parse().ok()?,
                server: parts.next()?.parse().ok()?,
                sequence: parts.next()?.parse().ok()?,
            })
        };
        let mut position = Self::default();
        text.split(',')
            .filter_map(gtid)
            .for_each(|gtid| position.advance(gtid));
        position
    }

    pub fn sequence(&self, domain: u32) -> u64 {
        self.0.get(&domain).map_or(0, |gtid| gtid.sequence)
    }

    pub fn advance(&mut self, gtid: Gtid) {
        if gtid.sequence > self.sequence(gtid.domain) {
            self.0.insert(gtid.domain, gtid);
        }
    }

    pub fn covers(&self, other: &Self) -> bool {
        other
            .0
            .values()
            .all(|gtid| gtid.sequence <= self.sequence(gtid.domain))
    }

    /// Returns a number that grows with every transaction.
    pub fn count(&self) -> u64 {
        self.0
            .values()
            .fold(0, |sum, gtid| sum.saturating_add(gtid.sequence))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self
            .0
            .values()
            .map(|gtid| format!("{}-{}-{}", gtid.domain, gtid.server, gtid.sequence));
        f.write_str(&words.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_merge_by_domain() {
        let merged = Position::parse("0-1-7,2-1-3,,0-9-8,0-1-5");
        assert_eq!(
            (merged.to_string().as_str(), merged.count()),
            ("0-9-8,2-1-3", 11)
        );
        assert!(merged.covers(&Position::parse("0-1-8")) && merged.covers(&Position::parse("")));
        assert!(!merged.covers(&Position::parse("0-1-1,1-1-1")));
    }
}
