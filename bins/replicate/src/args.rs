use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, Subcommand};
use std::path::PathBuf;

/// Replicate a block device synchronously between the nodes of a group.
#[derive(Debug, Parser)]
#[command(name = "hotspare-replicate", version)]
pub struct Args {
    /// Path of the configuration file.
    #[arg(long, value_name = "FILE", default_value = hotspare_config::PATH)]
    pub config: PathBuf,
    /// Name of this node, if it differs from the host name.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    #[command(subcommand)]
    pub action: Action,
}

#[derive(Debug, Subcommand)]
pub enum Action {
    /// Create this node's replica. Run once on every candidate, and with --first on one of them.
    Create {
        /// Name of the volume.
        volume: String,
        /// Keep the data on this backing and use it as the source of the initial sync.
        #[arg(long)]
        first: bool,
        /// Replace an existing replica. Refused if it may be the only up-to-date one.
        #[arg(long)]
        again: bool,
        /// Do nothing if the replica exists, and refuse a backing with any other signature. --first and --format are
        /// ignored if the volume is known to have data already. Safe to run at every boot.
        #[arg(long, conflicts_with_all = ["again", "destroy"])]
        if_blank: bool,
        /// Create a file system first. An existing one requires --destroy, unless it is an ext4 that was never used.
        /// Also creates the LUKS container and the logical volumes that the configuration declares.
        #[arg(long, value_name = "TYPE", requires = "first", value_parser = ["ext4", "xfs", "btrfs"])]
        format: Option<String>,
        /// Allow overwriting these signatures, for example "btrfs" or "gpt,LVM2_member". "last-copy" allows overwriting
        /// what may be the only up-to-date replica.
        #[arg(long, value_name = "WHAT", value_delimiter = ',')]
        destroy: Vec<String>,
        /// Logical sector size of the volume on all nodes. Defaults to the size that the existing data requires, or
        /// else to that of this disk.
        #[arg(long, value_name = "BYTES", requires = "first")]
        #[arg(value_parser = PossibleValuesParser::new(["512", "4096"]).try_map(|bytes| bytes.parse::<u32>()))]
        sector_size: Option<u32>,
        #[command(flatten)]
        change: ChangeOptions,
    },
    /// Run the replication daemon (used by hotspare-replicate@VOLUME.service).
    Run { volume: String },
    /// Expose the volume on the primary until stopped (used by hotspare-volume@VOLUME.service).
    Serve { volume: String },
    /// Remove the block device that a killed `serve` left behind, failing its I/O (used by
    /// hotspare-volume-end@VOLUME.service). A device that is being served is not affected.
    End { volume: String },
    /// Open the volume's LUKS container and activate its LVM volume group (used by hotspare-volume-stack@VOLUME.service).
    Activate { volume: String },
    /// Remove stale mounts and mappings on a standby, which is not eligible until they are gone (used by
    /// hotspare-volume-cleanup@VOLUME.service).
    Cleanup { volume: String },
    /// Compare all replicas online and resync blocks that differ, after saving them. Run on the primary. Exits with status 1 if blocks
    /// differed and 75 if a replica was unavailable. hotspare-verify@VOLUME.timer runs this weekly.
    Verify {
        /// Name of the volume.
        volume: String,
        #[command(flatten)]
        change: ChangeOptions,
    },
    /// List, export or discard the versions that this node saved because its replica differed from the primary.
    Saved {
        /// Name of the volume.
        volume: String,
        /// Write a saved version to a new image file.
        #[arg(long, value_name = "IMAGE")]
        to: Option<PathBuf>,
        /// The version to write.
        #[arg(long, default_value_t = 1, requires = "to")]
        number: usize,
        /// Accept the primary's data and delete all saved versions.
        #[arg(long, conflicts_with = "to")]
        discard: bool,
        #[command(flatten)]
        change: ChangeOptions,
    },
    /// Grow the volume to the size of its smallest replica. Run on the primary after enlarging every backing and
    /// restarting every hotspare-replicate@VOLUME.service, then grow the file system.
    Resize {
        /// Name of the volume.
        volume: String,
        #[command(flatten)]
        change: ChangeOptions,
    },
    /// Suspend I/O to the local backing for a while, or until the daemon exits (used by `hotspare drill disk`).
    #[command(hide = true)]
    Stall {
        /// Name of the volume.
        volume: String,
        #[arg(value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=60))]
        seconds: u64,
    },
    /// Show the replication status.
    Status {
        /// Name of the volume.
        volume: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct ChangeOptions {
    /// Show the plan without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Has no effect, because this command does not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON, with the key `changed`.
    #[arg(long)]
    pub json: bool,
}
