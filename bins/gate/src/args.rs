use clap::{Parser, ValueEnum};
use hotspare_address::InterfaceAddress;
use std::path::PathBuf;

/// Stop a group's services before its lease expires
///
/// systemd runs this program as cluster-lease.service; do not run it manually. The gate opens only while this node holds
/// the lease of GROUP. It reads the deadline from memory shared with hotspare-leased and enforces it even if every other
/// process has died. Without a renewal it removes the addresses at 28/48 of the lease, kills or freezes the group's
/// slice at 33/48, and reboots the machine at 38/48 if a killed process can still write to shared storage.
#[derive(Debug, Parser)]
#[command(name = "hotspare-gate", version)]
pub struct Args {
    /// The group to guard; for `give-up`, GROUP:UNIT; for `leave`, the daemon's unit.
    pub group: String,
    /// The slice that the group's services run in [default: cluster-GROUP.slice].
    #[arg(long, value_name = "SLICE")]
    pub slice: Option<String>,
    /// An address of the group, as ADDRESS/PREFIX@INTERFACE; may be repeated.
    #[arg(long, value_name = "ADDRESS")]
    pub address: Vec<InterfaceAddress>,
    /// The group's replica unit, which is killed with the group and then restarted.
    #[arg(long, value_name = "UNIT")]
    pub replica: Option<String>,
    /// For `premount`: the mount point to write-protect.
    #[arg(long, value_name = "DIR")]
    pub protect: Option<PathBuf>,
    /// For `premount`: the directory on the volume that is mounted there.
    #[arg(long, value_name = "DIR")]
    pub source: Option<String>,
    /// For `premount`: the device to check.
    #[arg(long, value_name = "DEVICE", requires = "fs_type")]
    pub device: Option<PathBuf>,
    /// For `premount`: the type of its file system.
    #[arg(long, value_name = "TYPE", requires = "device")]
    pub fs_type: Option<String>,
    /// For `mounts`: a mount point and the device that it must show; may be repeated.
    #[arg(long, value_name = "DIR=DEVICE")]
    pub mount: Vec<String>,
    /// For `writeback`: the mount point.
    #[arg(long, value_name = "DIR")]
    pub watch: Option<PathBuf>,
    /// For `writeback`: the file system is encrypted, so its files must not be copied to the local disk.
    #[arg(long)]
    pub encrypted: bool,
    /// For `timers`: a timer unit of the group; may be repeated.
    #[arg(long, value_name = "UNIT")]
    pub timer: Vec<String>,
    /// The action to perform.
    #[arg(long, value_enum, default_value_t = Action::Guard)]
    pub act: Action,
}

/// The actions for which systemd runs this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Action {
    /// Open the gate and enforce the lease (ExecStart=).
    Guard,
    /// Kill the groups whose gates have missed their deadline (hotspare-backstop.service).
    Backstop,
    /// Kill remaining processes and record that the group has stopped (ExecStopPost=).
    Prove,
    /// Regenerate all units from the active configuration (hotspare-refresh.service).
    Refresh,
    /// Clear the failed state of the units that a lost lease has stopped.
    Reset,
    /// Stop a group's units on a standby, or move them into its slice on the primary (hotspare-strays.service).
    Strays,
    /// Report that the group has started.
    Up,
    /// Report that a unit of the group has failed permanently.
    GiveUp,
    /// Prevent new cgroups in the slice while the gate is closed (hotspare-seal@.service).
    Seal,
    /// Write-protect a mount point and check its file system (hotspare-fsck@.service).
    Premount,
    /// Fail if a mount point shows another file system (hotspare-mounts@.service).
    Mounts,
    /// Write closed files to the storage at once (hotspare-writeback@.service).
    Writeback,
    /// Make the unmounted mount points writable for a package operation.
    Unprotect,
    /// Write-protect them again.
    Protect,
    /// Tell systemd when the group's timers last ran on another node (hotspare-timers@.service).
    Timers,
    /// Wait until the stop proof after a lost lease is complete (ExecStop= of cluster-up.service).
    AwaitProof,
    /// Stop the replica unit cleanly before a switchover (ExecStop= of cluster-demote.service).
    Demote,
    /// Start the standby role until one of the roles is active (hotspare-enter.service).
    Enter,
    /// Release the groups that need a daemon which is being stopped (its ExecStop=).
    Leave,
}

impl Args {
    /// The slice to guard.
    #[must_use]
    pub fn slice(&self) -> String {
        self.slice
            .clone()
            .unwrap_or_else(|| format!("cluster-{}.slice", self.group))
    }
}
