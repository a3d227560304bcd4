//! Checks whether `hotspare setup` can manage an instance.

use super::instance::{AUTO_CONF, Instance, PRIVATE};
use super::limits::LIMITS;
use super::{Postgresql, START_SETTINGS, conf, consumers, fields, overrides};
use crate::Result;
use crate::adapter::Settings;
use crate::cluster::{Cluster, Peer};
use hotspare_core::id::fnv1a;
use hotspare_daemon::Exit;
use hotspare_local::replica::Inspection;
use std::path::Path;

const VERSION_MIN: u32 = 15;
/// Besides the [`LIMITS`], a standby needs the primary's values of these.
const EQUAL: [&str; 3] = ["port", "wal_level", "archive_mode"];
pub const WAL_DIRECTORY: &str = "the WAL directory";
/// The file from which standbys read the primary's settings.
const PUBLISHED: &str = "hotspare.settings";
/// Parameters, their unsuitable values, and a suitable one.
const UNSUITABLE: [(&str, &[&str], &str); 6] = [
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

pub fn publish(instance: &Instance, settings: &Settings) -> Result<()> {
    instance.write_private(PUBLISHED, &serde_json::to_string(settings).expect("serialization cannot fail"))
}

/// Returns the primary's settings, unless it has just started or runs release 0ff8945.
pub fn published(instance: &Instance, cluster: &Cluster, primary: &Peer) -> Result<Option<Settings>> {
    let read = format!("SELECT convert_from(pg_read_binary_file('{PRIVATE}/{PUBLISHED}', 0, 1000000, true), 'UTF8')");
    let text = Some(instance.ask(cluster, primary, &read)?).filter(|text| !text.is_empty());
    text.map(|text| serde_json::from_str(&text)).transpose().map_err(Exit::Protocol.context("its settings are invalid"))
}

/// Describes the databases and roles whose commits do not wait for a standby.
pub fn unprotected_commits(server: &mut Postgresql) -> Result<Option<String>> {
    let names = server.query(
        "SELECT string_agg(DISTINCT coalesce(rolname, datname, 'all roles'), ', ') FROM pg_db_role_setting \
         LEFT JOIN pg_database ON pg_database.oid = setdatabase LEFT JOIN pg_roles ON pg_roles.oid = setrole, \
         unnest(setconfig) AS setting WHERE setting ~* '^synchronous_commit=(?!on|true|yes|1|remote_apply)';",
    )?;
    Ok((!names.is_empty()).then(|| format!("a failover can lose commits of {names} (reset its synchronous_commit)")))
}

pub fn inspect(server: &mut Postgresql) -> Result<Inspection> {
    let is_active = server.instance.unit.state()? == "active";
    // Reading the parameters starts a process for each, so it is repeated only when the files have changed.
    let digest = "SELECT hashtext(string_agg(concat(name, setting, error), ',')) FROM pg_file_settings \
        WHERE name IS NULL OR name !~ '^(primary_|synchronous_standby|synchronized_standby)';";
    let digest = if is_active { server.query(digest)? } else { String::new() };
    let parameters = match server.parameters.take() {
        Some((earlier, found)) if is_active && earlier == digest => found,
        _ => inspect_parameters(&server.instance)?,
    };
    let mut found = server.parameters.insert((digest, parameters)).1.clone();
    inspect_files(&server.instance, &mut found)?;
    let unit = server.instance.unit.0.clone();
    if !is_active {
        if server.instance.data.join("PG_VERSION").exists() {
            found.problems.push(format!("{unit} has data but is not running; run: systemctl start {unit}"));
        }
        return Ok(found);
    }
    let row = server.query(
        "SELECT NOT pg_is_in_recovery(), (SELECT system_identifier FROM pg_control_system()), \
         EXISTS (SELECT FROM pg_database WHERE oid >= 16384) OR EXISTS (SELECT FROM pg_class WHERE oid >= 16384), \
         (SELECT min(pubname::text) FROM pg_publication WHERE puballtables \
         AND EXISTS (SELECT FROM pg_replication_slots WHERE database = 'postgres'));",
    )?;
    let [writable, identity, has_data, publication] = fields(&row)?;
    (found.writable, found.identity, found.has_data) = (writable == "t", identity.into(), has_data == "t");
    if !publication.is_empty() {
        found.problems.push(format!(
            "the publication {publication} includes hotspare's tables, which stops its subscribers; use FOR TABLES IN SCHEMA"
        ));
    }
    let tablespaces = server.query("SELECT pg_tablespace_location(oid) FROM pg_tablespace;")?;
    let instance = &server.instance;
    for path in
        tablespaces.lines().map(Path::new).filter(|path| path.is_absolute()).chain(instance.wal_directory().as_deref())
    {
        found.problems.extend(match path.starts_with(&instance.data) {
            true => Some(format!("{} cannot be cloned; move it out of the data directory", path.display())),
            false => instance.external(path).clone_problem(),
        });
    }
    found.notes.push("Unlogged tables are emptied whenever PostgreSQL restarts or fails over.".into());
    let risks = consumers::notes(server)?.into_iter().chain(unprotected_commits(server)?);
    found.notes.extend(risks.map(|text| format!("Warning: {text}.")));
    Ok(found)
}

fn digest(text: &str) -> String {
    format!("digest {:08x}", fnv1a(text.as_bytes()) >> 32)
}

fn inspect_files(instance: &Instance, found: &mut Inspection) -> Result<()> {
    let rules = conf::client_rules(&instance.owner.read(Path::new(&instance.setting("hba_file")?))?);
    found.settings.insert("pg_hba.conf".into(), format!("{} rules with {}", rules.len(), digest(&rules.join("\n"))));
    if instance.directory().has_database() {
        let path = instance.wal_directory().unwrap_or_else(|| "pg_wal".into());
        found.settings.insert(WAL_DIRECTORY.into(), path.display().to_string());
    }
    // `ALTER SYSTEM` is not replicated. Restores leave recovery settings on one node, which are checked separately.
    let ignored = [
        overrides::NAMES,
        overrides::SLOTS,
        "include_if_exists",
        "wal_keep_size",
        "restore_command",
        "listen_addresses",
    ];
    for (name, value) in conf::settings(&instance.owner.read(&instance.data.join(AUTO_CONF))?) {
        let is_own = START_SETTINGS.iter().any(|(own, _)| *own == name) || ignored.contains(&name.as_str());
        if !is_own && !name.starts_with("recovery_") && !found.settings.contains_key(&name) {
            // Every user can read the status, and a command or an extension's parameter can contain a password.
            let is_plain = !name.contains('.') && value.len() <= 16 && !value.contains(' ');
            let shown = if is_plain { format!("'{value}'") } else { format!("a value with {}", digest(&value)) };
            found.settings.insert(format!("ALTER SYSTEM {name}"), shown);
        }
    }
    found.problems.extend(instance.directory().clone_problem());
    Ok(())
}

fn inspect_parameters(instance: &Instance) -> Result<Inspection> {
    let mut found = Inspection::default();
    let version: u32 = instance.setting("server_version_num")?.parse().unwrap_or_default();
    if version / 10_000 < VERSION_MIN {
        found.problems.push(format!("PostgreSQL {VERSION_MIN} or later is required"));
    }
    found.settings.insert("the major version".into(), (version / 10_000).to_string());
    for name in EQUAL.into_iter().chain(LIMITS.map(|(name, _)| name)) {
        found.settings.insert(name.into(), instance.setting(name)?);
    }
    if found.settings["archive_mode"] == "on" && found.problems.is_empty() {
        let command = if instance.setting("archive_command")?.is_empty() { "not set" } else { "set" };
        found.settings.insert("archive_command".into(), command.into());
        if !instance.setting("archive_library")?.is_empty() {
            let problem = "with archive_library, a failover leaves a hole in the archive; set archive_mode = always";
            found.problems.push(problem.into());
        }
    }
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
    Ok(found)
}
