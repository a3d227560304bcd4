//! Checks whether `hotspare setup` can manage an instance.

use super::instance::{Instance, PRIVATE};
use super::{ORIGIN, Postgresql, consumers, fields, local_archive, number, parameters, repair};
use crate::adapter::Settings;
use crate::cluster::{GroupClient, Peer};
use crate::settings::hidden;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use std::path::Path;

pub const WAL_DIRECTORY: &str = "the WAL directory";
/// The file from which standbys read the primary's settings.
const PUBLISHED: &str = "hotspare.settings";

/// The libraries include the output plugins of logical slots.
const EXTENSIONS: &str = "SELECT concat_ws(' ', name, default_version) COLLATE \"C\" \
    FROM pg_available_extensions UNION SELECT file FROM \
    (SELECT pg_ls_dir(setting, true, false) FROM pg_config WHERE name = 'PKGLIBDIR') AS libraries (file) \
    WHERE file LIKE '%.so' ORDER BY 1;";

pub fn publish(instance: &Instance, settings: &Settings) -> Result {
    instance.write_private(
        PUBLISHED,
        &serde_json::to_string(settings).expect("serialization cannot fail"),
    )
}

/// Returns the primary's settings, unless it has just started.
pub fn published(
    instance: &Instance,
    cluster: &GroupClient,
    primary: &Peer,
) -> Result<Option<Settings>> {
    let read = format!(
        "SELECT convert_from(pg_read_binary_file('{PRIVATE}/{PUBLISHED}', 0, 1000000, true), 'UTF8')"
    );
    let text = Some(instance.ask(cluster, primary, &read)?).filter(|text| !text.is_empty());
    text.map(|text| serde_json::from_str(&text))
        .transpose()
        .context(Exit::Protocol, "its settings are invalid")
}

/// Describes the databases, roles and subscriptions whose commits do not wait for a standby.
pub fn unprotected_commits(server: &mut Postgresql) -> Result<Option<String>> {
    let names = server.query(
        "SELECT string_agg(DISTINCT name, ', ') FROM (SELECT coalesce(rolname, datname, 'all roles')::text, setting \
         FROM pg_db_role_setting LEFT JOIN pg_database ON pg_database.oid = setdatabase \
         LEFT JOIN pg_roles ON pg_roles.oid = setrole, unnest(setconfig) AS setting \
         UNION ALL SELECT 'the subscription ' || subname, 'synchronous_commit=' || subsynccommit FROM pg_subscription \
         ) AS own (name, setting) WHERE setting ~* '^synchronous_commit=(?!on|true|yes|1|remote_apply)';",
    )?;
    Ok((!names.is_empty()).then(|| {
        format!("a failover can lose commits of {names} (set its synchronous_commit to on)")
    }))
}

/// Describes the limits of which the user's own consumers leave too little. Each standby needs a slot and a WAL sender,
/// and a clone needs a second sender.
pub fn capacity_problems(server: &mut Postgresql, standbys: usize) -> Result<Vec<String>> {
    let rows = server.query(&format!(
        "SELECT * FROM (SELECT 'max_replication_slots', count(*) + {standbys} FROM pg_replication_slots \
         WHERE slot_name !~ '^hotspare_[0-9a-f]{{16}}$' UNION ALL SELECT 'max_wal_senders', count(*) + {standbys} + 1 \
         FROM pg_stat_replication WHERE usename !~ '^hotspare_[0-9a-f]{{16}}$') AS limits (name, needed) \
         WHERE needed > current_setting(name)::int;"
    ))?;
    let problem = |row| {
        let [name, needed] = fields(row)?;
        Ok(format!(
            "{name} leaves no room for a standby; raise it to at least {}, and restart",
            number(needed)?
        ))
    };
    rows.lines().map(problem).collect()
}

pub fn inspect(server: &mut Postgresql) -> Result<Inspection> {
    let is_active = server.instance.unit.state()? == "active";
    let is_managed = server.instance.has(ORIGIN);
    let mut found = parameters::inspect(
        &server.instance,
        &mut server.parameters,
        is_active,
        is_managed,
    )?;
    inspect_files(&server.instance, &mut found);

    if !is_active {
        if server.instance.has("PG_VERSION") {
            found.problems.push(server.instance.unit.stopped_problem());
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
    found.writable = writable == "t";
    found.identity = identity.into();
    found.has_data = has_data == "t";
    if !publication.is_empty() {
        found.problems.push(format!(
            "the publication {publication} includes hotspare's tables, which stops its \
             subscribers; use FOR TABLES IN SCHEMA"
        ));
    }

    found
        .problems
        .extend(local_archive::problem(&server.instance)?);
    inspect_rules(server, &mut found)?;
    found.settings.insert(
        "the list of installed extensions".into(),
        hidden(&server.query(EXTENSIONS)?),
    );
    let icu = server.query(
        "SELECT pg_collation_actual_version(oid) FROM pg_collation WHERE collname = 'und-x-icu';",
    )?;
    found
        .settings
        .insert("the version of ICU's collations".into(), icu);

    // The audit repeats this with the number of standbys.
    if !is_managed {
        found.problems.extend(capacity_problems(server, 1)?);
        if found.writable {
            found.volatile_tables = unlogged_tables(server)?;
        }
        if server.holds("current_setting('synchronous_standby_names') <> ''")? {
            found.notes.push(
                "hotspare replaces synchronous_standby_names, so commits wait only for candidates."
                    .into(),
            );
        }
    }

    inspect_layout(server, &mut found)?;

    found
        .notes
        .push("Unlogged tables are emptied whenever PostgreSQL restarts or fails over.".into());
    let risks = consumers::notes(server)?
        .into_iter()
        .chain(unprotected_commits(server)?);
    found
        .notes
        .extend(risks.map(|text| format!("Warning: {text}.")));
    Ok(found)
}

/// Lists the unlogged tables that have held rows since they were last emptied, as DATABASE.SCHEMA.TABLE.
fn unlogged_tables(server: &mut Postgresql) -> Result<Vec<String>> {
    const SELECT: &str = "SELECT concat(current_database(), '.', oid::regclass) FROM pg_class \
        WHERE relpersistence = 'u' AND relkind = 'r' AND pg_relation_size(oid) > 0";
    let databases = server.query("SELECT datname FROM pg_database WHERE datallowconn;")?;
    let mut tables = Vec::new();
    for name in databases.lines() {
        let target = format!(
            "dbname='{}'",
            name.replace('\\', "\\\\").replace('\'', "\\'")
        );
        let mut psql = server.instance.local_psql("hotspare")?;
        let rows = crate::process::output(psql.args(["-d", &target, "-c", SELECT]))?;
        tables.extend(rows.lines().map(String::from));
    }
    Ok(tables)
}

/// Lists the login rules as the server parses them, with included files. Only the adapter's own rules may differ.
fn inspect_rules(server: &mut Postgresql, found: &mut Inspection) -> Result {
    let hba = "pg_hba_file_rules rule WHERE user_name IS DISTINCT FROM '{+hotspare}'";
    let ident = "pg_ident_file_mappings rule WHERE true";
    for (file, source, key) in [
        ("pg_hba.conf", hba, "type"),
        ("pg_ident.conf", ident, "map_name"),
    ] {
        let rules = server.query(&format!(
            "SELECT to_jsonb(rule) - '{{rule_number,map_number,file_name,line_number,error}}'::text[] FROM {source};"
        ))?;
        found.settings.insert(file.into(), hidden(&rules));
        let line = server.query(&format!(
            "SELECT line_number FROM {source} AND {key} IS NULL LIMIT 1;"
        ))?;
        if !line.is_empty() {
            found.problems.push(format!(
                "{file} or a file that it includes is invalid; correct line {line}"
            ));
        }
    }
    Ok(())
}

fn inspect_files(instance: &Instance, found: &mut Inspection) {
    if instance.directory().has_database() {
        let path = instance.wal_directory().unwrap_or_else(|| "pg_wal".into());
        found
            .settings
            .insert(WAL_DIRECTORY.into(), path.display().to_string());
    }
    found.problems.extend(instance.directory().clone_problem());
}

/// Finds the directories and links that a clone could not reproduce.
fn inspect_layout(server: &mut Postgresql, found: &mut Inspection) -> Result {
    let tablespaces = server.query("SELECT pg_tablespace_location(oid) FROM pg_tablespace;")?;
    let instance = &server.instance;
    for path in tablespaces
        .lines()
        .map(Path::new)
        .filter(|path| path.is_absolute())
        .chain(instance.wal_directory().as_deref())
    {
        found
            .problems
            .extend(match path.starts_with(&instance.data) {
                true => Some(format!(
                    "{} cannot be cloned; move it out of the data directory",
                    path.display()
                )),
                false => instance.external(path).clone_problem(),
            });
    }

    let databases = instance.owner.paths(&instance.data.join("base"))?;
    for link in databases
        .into_iter()
        .chain(repair::DATA.map(|name| instance.data.join(name)))
        .filter(|path| path.is_symlink())
    {
        if !link.ends_with(PRIVATE) {
            found.problems.push(format!(
                "a clone would omit the link {}; use a tablespace",
                link.display()
            ));
        }
    }
    Ok(())
}
