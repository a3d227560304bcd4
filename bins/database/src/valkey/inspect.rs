//! Checks whether `hotspare setup` can manage a server.

use super::Valkey;
use super::instance::{DEFAULT_USER, Settings, WILDCARD_INCLUDE};
use super::parameters::{self, PASSWORD};
use super::resp::Fields;
use crate::adapter::Adapter;
use crate::settings::hidden;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;

/// The first version with `WAITAOF`. Valkey reports it too.
const VERSION_MIN: [u32; 2] = [7, 2];
const COMMANDS: [&str; 9] = [
    "ACL",
    "COMMAND",
    "CONFIG",
    "FUNCTION",
    "INFO",
    "PING",
    "PSYNC",
    "REPLCONF",
    "REPLICAOF",
];

/// Returns whether a user's stored rules have the password of the running server, which lists its hash or `nopass`.
fn keeps_password(rules: &str, password: &str, running: &[String]) -> bool {
    rules.split_whitespace().any(|rule| {
        match rule
            .strip_prefix('#')
            .or((rule == "nopass").then_some(rule))
        {
            Some(listed) => running.iter().any(|word| word == listed),
            None => rule.strip_prefix('>') == Some(password),
        }
    })
}

pub fn inspect(server: &mut Valkey) -> Result<Inspection> {
    let settings = server.instance.settings()?;
    let file = server.instance.config.display().to_string();
    let mut found = inspect_configured(&settings, &file);
    if server.instance.unit.state()? != "active" {
        if !server.instance.data_files()?.is_empty() {
            found.problems.push(server.instance.unit.stopped_problem());
        }
        return Ok(found);
    }

    let info = match server.call(&["INFO"]) {
        Ok(reply) => Fields::from_info(&reply),
        Err(failure) => {
            let fix = "the default user must have all rights on 127.0.0.1, with the password in `requirepass`";
            found
                .problems
                .push(format!("cannot query the server ({failure}); {fix}"));
            return Ok(found);
        }
    };

    let version: Vec<u32> = info
        .text("redis_version")
        .split('.')
        .map_while(|part| part.parse().ok())
        .collect();
    if version.as_slice() < VERSION_MIN.as_slice() {
        found
            .problems
            .push("Valkey, or Redis 7.2 or later, is required".into());
    }
    match server.with(parameters::read) {
        Ok(running) => found.settings.extend(running),
        Err(failure) => found
            .problems
            .push(format!("cannot read the parameters: {failure}")),
    }

    let rules = settings.get(DEFAULT_USER, "");
    if !rules.is_empty()
        && !keeps_password(
            rules,
            settings.get(PASSWORD, ""),
            &server.call(&["ACL", "GETUSER", "default"])?,
        )
    {
        found.problems.push(format!(
            "a restart would change the password; update `user default` in {file} or its aclfile"
        ));
    }

    // A restart would load the missing or incomplete append-only file instead of the snapshot.
    // A managed server had a complete file when it started, so only a routine rewrite or a synchronization can be running.
    let is_routine = server.is_managed()?
        && info.text("aof_last_write_status") == "ok"
        && (info.number("aof_enabled") == 1 || info.text("master_link_status") == "down");
    if settings.is_on("appendonly") && !super::is_persistent(&info) && !is_routine {
        found.problems.push(
            "the append-only file is not complete; run `CONFIG SET appendonly yes`, and wait"
                .into(),
        );
    }

    found.writable = info.text("role") == "master";
    found.has_data = info.has_keys();
    found.identity = info.text("master_replid").into();
    found.notes.push(
        "Replication is asynchronous. A failover can lose the last seconds of writes, \
         unless WAITAOF 1 1 confirmed them."
            .into(),
    );
    Ok(found)
}

fn inspect_configured(settings: &Settings, file: &str) -> Inspection {
    let mut found = Inspection::default();
    found
        .settings
        .insert("port".into(), settings.port().to_string());
    found
        .settings
        .insert("databases".into(), settings.get("databases", "16").into());
    found
        .settings
        .insert(PASSWORD.into(), hidden(settings.get(PASSWORD, "")));

    let is_open = settings.get("protected-mode", "yes") == "no"
        || !settings.get("requirepass", "").is_empty();
    let conditions = [
        (
            settings.is_on("tls-replication"),
            "replication over TLS is not supported; remove `tls-replication`",
        ),
        (
            !settings.get(WILDCARD_INCLUDE, "").is_empty(),
            "`include` with a wildcard is not supported; name each included file",
        ),
        (
            !is_open,
            "protected mode refuses other nodes; set `requirepass`",
        ),
        (
            settings.port() == 0,
            "replication over TLS is not supported; set `port`",
        ),
        (
            settings.is_on("cluster-enabled"),
            "cluster mode is not supported; remove `cluster-enabled`",
        ),
        (
            !settings.is_on("appendonly"),
            "the append-only file is off; run `CONFIG SET appendonly yes`, and then set `appendonly yes`",
        ),
    ];
    for (applies, text) in conditions {
        if applies {
            found.problems.push(format!("{text} in {file}"));
        }
    }

    for directive in COMMANDS.map(|command| format!("rename-command {command}")) {
        if settings.is_on(&directive) {
            found.problems.push(format!(
                "the adapter needs a command that is renamed; remove `{directive}` from {file}"
            ));
        }
    }
    found
}
