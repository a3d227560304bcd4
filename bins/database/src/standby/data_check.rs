//! Decides whether the local data may be promoted (U7). It does no I/O.

use crate::adapter::Observation;
use hotspare_ipc::replica::ReplicaRecord;

/// How many stamps a standby can have confirmed after its connection was last seen.
const UNSEEN_STAMPS_MAX: u64 = 2;

#[derive(Default)]
pub struct DataCheck {
    /// The server instance and generation whose stamp was found recent. Data cannot be restored under a running
    /// server, so a backlog does not make it unfit later.
    verified: Option<(String, Option<String>)>,
    /// The recorded stamp when the server was last connected or up to date.
    received: u64,
}

impl DataCheck {
    /// Returns why the data of the node `me` must not be promoted.
    pub fn find_problem(
        &mut self,
        seen: &Observation,
        record: &ReplicaRecord,
        me: &str,
    ) -> Option<String> {
        if seen.damage.is_some() {
            return seen.damage.clone();
        }

        let identity = Some((seen.instance.clone(), record.generation.clone()));
        let has_stamp = seen.has_stamp(record);
        if record.stamp > 0 && has_stamp {
            self.verified.clone_from(&identity);
        }
        if has_stamp || seen.stream.is_some() {
            self.received = record.stamp;
        }
        if record.initial || has_stamp {
            return None;
        }

        let is_in_sync = record.in_sync.iter().any(|node| node == me);
        if self.verified == identity {
            // A copy of the data directory has this node's connection settings, so the primary cannot tell them apart.
            let is_replaced = is_in_sync && record.stamp > self.received + UNSEEN_STAMPS_MAX;
            return is_replaced.then(|| {
                "another server replicates in its place (stop any copy of its data)".into()
            });
        }

        let cause = if is_in_sync && !seen.backlog {
            ", so it was restored or emptied"
        } else {
            ""
        };
        Some(format!(
            "its data is older than the last recorded write{cause}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::Stamp;

    /// Checks a standby that has applied stamp 5 and has a backlog.
    fn problem(
        check: &mut DataCheck,
        recorded: u64,
        in_sync: &str,
        is_connected: bool,
    ) -> Option<String> {
        let seen = Observation {
            stamp: Some(Stamp {
                generation: "ab".into(),
                number: 5,
            }),
            backlog: true,
            stream: is_connected.then(|| "17".to_owned()),
            ..Observation::default()
        };
        let record = ReplicaRecord {
            generation: Some("ab".into()),
            stamp: recorded,
            in_sync: vec![in_sync.to_owned()],
            ..ReplicaRecord::default()
        };
        check.find_problem(&seen, &record, "beta")
    }

    #[test]
    fn a_backlog_is_harmless_once_the_server_is_verified() {
        let mut check = DataCheck::default();
        assert!(
            problem(&mut check, 6, "beta", true)
                .unwrap()
                .contains("older")
        );
        assert_eq!(problem(&mut check, 5, "beta", true), None);
        assert_eq!(problem(&mut check, 90, "beta", true), None);
        assert_eq!(
            problem(&mut check, 91, "beta", false),
            None,
            "the primary has failed after one more stamp"
        );
    }

    #[test]
    fn a_disconnected_server_is_unfit_if_stamps_are_confirmed_in_its_name() {
        let mut check = DataCheck::default();
        assert_eq!(problem(&mut check, 5, "beta", true), None);
        assert_eq!(
            problem(&mut check, 8, "alpha", false),
            None,
            "the primary writes alone"
        );
        assert!(
            problem(&mut check, 9, "beta", false)
                .unwrap()
                .contains("in its place")
        );
        assert_eq!(problem(&mut check, 10, "beta", true), None);
    }
}
