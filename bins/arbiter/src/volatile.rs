//! A voter's outstanding grants, stored in /run without syncing. They survive a daemon restart but not a reboot.

use hotspare_core::voter::{Grant, VolatileState};
use hotspare_core::{Epoch, Incarnation, LeaseRecord, NodeId, Timestamp};
use hotspare_os::files;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

/// The conditions under which stored grants are valid. After a reboot or a change of voters, they are unknown.
#[derive(Clone, Copy)]
pub struct StateScope {
    pub boot: u64,
    /// The digest of the voter list.
    pub voters: u64,
}

/// The file that holds the volatile state of one group's voter.
pub struct VolatileStore {
    path: PathBuf,
    pub scope: StateScope,
    /// The last write failed. This limits the warning to one per failure.
    write_failed: Cell<bool>,
    /// The state in the file without its deadline, and the length of the file.
    saved: Cell<Option<(VolatileState, usize)>>,
}

impl VolatileStore {
    #[must_use]
    pub fn new(path: PathBuf, scope: StateScope) -> VolatileStore {
        VolatileStore {
            path,
            scope,
            write_failed: Cell::new(false),
            saved: Cell::new(None),
        }
    }

    /// Stores `memory` without syncing.
    ///
    /// A renewal overwrites the file, which is much cheaper than replacing it. It only raises the digits of a deadline,
    /// so even a partial write leaves one that is not earlier.
    pub fn save(&self, memory: &VolatileState) {
        let text = serialize(self.scope, memory);
        let mut timeless = *memory;
        if let Some(grant) = &mut timeless.grant {
            grant.until = Timestamp::default();
        }

        let shape = Some((timeless, text.len()));
        let overwrite = || {
            File::options()
                .write(true)
                .open(&self.path)?
                .write_all(text.as_bytes())
        };
        if self.saved.replace(shape) != shape || self.write_failed.get() || overwrite().is_err() {
            self.replace(&text);
        }
    }

    /// Replaces the file atomically.
    fn replace(&self, text: &str) {
        let fresh = self.path.with_extension("new");
        let path = self.path.display();
        let write =
            || std::fs::write(&fresh, text).and_then(|()| std::fs::rename(&fresh, &self.path));
        // If /run is full, reuse the space of the old file. A crash in between only causes a quarantine.
        let written = write().or_else(|_| std::fs::remove_file(&self.path).and_then(|()| write()));

        match written {
            Ok(()) if self.write_failed.replace(false) => {
                tracing::info!("{path} is writable again")
            }
            Ok(()) => {}
            Err(error) => {
                // Without the file, a restarted arbiter waits for a full lease, which is safe. A stale file is not.
                let _ = std::fs::remove_file(&self.path);
                if !self.write_failed.replace(true) {
                    tracing::warn!(
                        "cannot write {path}: {error}; if restarted, the arbiter will not vote \
                         for one lease duration"
                    );
                }
            }
        }
    }

    /// Returns the state that was saved in this scope, or `None` if it is missing or incomplete.
    #[must_use]
    pub fn load(&self) -> Option<VolatileState> {
        let stored: StoredState = files::read_json(&self.path).ok()?;
        if stored.boot.0 != self.scope.boot || stored.voters.0 != self.scope.voters {
            return None;
        }

        let value = |[epoch, holder, boot, nonce]: [Decimal; 4]| {
            LeaseRecord::lease_term(
                Epoch(epoch.0),
                NodeId(holder.0),
                Incarnation {
                    boot: boot.0,
                    nonce: nonce.0,
                },
            )
        };
        let stamp = |[boot, raw]: [Decimal; 2]| Timestamp {
            boot: boot.0,
            raw: raw.0,
        };
        let grant = stored.grant.map(|grant| {
            let term = value(grant.value);
            Grant {
                holder: term.holder,
                incarnation: term.incarnation,
                epoch: term.epoch,
                until: stamp(grant.until),
            }
        });

        Some(VolatileState {
            grant,
            released: stored.released.map(value),
            quarantine: stored.quarantine.map(stamp),
            forced: stored.forced.map(stamp),
            credit: stored.credit,
            peer_boot: stored.peer_boot.0,
            must_catch_up: stored.must_catch_up,
        })
    }
}

/// A number that is stored as a string.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Decimal(u64);

impl TryFrom<String> for Decimal {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Decimal, Self::Error> {
        text.parse().map(Decimal)
    }
}

impl From<Decimal> for String {
    fn from(number: Decimal) -> String {
        number.0.to_string()
    }
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct StoredState {
    boot: Decimal,
    #[serde(default)]
    credit: bool,
    #[serde(default, rename = "fellow_boot")]
    peer_boot: Decimal,
    forced: Option<[Decimal; 2]>,
    grant: Option<StoredGrant>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    must_catch_up: bool,
    quarantine: Option<[Decimal; 2]>,
    released: Option<[Decimal; 4]>,
    voters: Decimal,
}

#[derive(Serialize, Deserialize)]
struct StoredGrant {
    until: [Decimal; 2],
    value: [Decimal; 4],
}

fn serialize(scope: StateScope, memory: &VolatileState) -> String {
    let value = |it: LeaseRecord| {
        [
            it.epoch.0,
            it.holder.0,
            it.incarnation.boot,
            it.incarnation.nonce,
        ]
        .map(Decimal)
    };
    let stamp = |it: Timestamp| [it.boot, it.raw].map(Decimal);
    let grant = memory.grant.map(|grant| StoredGrant {
        until: stamp(grant.until),
        value: value(LeaseRecord::lease_term(
            grant.epoch,
            grant.holder,
            grant.incarnation,
        )),
    });

    let stored = StoredState {
        boot: Decimal(scope.boot),
        credit: memory.credit,
        peer_boot: Decimal(memory.peer_boot),
        must_catch_up: memory.must_catch_up,
        forced: memory.forced.map(stamp),
        grant,
        quarantine: memory.quarantine.map(stamp),
        released: memory.released.map(value),
        voters: Decimal(scope.voters),
    };
    serde_json::to_string(&stored).expect("all keys are strings")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_catch_up_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let store = VolatileStore::new(
            directory.path().join("default.json"),
            StateScope { boot: 9, voters: 1 },
        );
        let memory = VolatileState {
            must_catch_up: true,
            ..VolatileState::default()
        };
        store.save(&memory);
        assert_eq!(store.load(), Some(memory));
    }

    #[test]
    fn state_survives_a_restart_but_not_a_reboot() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.json");
        let incarnation = Incarnation {
            boot: u64::MAX,
            nonce: u64::MAX - 1,
        };
        let value = LeaseRecord::lease_term(Epoch(3), NodeId(u64::MAX - 2), incarnation);
        let until = Timestamp {
            boot: u64::MAX - 3,
            raw: 5,
        };
        let grant = Grant {
            holder: value.holder,
            incarnation,
            epoch: value.epoch,
            until,
        };
        let memory = VolatileState {
            grant: Some(grant),
            released: Some(value),
            quarantine: Some(until),
            forced: Some(until),
            credit: true,
            peer_boot: u64::MAX - 4,
            must_catch_up: false,
        };
        let volatile =
            |(boot, voters)| VolatileStore::new(path.clone(), StateScope { boot, voters });
        volatile((9, 1)).save(&memory);
        // The format is fixed because the next release reads it after an upgrade.
        let value = r#"["3","18446744073709551613","18446744073709551615","18446744073709551614"]"#;
        let until = r#"["18446744073709551612","5"]"#;
        let text = format!(
            r#"{{"boot":"9","credit":true,"fellow_boot":"18446744073709551611","forced":{until},"grant":{{"until":{until},"value":{value}}},"quarantine":{until},"released":{value},"voters":"1"}}"#
        );
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
        assert_eq!(volatile((9, 1)).load(), Some(memory));
        assert_eq!(volatile((10, 1)).load(), None);
        assert_eq!(volatile((9, 2)).load(), None);
        std::fs::write(
            &path,
            r#"{"boot":"9","grant":null,"quarantine":null,"released":null,"voters":"1"}"#,
        )
        .unwrap();
        assert_eq!(volatile((9, 1)).load(), Some(VolatileState::default()));
        std::fs::write(&path, "{").unwrap();
        assert_eq!(volatile((9, 1)).load(), None);
    }

    #[test]
    fn only_a_renewal_overwrites_the_file() {
        use std::os::unix::fs::MetadataExt;

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.json");
        let volatile = VolatileStore::new(path.clone(), StateScope { boot: 9, voters: 1 });
        let save = |epoch, boot| {
            let grant = Some(Grant {
                holder: NodeId(1),
                incarnation: Incarnation { boot: 1, nonce: 1 },
                epoch: Epoch(epoch),
                until: Timestamp { boot, raw: 5 },
            });
            let memory = VolatileState {
                grant,
                ..VolatileState::default()
            };
            volatile.save(&memory);
            assert_eq!(volatile.load(), Some(memory));
            path.metadata().unwrap().ino()
        };

        assert_eq!(save(1, 10), save(1, 20));
        assert_ne!(save(1, 30), save(2, 40));
        assert_ne!(save(2, 99), save(2, 100));
        std::fs::remove_file(&path).unwrap();
        save(2, 101);
    }

    #[test]
    fn a_failed_write_leaves_no_stale_state() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.json");
        let volatile = VolatileStore::new(path.clone(), StateScope { boot: 9, voters: 1 });
        volatile.save(&VolatileState::default());
        std::fs::create_dir(directory.path().join("default.new")).unwrap(); // Makes the write fail, even for root.
        volatile.save(&VolatileState {
            credit: true,
            ..VolatileState::default()
        });
        assert!(volatile.write_failed.get() && volatile.load().is_none() && !path.exists());
        std::fs::remove_dir(directory.path().join("default.new")).unwrap();
        volatile.save(&VolatileState::default());
        assert!(!volatile.write_failed.get() && volatile.load().is_some());
    }
}
