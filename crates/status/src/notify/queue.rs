//! Notifications that have not been delivered yet. They are retried with back-off and survive a restart.

use hotspare_daemon::say_error;
use hotspare_local_node::hook::Notification;
use hotspare_os::{files, prelude::*};
use hotspare_ui::format::span;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(300);
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Number of notifications kept per group. The oldest is dropped first.
const PENDING_MAX: usize = 16;

/// A queued notification. Times are on the boot clock.
#[derive(Serialize, Deserialize)]
struct Pending {
    notification: Notification,
    created: Duration,
    /// `None` before the first attempt.
    retry_at: Option<Duration>,
}

/// The pending notifications, oldest first.
pub struct Queue {
    file: PathBuf,
    pending: Vec<Pending>,
}

impl Queue {
    /// Loads the queue from `file`, or starts empty.
    pub fn open(file: PathBuf) -> Queue {
        Queue {
            pending: files::read_json(&file).unwrap_or_default(),
            file,
        }
    }

    /// Queues a notification.
    pub fn push(&mut self, now: Duration, notification: Notification) {
        let same_group =
            |index: &usize| self.pending[*index].notification.group == notification.group;
        let earlier: Vec<usize> = (0..self.pending.len()).filter(same_group).collect();
        if earlier.len() >= PENDING_MAX {
            let Notification { group, event, .. } = self.pending.remove(earlier[0]).notification;
            say_error!("{group}: dropped the \"{event}\" notification: too many are pending");
        }
        self.pending.push(Pending {
            notification,
            created: now,
            retry_at: None,
        });
        self.save();
    }

    /// Tries all notifications of each group that has one due, in order. A failure does not hold back later
    /// notifications, because a hook may fail only for events that it ignores.
    pub fn deliver(
        &mut self,
        now: Duration,
        mut send: impl FnMut(&Notification) -> Result<(), String>,
    ) {
        let due = self
            .pending
            .iter()
            .filter(|entry| entry.retry_at <= Some(now));
        let groups: Vec<String> = due.map(|entry| entry.notification.group.clone()).collect();
        if groups.is_empty() {
            return;
        }

        for entry in std::mem::take(&mut self.pending) {
            let mut notification = entry.notification.clone();
            let age = now.saturating_sub(entry.created);
            if !groups.contains(&notification.group) {
                self.pending.push(entry);
                continue;
            }
            if entry.retry_at.is_some() {
                notification.text += &format!(
                    "\nThis notification was delayed by {}.",
                    span(age.as_millis() as u64)
                );
            }

            let Notification { group, event, .. } = &notification;
            match send(&notification) {
                // An alert must not arrive after the recovery that ended it.
                Ok(()) => self.pending.retain(|older| {
                    older.notification.group != *group
                        || (older.notification.event == "moved") != (event == "moved")
                }),
                Err(why) if age >= LIFETIME => {
                    say_error!("{group}: giving up on the \"{event}\" notification: {why}")
                }
                Err(why) => {
                    let delay = age.clamp(RETRY_MIN, RETRY_MAX);
                    say_error!(
                        "{group}: cannot send the \"{event}\" notification: {why}; retrying in {} s",
                        delay.as_secs()
                    );
                    self.pending.push(Pending {
                        retry_at: Some(now + delay),
                        ..entry
                    });
                }
            }
        }
        self.save();
    }

    fn save(&self) {
        if let Err(error) = files::write_json(&self.file, &self.pending, 0o644) {
            say_error!("{error}; a restart would lose pending notifications");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(queue: &mut Queue, second: u64, event: &str) {
        queue.push(
            Duration::from_secs(second),
            Notification {
                event: event.into(),
                ..Notification::default()
            },
        );
    }

    /// Returns the events that were attempted. The hook fails for those in `failing`.
    fn deliver(queue: &mut Queue, second: u64, failing: &[&str]) -> Vec<String> {
        let mut attempted = Vec::new();
        queue.deliver(Duration::from_secs(second), |notification| {
            attempted.push(notification.event.clone());
            if failing.contains(&notification.event.as_str()) {
                Err("refused".into())
            } else {
                Ok(())
            }
        });
        attempted
    }

    #[test]
    fn retries_with_back_off_and_in_order_across_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let mut queue = Queue::open(directory.path().join("queue"));
        push(&mut queue, 0, "down");
        let attempts: Vec<u64> = (0..60)
            .filter(|at| !deliver(&mut queue, *at, &["down"]).is_empty())
            .collect();
        assert_eq!(attempts, [0, 5, 10, 20, 40]);
        let mut queue = Queue::open(queue.file);
        push(&mut queue, 60, "back");
        assert_eq!(deliver(&mut queue, 60, &[]), ["down", "back"]);
        assert!(Queue::open(queue.file).pending.is_empty());
    }

    #[test]
    fn a_rejected_event_blocks_nothing_and_is_superseded_or_expires() {
        let directory = tempfile::tempdir().unwrap();
        let mut queue = Queue::open(directory.path().join("queue"));
        ["moved", "degraded", "down"]
            .iter()
            .for_each(|event| push(&mut queue, 0, event));
        assert_eq!(
            deliver(&mut queue, 0, &["moved", "degraded"]),
            ["moved", "degraded", "down"]
        );
        assert_eq!(
            deliver(&mut queue, LIFETIME.as_secs(), &["moved"]),
            ["moved"]
        );
        assert!(queue.pending.is_empty());
    }
}
