//! Delays a planned handover until the group's volumes have flushed, or the successor has had time to start its gate.

use crate::control::{Caller, Client};
use hotspare_config::Group;
use hotspare_core::Timestamp;
use hotspare_core::lease::Input;
use hotspare_ipc::ControlReply;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a group with only addresses keeps them after it has announced a handover. It stops faster than a gate starts.
const HEAD_START: Duration = Duration::from_millis(100);
/// How long the device servers and database adapters take to reconnect to a restarted daemon. They try every second.
const RECONNECT_TIME: Duration = Duration::from_millis(1500);

/// The connected device servers and the flush in progress.
#[derive(Default)]
pub struct Flushers {
    servers: BTreeMap<Caller, Client>,
    /// The servers that have not reported their result yet.
    busy: BTreeSet<Caller>,
    /// Set during a flush: whether every result so far was a success.
    success: Option<bool>,
    gives_head_start: bool,
    /// The end of the head start in progress, on the boot clock.
    not_before: Option<u64>,
    /// No flush starts before this time on the boot clock, because a server may still be missing.
    reconnected_at: Option<u64>,
    /// The state machine knows that it must wait for the head start or the missing servers.
    is_announced: bool,
}

impl Flushers {
    /// `resumed_at` is set if the group may have been running before this daemon started.
    pub fn new(group: &Group, resumed_at: Option<Timestamp>) -> Self {
        Self {
            reconnected_at: resumed_at
                .filter(|_| group.has_data())
                .map(|start| start.plus(RECONNECT_TIME).boot),
            gives_head_start: group.units.is_empty() && !group.has_data() && !group.is_lock(),
            ..Self::default()
        }
    }

    pub fn reconfigure(&mut self, group: &Group) {
        self.gives_head_start = Self::new(group, None).gives_head_start;
    }

    pub fn wake_at(&self) -> u64 {
        self.not_before.or(self.reconnected_at).unwrap_or(u64::MAX)
    }

    /// Registers a server as idle, with the result of its last flush.
    pub fn on_idle(&mut self, client: &Client, flushed: Option<bool>) -> Input {
        self.servers.insert(client.id, client.clone());
        if self.busy.remove(&client.id) {
            self.success = self.success.map(|success| success && flushed == Some(true));
        }
        Input::FlushRequired(true)
    }

    /// Removes a server. Its device is gone, so there is nothing left to wait for.
    pub fn on_disconnect(&mut self, caller: Caller) -> Option<Input> {
        self.busy.remove(&caller);
        self.servers
            .remove(&caller)
            .map(|_| Input::FlushRequired(!self.servers.is_empty()))
    }

    /// Starts a flush if one is `wanted`, and returns its result once all servers have reported.
    pub fn poll(&mut self, wanted: bool, now: Timestamp) -> Option<Input> {
        self.reconnected_at.take_if(|end| now.boot >= *end);
        let must_wait = self.gives_head_start || self.reconnected_at.is_some();
        if must_wait && !std::mem::replace(&mut self.is_announced, true) {
            return Some(Input::FlushRequired(true));
        }

        if !wanted {
            self.success = None;
        } else if self.success.is_none() && self.reconnected_at.is_none() {
            self.success = Some(true);
            self.not_before = self.gives_head_start.then(|| now.plus(HEAD_START).boot);
            for (caller, client) in &self.servers {
                if !self.busy.contains(caller) && client.try_send(ControlReply::Flush) {
                    self.busy.insert(*caller);
                }
            }
        }

        self.not_before.take_if(|end| now.boot >= *end);
        self.success
            .take_if(|_| self.busy.is_empty() && self.not_before.is_none())
            .map(Input::Flushed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_millis(ms))
    }

    #[test]
    fn each_handover_gets_a_full_head_start() {
        let mut flushers = Flushers {
            gives_head_start: true,
            ..Flushers::default()
        };
        assert!(matches!(
            flushers.poll(false, at(0)),
            Some(Input::FlushRequired(true))
        ));

        for (wanted, ms) in [(true, 10), (false, 20), (true, 50), (true, 149)] {
            assert!(flushers.poll(wanted, at(ms)).is_none());
        }
        assert_eq!(flushers.wake_at(), at(150).boot);
        assert!(matches!(
            flushers.poll(true, at(150)),
            Some(Input::Flushed(true))
        ));
        assert_eq!(flushers.wake_at(), u64::MAX);
    }

    #[test]
    fn a_restarted_daemon_waits_for_its_servers_to_reconnect() {
        let mut flushers = Flushers {
            reconnected_at: Some(at(1500).boot),
            ..Flushers::default()
        };
        assert!(matches!(
            flushers.poll(false, at(0)),
            Some(Input::FlushRequired(true))
        ));
        assert!(flushers.poll(true, at(1499)).is_none());
        assert_eq!(flushers.wake_at(), at(1500).boot);
        assert!(matches!(
            flushers.poll(true, at(1500)),
            Some(Input::Flushed(true))
        ));
        assert_eq!(flushers.wake_at(), u64::MAX);
    }

    #[test]
    fn other_groups_do_not_wait() {
        assert!(matches!(
            Flushers::default().poll(true, at(0)),
            Some(Input::Flushed(true))
        ));
    }
}
