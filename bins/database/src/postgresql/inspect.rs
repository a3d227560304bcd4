//! Checks whether `hotspare setup` can manage an instance.

use super::{Postgresql, conf, fields};
use crate::Result;
use hotspare_core::id::fnv1a;
use hotspare_local::replica::Inspection;
use std::path::Path;

const VERSION_MIN: u32 = 15;
/// A standby needs the primary's values.
const EQUAL: [&str; 6] = [
    "port",
    "max_connections",
    "max_worker_processes",
    "max_wal_senders",
    "max_prepared_transactions",
    "max_locks_per_transaction",
];
/// Parameters, their unsuitable values, and a suitable one.
const UNSUITABLE: [(&str, &[&str], &str); 7] = [
    ("listen_addresses", &["", "localhost", "127.0.0.1"], "*"),
    ("wal_level", &["minimal"], "replica"),
    ("max_wal_senders", &["0", "1", "2"], "10"),
    ("max_replication_slots", &["0", "1"], "10"),
    ("synchronous_commit", &["off", "local", "remote_write"], "on"),
    ("fsync", &["off"], "on"),
    ("full_page_writes", &["off"], "on"),
];
/// A primary ignores these, but every start under hotspare is a recovery, which would stop at the target.
const RECOVERY_TARGETS: [&str; 5] =
    ["recovery_target", "recovery_target_lsn", "recovery_target_name", "recovery_target_time", "recovery_target_xid"];

pub fn inspect(server: &mut Postgresql) -> Result<Inspection> {
    let mut found = Inspection::default();
    inspect_files(server, &mut found)?;
    let unit = server.instance.unit.0.clone();
    if server.instance.unit.state()? != "active" {
        if server.instance.data.join("PG_VERSION").exists() {
            found.problems.push(format!("{unit} has data but is not running; run: systemctl start {unit}"));
        }
        return Ok(found);
    }
    let row = server.query(
        "SELECT NOT pg_is_in_recovery(), (SELECT system_identifier FROM pg_control_system()), \
         EXISTS (SELECT FROM pg_database WHERE oid >= 16384) OR EXISTS (SELECT FROM pg_class WHERE oid >= 16384), \
         EXISTS (SELECT FROM pg_tablespace WHERE oid >= 16384), \
         (SELECT string_agg(slot_name, ', ') FROM pg_replication_slots \
         WHERE slot_type = 'physical' AND slot_name NOT LIKE 'hotspare%');",
    )?;
    let [writable, identity, has_data, tablespaces, slots] = fields(&row)?;
    (found.writable, found.identity, found.has_data) = (writable == "t", identity.into(), has_data == "t");
    if tablespaces == "t" {
        found.problems.push("the database has tablespaces, which cannot be cloned; use --data with a volume".into());
    }
    found.notes.push("Unlogged tables are emptied whenever PostgreSQL restarts or fails over.".into());
    if !slots.is_empty() {
        found.notes.push(format!(
            "hotspare does not use the replication slots {slots}. Drop those that become unused, because they retain WAL."
        ));
    }
    Ok(found)
}

fn inspect_files(Postgresql { instance, .. }: &Postgresql, found: &mut Inspection) -> Result<()> {
    let version: u32 = instance.setting("server_version_num")?.parse().unwrap_or_default();
    if version / 10_000 < VERSION_MIN {
        found.problems.push(format!("PostgreSQL {VERSION_MIN} or later is required"));
    }
    found.settings.insert("the major version".into(), (version / 10_000).to_string());
    for name in EQUAL {
        found.settings.insert(name.into(), instance.setting(name)?);
    }
    let rules = conf::client_rules(&instance.owner.read(Path::new(&instance.setting("hba_file")?))?);
    let digest = format!("{} rules with digest {:08x}", rules.len(), fnv1a(rules.join("\n").as_bytes()) >> 32);
    found.settings.insert("pg_hba.conf".into(), digest);
    for (name, unsuitable, good) in UNSUITABLE {
        let value = instance.setting(name)?;
        if unsuitable.contains(&value.as_str()) {
            let file = instance.config.join("postgresql.conf");
            found.problems.push(format!("{name} is '{value}'; set it to '{good}' in {}", file.display()));
        }
    }
    for (name, default) in
        RECOVERY_TARGETS.map(|name| (name, "")).into_iter().chain([("recovery_target_timeline", "latest")])
    {
        let value = instance.setting(name)?;
        if value != default {
            found.problems.push(format!(
                "{name} is '{value}', which would stop the replication; run `ALTER SYSTEM RESET {name}`, or remove it \
                 from {}",
                instance.config.join("postgresql.conf").display()
            ));
        }
    }
    found.problems.extend(instance.directory().clone_problem());
    Ok(())
}
