//! Translates between the IDs of this machine's accounts and those that a NixOS group stores on its volume.
//!
//! NixOS never renumbers an account, so a machine on which a service has already run keeps the ID that was allocated
//! there. The group's bind mounts then swap the two numbers, and neither the account nor its local files change.

use hotspare_os::{files, process};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// The directory with the specification of each group, which nixos-module/state.nix writes.
pub const SPECS: &str = "/etc/hotspare/state";

/// The ID of each account.
pub type Ids = BTreeMap<String, u32>;

/// Reads /etc/passwd or /etc/group. The first entry for a name wins.
pub fn read_ids(path: impl AsRef<Path>) -> std::io::Result<Ids> {
    let entry = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    let text = process::text(&std::fs::read(path)?);
    Ok(text.lines().rev().filter_map(entry).collect())
}

/// Returns whether the owners in a state directory are accounts of this machine. systemd sets the owner of a dynamic
/// user's directory by itself, and a container has its own accounts.
#[must_use]
pub fn has_host_ids(directory: &str, guest_directories: &[String]) -> bool {
    !directory.starts_with("/var/lib/private/")
        && guest_directories.iter().all(|it| it != directory)
}

/// Pairs of IDs that are exchanged, so the same translation leads to the volume and back.
#[derive(Clone, Debug, Default)]
pub struct Swaps(BTreeMap<u32, u32>);

impl Swaps {
    #[must_use]
    pub fn between(local: &Ids, stored: &Ids) -> Swaps {
        let pairs = stored.iter();
        let pairs = pairs.filter_map(|(name, id)| Some((*local.get(name)?, *id)));
        let both_ways = pairs.flat_map(|(one, other)| [(one, other), (other, one)]);
        Swaps(both_ways.filter(|(one, other)| one != other).collect())
    }

    #[must_use]
    pub fn apply(&self, id: u32) -> u32 {
        self.0.get(&id).copied().unwrap_or(id)
    }

    /// Lists the ranges in the syntax of mount(8). An ID outside all of them could not be used.
    fn ranges(&self, kind: char) -> Vec<String> {
        let mut ranges = Vec::new();
        let mut next = 0;
        for (&from, to) in &self.0 {
            ranges.extend((next < from).then(|| format!("{kind}:{next}:{next}:{}", from - next)));
            ranges.push(format!("{kind}:{from}:{to}:1"));
            next = from.saturating_add(1);
        }
        ranges.push(format!("{kind}:{next}:{next}:{}", u32::MAX - next));
        ranges
    }
}

#[derive(Clone, Debug, Default)]
pub struct IdMap {
    pub users: Swaps,
    pub groups: Swaps,
    guest_directories: Vec<String>,
}

impl IdMap {
    /// Returns the translation for `group` in the active generation.
    #[must_use]
    pub fn of(group: &str) -> IdMap {
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct Stored {
            uids: Ids,
            gids: Ids,
            guest_directories: Vec<String>,
        }

        let swaps = |path, stored| Swaps::between(&read_ids(path).unwrap_or_default(), stored);
        match &files::read_json::<Stored>(format!("{SPECS}/{group}.json")) {
            Ok(stored) => IdMap {
                users: swaps("/etc/passwd", &stored.uids),
                groups: swaps("/etc/group", &stored.gids),
                guest_directories: stored.guest_directories.clone(),
            },
            Err(_) => IdMap::default(),
        }
    }

    /// Returns the translation for one bind mount.
    #[must_use]
    pub fn at(&self, mount_point: &str) -> IdMap {
        if !has_host_ids(mount_point, &self.guest_directories) {
            return IdMap::default();
        }
        self.clone()
    }

    /// Returns the option of a bind mount that translates, unless nothing needs to be.
    #[must_use]
    pub fn mount_option(&self) -> Option<String> {
        let is_needed = !self.users.0.is_empty() || !self.groups.0.is_empty();
        let ranges = [self.users.ranges('u'), self.groups.ranges('g')].concat();
        is_needed.then(|| format!("X-mount.idmap={}", ranges.join(" ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ids_that_differ_are_swapped_and_all_others_stay_usable() {
        let ids = |list: &[(&str, u32)]| Ids::from_iter(list.iter().map(|it| (it.0.into(), it.1)));
        let stored = ids(&[("app", 40000), ("db", 71), ("new", 50000)]);
        let map = |local| IdMap {
            users: Swaps::between(&ids(local), &stored),
            guest_directories: vec!["/srv/container".into()],
            ..IdMap::default()
        };

        assert_eq!(map(&[("app", 40000), ("db", 71)]).mount_option(), None);
        let map = map(&[("app", 993), ("db", 71), ("other", 994)]);
        let translated = [993, 40000, 71, 994].map(|it| map.users.apply(it));
        assert_eq!(translated, [40000, 993, 71, 994]);
        assert_eq!(
            map.mount_option().unwrap(),
            "X-mount.idmap=u:0:0:993 u:993:40000:1 u:994:994:39006 u:40000:993:1 \
             u:40001:40001:4294927294 g:0:0:4294967295"
        );
        assert_eq!(map.at("/var/lib/private/app").mount_option(), None);
        assert_eq!(map.at("/srv/container").mount_option(), None);
    }
}
