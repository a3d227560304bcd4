//! Poison pill fencing: a message on the heartbeat disk makes the target reset itself. The proof is that its disk
//! heartbeats stop, and resume with a new boot ID. A node without power or with a hung kernel never provides it, so
//! these cases need a further level.

use crate::switch::PowerState;
use hotspare_config::{Config, Node};
use hotspare_core::NodeId;
use hotspare_daemon::disk::SharedDisk;
use hotspare_os::prelude::*;
use hotspare_wire::disk::{
    DiskHeartbeat, PoisonPill, beat_block, decode_disk_beat, decode_slot_table, encode_pill,
};
use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};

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
    /// The sequence number at which the heartbeats of that boot have stopped, unless they have resumed.
    stopped_at: Cell<Option<u64>>,
}

impl PillDisk {
    /// Returns `None` if the cluster has no heartbeat disk.
    pub fn new(config: &Config, node: &Node, me: NodeId) -> Option<Self> {
        Some(Self {
            path: config.disk.clone()?,
            cluster: config.disk_id(),
            me,
            node: node.id,
            interval: config.heartbeat.interval,
            target_boot: Cell::new(None),
            stopped_at: Cell::new(None),
        })
    }

    /// Opens the disk and returns it with the target's heartbeat block.
    fn open(&self) -> Result<(SharedDisk, u64)> {
        let shown = self.path.display();
        let disk = SharedDisk::open(&self.path).context(Exit::No, &shown)?;
        let first = disk.read(0).context(Exit::No, &shown)?;

        let fix = "run: hotspare-heartbeat format";
        let slots = decode_slot_table(self.cluster, &first)
            .map_err(|why| failure!(No, "{shown}: {why} ({fix})"))?;
        match slots.iter().position(|node| *node == self.node) {
            Some(slot) => Ok((disk, beat_block(slot))),
            None => fail!(
                No,
                "{shown}: the node has no slot on the heartbeat disk ({fix} --again)"
            ),
        }
    }

    fn beat(&self) -> Result<DiskHeartbeat> {
        let (disk, block) = self.open()?;
        let bytes = disk.read(block).context(Exit::No, self.path.display())?;
        decode_disk_beat(self.cluster, &bytes).map_err(|why| {
            failure!(
                No,
                "no heartbeat of the node on {}: {why}",
                self.path.display()
            )
        })
    }

    /// Writes the pill, addressed to the target's current boot. With a stale boot ID, a different ID later would prove
    /// nothing (F1).
    ///
    /// Fails if the target is not writing heartbeats, or on an I/O error.
    pub fn write_pill(&self) -> Result {
        let boot = self.current_boot()?;
        let (disk, block) = self.open()?;
        let pill = encode_pill(
            self.cluster,
            PoisonPill {
                node: self.node,
                boot,
                by: self.me,
            },
        );
        disk.write(block + 1, &pill)
            .context(Exit::No, self.path.display())?;
        self.target_boot.set(Some(boot));
        self.stopped_at.set(None);
        Ok(())
    }

    /// Returns the target's boot ID after verifying that its heartbeat advances.
    fn current_boot(&self) -> Result<u64> {
        let first = self.beat()?;
        std::thread::sleep(self.interval * MISSED_HEARTBEATS); // A shared disk has no change notification.
        let next = self.beat()?;
        ensure!(
            next.boot == first.boot && next.sequence != first.sequence,
            No,
            "the node is not writing heartbeats to the disk"
        );
        Ok(next.boot)
    }

    /// Watches the target's slot briefly, and returns its last heartbeat if no machine writes to it.
    fn await_silence(&self) -> Result<Option<DiskHeartbeat>> {
        let silence = self.interval * MISSED_HEARTBEATS;
        let end = Instant::now() + silence;
        let mut last = self.beat()?;
        let mut changed = Instant::now();
        while changed < end {
            std::thread::sleep(self.interval / 5);
            let is_overdue = changed.elapsed() >= silence;
            let next = self.beat()?;
            if next != last {
                last = next;
                changed = Instant::now();
            } else if is_overdue {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    /// Returns `Off` once the target has rebooted after the pill. Before a pill is written, returns `On` if its
    /// heartbeat advances.
    ///
    /// Fails if the target has no current heartbeat, or if the boot ID changes without an interruption. A booted copy
    /// of the node writes to the same slot, and may have taken the pill in its place.
    pub fn power(&self) -> Result<PowerState> {
        let Some(boot) = self.target_boot.get() else {
            return self.current_boot().map(|_| PowerState::On);
        };
        if self.stopped_at.get().is_none() {
            self.stopped_at.set(
                self.await_silence()?
                    .filter(|last| last.boot == boot)
                    .map(|last| last.sequence),
            );
        }
        let beat = self.beat()?;
        if beat.boot == boot {
            self.stopped_at.set(
                self.stopped_at
                    .get()
                    .filter(|sequence| *sequence == beat.sequence),
            );
            Ok(PowerState::On)
        } else if self.stopped_at.get().is_some() {
            Ok(PowerState::Off)
        } else {
            Err(failure!(
                No,
                "the disk heartbeats have another boot ID but never stopped; a copy of the node may be running"
            ))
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
        DiskHeartbeat {
            node: NodeId(2),
            boot,
            sequence,
            config: 0,
            hears: Vec::new(),
        }
    }

    fn blank_disk(interval: Duration) -> (tempfile::NamedTempFile, PillDisk) {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(BLOCKS * 4096).unwrap();
        let pill_disk = PillDisk {
            path: file.path().into(),
            cluster: CLUSTER,
            me: NodeId(1),
            node: NodeId(2),
            interval,
            target_boot: Cell::new(None),
            stopped_at: Cell::new(None),
        };
        (file, pill_disk)
    }

    #[test]
    fn a_second_machine_in_the_slot_proves_no_reset() {
        let (file, pill_disk) = blank_disk(Duration::from_millis(500));
        let disk = SharedDisk::open(file.path()).unwrap();
        disk.write(0, &encode_slot_table(CLUSTER, &[NodeId(1), NodeId(2)]))
            .unwrap();
        let write_beat = |sequence| {
            disk.write(
                beat_block(1),
                &encode_disk_beat(CLUSTER, &beat(sequence, 50)),
            )
            .unwrap()
        };
        // The copy has taken the pill, and the original keeps running.
        pill_disk.target_boot.set(Some(49));
        write_beat(0);
        std::thread::scope(|scope| {
            let reader = scope.spawn(move || pill_disk.power());
            for sequence in (1..).take_while(|_| !reader.is_finished()) {
                std::thread::sleep(Duration::from_millis(50));
                write_beat(sequence);
            }
            let power = reader.join().unwrap();
            assert!(power.is_err(), "{power:?}");
        });
    }

    #[test]
    fn a_pause_that_has_ended_proves_no_reset() {
        let (file, pill_disk) = blank_disk(Duration::from_millis(5));
        let disk = SharedDisk::open(file.path()).unwrap();
        disk.write(0, &encode_slot_table(CLUSTER, &[NodeId(1), NodeId(2)]))
            .unwrap();
        pill_disk.target_boot.set(Some(49));
        let power_after = |sequence, boot| {
            disk.write(
                beat_block(1),
                &encode_disk_beat(CLUSTER, &beat(sequence, boot)),
            )
            .unwrap();
            pill_disk.power()
        };
        assert_eq!(
            power_after(1, 49),
            Ok(PowerState::On),
            "the heartbeats pause"
        );
        assert_eq!(power_after(2, 49), Ok(PowerState::On), "they resume");
        assert!(power_after(7, 50).is_err());
    }

    #[test]
    fn only_a_new_boot_id_proves_the_reset() {
        let (file, mut pill_disk) = blank_disk(Duration::from_millis(20));
        assert!(
            pill_disk
                .write_pill()
                .unwrap_err()
                .to_string()
                .contains("format"),
            "the disk is not formatted"
        );
        let disk = SharedDisk::open(file.path()).unwrap();
        disk.write(0, &encode_slot_table(CLUSTER, &[NodeId(1), NodeId(2)]))
            .unwrap();
        assert!(
            pill_disk
                .write_pill()
                .unwrap_err()
                .to_string()
                .contains("no heartbeat"),
            "the boot ID is unknown"
        );
        let write_beat = |beat: &DiskHeartbeat| {
            disk.write(beat_block(1), &encode_disk_beat(CLUSTER, beat))
                .unwrap()
        };
        // A heartbeat that does not advance may be from an earlier boot. Any heartbeat of the current boot would then
        // look like proof of a reset.
        write_beat(&beat(1, 49));
        assert!(pill_disk.power().is_err() && pill_disk.write_pill().is_err());
        assert!(decode_pill(CLUSTER, &disk.read(beat_block(1) + 1).unwrap()).is_err());
        write_beat(&beat(1, 50));
        // The writer flushes each heartbeat, which takes long on a busy disk.
        pill_disk.interval = Duration::from_millis(500);
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        std::thread::scope(|scope| {
            let path = file.path();
            scope.spawn(move || {
                let disk = SharedDisk::open(path).unwrap();
                let mut sequence = 1;
                while stopped.recv_timeout(Duration::from_millis(1))
                    == Err(RecvTimeoutError::Timeout)
                {
                    sequence += 1;
                    disk.write(
                        beat_block(1),
                        &encode_disk_beat(CLUSTER, &beat(sequence, 50)),
                    )
                    .unwrap();
                }
            });
            assert_eq!(pill_disk.power(), Ok(PowerState::On));
            pill_disk.write_pill().unwrap();
            drop(stop);
        });
        pill_disk.interval = Duration::from_millis(20);
        let pill = decode_pill(CLUSTER, &disk.read(beat_block(1) + 1).unwrap());
        assert_eq!(
            pill,
            Ok(PoisonPill {
                node: NodeId(2),
                boot: 50,
                by: NodeId(1)
            })
        );
        assert_eq!(
            pill_disk.power(),
            Ok(PowerState::On),
            "the node has not reset yet"
        );
        write_beat(&beat(1, 51));
        assert_eq!(pill_disk.power(), Ok(PowerState::Off));
    }
}
