//! Finds the Unix sockets of services. The kernel does not name their cgroups, so root lists a service's sockets once
//! clients wait on one whose owner is unknown.

use crate::services::progress::Sample;
use crate::services::state::Service;
use hotspare_address::queues::{self, Connection, Port, UnixSocket};
use hotspare_ipc::strays::OpenSockets;
use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

/// The listening Unix sockets of this node.
#[derive(Default)]
pub struct UnixListeners {
    all: Vec<UnixSocket>,
    /// Since when each queue has not been empty, and whether several scans have seen that.
    queued: BTreeMap<u32, (Instant, bool)>,
}

impl UnixListeners {
    pub fn scan(&mut self) -> io::Result<()> {
        self.all = queues::unix_listeners()?;
        let queued = self.all.iter().filter(|it| it.queued > 0).map(|socket| {
            let since = self.queued.get(&socket.inode).map(|(since, _)| *since);
            (
                socket.inode,
                (since.unwrap_or_else(Instant::now), since.is_some()),
            )
        });
        self.queued = queued.collect();
        Ok(())
    }

    pub fn are_idle(&self) -> bool {
        self.queued.is_empty()
    }
}

/// Which listeners belong to one service, as far as that is known.
#[derive(Default)]
pub struct Ownership {
    invocation: String,
    is_own: BTreeMap<u32, bool>,
    /// The inode that root has been asked about.
    pub wanted: Option<u32>,
}

impl Ownership {
    pub fn update(&mut self, service: &Service, listeners: &UnixListeners) {
        if self.invocation != service.invocation {
            self.invocation.clone_from(&service.invocation);
            self.is_own.clear();
        }
        let answer = self.wanted.and_then(|_| OpenSockets::read(&service.unit));
        if let Some(answer) = answer.filter(|it| it.invocation == self.invocation) {
            self.is_own.insert(answer.wanted, false);
            self.is_own
                .extend(answer.inodes.iter().map(|it| (*it, true)));
            self.is_own
                .retain(|inode, _| listeners.all.iter().any(|it| it.inode == *inode));
        }

        self.wanted = listeners.queued.iter().find_map(|(inode, (_, lasts))| {
            (*lasts && service.is_active() && !self.is_own.contains_key(inode)).then_some(*inode)
        });
    }

    /// Adds the service's sockets to a sample that has the lengths of its other queues.
    pub fn sample(&self, listeners: &UnixListeners, sample: &mut Sample) -> io::Result<()> {
        let is_own = |it: &&UnixSocket| self.is_own.get(&it.inode) == Some(&true);
        let own = Vec::from_iter(listeners.all.iter().filter(is_own));
        for listener in &own {
            sample
                .ports
                .entry(Port::Unix(listener.inode))
                .or_default()
                .length = listener.queued as usize;
            if let Some((since, _)) = listeners.queued.get(&listener.inode) {
                sample.delay = since.elapsed().min(sample.age);
            }
        }
        if own.is_empty() || !sample.needs_clients() {
            return Ok(());
        }

        for client in queues::unix_clients()? {
            if let Some(listener) = own.iter().find(|it| it.name == client.name) {
                let queue = sample.ports.entry(Port::Unix(listener.inode)).or_default();
                queue
                    .accepted
                    .insert(client.inode.into(), Connection::default());
            }
        }
        Ok(())
    }
}
