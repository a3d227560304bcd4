//! Connects a standby to the primary, provided that it has no transaction which the primary lacks.
//!
//! MariaDB notices such a transaction only in a replication domain that the primary writes to. A standby that stays
//! disconnected leaves the in-sync set and is cloned.

use super::client::{REMOTE_TIMEOUT, SELECT_STAMP, Values};
use super::gtid::Position;
use super::instance::password;
use super::{Mariadb, Origin, applied, saved};
use crate::cluster::{GroupClient, Peer};
use hotspare_os::prelude::*;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long the replication threads get to connect before they are started again.
const CONNECT_INTERVAL: Duration = Duration::from_secs(2);
/// The primary's log does not contain the standby's position.
const ER_MASTER_FATAL_ERROR_READING_BINLOG: u64 = 1236;

/// Returns whether a standby has logged a transaction of its own since it began to replicate.
pub fn has_own_write(state: &Values) -> bool {
    let replicated = Position::parse(state.text("replicated"));
    let mut own = state
        .text("by_server")
        .split(',')
        .filter(|gtid| gtid.split('-').nth(1) == Some(state.text("id")));
    own.any(|gtid| !replicated.covers(&Position::parse(gtid)))
}

/// Returns whether a connected standby has logged a transaction that it has not received, under any server's ID.
pub fn has_foreign_write(state: &Values) -> bool {
    let received =
        Position::parse(&[state.text("replicated"), state.text("Gtid_IO_Pos")].join(","));
    !received.covers(&Position::parse(state.text("logged")))
}

/// Describes a setting that keeps a standby from applying what it receives. A promotion overrides it.
pub fn apply_obstacle(state: &Values) -> Option<&'static str> {
    if !state.is_on("read_only") {
        None
    } else if state.is_on("waits") {
        Some(
            "it waits for a replica of its own (run: SET GLOBAL rpl_semi_sync_master_enabled = OFF)",
        )
    } else {
        (state.number("SQL_Delay") > 0)
            .then_some("master_delay is set (run STOP SLAVE; it reconnects without a delay)")
    }
}

/// Returns the statement that voids a local stamp that is ahead of the primary's. After a takeover, the old primary can
/// have written stamps that the remaining voters never saw. They would hide the replicated one, so it could not rejoin.
fn void_later_stamp(primary: &Values) -> String {
    let latest = primary.number("number");
    format!(
        "UPDATE mysql.hotspare_stamp SET number = 0 WHERE replicated = 0 AND number > {latest};"
    )
}

impl Mariadb {
    /// Returns a link on which `primary` is writable and has recorded itself alone. Its latest stamp shows that, because
    /// only such a primary writes stamps that are not replicated. This node's logs are then no longer needed.
    /// Also returns the primary's position and stamp.
    pub(super) fn find_link(
        &self,
        cluster: &GroupClient,
        primary: &Peer,
    ) -> Result<(SocketAddr, Values)> {
        let sql = format!(
            "SELECT @@read_only AS read_only, CONCAT(@@gtid_slave_pos, ',', @@gtid_binlog_pos) AS applied; \
                 {SELECT_STAMP}"
        );
        let (link, state) = self.instance.ask(cluster, primary, &sql, REMOTE_TIMEOUT)?;

        ensure!(!state.is_on("read_only"), No, "it is not writable yet");
        ensure!(
            state.text("replicated") == "0",
            No,
            "it has not removed this node from the in-sync set yet"
        );
        Ok((link, state))
    }

    pub(super) fn replicate_from(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        let origin = self.origin()?;
        let is_recent = self
            .connected_at
            .is_some_and(|at| at.elapsed() < CONNECT_INTERVAL);
        if self.client.is_none()
            || matches!(origin, Origin::Standalone | Origin::Incomplete)
            || is_recent
        {
            return Ok(());
        }

        let state = self.state()?;
        let streams = origin == Origin::Standby && state.is_on("Slave_IO_Running");
        let routes = primary.routes(self.instance.port()?, self.instance.has_tls());
        if streams
            && routes == [primary.tunnel]
            && state.text("Master_Host") != routes[0].ip().to_string()
        {
            return self.query("STOP SLAVE IO_THREAD;").map(drop); // the connection is not encrypted
        }
        let diverged = state.number("Last_IO_Errno") == ER_MASTER_FATAL_ERROR_READING_BINLOG;
        if (streams && state.is_on("Slave_SQL_Running"))
            || diverged
            || state.number("Last_SQL_Errno") != 0
        {
            return Ok(());
        }

        let Ok((link, on_primary)) = self.find_link(cluster, primary) else {
            self.connected_at = Instant::now().checked_sub(CONNECT_INTERVAL * 3 / 4);
            return Ok(());
        };
        self.connected_at = Some(Instant::now());
        if !applied(&on_primary).covers(&applied(&state)) || self.mark_if_displaced(&state)? {
            return Ok(());
        }

        self.query("STOP SLAVE; RESET SLAVE ALL;")?;
        self.query(&void_later_stamp(&on_primary))?;
        saved::discard(&self.instance)?;
        self.set_origin(Origin::Standby)?;
        let state = self.state()?;
        let position = applied(&state);
        // Without a binary log, this makes the server refuse replicas that need earlier transactions.
        if state.text("logged").is_empty() && position.count() > 0 {
            self.query(&format!("SET GLOBAL gtid_binlog_state = '{position}';"))?;
        }

        let tls = u8::from(self.instance.has_tls());
        self.query(&format!(
            "SET GLOBAL gtid_slave_pos = '{position}'; \
             CHANGE MASTER TO master_host = '{}', master_port = {}, master_user = '{}', master_password = '{}', \
             master_use_gtid = slave_pos, master_connect_retry = 1, master_heartbeat_period = 1, master_delay = 0, \
             master_ssl = {tls}; START SLAVE;",
            link.ip(),
            link.port(),
            primary.account,
            password(primary)
        ))
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_found_although_a_received_transaction_has_its_number() {
        let state =
            |logged| format!("id: 8\nby_server: {logged}\nreplicated: 0-7-12\nGtid_IO_Pos: 0-7-14");
        assert!(has_own_write(&Values::parse(&state("0-7-12,0-8-13"))));
        assert!(
            !has_own_write(&Values::parse(&state("0-8-3,0-7-14"))),
            "an earlier term, and a replayed log"
        );
    }

    #[test]
    fn a_write_on_a_standby_is_found_in_any_domain() {
        let has_written = |logged| {
            has_foreign_write(&Values::parse(&format!(
                "logged: {logged}\nreplicated: 1-7-4,2-8-3\nGtid_IO_Pos: 1-7-5"
            )))
        };
        assert!(!has_written("") && !has_written("1-7-5,2-8-3"));
        assert!(has_written("1-7-5,2-8-4") && has_written("1-7-5,3-8-1"));
    }

    #[test]
    fn only_a_local_stamp_ahead_of_the_primary_is_voided() {
        let primary = Values::parse(
            "read_only: 0\napplied: 0-7-12\nreplicated: 0\ngeneration: ab\nnumber: 102",
        );
        assert!(void_later_stamp(&primary).ends_with("WHERE replicated = 0 AND number > 102;"));
    }
}
