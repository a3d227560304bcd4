//! Decides when to add a standby to the in-sync set, drop it, or record a stamp. It does no I/O.

use crate::adapter::{Connection, Replication};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A restore from a snapshot that is older than this is detected.
const STAMP_INTERVAL: Duration = Duration::from_secs(3);
/// No further stamp is written while one is pending, so one that takes longer than this is reported.
const STAMP_DELAY_MAX: Duration = Duration::from_secs(10);
/// A standby that applies nothing for this long is reported. By default, PostgreSQL lets queries delay that by 30 s.
const APPLY_STALL_MAX: Duration = Duration::from_secs(40);
/// A standby joins when it has applied the log up to a position that is at most this old.
const JOIN_LAG: Duration = Duration::from_secs(1);

/// What the primary does next. Every step except `Record` ends with a new stamp.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// U6: record `in_sync`, then stop waiting for `node`.
    Drop {
        node: String,
        in_sync: Vec<String>,
    },
    /// U5: wait for one more node.
    Add,
    Stamp,
    /// Record the awaited nodes, which have all stored `stamp`.
    Record {
        stamp: u64,
    },
}

/// A log position, and when it was first seen.
#[derive(Clone, Copy)]
pub struct Progress {
    pub position: u64,
    pub since: Instant,
}

impl Progress {
    pub fn new(position: u64, since: Instant) -> Self {
        Self { position, since }
    }
}

pub struct Members {
    /// The standbys that writes wait for, the newest first.
    awaited: Vec<String>,
    /// Those of them that are recorded.
    in_sync: Vec<String>,
    /// A stamp that is not recorded yet, and its log position.
    pending: Option<(u64, u64)>,
    stamped_at: Instant,
    /// The position that a standby must have applied to join, and when it was the end of the log.
    target: Progress,
    /// For each awaited standby that is behind: what it has stored, and since when.
    behind: BTreeMap<String, Progress>,
    /// For each awaited standby that is not working on its backlog: what it has applied, and since when.
    stalled: BTreeMap<String, Progress>,
    /// How long writes wait for a standby that makes no progress.
    grace: Duration,
}

impl Members {
    pub fn new(position: u64, grace: Duration, now: Instant) -> Self {
        let (awaited, in_sync, behind, stalled) = Default::default();
        Self {
            awaited,
            in_sync,
            pending: None,
            stamped_at: now,
            target: Progress::new(position, now),
            behind,
            stalled,
            grace,
        }
    }

    pub fn awaited(&self) -> &[String] {
        &self.awaited
    }

    pub fn stamped(&mut self, stamp: u64, position: u64, now: Instant) {
        self.pending = Some((stamp, position));
        self.stamped_at = now;
    }

    pub fn is_stamp_overdue(&self, now: Instant) -> bool {
        self.pending.is_some() && now - self.stamped_at > STAMP_DELAY_MAX
    }

    /// Returns an awaited standby that stores the log, but has stopped applying it. It loses no commit, but it may be
    /// unable to take over, and commits can wait for it, as with PostgreSQL's `synchronous_commit = remote_apply`.
    pub fn find_stalled(&mut self, replication: &Replication, now: Instant) -> Option<String> {
        let previous = std::mem::take(&mut self.stalled);
        for standby in &replication.connections {
            if self.awaited.contains(&standby.node)
                && standby.applied < standby.stored
                && !standby.applying
            {
                let unchanged = previous
                    .get(&standby.node)
                    .copied()
                    .filter(|earlier| earlier.position == standby.applied);
                self.stalled.insert(
                    standby.node.clone(),
                    unchanged.unwrap_or(Progress::new(standby.applied, now)),
                );
            }
        }
        let overdue = self
            .stalled
            .iter()
            .find(|(_, last)| now - last.since > APPLY_STALL_MAX);
        overdue.map(|(node, _)| node.clone())
    }

    /// Returns the next step, and assumes that the caller completes it.
    pub fn next(&mut self, replication: &Replication, now: Instant) -> Option<Step> {
        if let Some(node) = self.find_lost(replication, now) {
            self.awaited.retain(|other| *other != node);
            self.in_sync.retain(|other| *other != node);
            self.behind.remove(&node);
            self.target = Progress::new(replication.position, now);
            return Some(Step::Drop {
                node,
                in_sync: self.in_sync.clone(),
            });
        }

        if let Some((stamp, position)) = self.pending {
            let has_it = |node: &String| {
                replication.connection(node).is_some_and(|standby| {
                    standby
                        .stamp
                        .map_or(standby.stored >= position, |has| has >= stamp)
                })
            };
            return self.awaited.iter().all(has_it).then(|| {
                self.pending = None;
                self.in_sync = self.awaited.clone();
                Step::Record { stamp }
            });
        }

        let mut outside = replication
            .connections
            .iter()
            .filter(|standby| !self.awaited.contains(&standby.node));
        if let Some(standby) = outside.find(|standby| standby.applied >= self.target.position) {
            self.awaited.insert(0, standby.node.clone());
            return Some(Step::Add);
        }

        if now - self.target.since >= JOIN_LAG {
            self.target = Progress::new(replication.position, now);
        }
        (now - self.stamped_at >= STAMP_INTERVAL).then_some(Step::Stamp)
    }

    /// Returns an awaited standby that has disconnected, or has been behind without progress for the grace period.
    fn find_lost(&mut self, replication: &Replication, now: Instant) -> Option<String> {
        for node in &self.awaited {
            let Some(&Connection { stored, .. }) = replication.connection(node) else {
                return Some(node.clone());
            };
            if stored >= replication.position {
                self.behind.remove(node);
                continue;
            }
            let last = self
                .behind
                .entry(node.clone())
                .or_insert(Progress::new(stored, now));
            if last.position != stored {
                *last = Progress::new(stored, now);
            } else if now - last.since >= self.grace {
                return Some(node.clone());
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_millis(900);

    fn log(position: u64, standbys: &[(&str, u64)]) -> Replication {
        let connection = |(node, at): &(&str, u64)| Connection {
            node: (*node).into(),
            stored: *at,
            applied: *at,
            ..Connection::default()
        };
        Replication {
            position,
            connections: standbys.iter().map(connection).collect(),
            clones: Vec::new(),
        }
    }

    fn with_beta(now: Instant) -> Members {
        let mut members = Members::new(10, GRACE, now);
        assert_eq!(
            members.next(&log(10, &[("beta", 9)]), now),
            None,
            "it has not caught up"
        );
        assert_eq!(
            members.next(&log(12, &[("beta", 10)]), now),
            Some(Step::Add)
        );
        members.stamped(5, 20, now);
        assert_eq!(
            members.next(&log(20, &[("beta", 19)]), now),
            None,
            "it lacks writes that did not wait for it"
        );
        assert_eq!(
            members.next(&log(20, &[("beta", 20)]), now),
            Some(Step::Record { stamp: 5 })
        );
        members
    }

    #[test]
    fn a_standby_is_dropped_only_without_progress() {
        let now = Instant::now();
        let mut members = with_beta(now);
        assert_eq!(
            members.next(&log(20, &[("beta", 20)]), now + GRACE),
            None,
            "an idle standby is not behind"
        );
        assert_eq!(members.next(&log(90, &[("beta", 20)]), now + GRACE), None);
        assert_eq!(
            members.next(&log(90, &[("beta", 30)]), now + GRACE * 2),
            None,
            "it is slow but alive"
        );
        let dropped = Step::Drop {
            node: "beta".into(),
            in_sync: Vec::new(),
        };
        assert_eq!(
            members.next(&log(90, &[("beta", 30)]), now + GRACE * 3),
            Some(dropped)
        );
        members.stamped(6, 91, now);
        assert_eq!(
            members.next(&log(91, &[("beta", 30)]), now + GRACE * 3),
            Some(Step::Record { stamp: 6 })
        );
        assert_ne!(
            members.next(&log(91, &[("beta", 30)]), now + GRACE * 3),
            Some(Step::Add)
        );
    }

    #[test]
    fn a_standby_that_stores_the_log_without_applying_it_is_reported() {
        let now = Instant::now();
        let mut members = with_beta(now);
        let mut is_stalled = |applied: u64, applying: bool, periods: u32| {
            let mut replication = log(90, &[("beta", 90)]);
            replication.connections[0].applied = applied;
            replication.connections[0].applying = applying;
            members
                .find_stalled(&replication, now + APPLY_STALL_MAX * periods)
                .is_some()
        };
        assert!(!is_stalled(20, false, 0));
        assert!(is_stalled(20, false, 2));
        assert!(!is_stalled(30, false, 4), "it is slow but alive");
        assert!(!is_stalled(30, true, 6), "it is in a long transaction");
        assert!(
            !is_stalled(90, false, 8) && !is_stalled(90, false, 10),
            "it has no backlog"
        );
    }

    #[test]
    fn a_reported_stamp_overrides_the_log_position() {
        let now = Instant::now();
        let (mut members, mut replication) = (with_beta(now), log(30, &[("beta", 30)]));
        members.stamped(6, 20, now);
        replication.connections[0].stamp = Some(5);
        assert_eq!(members.next(&replication, now), None);
        assert!(
            !members.is_stamp_overdue(now) && members.is_stamp_overdue(now + STAMP_DELAY_MAX * 2)
        );
        replication.connections[0].stamp = Some(6);
        assert_eq!(
            members.next(&replication, now),
            Some(Step::Record { stamp: 6 })
        );
    }

    #[test]
    fn a_drop_does_not_record_a_standby_that_is_still_joining() {
        let now = Instant::now();
        let mut members = with_beta(now);
        assert_eq!(
            members.next(&log(20, &[("beta", 20), ("gamma", 15)]), now),
            Some(Step::Add)
        );
        members.stamped(6, 30, now);
        assert_eq!(members.awaited(), ["gamma", "beta"]);
        let dropped = Step::Drop {
            node: "beta".into(),
            in_sync: Vec::new(),
        };
        assert_eq!(members.next(&log(30, &[("gamma", 15)]), now), Some(dropped));
        assert_eq!(members.awaited(), ["gamma"]);
    }
}
