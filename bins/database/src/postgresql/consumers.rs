//! Carries the replication slots of the user's own replicas and subscribers across a failover.
//!
//! A standby mirrors the primary's physical slots, and PostgreSQL 17 synchronizes logical ones. A file lists the slots
//! that belong to the primary's role, so that those which a user has created on a standby are left alone.

use super::{Postgresql, fields};
use crate::Result;
use crate::adapter::finding;
use crate::cluster::{Cluster, Peer};
use hotspare_core::eligibility::{Cause, Reason};

const FILE: &str = "hotspare.slots";
/// The columns `failover` and `synced` exist since PostgreSQL 17.
const SELECT: &str = "SELECT slot_name, slot_type = 'logical', active, restart_lsn, \
    (to_jsonb(slot) ->> 'failover')::bool, (to_jsonb(slot) ->> 'synced')::bool \
    FROM pg_replication_slots slot WHERE NOT temporary AND slot_name !~ '^hotspare_[0-9a-f]{16}$' ORDER BY 1;";
const SYNCS: &str = "current_setting('sync_replication_slots', true) = 'on'";

struct Slot {
    name: String,
    logical: bool,
    active: bool,
    /// Empty if the slot retains no WAL.
    position: String,
    failover: bool,
    synced: bool,
}

fn parse(rows: &str) -> Result<Vec<Slot>> {
    let slot = |row| {
        let [name, logical, active, position, failover, synced] = fields(row)?;
        let [logical, active, failover, synced] = [logical, active, failover, synced].map(|flag| flag == "t");
        Ok(Slot { name: name.into(), logical, active, position: position.into(), failover, synced })
    };
    rows.lines().map(slot).collect()
}

fn remember<'a>(server: &Postgresql, slots: impl Iterator<Item = &'a Slot>) -> Result<()> {
    server.instance.write_private(FILE, &slots.map(|slot| format!("{}\n", slot.name)).collect::<String>())
}

/// Describes the logical slots that do not survive a failover.
pub fn notes(server: &mut Postgresql) -> Result<Vec<String>> {
    let lost = parse(&server.query(SELECT)?)?.into_iter().filter(|slot| slot.logical && !slot.failover);
    Ok(lost.map(|it| format!("a failover drops the logical slot {} (enable its failover option)", it.name)).collect())
}

pub fn on_primary(server: &mut Postgresql) -> Result<Vec<Reason>> {
    let slots = parse(&server.query(SELECT)?)?;
    remember(server, slots.iter())?;
    // A standby's copy of a slot becomes usable only after the subscriber has passed such a record.
    if slots.iter().any(|slot| slot.failover) {
        server.query("SELECT pg_log_standby_snapshot();")?;
    }
    Ok(notes(server)?.into_iter().map(|text| Reason::new(Cause::Notice, text)).collect())
}

fn is_synchronized(own: &[Slot], name: &str) -> bool {
    own.iter().any(|slot| slot.name == name && slot.synced && !slot.position.is_empty())
}

fn unsynchronized(name: &str) -> String {
    format!(
        "the failover slot {name} is not synchronized yet (it needs sync_replication_slots, hot_standby_feedback and \
         a running subscriber)"
    )
}

/// Describes a failover slot that PostgreSQL has yet to synchronize to this standby.
pub fn awaited_slot(server: &mut Postgresql, cluster: &Cluster, primary: &Peer) -> Result<Option<String>> {
    if !server.holds(SYNCS)? {
        return Ok(None);
    }
    let Ok(rows) = server.instance.ask(cluster, primary, SELECT) else {
        return Ok(Some(format!("it has not compared its failover slots with those of {} yet", primary.name)));
    };
    let own = parse(&server.query(SELECT)?)?;
    let missing = parse(&rows)?.into_iter().find(|slot| slot.failover && !is_synchronized(&own, &slot.name));
    Ok(missing.map(|slot| unsynchronized(&slot.name)))
}

/// Reports a slot on a standby that makes one of the nodes retain WAL without limit.
fn misplaced(slot: &Slot, on_primary: &[Slot]) -> Option<Reason> {
    let problem = match on_primary.iter().find(|other| other.name == slot.name) {
        None if !slot.active && !slot.position.is_empty() => "is unused and retains WAL (drop it)",
        Some(other) if slot.active && !slot.logical && !other.active && !other.position.is_empty() => {
            "is used here, but retains WAL on the primary (connect its consumer to the service address)"
        }
        _ => return None,
    };
    Some(finding(format!("the slot {} {problem}", slot.name)))
}

pub fn on_standby(server: &mut Postgresql, cluster: &Cluster, primary: &Peer) -> Result<Vec<Reason>> {
    // The comparison of the settings reports a failed login.
    let Ok(rows) = server.instance.ask(cluster, primary, SELECT) else { return Ok(Vec::new()) };
    let wanted = parse(&rows)?;
    let own = parse(&server.query(SELECT)?)?;
    let known = server.instance.read_private(FILE)?;
    let syncs = server.holds(SYNCS)?;
    let is_stranded = |slot: &&Slot| {
        let is_kept = if slot.logical { slot.synced && syncs } else { wanted.iter().any(|it| it.name == slot.name) };
        !is_kept && (slot.failover || known.lines().any(|name| name == slot.name))
    };
    let mut found = Vec::new();
    for Slot { name, logical, synced, .. } in own.iter().filter(is_stranded).filter(|slot| !slot.active) {
        if *logical && *synced {
            found.push(finding(format!("the slot {name} retains WAL here (set sync_replication_slots = on)")));
        } else {
            eprintln!("dropping the replication slot {name}, which belongs to the primary");
            server.query(&format!("SELECT pg_drop_replication_slot('{name}');"))?;
        }
    }
    found.extend(own.iter().filter(|slot| !is_stranded(slot)).filter_map(|slot| misplaced(slot, &wanted)));
    let busy = own.iter().filter(is_stranded).filter(|slot| slot.active);
    remember(server, wanted.iter().filter(|slot| !slot.logical).chain(busy))?;
    for Slot { name, logical, position, failover, .. } in &wanted {
        if !logical {
            server.query(&format!(include_str!("mirror.sql"), name = name, position = position))?;
        } else if *failover && !is_synchronized(&own, name) {
            found.push(finding(unsynchronized(name)));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_that_nothing_advances_is_reported() {
        let is_reported = |own, primary| misplaced(&parse(own).unwrap()[0], &parse(primary).unwrap()).is_some();
        let [idle, used] = ["own|f|f|0/1||", "own|f|t|0/1||"];
        assert!(is_reported(idle, "") && is_reported(used, idle));
        assert!(!is_reported(idle, used) && !is_reported(used, "") && !is_reported("own|f|f|||", ""));
    }
}
