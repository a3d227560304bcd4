//! The list of files and fingerprints that a primary sends to its standbys, over and over, in pages.
//! A standby sends only the paths that it knows, so that the primary looks at those too.
//!
//! A page has the manifest's digest (8 bytes), its own index (2) and the number of pages (2), then a part of the JSON.

use hotspare_footprint::files::{MISSING, add_roots, digest, fingerprint};
use hotspare_remote_protocol::footprint::{Accepted, Entries, Roots, Versions};
use hotspare_wire::footprint::MESSAGE_MAX;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const HEADER: usize = 12;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub is_primary: bool,
    roots: Roots,
    files: BTreeMap<String, u64>,
    /// What the primary has accepted, for a candidate that has joined since.
    #[serde(default)]
    pub accepted: Accepted,
    #[serde(default, skip_serializing_if = "Versions::is_empty")]
    pub versions: Versions,
}

impl Manifest {
    pub fn new(roots: Roots, entries: &Entries) -> Manifest {
        Manifest {
            is_primary: true,
            accepted: Accepted::default(),
            versions: Versions::new(),
            roots,
            files: entries
                .iter()
                .map(|(path, entry)| (path.clone(), fingerprint(Some(entry))))
                .collect(),
        }
    }

    pub fn of_standby(roots: Roots) -> Manifest {
        Manifest {
            is_primary: false,
            ..Manifest::new(roots, &Entries::new())
        }
    }

    /// Adds the paths of a standby to those that the primary scans.
    pub fn add_standby_roots(&self, roots: &mut Roots) {
        if !self.is_primary {
            add_roots(roots, self.roots.clone());
        }
    }

    /// Returns what a standby scans. Its links may lead elsewhere, so this includes every file of the primary.
    pub fn roots(&self) -> Roots {
        self.files
            .keys()
            .map(|path| (path.clone(), 0))
            .chain(self.roots.clone())
            .collect()
    }

    /// Checks whether the primary has looked for `path`. It has not if only a standby's link leads there.
    fn covers(&self, path: &str) -> bool {
        let depth = |parent: &Path| self.roots.get(parent.to_str()?).copied().map(usize::from);
        Path::new(path)
            .ancestors()
            .enumerate()
            .any(|(level, parent)| depth(parent) >= Some(level))
    }

    /// Returns the paths at which `local` differs in a way that has not been accepted.
    pub fn differences(&self, local: &Entries, accepted: &Accepted) -> BTreeSet<String> {
        let both = |path| {
            [
                self.files.get(path).copied().unwrap_or(MISSING),
                fingerprint(local.get(path)),
            ]
            .into()
        };
        self.files
            .keys()
            .chain(local.keys().filter(|path| self.covers(path)))
            .filter(|path| !accepted.allows(path, &both(*path)))
            .cloned()
            .collect()
    }

    /// Checks whether the service has opened `path`, refers to it, or reads it by convention.
    pub fn needs(&self, path: &str) -> bool {
        self.roots.contains_key(path) || hotspare_footprint::places::is_in_effect(Path::new(path))
    }

    pub fn pages(&self) -> Vec<Vec<u8>> {
        let bytes = serde_json::to_vec(self).expect("plain data");
        let version = digest(&bytes).to_be_bytes();
        let parts = bytes.chunks(MESSAGE_MAX - HEADER);
        let count = u16::try_from(parts.len()).unwrap_or(u16::MAX);
        (0..count)
            .zip(parts)
            .map(|(index, part)| {
                [
                    &version[..],
                    &index.to_be_bytes(),
                    &count.to_be_bytes(),
                    part,
                ]
                .concat()
            })
            .collect()
    }
}

/// Collects the pages from one node.
#[derive(Default)]
pub struct Assembler {
    version: [u8; 8],
    parts: BTreeMap<u16, Vec<u8>>,
}

impl Assembler {
    /// Returns the manifest each time that all of its pages have arrived.
    pub fn add(&mut self, page: &[u8]) -> Option<Manifest> {
        let (version, rest) = page.split_first_chunk()?;
        let (index, rest) = rest.split_first_chunk()?;
        let (count, part) = rest.split_first_chunk()?;
        if std::mem::replace(&mut self.version, *version) != *version {
            self.parts.clear();
        }
        self.parts.insert(u16::from_be_bytes(*index), part.to_vec());
        if self.parts.len() < u16::from_be_bytes(*count).into() {
            return None;
        }
        serde_json::from_slice(
            &std::mem::take(&mut self.parts)
                .into_values()
                .collect::<Vec<_>>()
                .concat(),
        )
        .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_remote_protocol::footprint::{Content, Entry};

    fn entries(files: std::ops::Range<u32>, digest: u64) -> Entries {
        let entry = Entry {
            content: Content::File(digest),
            user: "root".into(),
            group: "root".into(),
            mode: 0o644,
            has_acl: false,
        };
        files
            .map(|n| (format!("/etc/{n}"), entry.clone()))
            .collect()
    }

    #[test]
    fn lost_reordered_and_outdated_pages_never_yield_an_inconsistent_manifest() {
        let [old, new] = [1, 2].map(|digest| Manifest::new(Roots::new(), &entries(0..200, digest)));
        let pages = new.pages();
        assert!(pages.len() > 3 && pages.iter().all(|page| page.len() <= MESSAGE_MAX));
        let mut assembler = Assembler::default();
        for page in [&old.pages()[0], &vec![1]]
            .into_iter()
            .chain(pages[1..].iter().rev())
            .chain(&pages[1..])
        {
            assert_eq!(assembler.add(page), None);
        }
        assert_eq!(assembler.add(&pages[0]), Some(new));
    }

    #[test]
    fn a_file_that_only_the_standby_knows_is_compared() {
        let standby = Manifest::of_standby([("/etc/0".into(), 0), ("/etc/1".into(), 0)].into());
        let received = Assembler::default().add(&standby.pages()[0]).unwrap();
        let mut roots: Roots = [("/etc/0".into(), 6)].into();
        received.add_standby_roots(&mut roots);
        let former_primary = Manifest::new([("/etc/2".into(), 0)].into(), &Entries::new());
        former_primary.add_standby_roots(&mut roots);
        assert_eq!(
            roots,
            Roots::from([("/etc/0".into(), 6), ("/etc/1".into(), 0)])
        );
        let found = Manifest::new(roots, &entries(0..1, 1))
            .differences(&entries(0..2, 1), &Accepted::default());
        assert_eq!(found, BTreeSet::from(["/etc/1".to_owned()]));
    }

    #[test]
    fn an_accepted_difference_returns_when_a_file_changes_again() {
        let manifest = Manifest::new([("/etc/2".into(), 0)].into(), &entries(0..2, 1));
        let mut accepted = Accepted::default();
        assert_eq!(
            manifest.differences(&entries(1..4, 1), &accepted),
            ["/etc/0".into(), "/etc/2".into()].into()
        );
        accepted.files.insert(
            "/etc/0".into(),
            [1, 2]
                .map(|it| fingerprint(entries(0..1, it).get("/etc/0")))
                .into(),
        );
        assert!(
            !manifest
                .differences(&entries(0..2, 2), &accepted)
                .contains("/etc/0")
        );
        assert!(
            manifest
                .differences(&entries(0..2, 3), &accepted)
                .contains("/etc/0")
        );
    }
}
