//! Lists the parameters, users and modules of a running server for the comparison between the nodes.

use super::START_SETTINGS;
use super::resp::Connection;
use crate::adapter::Settings;
use crate::settings::{MAJOR_VERSION, hidden, hidden_unless_simple, matches_any, tls_file};
use hotspare_os::prelude::*;

pub const PASSWORD: &str = "requirepass";
/// The parameters that may differ, by line: paths, names, logging, hardware, and those that the adapter sets.
const LOCAL: &str = "dir *-dir *file *filename *dirname *-file-pass unixsocket \
    bind* *-announce-ip *-announce-port *-priority availability-zone \
    log* syslog-* \
    io-threads* *cpulist \
    slave* masteruser masterauth primaryuser primaryauth min-replicas-* min-slaves-* repl-ping-*";

fn is_compared(name: &str) -> bool {
    let own = START_SETTINGS
        .lines()
        .filter_map(|line| line.split(' ').next());
    !matches_any(name, LOCAL.split(' ').chain(own))
}

/// Reads the settings through a connection of the default user.
pub fn read(connection: &mut Connection) -> Result<Settings> {
    let mut settings = Settings::new();
    for pair in connection.call(&["CONFIG", "GET", "*"])?.as_chunks::<2>().0 {
        if !is_compared(&pair[0]) {
            settings.extend(tls_file(super::TLS_FILES, &pair[0], &pair[1]));
            continue;
        }
        let show = if pair[0] == PASSWORD {
            hidden
        } else {
            hidden_unless_simple
        };
        settings.insert(pair[0].clone(), show(&pair[1]));
    }

    let mut users = connection.call(&["ACL", "LIST"])?;
    users.retain(|user| !user.starts_with("user hotspare_"));
    // Whether this default flag is listed depends on how the user was created.
    settings.insert(
        "the list of ACL users".into(),
        hidden(&users.join("\n").replace(" sanitize-payload", "")),
    );

    let info = connection.call(&["INFO", "server", "modules"])?.concat();
    let version = |label| {
        info.lines()
            .find_map(|line| line.strip_prefix(label)?.rsplit_once('.'))
    };
    let (series, _) = version("valkey_version:")
        .or_else(|| version("redis_version:"))
        .unwrap_or_default();
    settings.insert(MAJOR_VERSION.into(), series.into());

    let mut modules: Vec<_> = info
        .lines()
        .filter_map(|line| line.strip_prefix("module:")?.split(',').next())
        .collect();
    modules.sort_unstable();
    settings.insert("the list of modules".into(), hidden(&modules.join(" ")));
    settings.insert(
        "the list of commands".into(),
        hidden(&commands(connection)?.join(" ")),
    );
    Ok(settings)
}

/// Returns the commands that `rename-command` has left alone. The server lists a renamed one under its original name.
fn commands(connection: &mut Connection) -> Result<Vec<String>> {
    let mut names = connection.call(&["COMMAND", "LIST"])?;
    names.retain(|name| !name.contains('|'));
    names.sort();
    let requests: Vec<_> = names
        .iter()
        .map(|name| ["COMMAND", "INFO", name.as_str()])
        .collect();
    let replies = connection.pipeline(
        &requests
            .iter()
            .map(|request| &request[..])
            .collect::<Vec<_>>(),
    )?;
    Ok(replies
        .into_iter()
        .filter_map(|reply| reply.map_or_else(Some, |info| info.into_iter().next()))
        .collect())
}

/// Returns the start settings that `CONFIG SET` has changed, each with the value that it needs.
pub fn changed(connection: &mut Connection) -> Result<Vec<&'static str>> {
    let mut changed = Vec::new();
    for line in START_SETTINGS
        .lines()
        .filter(|line| !matches_any(line, ["#*", "replicaof *"]))
    {
        let name = line.split(' ').next().unwrap_or(line);
        if connection.call(&["CONFIG", "GET", name])?.join(" ") != line {
            changed.push(line);
        }
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::time::Duration;

    #[test]
    fn a_replica_that_ignores_disk_errors_or_evicts_keys_is_reported() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut connection =
            Connection::open(listener.local_addr().unwrap(), None, Duration::from_secs(5)).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        let running = START_SETTINGS.replace("write-errors no", "write-errors yes");
        // The comment and `replicaof` are not queried.
        for line in running
            .replace("maxmemory yes", "maxmemory no")
            .lines()
            .skip(2)
        {
            server.write_all(format!("+{line}\r\n").as_bytes()).unwrap();
        }
        assert_eq!(
            changed(&mut connection).unwrap(),
            [
                "replica-ignore-disk-write-errors no",
                "replica-ignore-maxmemory yes"
            ]
        );
    }
}
