//! The checks of a managed server that `hotspare setup` does not need.

use super::resp::Fields;
use super::{MIN_REPLICAS, Valkey, parameters, unreplicated};
use crate::adapter::{Role, finding, last_resort};
use hotspare_core::eligibility::Reason;
use hotspare_os::prelude::*;

const FULL_SYNCS_MAX: u64 = 3;

/// Earlier values of the server's counters.
#[derive(Default)]
pub struct Counters {
    /// The writes that were refused for lack of memory, at the last check.
    refused: Option<String>,
    /// The full synchronizations, when the standby last replicated.
    full_syncs: Option<u64>,
}

impl Counters {
    fn update(&mut self, info: &Fields, has_standby: bool) -> Vec<Reason> {
        let mut found = Vec::new();
        let refused = info.text("errorstat_OOM");
        if self
            .refused
            .replace(refused.into())
            .is_some_and(|earlier| earlier != refused)
        {
            found.push(finding(
                "writes are refused for lack of memory (raise maxmemory, or delete keys)",
            ));
        }
        let syncs = info.number("sync_full");
        self.full_syncs
            .take_if(|earlier| has_standby || *earlier > syncs);
        if syncs - *self.full_syncs.get_or_insert(syncs) > FULL_SYNCS_MAX {
            found.push(finding(
                "full synchronizations keep failing (see the logs, and raise \
                 client-output-buffer-limit)",
            ));
        }
        found
    }
}

/// A login does not show this, because it takes the place of the monitor's previous connection.
fn has_free_connection(info: &Fields) -> bool {
    info.number("connected_clients") + info.number("connected_slaves") < info.number("maxclients")
}

pub fn audit(server: &mut Valkey, role: Role) -> Result<Vec<Reason>> {
    let info = Fields::from_info(&server.call(&[
        "INFO",
        "stats",
        "errorstats",
        "clients",
        "replication",
    ])?);
    let has_standby = Fields::from_pairs(&server.call(&["CONFIG", "GET", MIN_REPLICAS])?)
        .number(MIN_REPLICAS)
        == 1;
    let mut found = server.counters.update(&info, has_standby);
    // A promotion needs a new connection, and the server reserves none.
    if !has_free_connection(&info) {
        found.push(last_resort(
            role,
            "all connections are in use (close some, or raise maxclients)",
        ));
    }
    let describe = |line| {
        finding(format!(
            "a parameter lacks the adapter's value (run: CONFIG SET {line})"
        ))
    };
    found.extend(server.with(parameters::changed)?.into_iter().map(describe));
    found.extend(unreplicated::finding(&server.instance)?);
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_use_up_connections_too() {
        let has_room = |replicas: u8| {
            let info = format!("connected_clients:9\nmaxclients:10\nconnected_slaves:{replicas}");
            has_free_connection(&Fields::from_info(&[info]))
        };
        assert!(has_room(0) && !has_room(1));
    }

    #[test]
    fn only_counters_that_grow_are_reported() {
        let mut counters = Counters::default();
        let mut count = |refused: u8, syncs: u8, has_standby| {
            let info =
                Fields::from_info(&[format!("errorstat_OOM:count={refused}\nsync_full:{syncs}")]);
            counters.update(&info, has_standby).len()
        };
        assert_eq!(
            [count(5, 9, false), count(6, 9, false), count(6, 10, false)],
            [0, 1, 0]
        );
        assert_eq!(
            [count(6, 13, false), count(6, 14, true), count(6, 0, false)],
            [1, 0, 0]
        );
    }
}
