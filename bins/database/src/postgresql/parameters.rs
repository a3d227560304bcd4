//! Checks the server's parameters, and lists them for the comparison between the nodes.
//!
//! A parameter has a configured value and, in a running server, a value in effect. Both count, because the next reload or
//! restart replaces the second with the first.

use super::instance::{AUTO_CONF, Instance};
use super::limits::LIMITS;
use super::{START_SETTINGS, conf, overrides};
use crate::process;
use crate::settings::{MAJOR_VERSION, hidden, hidden_unless_simple, matches_any, tls_file};
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use std::collections::BTreeMap;

const VERSION_MIN: u32 = 15;
/// Besides the [`LIMITS`], a standby needs the primary's values of these before it can be cloned.
const EQUAL: [&str; 3] = ["port", "wal_level", "archive_mode"];
/// The parameters that may differ between the nodes: paths, names, logging, and sizes that follow from the hardware.
const LOCAL: [&str; 15] = [
    "data_directory",
    "*_file",
    "log_*",
    "lc_messages",
    "unix_socket_directories",
    "listen_addresses",
    "cluster_name",
    "syslog_ident",
    "*_buffers",
    "*work_mem",
    "max_parallel_*",
    "*_io_concurrency",
    "effective_cache_size",
    "huge_page*",
    "max_stack_depth",
];
/// The parameters that depend on the role or the session, or that the adapter sets in addition to [`START_SETTINGS`].
const VARIABLE: [&str; 7] = [
    overrides::NAMES,
    overrides::SLOTS,
    "wal_keep_size",
    "recovery_target*",
    "transaction_read_only",
    "application_name",
    "client_encoding",
];
/// Parameters, their unsuitable values, and a suitable one.
const UNSUITABLE: [(&str, &[&str], &str); 6] = [
    ("wal_level", &["minimal"], "replica"),
    ("max_wal_senders", &["0", "1", "2"], "10"),
    ("max_replication_slots", &["0", "1"], "10"),
    (
        "synchronous_commit",
        &["off", "local", "remote_write"],
        "on",
    ),
    ("fsync", &["off"], "on"),
    ("full_page_writes", &["off"], "on"),
];
/// A primary ignores these, but every start under hotspare is a recovery, which would stop at the target.
const RECOVERY_TARGETS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

/// A parameter of the running server. The fields are in the order of the array in parameters.sql.
#[derive(serde::Deserialize)]
struct Parameter {
    /// In the format of `postgres -C`. The server does not list every parameter.
    value: Option<String>,

    unit: String,
    /// The files may have another value, or only another spelling of it.
    may_differ: bool,
    /// The text in the configuration files.
    text: String,
}

/// The result of the last inspection, with the server's answer on which it depends.
#[derive(Default)]
pub struct Cache(Option<(String, Inspection)>);

fn is_compared(name: &str) -> bool {
    let own = START_SETTINGS
        .map(|(name, _)| name)
        .into_iter()
        .chain(overrides::RECOVERY_COMMANDS);
    !matches_any(name, own.chain(LOCAL).chain(VARIABLE))
}

/// Every user can read the status, and a command or an extension's parameter can contain a password.
fn display(name: &str, value: &str, unit: &str) -> String {
    match unit {
        _ if value.is_empty() => "empty".into(),
        "" if name.contains('.') || name.ends_with("_command") => hidden_unless_simple(value),
        "" => value.into(),
        _ if unit.starts_with(|it: char| it.is_ascii_digit()) => format!("{value} x {unit}"),
        _ => format!("{value} {unit}"),
    }
}

pub fn inspect(
    instance: &Instance,
    cache: &mut Cache,
    is_active: bool,
    is_managed: bool,
) -> Result<Inspection> {
    if !is_active {
        return inspect_configured(instance);
    }

    // The adapter's own session options would hide the server's values.
    let mut psql = instance.local_psql("hotspare")?;
    let answer = process::output(
        psql.env_remove("PGOPTIONS")
            .args(["-c", include_str!("parameters.sql")]),
    )?;
    // Reading a configured value starts a process, so it is repeated only after a change.
    let key = format!("{is_managed}{answer}");
    if let Some((_, found)) = cache.0.as_ref().filter(|(earlier, _)| *earlier == key) {
        return Ok(found.clone());
    }

    let mut found = inspect_configured(instance)?;
    // A clone copies the values from `ALTER SYSTEM`, so `setup` need not find them on the other nodes.
    let cloned = conf::settings(&instance.read(AUTO_CONF)?);
    let parameters: BTreeMap<String, Parameter> = serde_json::from_str(&answer)
        .context(Exit::Protocol, "PostgreSQL returned invalid parameters")?;
    let mut custom = Vec::new();
    for (
        name,
        Parameter {
            value,
            text,
            unit,
            may_differ,
        },
    ) in parameters
    {
        if !is_managed && cloned.contains_key(&name.to_lowercase()) {
            continue;
        }
        if !is_compared(&name) {
            found.settings.extend(tls_file(
                super::TLS_FILES,
                &name,
                value.as_ref().unwrap_or(&text),
            ));
            continue;
        }
        if value.is_none() || name.contains('.') {
            found
                .settings
                .insert(format!("the configured {name}"), hidden(&text));
        }
        let Some(value) = value else {
            custom.extend(name.contains('.').then_some(name));
            continue;
        };

        // `inspect_configured` has checked the files.
        if UNSUITABLE
            .iter()
            .any(|(known, bad, _)| *known == name && bad.contains(&value.as_str()))
            && instance.setting(&name)? != value
        {
            if !may_differ {
                found.problems.push(format!(
                    "{name} is '{value}'; remove it from the server's command line"
                ));
            } else if is_managed {
                found.problems.push(format!(
                    "{name} is still '{value}'; run: systemctl reload {}",
                    instance.unit
                ));
            }
        }

        // `postgres -C` loads no extension, so it knows neither the default nor the spelling of their parameters.
        let configured = if may_differ && !name.contains('.') {
            instance.setting(&name)?
        } else {
            value.clone()
        };
        let mut shown = display(&name, &configured, &unit);
        // `setup` restarts the servers.
        if is_managed && value.trim() != configured.trim() {
            shown = format!(
                "{} ({shown} after a reload or restart)",
                display(&name, &value, &unit)
            );
        }
        found.settings.insert(name, shown);
    }

    // `setup` compares only the settings that all nodes list.
    if !is_managed {
        found.settings.insert(
            "the list of custom parameters".into(),
            format!("[{}]", custom.join(", ")),
        );
    }
    Ok(cache.0.insert((key, found)).1.clone())
}

fn inspect_configured(instance: &Instance) -> Result<Inspection> {
    let mut found = Inspection::default();
    let file = instance.config.join("postgresql.conf");
    let file = file.display();
    let version: u32 = instance
        .setting("server_version_num")?
        .parse()
        .unwrap_or_default();
    if version / 10_000 < VERSION_MIN {
        found
            .problems
            .push(format!("PostgreSQL {VERSION_MIN} or later is required"));
    }
    found
        .settings
        .insert(MAJOR_VERSION.into(), (version / 10_000).to_string());

    for name in EQUAL.into_iter().chain(LIMITS.map(|(name, _)| name)) {
        found.settings.insert(name.into(), instance.setting(name)?);
    }
    for (name, unsuitable, good) in UNSUITABLE {
        let value = instance.setting(name)?;
        if unsuitable.contains(&value.as_str()) {
            found
                .problems
                .push(format!("{name} is '{value}'; set it to '{good}' in {file}"));
        }
    }

    for (name, default) in RECOVERY_TARGETS
        .map(|name| (name, ""))
        .into_iter()
        .chain([("recovery_target_timeline", "latest")])
    {
        let value = instance.setting(name)?;
        if value != default {
            found.problems.push(format!(
                "{name} is '{value}', which would stop the replication; run `ALTER SYSTEM RESET {name}`, or remove it \
                 from {file}"
            ));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_compared_that_is_not_local() {
        let compared = [
            "ssl",
            "archive_command",
            "archive_library",
            "shared_preload_libraries",
            "TimeZone",
            "a.b",
        ];
        assert!(compared.into_iter().all(is_compared));
        let local = [
            "ssl_key_file",
            "wal_buffers",
            "primary_conninfo",
            "restore_command",
            "recovery_target_time",
        ];
        assert!(!local.into_iter().any(is_compared));
    }

    #[test]
    fn a_value_that_can_contain_a_password_is_hidden() {
        for name in ["archive_command", "extension.key"] {
            assert!(!display(name, "secret", "").contains("secret"));
            assert_ne!(display(name, "secret", ""), display(name, "other", ""));
        }
        assert_eq!(display("work_mem", "4096", "kB"), "4096 kB");
    }
}
