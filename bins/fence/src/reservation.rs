//! Persistent reservations on shared disks (SPC-4, 5.12; NVM Express Base Specification, 8.19), through the kernel's
//! common interface (`include/uapi/linux/pr.h`).
//!
//! Each node has a key. A new primary registers its key and preempts those of all other nodes, so the disk aborts their
//! pending writes and rejects later ones. Reservations are never released, only preempted. The type is "write
//! exclusive, registrants only", because a node with two paths is two registrants with one key.

pub mod disk;
pub mod paths;

use hotspare_core::id::fnv1a;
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

/// The reservation commands of a disk. Each returns an error message if the disk cannot execute it.
pub trait Reservations {
    fn register(&mut self, key: u64) -> Result<ReservationStatus, String>;
    fn reserve(&mut self, key: u64) -> Result<ReservationStatus, String>;
    /// Removes the key `other` and any reservation that it holds, and aborts its pending commands.
    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus, String>;
    /// Whether this initiator is registered with `key`. Changes nothing.
    fn is_registered_with(&mut self, key: u64) -> Result<bool, String>;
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
///
/// # Errors
/// Fails if this initiator is registered with another node's key, or if the query fails.
pub fn check_unique_initiator(
    disk: &mut impl Reservations,
    others: &[(&str, u64)],
) -> Result<(), String> {
    for (name, key) in others {
        if disk.is_registered_with(*key)? {
            return Err(format!(
                "this initiator is registered with the key of {name}\n\
                 Give each node its own initiator name (/etc/iscsi/initiatorname.iscsi) or NVMe host ID (/etc/nvme/hostid, \
                 hostnqn). If this node was renamed from {name}, unregister the old key with \
                 sg_persist --out --register-ignore --param-sark=0 (NVMe: nvme resv-register --iekey --rrega=1)."
            ));
        }
    }
    Ok(())
}

/// Preempts the keys of all other `nodes` and reserves the disk with `own`.
///
/// # Errors
/// Returns the reason if exclusive access could not be established.
pub fn claim<'a>(
    disk: &mut impl Reservations,
    own: u64,
    nodes: &[(&'a str, u64)],
) -> Result<ClaimResult<'a>, String> {
    let others: Vec<(&str, u64)> = nodes
        .iter()
        .copied()
        .filter(|(_, other)| *other != own)
        .collect();
    check_unique_initiator(disk, &others)?;
    // Register first. Otherwise, a conflict on preempt would not prove that the other key is absent.
    if disk.register(own)? != ReservationStatus::Done {
        return Err("the disk refused to register this node's key".into());
    }
    let mut preempted = Vec::new();
    for (name, other) in others {
        if disk.preempt(own, other)? == ReservationStatus::Done {
            preempted.push(name);
        }
        // Verify the result: a second preempt only succeeds if the key is still registered.
        if disk.preempt(own, other)? == ReservationStatus::Done {
            return Err(format!(
                "the key of {name} reappeared; another node may be reserving the disk at the same time"
            ));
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
    match reserved {
        ReservationStatus::Done => {
            let foreign_keys: BTreeSet<u64> = disk.keys().into_iter().filter(|key| *key != own).collect();
            Ok(ClaimResult { preempted, foreign_keys })
        }
        ReservationStatus::Conflict => Err("the disk is reserved by an initiator outside this cluster\n\
                 Show its key with `sg_persist -r` (NVMe: `nvme resv-report`), and clear the reservation with \
                 `sg_persist --out --clear` (NVMe: `nvme resv-release --rrela=1`)."
            .into()),
    }
}

/// Checks the lease before each modifying command. If this process stalls past the lease, it must not preempt the new
/// primary.
pub struct LeaseGuarded<D, H>(pub D, pub H);

impl<D: Reservations, H: FnMut() -> bool> LeaseGuarded<D, H> {
    fn disk(&mut self) -> Result<&mut D, String> {
        if (self.1)() {
            Ok(&mut self.0)
        } else {
            Err("the lease was lost; reservation aborted".into())
        }
    }
}

impl<D: Reservations, H: FnMut() -> bool> Reservations for LeaseGuarded<D, H> {
    fn register(&mut self, key: u64) -> Result<ReservationStatus, String> {
        self.disk()?.register(key)
    }

    fn reserve(&mut self, key: u64) -> Result<ReservationStatus, String> {
        self.disk()?.reserve(key)
    }

    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus, String> {
        self.disk()?.preempt(key, other)
    }

    fn is_registered_with(&mut self, key: u64) -> Result<bool, String> {
        self.0.is_registered_with(key) // Read-only.
    }

    fn keys(&mut self) -> Vec<u64> {
        self.0.keys() // Read-only.
    }
}

#[cfg(test)]
mod tests;
