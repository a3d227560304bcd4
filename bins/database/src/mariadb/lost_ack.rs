//! Completes a commit whose acknowledgement was lost with the standby's connection.
//!
//! A standby that reconnects by GTID neither receives nor acknowledges what it already has. The acknowledgement of a
//! later commit covers the earlier ones, but MariaDB logs only one commit group behind the one that waits. If the
//! standby has both, nothing more is sent, and all commits wait for ever.

use super::Mariadb;
use super::client::Values;
use super::gtid::Position;
use hotspare_host::prelude::*;

/// Selects the statement that waits for its commit group, and then a position that includes this group.
/// A killed statement would not wait for a second commit either, so only those that commit once are selected.
const SELECT_WAITER: &str = "SELECT query_id AS waiter FROM information_schema.processlist \
    WHERE state = 'Waiting for semi-sync ACK from slave' \
    AND info RLIKE '^[[:space:]]*(INSERT|UPDATE|DELETE|REPLACE|COMMIT)' LIMIT 1; \
    SELECT @@gtid_binlog_pos AS logged;";

/// Returns the ID of the waiting statement, if the standby has applied the primary's whole log.
fn find_replicated_waiter(primary: &Values, standby: &Values) -> Option<u64> {
    let logged = Position::parse(primary.text("logged"));
    let is_replicated =
        logged.count() > 0 && Position::parse(standby.text("applied")).covers(&logged);
    primary
        .text("waiter")
        .parse()
        .ok()
        .filter(|_| is_replicated)
}

impl Mariadb {
    /// Ends the wait of one commit group that the connected `standby` has applied. Later groups wait as usual, which
    /// they would not if semi-synchronous replication were turned off for a moment.
    pub(super) fn complete_replicated_commit(&mut self, standby: &Values) -> Result {
        let Some(waiter) = find_replicated_waiter(&self.query(SELECT_WAITER)?, standby) else {
            return Ok(());
        };
        eprintln!("completing a commit that the standby has applied but not acknowledged");
        // The session's ID could refer to a later commit by now.
        self.query(&format!("KILL QUERY ID {waiter};")).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_ended_only_if_the_standby_has_applied_the_whole_log() {
        let find = |primary: &str, applied: &str| {
            find_replicated_waiter(
                &Values::parse(primary),
                &Values::parse(&format!("applied: {applied}")),
            )
        };
        let waiting = "waiter: 412\nlogged: 0-7-36,1-7-4";
        assert_eq!(find(waiting, "0-7-36,1-7-4"), Some(412));
        for applied in ["0-7-35,1-7-4", "0-7-40", ""] {
            assert_eq!(find(waiting, applied), None, "{applied}");
        }
        assert_eq!(find("logged: 0-7-36", "0-7-36"), None, "no statement waits");
        assert_eq!(
            find("waiter: 412", "0-7-36"),
            None,
            "the position is unknown"
        );
    }
}
