//! A voter's outstanding grants, stored in /run without syncing. They survive a daemon restart but not a reboot.

use hotspare_core::voter::{Grant, VolatileState};
use hotspare_core::{Epoch, Incarnation, LeaseRecord, NodeId, Timestamp};
use serde_json::{Value as Json, json};
use std::cell::Cell;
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
}

impl VolatileStore {
    #[must_use]
    pub fn new(path: PathBuf, scope: StateScope) -> VolatileStore {
        VolatileStore { path, scope, write_failed: Cell::new(false) }
    }

    /// Replaces the file atomically, without syncing.
    pub fn save(&self, memory: &VolatileState) {
        let (fresh, path) = (self.path.with_extension("new"), self.path.display());
        let text = serialize(self.scope, memory);
        let write = || std::fs::write(&fresh, &text).and_then(|()| std::fs::rename(&fresh, &self.path));
        // If /run is full, reuse the space of the old file. A crash in between only causes a quarantine.
        let written = write().or_else(|_| std::fs::remove_file(&self.path).and_then(|()| write()));
        match written {
            Ok(()) if self.write_failed.replace(false) => tracing::info!("{path} is writable again"),
            Ok(()) => {}
            Err(error) => {
                // Without the file, a restarted arbiter waits for a full lease, which is safe. A stale file is not.
                let _ = std::fs::remove_file(&self.path);
                if !self.write_failed.replace(true) {
                    tracing::warn!(
                        "cannot write {path}: {error}; if restarted, the arbiter will not vote for one lease duration"
                    );
                }
            }
        }
    }

    /// Returns the state that was saved in this scope, or `None` if it is missing or incomplete.
    #[must_use]
    pub fn load(&self) -> Option<VolatileState> {
        let StateScope { boot, voters } = self.scope;
        let json: Json = serde_json::from_slice(&std::fs::read(&self.path).ok()?).ok()?;
        let number = |json: &Json| json.as_str()?.parse::<u64>().ok();
        if number(&json["boot"])? != boot || number(&json["voters"])? != voters {
            return None;
        }
        let value = |json: &Json| {
            let incarnation = Incarnation { boot: number(&json[2])?, nonce: number(&json[3])? };
            Some(LeaseRecord::lease_term(Epoch(number(&json[0])?), NodeId(number(&json[1])?), incarnation))
        };
        let stamp = |json: &Json| Some(Timestamp { boot: number(&json[0])?, raw: number(&json[1])? });
        let grant = match &json["grant"] {
            Json::Null => None,
            grant => {
                let LeaseRecord { epoch, holder, incarnation, .. } = value(&grant["value"])?;
                let until = stamp(&grant["until"])?;
                Some(Grant { holder, incarnation, epoch, until })
            }
        };
        let released = match &json["released"] {
            Json::Null => None,
            released => Some(value(released)?),
        };
        // The outer `None` means invalid, and the inner `None` means that there is no deadline.
        let end = |json: &Json| match json {
            Json::Null => Some(None),
            end => stamp(end).map(Some),
        };
        let (quarantine, forced) = (end(&json["quarantine"])?, end(&json["forced"])?);
        // Older versions did not write these fields, and never voted on behalf of a fenced peer.
        let (credit, peer_voter_boot) =
            (json["credit"].as_bool().unwrap_or_default(), number(&json["fellow_boot"]).unwrap_or_default());
        Some(VolatileState { grant, released, quarantine, forced, credit, peer_boot: peer_voter_boot })
    }
}

fn serialize(StateScope { boot, voters }: StateScope, memory: &VolatileState) -> String {
    let value = |value: &LeaseRecord| {
        json!([
            value.epoch.0.to_string(),
            value.holder.0.to_string(),
            value.incarnation.boot.to_string(),
            value.incarnation.nonce.to_string()
        ])
    };
    let stamp = |stamp: &Timestamp| json!([stamp.boot.to_string(), stamp.raw.to_string()]);
    let grant = memory.grant.map(|grant| {
        let Grant { holder, incarnation, epoch, until } = grant;
        json!({"value": value(&LeaseRecord::lease_term(epoch, holder, incarnation)), "until": stamp(&until)})
    });
    let (quarantine, forced) = (memory.quarantine.as_ref().map(stamp), memory.forced.as_ref().map(stamp));
    let released = memory.released.as_ref().map(value);
    json!({"boot": boot.to_string(), "voters": voters.to_string(), "grant": grant, "released": released, "quarantine": quarantine, "forced": forced, "credit": memory.credit, "fellow_boot": memory.peer_boot.to_string()}).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_survives_a_restart_but_not_a_reboot() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.json");
        let incarnation = Incarnation { boot: u64::MAX, nonce: u64::MAX - 1 };
        let value = LeaseRecord::lease_term(Epoch(3), NodeId(u64::MAX - 2), incarnation);
        let until = Timestamp { boot: u64::MAX - 3, raw: 5 };
        let grant = Grant { holder: value.holder, incarnation, epoch: value.epoch, until };
        let memory = VolatileState {
            grant: Some(grant),
            released: Some(value),
            quarantine: Some(until),
            forced: Some(until),
            credit: true,
            peer_boot: u64::MAX - 4,
        };
        let volatile = |(boot, voters)| VolatileStore::new(path.clone(), StateScope { boot, voters });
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
        std::fs::write(&path, "{").unwrap();
        assert_eq!(volatile((9, 1)).load(), None);
    }

    #[test]
    fn a_failed_write_leaves_no_stale_state() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("default.json");
        let volatile = VolatileStore::new(path.clone(), StateScope { boot: 9, voters: 1 });
        volatile.save(&VolatileState::default());
        std::fs::create_dir(directory.path().join("default.new")).unwrap(); // Makes the write fail, even for root.
        volatile.save(&VolatileState::default());
        assert!(volatile.write_failed.get() && volatile.load().is_none() && !path.exists());
        std::fs::remove_dir(directory.path().join("default.new")).unwrap();
        volatile.save(&VolatileState::default());
        assert!(!volatile.write_failed.get() && volatile.load().is_some());
    }
}
