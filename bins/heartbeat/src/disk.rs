//! Heartbeats over a shared disk. The I/O runs in its own thread because a disk can block indefinitely.
//!
//! ```text
//!  event loop --own heartbeat--> [thread: write, flush, read all slots] --DiskRound--> event loop
//! ```

use hotspare_config::{Config, Node};
use hotspare_core::NodeId;
use hotspare_daemon::disk::SharedDisk;
use hotspare_daemon::machine;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_wire::disk::{
    BLOCK, BLOCKS, BlockError, DiskHeartbeat, PoisonPill, SLOTS_MAX, beat_block, decode_disk_beat,
    decode_pill, decode_slot_table, encode_disk_beat, encode_slot_table,
};
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{Receiver, channel};

/// The heartbeat disk and this node's slot on it.
pub struct HeartbeatDisk {
    disk: SharedDisk,
    cluster: u64,
    slots: Vec<NodeId>,
    me: usize,
}

/// The result of one write-and-read round.
#[derive(Debug, Default)]
pub struct DiskRound {
    pub beats: Vec<DiskHeartbeat>,
    /// A poison pill addressed to the current boot of this node.
    pub pill: Option<PoisonPill>,
    /// Duration of the round.
    pub elapsed: Duration,
    /// The I/O error, if the round failed.
    pub failed: Option<String>,
}

impl HeartbeatDisk {
    /// Takes the disk that systemd opened for this daemon (`OpenFile=`).
    pub fn from_systemd(config: &Config, me: NodeId) -> Result<Self> {
        let shown = config.disk.as_deref().unwrap_or(Path::new("?")).display();
        let disk = SharedDisk::passed("disk").ok_or_else(|| {
            failure!(
                No,
                "cannot open {shown}; it will be used when it appears",
                help = "To retry now: systemctl restart hotspare-heartbeat"
            )
        })?;

        let cluster = config.disk_id();
        let first = disk.read(0).context(Exit::IoErr, &shown)?;

        let slots = decode_slot_table(cluster, &first).map_err(|why| {
            failure!(
                No,
                "{shown}: {why}",
                help = "Initialise it with: hotspare-heartbeat format"
            )
        })?;
        let mine = slots.iter().position(|node| *node == me);
        let me = mine.ok_or_else(|| {
            failure!(
                No,
                "{shown} has no slot for this node",
                help = "Reinitialise it with: hotspare-heartbeat format --again"
            )
        })?;
        Ok(Self {
            disk,
            cluster,
            slots,
            me,
        })
    }

    /// Writes this node's heartbeat and reads those of the other nodes.
    fn run_round(&self, own: &DiskHeartbeat) -> io::Result<DiskRound> {
        self.disk
            .write(beat_block(self.me), &encode_disk_beat(self.cluster, own))?;
        let mut found = DiskRound::default();
        for (slot, node) in self.slots.iter().enumerate() {
            if slot == self.me {
                let page = self.disk.read(beat_block(slot) + 1)?;
                let meant = |pill: &PoisonPill| pill.node == *node && pill.boot == own.boot;
                found.pill = decode_pill(self.cluster, &page).ok().filter(meant);
                continue;
            }
            // A torn block is skipped and read again in the next round.
            let page = self.disk.read(beat_block(slot))?;
            found.beats.extend(
                decode_disk_beat(self.cluster, &page)
                    .ok()
                    .filter(|beat| beat.node == *node),
            );
        }
        Ok(found)
    }

    /// Starts the I/O thread, which runs one round per heartbeat. Heartbeats are dropped while a round is in progress.
    pub fn serve(self, me: Node) -> (SyncSender<DiskHeartbeat>, Receiver<DiskRound>) {
        let (requests, pending) = sync_channel::<DiskHeartbeat>(0);
        let (answers, read) = channel(1);
        std::thread::spawn(move || {
            // A copy's heartbeat would prove that the original has been reset (M4).
            machine::wait_for_original(&me);
            while let Ok(own) = pending.recv() {
                let began = Instant::now();
                let mut found = self.run_round(&own).unwrap_or_else(|error| DiskRound {
                    failed: Some(error.to_string()),
                    ..DiskRound::default()
                });
                found.elapsed = began.elapsed();
                if answers.blocking_send(found).is_err() {
                    return;
                }
            }
        });
        (requests, read)
    }
}

/// Implements `hotspare-heartbeat format`.
///
/// Fails if the disk is missing, or contains data and `again` is not set.
pub fn format(config: &Config, again: bool) -> Result<Exit> {
    let Some(path) = &config.disk else {
        fail!(
            Config,
            "no heartbeat disk is configured",
            help = "Add this to the configuration: heartbeat {{ disk \"/dev/disk/by-id/...\"; }}"
        );
    };

    let shown = path.display();
    let failed = |what: &str| Exit::IoErr.context(format!("cannot {what} {shown}"));
    // O_EXCL fails if the device is in use on this machine, for example by a mount.
    let exclusive = File::options()
        .read(true)
        .custom_flags(nix::libc::O_EXCL)
        .open(path)
        .map_err(failed("get exclusive access to"))?;
    let disk = SharedDisk::open(path).map_err(failed("open"))?;
    let first = disk.read(0).map_err(failed("read"))?;

    let refused = |what: String| {
        failure!(
            No,
            "cannot format {shown}: {what}; nothing was written",
            help = "Use --again to overwrite it."
        )
    };
    if !again {
        match decode_slot_table(config.disk_id(), &first) {
            Err(BlockError::Blank) => {}
            Ok(slots) => {
                return Err(refused(format!(
                    "it already has slots for {} nodes of this cluster",
                    slots.len()
                )));
            }
            Err(why) => return Err(refused(format!("it is not empty: {why}"))),
        }
        // Many file systems leave the first blocks unused.
        for block in 1..BLOCKS {
            if disk
                .read(block)
                .map_err(failed("read"))?
                .iter()
                .any(|byte| *byte != 0)
            {
                return Err(refused(format!(
                    "it contains data at byte offset {}",
                    block * BLOCK as u64
                )));
            }
        }
    }

    let nodes: Vec<NodeId> = config.nodes.iter().map(|node| node.id).collect();
    assert!(
        nodes.len() <= SLOTS_MAX,
        "the configuration has been checked"
    );
    for block in 1..BLOCKS {
        disk.write(block, &[0; BLOCK]).map_err(failed("write"))?;
    }
    disk.write(0, &encode_slot_table(config.disk_id(), &nodes))
        .map_err(failed("write"))?;

    say!(
        "Formatted {shown} with {} slots. Run on each node: systemctl restart hotspare-heartbeat",
        nodes.len()
    );
    drop(exclusive);
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_refuses_a_disk_that_is_not_blank() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(BLOCKS * BLOCK as u64).unwrap();
        let text = include_str!("../../../kdl-examples/shared-disk.kdl");
        let mut config = Config::parse("shared-disk.kdl", text).unwrap();
        config.disk = Some(file.path().into());
        let disk = SharedDisk::open(file.path()).unwrap();
        disk.write(16, &[1; BLOCK]).unwrap(); // where btrfs has its superblock
        let message = format(&config, false).unwrap_err().to_string();
        assert!(message.contains("at byte offset 65536"), "{message}");
        assert_eq!(disk.read(16).unwrap(), [1; BLOCK]);
        format(&config, true).unwrap();
        assert_eq!(disk.read(16).unwrap(), [0; BLOCK]);
        assert_eq!(
            decode_slot_table(config.disk_id(), &disk.read(0).unwrap())
                .unwrap()
                .len(),
            3
        );
        let message = format(&config, false).unwrap_err().to_string();
        assert!(
            message.contains("already has slots for 3 nodes"),
            "{message}"
        );
    }
}
