//! Asks the device servers of a group's volumes to flush before a planned handover.

use crate::control::{Caller, Client};
use hotspare_core::lease::Input;
use hotspare_local::ControlReply;
use std::collections::{BTreeMap, BTreeSet};

/// The connected device servers and the flush in progress.
#[derive(Default)]
pub struct Flushers {
    servers: BTreeMap<Caller, Client>,
    /// The servers that have not reported their result yet.
    busy: BTreeSet<Caller>,
    /// Set during a flush: whether every result so far was a success.
    success: Option<bool>,
}

impl Flushers {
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
    pub fn poll(&mut self, wanted: bool) -> Option<Input> {
        if !wanted {
            self.success = None;
        } else if self.success.is_none() {
            self.success = Some(true);
            for (caller, client) in &self.servers {
                if !self.busy.contains(caller) && client.try_send(ControlReply::Flush) {
                    self.busy.insert(*caller);
                }
            }
        }
        self.success
            .take_if(|_| self.busy.is_empty())
            .map(Input::Flushed)
    }
}
