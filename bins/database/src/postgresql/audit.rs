//! The checks and chores of a managed server that `hotspare setup` does not need.

use super::{Postgresql, archive, array, consumers, inspect};
use crate::adapter::{LOGIN_TIMEOUT, Role, finding, last_resort, notice};
use crate::cluster::GroupClient;
use hotspare_core::eligibility::Reason;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Setting `lc_time` fails for a locale that is not installed, as opening a database with that locale would.
const MISSING_LOCALE: &str = "SET hotspare.missing = ''; DO $$ DECLARE name text; BEGIN \
    FOR name IN SELECT datcollate FROM pg_database UNION SELECT datctype FROM pg_database LOOP \
    PERFORM set_config('lc_time', name, true); END LOOP; \
    EXCEPTION WHEN invalid_parameter_value THEN PERFORM set_config('hotspare.missing', name, false); END $$; \
    SHOW hotspare.missing;";
const OTHER_COLLATION: &str = "SELECT min(datname::text) FROM pg_database \
    WHERE datallowconn AND datcollversion <> pg_database_collation_actual_version(oid);";
const PENDING: &str = "SELECT min(name) FROM pg_file_settings WHERE error IS NOT NULL;";
const IS_FULL: &str = "count(*) >= current_setting('max_connections')::int \
    - current_setting('superuser_reserved_connections')::int \
    - coalesce(current_setting('reserved_connections', true)::int, 0) \
    FROM pg_stat_activity WHERE backend_type = 'client backend'";

pub fn audit(server: &mut Postgresql, cluster: &GroupClient, role: Role) -> Result<Vec<Reason>> {
    let mut found = Vec::new();
    let locale = server.query(MISSING_LOCALE)?;
    if !locale.is_empty() {
        let text =
            format!("a database needs the locale {locale} (install it, and restart PostgreSQL)");
        found.push(last_resort(Role::Detached, text));
    } else if let Some(name) = server.query(OTHER_COLLATION)?.lines().next() {
        found.push(finding(format!(
            "the database {name} was indexed with another collation version (use one C \
             library on all nodes, and reindex)"
        )));
    }

    if let Some(name) = server.query(PENDING)?.lines().next() {
        let text = format!(
            "the configured {name} is not in effect (restart PostgreSQL, on the primary first)"
        );
        found.push(notice(text));
    }
    found.extend(remove_apply_delay(server, role)?);
    found.extend(missing_tls(server)?);
    if server.holds(IS_FULL)? {
        found.push(finding(
            "all connections are in use (close some, or raise max_connections)",
        ));
    }
    found.extend(server.allow_replication(cluster).err().map(finding));
    found.extend(
        inspect::capacity_problems(server, cluster.peers.len())?
            .into_iter()
            .map(finding),
    );

    match role {
        Role::Primary
            if server.holds(
                "NOT pg_is_in_recovery() AND to_regclass('hotspare.stamp') IS NOT NULL",
            )? =>
        {
            found.extend(namesakes(server, cluster)?);
            found.extend(consumers::on_primary(server)?);
            found.extend(inspect::unprotected_commits(server)?.map(notice));
            found.extend(archive::on_primary(server)?);
        }
        Role::InSync(primary) => {
            // Its restore is complete, and a promotion must not depend on the archive.
            server.instance.remove(super::overrides::RECOVERY_SIGNAL)?;
            found.extend(consumers::on_standby(server, cluster, primary)?);
            archive::on_standby(server)?;
        }
        Role::Detached => consumers::advance_copies(server, cluster)?,
        Role::Primary => {}
    }

    found.extend(archive::failure(server)?);
    Ok(found)
}

/// Resets a delay that was set after the start, because a promotion would wait for it. The finding is repeated, and
/// therefore shown, only if that does not help.
fn remove_apply_delay(server: &mut Postgresql, role: Role) -> Result<Option<Reason>> {
    const NAME: &str = "recovery_min_apply_delay";
    if server.holds(&format!("current_setting('{NAME}') = '0'"))? {
        return Ok(None);
    }
    if server.instance.configure(&[(NAME, Some("0"))])? {
        say_error!("resetting {NAME}, which would delay a failover");
    }
    server.reload()?;
    Ok(Some(last_resort(
        role,
        format!("{NAME} would delay a failover (remove it from the server's command line)"),
    )))
}

/// Reports the user's replicas and subscribers that PostgreSQL would take for a candidate.
fn namesakes(server: &mut Postgresql, cluster: &GroupClient) -> Result<Vec<Reason>> {
    let candidates = cluster
        .peers
        .iter()
        .map(|peer| &peer.name)
        .chain([&cluster.me]);
    let names = server.query(&format!(
        "SELECT DISTINCT application_name FROM pg_stat_replication \
         WHERE lower(application_name) = ANY ({}) AND usename <> ALL ({});",
        array(candidates.map(|name| name.to_lowercase())),
        array(cluster.accounts.clone())
    ))?;
    let describe = |name| {
        finding(format!(
            "another replica has the name of {name} (change its application_name)"
        ))
    };
    Ok(names.lines().map(describe).collect())
}

/// Reports a server that shows `ssl = on`, although its reload could not use the key or the certificate. The server logs
/// a handshake that is abandoned, so a successful test is repeated only after a reload.
fn missing_tls(server: &mut Postgresql) -> Result<Option<Reason>> {
    const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
    let row = server.query(
        "SELECT pg_conf_load_time(), 'localhost:' || current_setting('port') WHERE current_setting('ssl') = 'on';",
    )?;
    let Some((loaded_at, address)) = row
        .split_once('|')
        .filter(|(at, _)| *at != server.tls_loaded_at)
    else {
        return Ok(None);
    };

    let mut answer = [0];
    let asked = TcpStream::connect(address).and_then(|mut socket| {
        socket.set_read_timeout(Some(LOGIN_TIMEOUT))?;
        socket.write_all(&SSL_REQUEST)?;
        socket.read_exact(&mut answer)
    });
    Ok(match asked {
        Ok(()) if answer == *b"S" => {
            server.tls_loaded_at = loaded_at.into();
            None
        }
        Ok(()) => Some(finding(
            "ssl is on, but the server offers no TLS (see its log, correct the files, and reload)",
        )),
        Err(cause) => Some(finding(format!(
            "cannot test TLS on {address}: {cause} (make it listen there)"
        ))),
    })
}
