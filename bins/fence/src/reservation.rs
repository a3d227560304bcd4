//! Persistent reservations on shared disks (SPC-4, 5.12; NVM Express Base Specification, 8.19), through the kernel's
//! common interface (`include/uapi/linux/pr.h`).
//!
//! Each node has a key. A new primary registers its key and preempts those of all other nodes, so the disk aborts their
//! pending writes and rejects later ones. Reservations are never released, only preempted. The type is "write
//! exclusive, registrants only", because a node with two paths is two registrants with one key.

pub mod disk;
pub mod paths;

use hotspare_core::id::fnv1a;
use hotspare_os::prelude::*;
use std::collections::BTreeSet;

/// A key that is never registered.
pub const UNUSED_KEY: u64 = u64::MAX;

/// Derives a node's reservation key from the cluster and node names.
pub fn key(cluster: &str, node: &str) -> u64 {
    fnv1a(format!("{cluster}/{node}").as_bytes()).max(1)
}

/// The result of a reservation command that the disk supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReservationStatus {
    Done,
    /// Another initiator holds the reservation, or the key is not registered.
    Conflict,
}

/// The reservation commands of a disk. Each fails if the disk cannot execute it.
pub trait Reservations {
    fn register(&mut self, key: u64) -> Result<ReservationStatus>;
    fn reserve(&mut self, key: u64) -> Result<ReservationStatus>;
    /// Removes the key `other` and any reservation that it holds, and aborts its pending commands.
    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus>;
    /// Whether this initiator is registered with `key`. Changes nothing.
    fn is_registered_with(&mut self, key: u64) -> Result<bool>;
    /// Returns the registered keys, or nothing before Linux 7.0.
    fn keys(&mut self) -> Vec<u64>;
}

/// The result of reserving a disk.
#[derive(Debug, PartialEq, Eq)]
pub struct ClaimResult<'a> {
    /// The nodes whose keys were preempted.
    pub preempted: Vec<&'a str>,
    /// Keys that belong to no configured node. They keep write access, because only an operator knows their owner.
    pub foreign_keys: BTreeSet<u64>,
}

/// Verifies that the disk can tell this node from the others. Cloned machines share an iSCSI initiator name or NVMe
/// host ID, and preempting one would then leave the other with write access.
pub fn check_unique_initiator(disk: &mut impl Reservations, others: &[(&str, u64)]) -> Result {
    for (name, key) in others {
        ensure!(
            !disk.is_registered_with(*key)?,
            No,
            "this initiator is registered with the key of {name}",
            help = "Give each node its own initiator name (/etc/iscsi/initiatorname.iscsi) or NVMe host ID (/etc/nvme/hostid, \
                 hostnqn). If this node was renamed from {name}, unregister the old key with \
                 sg_persist --out --register-ignore --param-sark=0 (NVMe: nvme resv-register --iekey --rrega=1)."
        );
    }
    Ok(())
}

/// Preempts the keys of all other `nodes` and reserves the disk with `own`.
pub fn claim<'a>(
    disk: &mut impl Reservations,
    own: u64,
    nodes: &[(&'a str, u64)],
) -> Result<ClaimResult<'a>> {
    let mut others = nodes.to_vec();
    others.retain(|(_, other)| *other != own);
    check_unique_initiator(disk, &others)?;

    // Register first. Otherwise, a conflict on preempt would not prove that the other key is absent.
    ensure!(
        disk.register(own)? == ReservationStatus::Done,
        No,
        "the disk refused to register this node's key"
    );

    let mut preempted = Vec::new();
    for (name, other) in others {
        if disk.preempt(own, other)? == ReservationStatus::Done {
            preempted.push(name);
        }
        // Verify the result: a second preempt only succeeds if the key is still registered.
        if disk.preempt(own, other)? == ReservationStatus::Done {
            fail!(
                No,
                "the key of {name} reappeared; another node may be reserving the disk at the same time"
            );
        }
    }

    let mut reserved = disk.reserve(own)?;
    if reserved == ReservationStatus::Conflict {
        // This node may hold the reservation through a path or adapter that no longer exists. Preempting its own key
        // takes it over, but also unregisters the node's other paths.
        disk.preempt(own, own)?;
        disk.register(own)?;
        reserved = disk.reserve(own)?;
    }
    ensure!(
        reserved == ReservationStatus::Done,
        No,
        "the disk is reserved by an initiator outside this cluster",
        help = "Show its key with `sg_persist -r` (NVMe: `nvme resv-report`), and clear the reservation with \
                 `sg_persist --out --clear` (NVMe: `nvme resv-release --rrela=1`)."
    );

    let foreign_keys = disk.keys().into_iter().filter(|key| *key != own).collect();
    Ok(ClaimResult {
        preempted,
        foreign_keys,
    })
}

/// Checks the lease before each modifying command. If this process stalls past the lease, it must not preempt the new
/// primary.
pub struct LeaseGuarded<'a, D, H>(pub &'a mut D, pub H);

impl<D: Reservations, H: FnMut() -> bool> LeaseGuarded<'_, D, H> {
    fn disk(&mut self) -> Result<&mut D> {
        ensure!((self.1)(), No, "the lease was lost; reservation aborted");
        Ok(self.0)
    }
}

impl<D: Reservations, H: FnMut() -> bool> Reservations for LeaseGuarded<'_, D, H> {
    fn register(&mut self, key: u64) -> Result<ReservationStatus> {
        self.disk()?.register(key)
    }

    fn reserve(&mut self, key: u64) -> Result<ReservationStatus> {
        self.disk()?.reserve(key)
    }

    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus> {
        self.disk()?.preempt(key, other)
    }

    fn is_registered_with(&mut self, key: u64) -> Result<bool> {
        self.0.is_registered_with(key) // Read-only.
    }

    fn keys(&mut self) -> Vec<u64> {
        self.0.keys() // Read-only.
    }
}

#[cfg(test)]
mod tests;
