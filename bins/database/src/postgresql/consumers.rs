//! Carries the replication slots of the user's own replicas and subscribers across a failover.
//!
//! A standby mirrors the primary's physical slots, and PostgreSQL 17 synchronizes logical ones. A file lists the slots
//! that belong to the primary's role, so that those which a user has created on a standby are left alone.

use super::{Postgresql, fields, number};
use crate::adapter::{Role, finding, last_resort, notice};
use crate::cluster::{GroupClient, Peer};
use hotspare_core::eligibility::Reason;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;

const FILE: &str = "hotspare.slots";
/// The columns `failover`, `synced` and `invalidation_reason` exist since PostgreSQL 17.
const SELECT: &str = "SELECT slot_name, slot_type = 'logical', active, restart_lsn, \
    (to_jsonb(slot) ->> 'failover')::bool, (to_jsonb(slot) ->> 'synced')::bool, to_jsonb(slot) ->> 'invalidation_reason' IS NOT NULL, \
    div(restart_lsn - '0/0', pg_size_bytes(current_setting('wal_segment_size'))) \
    FROM pg_replication_slots slot WHERE NOT temporary AND slot_name !~ '^hotspare_[0-9a-f]{16}$' ORDER BY 1;";
const STREAMS: &str = "EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')";
const SYNCS: &str = "current_setting('sync_replication_slots', true) = 'on'";
/// A slot stays marked as synchronized when the worker has stopped.
const IS_SYNCING: &str = "current_setting('hot_standby_feedback') = 'on' \
    AND EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'slotsync worker')";

struct Slot {
    name: String,
    logical: bool,
    active: bool,
    /// Empty if the slot retains no WAL.
    position: String,
    failover: bool,
    synced: bool,
    invalid: bool,
    /// The number of the oldest WAL segment that it retains.
    segment: Option<u64>,
}

fn parse_slot(row: &str) -> Result<Slot> {
    let [
        name,
        logical,
        active,
        position,
        failover,
        synced,
        invalid,
        segment,
    ] = fields(row)?;
    Ok(Slot {
        name: name.into(),
        logical: logical == "t",
        active: active == "t",
        position: position.into(),
        failover: failover == "t",
        synced: synced == "t",
        invalid: invalid == "t",
        segment: (!segment.is_empty()).then(|| number(segment)).transpose()?,
    })
}

fn parse(rows: &str) -> Result<Vec<Slot>> {
    rows.lines().map(parse_slot).collect()
}

fn local_slots(server: &mut Postgresql) -> Result<Vec<Slot>> {
    parse(&server.query(SELECT)?)
}

fn remember<'a>(server: &Postgresql, slots: impl Iterator<Item = &'a Slot>) -> Result {
    let _lock = server.instance.lock()?;
    server.instance.write_private(
        FILE,
        &slots
            .map(|slot| format!("{}\n", slot.name))
            .collect::<String>(),
    )
}

/// Adds a slot to the list, so that [`on_standby`] drops it when the primary no longer has it.
fn remember_copy(server: &Postgresql, name: &str) -> Result {
    let _lock = server.instance.lock()?;
    let known = server.instance.read_private(FILE)?;
    if known.lines().any(|line| line == name) {
        return Ok(());
    }
    server
        .instance
        .write_private(FILE, &format!("{known}{name}\n"))
}

/// Describes the logical slots that do not survive a failover.
pub fn notes(server: &mut Postgresql) -> Result<Vec<String>> {
    let lost = local_slots(server)?
        .into_iter()
        .filter(|slot| slot.logical && !slot.failover);
    Ok(lost
        .map(|it| {
            format!(
                "a failover drops the logical slot {} (enable its failover option)",
                it.name
            )
        })
        .collect())
}

pub fn on_primary(server: &mut Postgresql) -> Result<Vec<Reason>> {
    let slots = local_slots(server)?;
    remember(server, slots.iter())?;
    // A standby's copy of a slot becomes usable only after the subscriber has passed such a record.
    if slots.iter().any(|slot| slot.failover) {
        server.query("SELECT pg_log_standby_snapshot();")?;
    }
    Ok(notes(server)?.into_iter().map(notice).collect())
}

/// Returns whether the consumer of `slot` could continue with one of `copies`. A new copy starts at the standby's last
/// restart point, which can be later than what the consumer needs.
fn has_usable_copy(slot: &Slot, copies: &[Slot]) -> bool {
    copies
        .iter()
        .filter(|copy| copy.name == slot.name && copy.logical == slot.logical)
        .any(|copy| {
            let oldest = copy.segment.filter(|_| !copy.invalid);
            match slot.logical {
                true => copy.synced && oldest.is_some(),
                false => slot
                    .segment
                    .is_none_or(|needed| oldest.is_some_and(|oldest| oldest <= needed)),
            }
        })
}

/// Describes the physical slots of the primary that this standby could not continue.
fn incomplete(server: &mut Postgresql, wanted: &[Slot]) -> Result<Vec<Reason>> {
    let own = local_slots(server)?;
    let describe = |Slot { name, .. }: &Slot| {
        finding(format!(
            "it lacks WAL that the slot {name} needs (let its consumer catch up, or drop the slot)"
        ))
    };
    Ok(wanted
        .iter()
        .filter(|slot| !slot.logical && !has_usable_copy(slot, &own))
        .map(describe)
        .collect())
}

/// Describes the failover slots of the primary that this standby could not continue.
fn unsynchronized(server: &mut Postgresql, wanted: &[Slot]) -> Result<Vec<String>> {
    let own = if server.holds(IS_SYNCING)? {
        local_slots(server)?
    } else {
        Vec::new()
    };
    let describe = |Slot { name, .. }: &Slot| {
        format!(
            "the failover slot {name} is not synchronized (it needs sync_replication_slots, hot_standby_feedback and \
             a running subscriber)"
        )
    };
    Ok(wanted
        .iter()
        .filter(|slot| slot.failover && !has_usable_copy(slot, &own))
        .map(describe)
        .collect())
}

fn mirror(server: &mut Postgresql, wanted: &[Slot]) -> Result {
    for Slot { name, position, .. } in wanted.iter().filter(|slot| !slot.logical) {
        remember_copy(server, name)?;
        server.query(&format!(
            include_str!("mirror.sql"),
            name = name,
            position = position
        ))?;
    }
    Ok(())
}

/// Mirrors the physical slots on a standby that is joining, and describes a slot that it still lacks.
pub fn awaited_slot(
    server: &mut Postgresql,
    cluster: &GroupClient,
    primary: &Peer,
) -> Result<Option<Reason>> {
    let awaited = |text| last_resort(Role::Detached, text);
    let pending = || {
        Some(awaited(format!(
            "it has not copied the replication slots of {} yet",
            primary.name
        )))
    };
    let Ok(rows) = server.instance.ask(cluster, primary, SELECT) else {
        // `handover_obstacle` protects the physical slots in a switchover.
        return Ok(if server.holds(SYNCS)? {
            pending()
        } else {
            None
        });
    };

    let wanted = parse(&rows)?;
    if wanted.iter().any(|slot| !slot.logical) {
        // Data that does not replicate may be about to be set aside.
        if !server.holds(STREAMS)? {
            return Ok(pending());
        }
        mirror(server, &wanted)?;
    }

    if server.holds(SYNCS)?
        && let Some(text) = unsynchronized(server, &wanted)?.into_iter().next()
    {
        return Ok(Some(awaited(text)));
    }
    // The consumer may never catch up, so this must not keep the standby from replacing a primary that hangs.
    Ok(incomplete(server, &wanted)?.into_iter().next())
}

/// Keeps the copies of slots on a standby that is catching up from retaining its WAL.
pub fn advance_copies(server: &mut Postgresql, cluster: &GroupClient) -> Result {
    if server.holds(STREAMS)?
        && let Some(rows) = cluster
            .peers
            .iter()
            .find_map(|peer| server.instance.ask(cluster, peer, SELECT).ok())
    {
        mirror(server, &parse(&rows)?)?;
    }
    Ok(())
}

/// Describes a slot whose consumer could not continue on `standby`.
pub fn handover_obstacle(
    server: &mut Postgresql,
    cluster: &GroupClient,
    standby: &Peer,
) -> Result<Option<String>> {
    let syncs = server.holds(SYNCS)?;
    let mut wanted = local_slots(server)?;
    wanted.retain(|slot| !slot.invalid && (!slot.logical || (slot.failover && syncs)));
    if wanted.is_empty() {
        return Ok(None);
    }
    let copies = parse(&server.instance.ask_standby(cluster, standby, SELECT)?)?;
    let missing = wanted.iter().find(|slot| !has_usable_copy(slot, &copies));
    Ok(missing.map(|Slot { name, .. }| {
        format!(
            "{} lacks the replication slot {name} or its WAL\nLet its consumer catch up, \
             upgrade hotspare there, or drop the slot.",
            standby.name
        )
    }))
}

/// Reports a slot on a standby that makes one of the nodes retain WAL without limit.
fn misplaced(slot: &Slot, on_primary: &[Slot]) -> Option<Reason> {
    let problem = match on_primary.iter().find(|other| other.name == slot.name) {
        None if !slot.active && !slot.position.is_empty() => "is unused and retains WAL (drop it)",
        Some(other)
            if slot.active && !slot.logical && !other.active && !other.position.is_empty() =>
        {
            "is used here, but retains WAL on the primary (connect its consumer to the service address)"
        }
        _ => return None,
    };
    Some(finding(format!("the slot {} {problem}", slot.name)))
}

pub fn on_standby(
    server: &mut Postgresql,
    cluster: &GroupClient,
    primary: &Peer,
) -> Result<Vec<Reason>> {
    // The comparison of the settings reports a failed login.
    let Ok(rows) = server.instance.ask(cluster, primary, SELECT) else {
        return Ok(Vec::new());
    };
    let wanted = parse(&rows)?;
    let own = local_slots(server)?;
    let known = server.instance.read_private(FILE)?;
    let syncs = server.holds(SYNCS)?;

    let is_stranded = |slot: &&Slot| {
        let is_kept = if slot.logical {
            slot.synced && syncs
        } else {
            wanted.iter().any(|it| it.name == slot.name)
        };
        !is_kept && (slot.failover || known.lines().any(|name| name == slot.name))
    };
    let mut found = Vec::new();
    for Slot {
        name,
        logical,
        synced,
        ..
    } in own.iter().filter(is_stranded).filter(|slot| !slot.active)
    {
        if *logical && *synced {
            found.push(finding(format!(
                "the slot {name} retains WAL here (set sync_replication_slots = on)"
            )));
        } else {
            say_error!("dropping the replication slot {name}, which belongs to the primary");
            server.query(&format!("SELECT pg_drop_replication_slot('{name}');"))?;
        }
    }
    found.extend(
        own.iter()
            .filter(|slot| !is_stranded(slot))
            .filter_map(|slot| misplaced(slot, &wanted)),
    );

    let busy = own.iter().filter(is_stranded).filter(|slot| slot.active);
    remember(
        server,
        wanted.iter().filter(|slot| !slot.logical).chain(busy),
    )?;
    mirror(server, &wanted)?;
    found.extend(incomplete(server, &wanted)?);
    found.extend(unsynchronized(server, &wanted)?.into_iter().map(finding));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_that_nothing_advances_is_reported() {
        let is_reported =
            |own, primary| misplaced(&parse(own).unwrap()[0], &parse(primary).unwrap()).is_some();
        let [idle, used] = ["own|f|f|0/1||||0", "own|f|t|0/1||||0"];
        assert!(is_reported(idle, "") && is_reported(used, idle));
        assert!(
            !is_reported(idle, used) && !is_reported(used, "") && !is_reported("own|f|f|||||", "")
        );
    }

    #[test]
    fn a_copy_counts_only_with_the_wal_that_the_consumer_needs() {
        let is_usable =
            |slot, copy| has_usable_copy(&parse(slot).unwrap()[0], &parse(copy).unwrap());
        let logical = "sub|t|t|0/1|t|f|f|0";
        assert!(
            is_usable(logical, "sub|t|f|0/1|t|t|f|0") && !is_usable(logical, "sub|t|f|0/1|t|t|t|0")
        );
        assert!(!is_usable(logical, logical), "a former primary's own slot");
        let [physical, unreserved] = ["own|f|f|0/3000000||||3", "own|f|f|||||"];
        assert!(
            is_usable(physical, "own|f|f|0/3000028||||3")
                && !is_usable(physical, "own|f|f|0/4000000||||4")
        );
        assert!(
            is_usable(unreserved, unreserved)
                && !is_usable(physical, unreserved)
                && !is_usable(unreserved, "")
        );
    }
}
