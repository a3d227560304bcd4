//! Asks the standby how far it has replicated, because a MariaDB primary does not report that.

use super::client::{REMOTE_TIMEOUT, SELECT_STAMP, Values};
use super::gtid::Position;
use super::instance::{BINARY_LOG, Instance, log_number};
use super::options::{self, SELECT_MISCONFIGURED};
use crate::adapter::Connection;
use crate::cluster::{GroupClient, Peer};
use crate::watcher::Watcher;
use hotspare_os::prelude::*;

pub fn watch(instance: &Instance, cluster: &GroupClient, peer: &Peer) -> Result<Watcher<Values>> {
    let credentials = instance.credentials(cluster, peer)?;
    let port = instance.port()?;
    let has_tls = instance.has_tls();
    let instance = instance.clone();
    let connect = move |link| instance.remote(&credentials, link, REMOTE_TIMEOUT);
    Ok(Watcher::start(
        cluster,
        peer,
        port,
        has_tls,
        connect,
        |client| {
            let state = client.query(&format!(
                "{SELECT_STAMP} SELECT @@gtid_slave_pos AS applied, @@sync_relay_log AS syncs, \
             @@slave_parallel_threads AS workers; \
             SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_slave_status'; {SELECT_MISCONFIGURED} {}",
                options::select_filters()
            ))?;
            state.with_workers(|sql| client.query(sql))
        },
    ))
}

/// Returns the connection if the standby durably acknowledges this primary's log, and nobody else does.
pub fn connection(
    instance: &Instance,
    node: &str,
    primary: &Values,
    standby: &Values,
) -> Option<Connection> {
    let acknowledges = ["Slave_IO_Running", "Rpl_semi_sync_slave_status", "syncs"]
        .iter()
        .all(|it| standby.is_on(it))
        && standby.text("Master_Server_Id") == primary.text("id")
        && standby.number("Last_SQL_Errno") == 0
        && standby.text("misconfigured").is_empty()
        && options::dropping_filter(standby).is_none()
        && primary.number("Rpl_semi_sync_master_clients") == 1;
    // Two generations can have different transactions under the same GTID.
    let related =
        standby.stamp().is_none() || standby.text("generation") == primary.text("generation");
    (acknowledges && related).then(|| Connection {
        node: node.into(),
        stored: Position::parse(standby.text("Gtid_IO_Pos")).count(),
        applied: Position::parse(standby.text("applied")).count(),
        applying: standby.is_applying(),
        lag_bytes: lag_bytes(instance, primary, standby),
        stamp: Some(if standby.is_on("replicated") {
            standby.number("number")
        } else {
            0
        }),
    })
}

fn lag_bytes(instance: &Instance, primary: &Values, standby: &Values) -> u64 {
    let Some(last) = log_number(primary.text("Binlog_snapshot_file")) else {
        return 0;
    };
    let first = log_number(standby.text("Relay_Master_Log_File")).unwrap_or(last);
    let size = |number| {
        std::fs::metadata(instance.data.join(format!("{BINARY_LOG}.{number:06}")))
            .map(|it| it.len())
    };
    let earlier: u64 = (first..last)
        .rev()
        .map_while(|number| size(number).ok())
        .sum();
    (earlier + primary.number("Binlog_snapshot_position"))
        .saturating_sub(standby.number("Exec_Master_Log_Pos"))
}
