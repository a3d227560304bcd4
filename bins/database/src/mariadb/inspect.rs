//! Checks whether `hotspare setup` can manage a server.

use super::instance::{BINARY_LOG, Instance, filter_problem};
use super::{Mariadb, ORIGIN, options, variables};
use crate::data_directory::ensure_space;
use crate::unit::Unit;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use std::os::unix::fs::MetadataExt;

const VERSION_MIN: [u32; 3] = [10, 11, 9];
/// The options that are also compared while a server is stopped.
const EQUAL: [&str; 3] = ["port", "lower-case-table-names", "innodb-page-size"];
/// Options that must not be set, because they leave writes out of the log or keep files outside the data directory.
const UNSUPPORTED: [&str; 5] = [
    "encrypt-binlog",
    "wsrep-on",
    "innodb-data-home-dir",
    "innodb-log-group-home-dir",
    "innodb-undo-directory",
];
/// The directory of the system tables' log, which a clone must replace too. The default is the data directory.
const ARIA_LOG: &str = "aria-log-dir-path";
/// The file in which the server lists its replication connections, except the default one.
const NAMED_CONNECTIONS: &str = "multi-master.info";
/// `user_privileges` omits roles, which have no host. Bit 33 of their access mask is `READ_ONLY ADMIN`.
/// Unless `gtid_slave_pos` commits together with the data, a standby that crashes can skip a transaction.
const FACTS: &str = "SHOW SLAVE STATUS; \
    SELECT @@version AS version, @@read_only AS read_only, @@server_id AS id, @@event_scheduler AS events; \
    SELECT COUNT(*) AS user_schemas FROM information_schema.schemata \
    WHERE schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema'); \
    SELECT GROUP_CONCAT(table_schema, '.', table_name LIMIT 5) AS unsafe_tables FROM information_schema.tables \
    WHERE engine <> 'InnoDB' AND (table_name = 'gtid_slave_pos' \
    OR table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')); \
    SELECT GROUP_CONCAT(name LIMIT 5) AS external_tables FROM information_schema.innodb_sys_tablespaces \
    WHERE filename LIKE '/%' AND LOCATE(@@datadir, filename) <> 1; \
    SELECT GROUP_CONCAT(plugin_name) AS validators FROM information_schema.plugins \
    WHERE plugin_type = 'PASSWORD VALIDATION' AND plugin_status = 'ACTIVE' AND @@strict_password_validation; \
    SELECT GROUP_CONCAT(grantee SEPARATOR ', ') AS admins FROM (SELECT grantee FROM information_schema.user_privileges \
    WHERE privilege_type = 'READ_ONLY ADMIN' AND grantee NOT LIKE '%@''localhost''' \
    UNION SELECT CONVERT(user USING utf8mb3) COLLATE utf8mb3_general_ci FROM mysql.global_priv \
    WHERE host = '' AND CAST(JSON_VALUE(priv, '$.access') AS UNSIGNED) >> 33 & 1 \
    AND (user = 'PUBLIC' OR user IN (SELECT role FROM mysql.roles_mapping WHERE host <> 'localhost'))) AS own;";
/// A procedure commits with its definer's privileges, so any caller can write to a read-only server through it.
/// Before a crashed primary is promoted again, that displaces a saved commit. Functions, triggers and views are refused
/// by the server.
const PRIVILEGED_PROCEDURES: &str = "SELECT GROUP_CONCAT(db, '.', name SEPARATOR ', ' LIMIT 5) AS procedures \
    FROM mysql.proc WHERE type IN ('PROCEDURE', 'PACKAGE BODY') AND security_type = 'DEFINER' \
    AND db NOT IN ('mysql', 'sys') AND BINARY TRIM(TRAILING '@' FROM definer) IN \
    (SELECT BINARY REPLACE(grantee, '''', '') FROM information_schema.user_privileges \
    WHERE privilege_type = 'READ_ONLY ADMIN' UNION SELECT BINARY user FROM mysql.global_priv \
    WHERE host = '' AND CAST(JSON_VALUE(priv, '$.access') AS UNSIGNED) >> 33 & 1);";

/// The facts that must be empty or off, each with its problem, in which `{}` stands for the value.
const REFUSED: [(&str, &str); 6] = [
    (
        "unsafe_tables",
        "{} would not survive a crash; run: ALTER TABLE ... ENGINE = InnoDB",
    ),
    (
        "external_tables",
        "{} cannot be cloned; create them without DATA DIRECTORY",
    ),
    (
        "validators",
        "{} would reject the adapter's generated password; set strict_password_validation = OFF",
    ),
    (
        "admins",
        "{} could write to a standby; run: REVOKE READ_ONLY ADMIN ON *.* FROM {}",
    ),
    (
        "procedures",
        "{} could write to a standby; use SQL SECURITY INVOKER, or a DEFINER without READ_ONLY ADMIN",
    ),
    (
        "events",
        "events would also run on the standby; set event_scheduler = OFF, and use a timer",
    ),
];

pub fn inspect(server: &mut Mariadb) -> Result<Inspection> {
    let mut found = Inspection::default();
    server.instance = Instance::locate(&server.instance.unit.0)?; // the option files may have changed
    inspect_files(&server.instance, &mut found)?;

    let mut has_filter = false;
    match server.instance.check_options() {
        Ok(check) => {
            has_filter = check.has_filter;
            found.problems.extend(check.problems);
        }
        Err(failure) => found.problems.push(failure.to_string().replace('\n', ". ")),
    }

    if server.instance.unit.state()? != "active" {
        if server.instance.directory().has_database() {
            found.problems.push(server.instance.unit.stopped_problem());
        }
        return Ok(found);
    }
    if let Err(failure) = server.query("DO 0;") {
        let fix = "let root log in with unix_socket, or put its password in /root/.my.cnf";
        found
            .problems
            .push(format!("cannot query MariaDB ({failure}); {fix}"));
        return Ok(found);
    }

    let facts = server.query(&format!("{FACTS} {PRIVILEGED_PROCEDURES}"))?;
    if variables::version(&facts).as_slice() < VERSION_MIN.as_slice() {
        found
            .problems
            .push("MariaDB 10.11.9 or later is required".into());
        return Ok(found);
    }

    let globals = server.query(variables::SELECT)?;
    found.problems.extend(options::trigger_problem(&globals));
    let configured = std::mem::replace(&mut found.settings, variables::settings(&globals));
    found.settings.extend(configured);
    let is_replica = !facts.text("Master_Host").is_empty();
    found.writable = !is_replica && !facts.is_on("read_only");
    found.has_data = facts.number("user_schemas") > 0;
    // MariaDB has no identifier for a data set, so only a running replica is known to belong to its primary.
    if found.writable {
        found.identity = facts.text("id").into();
    } else if facts.is_on("Slave_IO_Running") && facts.is_on("Slave_SQL_Running") {
        found.identity = facts.text("Master_Server_Id").into();
    }

    for (fact, problem) in REFUSED {
        let value = facts.text(fact);
        if !matches!(value, "" | "OFF" | "DISABLED") {
            found.problems.push(problem.replace("{}", value));
        }
    }

    found.problems.extend(options::replay_problems(
        &server.query(options::SELECT_REPLAY_SETTINGS)?,
    ));
    if !has_filter {
        // The option files may have changed since the start.
        let filter = running_filter(server)?;
        found.problems.extend(filter.map(filter_problem));
    }

    let instance = &server.instance;
    found.problems.extend(options::named_connection_problem(
        &instance.read(NAMED_CONNECTIONS)?,
    ));

    if !instance.has(ORIGIN) {
        found.settings.remove(variables::PLUGINS); // a clone copies those from `INSTALL SONAME`
        if !found.has_data || is_replica {
            found.settings.remove(variables::ACCOUNTS);
        }
        found.needs_clone = true;
        inspect_binary_log(server, is_replica, &mut found)?;
    }
    found.notes.push(
        "Local administrators can write to a standby despite read_only. Such a standby \
             is cloned again."
            .into(),
    );
    Ok(found)
}

/// Returns a filter with which the running server leaves writes out of the replication.
fn running_filter(server: &mut Mariadb) -> Result<Option<&'static str>> {
    let running = server.query(&format!(
        "SHOW MASTER STATUS; {}",
        options::select_filters()
    ))?;
    Ok(options::active_filter(&running).or(options::log_filter(&running)))
}

/// Announces that the first start moves the user's binary log, and checks that there is room for it.
fn inspect_binary_log(server: &mut Mariadb, is_replica: bool, found: &mut Inspection) -> Result {
    let Some(logs) = server.instance.foreign_binary_log()? else {
        return Ok(());
    };

    let readers = server.query(
        "SELECT GROUP_CONCAT(user, '@', host SEPARATOR ', ') AS names FROM information_schema.processlist \
         WHERE command = 'Binlog Dump';",
    )?;
    let data = server.instance.data.as_path();
    let connected = match readers.text("names") {
        "" => String::new(),
        names => format!(" Connected now: {names}."),
    };
    found.notes.push(format!(
        "The binary log moves from {} to {}. Adjust the jobs that archive it. Replicas \
         and other readers must use GTIDs, because the file names change.{connected}",
        server.instance.option("log-bin"),
        data.join(BINARY_LOG).display()
    ));

    // A replica's log is not imported, and files on the same file system are linked.
    let device = std::fs::metadata(data).map(|it| it.dev()).ok();
    let copied = logs
        .iter()
        .filter_map(|log| log.metadata().ok())
        .filter(|it| !is_replica && Some(it.dev()) != device);
    if let Err(failure) = ensure_space(&[(data, copied.map(|it| it.len()).sum())]) {
        found.problems.push(format!(
            "cannot copy the binary log: {failure}, or run PURGE BINARY LOGS"
        ));
    }
    Ok(())
}

fn inspect_files(instance: &Instance, found: &mut Inspection) -> Result {
    found
        .settings
        .extend(EQUAL.map(|name| (name.replace('-', "_"), instance.option(name).into())));
    if instance.option("skip-networking") == "TRUE" {
        found
            .problems
            .push("MariaDB does not listen on the network; remove skip-networking".into());
    }

    for socket in instance.unit.read()?.list(&["TriggeredBy"]) {
        if socket.ends_with(".socket") && Unit(socket.clone()).state()? == "active" {
            found.problems.push(format!(
                "socket activation prevents a clone; run: systemctl disable --now {socket}"
            ));
        }
    }

    found.problems.extend(instance.missing_backup_program());
    let is_set = |name: &&str| !matches!(instance.option(name), "" | "FALSE" | "./");
    let has_external_log = instance.data.join(instance.option(ARIA_LOG)) != instance.data;
    for name in UNSUPPORTED
        .into_iter()
        .filter(is_set)
        .chain(has_external_log.then_some(ARIA_LOG))
    {
        found.problems.push(format!(
            "{name} is not supported; remove it, or use --data with a volume"
        ));
    }

    found.problems.extend(instance.directory().clone_problem());
    for link in instance
        .owner
        .paths(&instance.data)?
        .iter()
        .filter(|path| path.is_symlink() && path.is_dir())
    {
        found.problems.push(format!(
            "a clone cannot keep the link {}; move the database there",
            link.display()
        ));
    }
    Ok(())
}
