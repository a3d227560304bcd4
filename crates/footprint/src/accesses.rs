//! The file accesses that `hotspare-footprint` has observed.

use super::{files, places};
use nix::sys::fanotify::MaskFlags;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// What the services of one group have accessed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Accesses {
    pub opened: BTreeSet<PathBuf>,
    /// The last file in each directory. It may have been renamed since.
    pub written: BTreeMap<PathBuf, PathBuf>,
}

impl Accesses {
    /// Adds accesses that happened later.
    pub fn merge(&mut self, later: &Accesses) {
        self.opened.extend(later.opened.iter().cloned());
        self.written.extend(later.written.clone());
    }

    /// Returns whether there was room for the access. Logs and caches take none, so that they cannot displace data.
    pub fn record(&mut self, path: PathBuf, mask: MaskFlags) -> bool {
        if self.written.len().max(self.opened.len()) >= files::FILES_MAX {
            return false;
        }
        if mask.contains(MaskFlags::FAN_CLOSE_WRITE)
            && !places::is_log(&path)
            && let Some(parent) = path.parent()
            && places::destinations(parent)
                .iter()
                .any(|it| places::data_directory(it, &[]).is_some())
        {
            self.written.insert(parent.into(), path.clone());
        }
        if mask.contains(MaskFlags::FAN_OPEN) {
            self.opened.insert(path);
        }
        true
    }
}
