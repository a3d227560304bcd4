//! Poison pill fencing: a message on the heartbeat disk makes the target reset itself. The proof is a disk heartbeat
//! with a new boot ID. A node without power or with a hung kernel never provides it, so these cases need a further
//! level.

use crate::switch::PowerState;
use hotspare_config::{Config, Node};
use hotspare_core::NodeId;
use hotspare_daemon::disk::SharedDisk;
use hotspare_wire::disk::{DiskHeartbeat, PoisonPill, beat_block, decode_disk_beat, decode_slot_table, encode_pill};
use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

/// A running node writes a heartbeat within this many intervals, even on a slow disk.
const MISSED_HEARTBEATS: u32 = 3;

/// The heartbeat disk, used as a fence device for one node.
pub struct PillDisk {
    path: PathBuf,
    cluster: u64,
    me: NodeId,
    node: NodeId,
    /// The target's heartbeat interval.
    interval: Duration,
    /// The boot ID that the pill was addressed to.
    target_boot: Cell<Option<u64>>,
}

impl PillDisk {
    /// Returns `None` if the cluster has no heartbeat disk.
    pub fn new(config: &Config, node: &Node, me: NodeId) -> Option<PillDisk> {
        let (path, interval) = (config.disk.clone()?, config.heartbeat.interval);
        Some(PillDisk { path, cluster: config.disk_id(), me, node: node.id, interval, target_boot: Cell::new(None) })
    }

    /// Opens the disk and returns it with the target's heartbeat block.
    fn open(&self) -> Result<(SharedDisk, u64), String> {
        let failed = |why: String| format!("{}: {why}", self.path.display());
        let disk = SharedDisk::open(&self.path).map_err(|error| failed(error.to_string()))?;
        let first = disk.read(0).map_err(|error| failed(error.to_string()))?;
        let help = "hotspare-heartbeat format";
        let places = decode_slot_table(self.cluster, &first).map_err(|why| failed(format!("{why} (run: {help})")))?;
        let place = places.iter().position(|node| *node == self.node);
        Ok((
            disk,
            beat_block(
                place.ok_or_else(|| {
                    failed(format!("the node has no slot on the heartbeat disk (run: {help} --again)"))
                })?,
            ),
        ))
    }

    fn beat(&self) -> Result<DiskHeartbeat, String> {
        let (disk, block) = self.open()?;
        let bytes = disk.read(block).map_err(|error| format!("{}: {error}", self.path.display()))?;
        decode_disk_beat(self.cluster, &bytes)
            .map_err(|why| format!("no heartbeat of the node on {}: {why}", self.path.display()))
    }

    /// Writes the pill, addressed to the target's current boot. With a stale boot ID, a different ID later would prove
    /// nothing (F1).
    ///
    /// # Errors
    /// Fails if the target is not writing heartbeats, or on an I/O error.
    pub fn write_pill(&self) -> Result<(), String> {
        let boot = self.current_boot()?;
        let (disk, block) = self.open()?;
        let pill = encode_pill(self.cluster, PoisonPill { node: self.node, boot, by: self.me });
        disk.write(block + 1, &pill).map_err(|error| format!("{}: {error}", self.path.display()))?;
        self.target_boot.set(Some(boot));
        Ok(())
    }

    /// Returns the target's boot ID after verifying that its heartbeat advances.
    fn current_boot(&self) -> Result<u64, String> {
        let first = self.beat()?;
        std::thread::sleep(self.interval * MISSED_HEARTBEATS); // A shared disk has no change notification.
        let next = self.beat()?;
        let moves = next.boot == first.boot && next.sequence != first.sequence;
        moves.then_some(next.boot).ok_or_else(|| "the node is not writing heartbeats to the disk".into())
    }

    /// Returns `Off` once the target has rebooted after the pill. Before a pill is written, returns `On` if its
    /// heartbeat advances.
    ///
    /// # Errors
    /// Fails if the target has no current heartbeat.
    pub fn power(&self) -> Result<PowerState, String> {
        match self.target_boot.get() {
            Some(boot) if boot != self.beat()?.boot => Ok(PowerState::Off),
            Some(_) => Ok(PowerState::On),
            None => self.current_boot().map(|_| PowerState::On),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_wire::disk::{BLOCKS, decode_pill, encode_disk_beat, encode_slot_table};
    use std::sync::mpsc::RecvTimeoutError;

    const CLUSTER: u64 = 9;

    fn beat(sequence: u64, boot: u64) -> DiskHeartbeat {
        DiskHeartbeat { node: NodeId(2), boot, sequence, config: 0, hears: Vec::new() }
    }

    #[test]
    fn only_a_new_boot_id_proves_the_reset() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(BLOCKS * 4096).unwrap();
        let pill_disk = PillDisk {
            path: file.path().into(),
            cluster: CLUSTER,
            me: NodeId(1),
            node: NodeId(2),
            interval: Duration::from_millis(20),
            target_boot: Cell::new(None),
        };
        assert!(pill_disk.write_pill().unwrap_err().contains("format"), "the disk is not formatted");
        let disk = SharedDisk::open(file.path()).unwrap();
        disk.write(0, &encode_slot_table(CLUSTER, &[NodeId(1), NodeId(2)])).unwrap();
        assert!(pill_disk.write_pill().unwrap_err().contains("no heartbeat"), "the boot ID is unknown");
        let write_beat = |beat: &DiskHeartbeat| disk.write(beat_block(1), &encode_disk_beat(CLUSTER, beat)).unwrap();
        // A heartbeat that does not advance may be from an earlier boot. Any heartbeat of the current boot would then
        // look like proof of a reset.
        write_beat(&beat(1, 49));
        assert!(pill_disk.power().is_err() && pill_disk.write_pill().is_err());
        assert!(decode_pill(CLUSTER, &disk.read(beat_block(1) + 1).unwrap()).is_err());
        write_beat(&beat(1, 50));
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        std::thread::scope(|scope| {
            let path = file.path();
            scope.spawn(move || {
                let disk = SharedDisk::open(path).unwrap();
                let mut sequence = 1;
                while stopped.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                    sequence += 1;
                    disk.write(beat_block(1), &encode_disk_beat(CLUSTER, &beat(sequence, 50))).unwrap();
                }
            });
            assert_eq!(pill_disk.power(), Ok(PowerState::On));
            pill_disk.write_pill().unwrap();
            drop(stop);
        });
        let pill = decode_pill(CLUSTER, &disk.read(beat_block(1) + 1).unwrap());
        assert_eq!(pill, Ok(PoisonPill { node: NodeId(2), boot: 50, by: NodeId(1) }));
        assert_eq!(pill_disk.power(), Ok(PowerState::On), "the node has not reset yet");
        write_beat(&beat(1, 51));
        assert_eq!(pill_disk.power(), Ok(PowerState::Off));
    }
}
