//! The arguments of the cluster-wide volume commands.

use super::GroupOption;
use clap::{Args, Subcommand};
use std::collections::BTreeMap;
use std::path::PathBuf;

pub const FORWARDED_VOLUME_COMMANDS: &str = "\
Commands that run on one node (see hotspare-replicate(8)):
  status        Show the state of the replicas
  verify        Compare the replicas and resync differences
  saved         Export or discard the data that a resync replaced
  create        Create this node's replica
  resize        Grow the volume to the size of its backings";

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List the volumes with their size, use, replicas and last backup.
    List,
    /// Move a directory to a new replicated volume.
    ///
    /// Copies the data while the service runs and stops it only for the last pass. The original directory is kept.
    /// If the command is interrupted, run it again.
    #[command(mut_arg("data", |arg| arg.required(true)))]
    Add {
        /// Name of the volume.
        volume: String,
        /// Group whose services use the directory.
        #[arg(long, default_value = "default")]
        group: String,
        #[command(flatten)]
        data: DataOptions,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Enlarge a volume and its file system online.
    Grow {
        /// Name of the volume [default: the only one].
        #[arg(default_value = "", hide_default_value = true)]
        volume: String,
        /// Enlarge backing files and logical volumes to this size [default: fill the disks as they are].
        #[arg(long, value_parser = parse_size)]
        size: Option<u64>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Write a crash-consistent image of a running volume.
    ///
    /// Run it on an in-sync standby or on the primary. It reads a snapshot, so replication and failover continue.
    Backup {
        /// Name of the volume [default: the only one].
        #[arg(default_value = "", hide_default_value = true)]
        volume: String,
        /// New file, earlier backup to replace, or - for standard output [default: the directory of the `backup` line].
        #[arg(long, value_name = "IMAGE", value_parser = parse_output)]
        to: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Replace a volume's data with a backup image.
    ///
    /// Run it on the candidate that has the image, which becomes primary. The current data is first saved in
    /// an image of its own, which stays until you delete it.
    Restore {
        /// Name of the volume [default: the only one].
        #[arg(default_value = "", hide_default_value = true)]
        volume: String,
        /// Image from `volume backup`, or a snapshot of a backing device.
        #[arg(long, value_name = "IMAGE")]
        from: PathBuf,
        /// Directory for the image of the current data.
        #[arg(long, value_name = "DIR", value_parser = parse_directory, default_value = "/var/lib/hotspare-volumes")]
        keep_in: String,
        /// Keep no copy of the current data.
        #[arg(long, conflicts_with = "keep_in")]
        discard: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Remove a volume and move its data back to a local directory.
    ///
    /// The primary becomes the group's only candidate, because no other node has the data. No disk is erased.
    Remove {
        /// Name of the volume [default: the only one].
        #[arg(default_value = "", hide_default_value = true)]
        volume: String,
        /// Continue without the data, and keep all candidates.
        #[arg(long)]
        discard: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Stop a group's services and expose its volumes for repair.
    ///
    /// This node becomes primary and failover is paused. Writes to the devices, for example by fsck, are replicated.
    Repair {
        /// The group, or one of its volumes [default: the only group with a volume or shared disk]
        group: Option<String>,
        #[command(flatten)]
        named: GroupOption,
        /// End the repair and start the services again.
        #[arg(long)]
        done: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Rebuild a node's replica on a new disk.
    #[command(allow_missing_positional = true)]
    ReplaceDisk {
        /// Name of the volume [default: the only one].
        #[arg(default_value = "", hide_default_value = true)]
        volume: String,
        /// Name of the node.
        node: String,
        /// New block device or file [default: the configured path].
        #[arg(long, value_name = "PATH")]
        disk: Option<String>,
        /// Erase the disk if it is not empty.
        #[arg(long)]
        overwrite: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl VolumeCommand {
    pub fn confirmation(&self) -> Confirmation {
        match self {
            Self::Add { confirmation, .. }
            | Self::Grow { confirmation, .. }
            | Self::Backup { confirmation, .. }
            | Self::Restore { confirmation, .. }
            | Self::Remove { confirmation, .. }
            | Self::Repair { confirmation, .. }
            | Self::ReplaceDisk { confirmation, .. } => *confirmation,
            Self::List => Confirmation::default(),
        }
    }
}

#[derive(Clone, Debug, Default, Args)]
pub struct DataOptions {
    /// Data directory to replicate, for example /var/lib/postgresql. Repeat it to put several on one volume.
    #[arg(long, value_name = "DIR", value_parser = parse_directory)]
    pub data: Vec<String>,
    /// Block device or file for the replicas, on all nodes or on one [default: a file in /var/lib/hotspare-volumes].
    #[arg(long, value_name = "[NODE=]PATH", requires = "data")]
    pub disk: Vec<String>,
    /// For each node, the persistent names of its disks by their kernel names.
    #[arg(skip)]
    pub stable_names: BTreeMap<String, BTreeMap<String, String>>,
    /// Size of a new backing file, for example 20G [default: a third of the free space up to 16G, or twice the data].
    #[arg(long, value_parser = parse_size, requires = "data")]
    pub size: Option<u64>,
    /// File system of the volume.
    #[arg(long, value_name = "TYPE", default_value = "ext4", value_parser = ["ext4", "xfs", "btrfs"])]
    pub format: String,
    /// Replicate every write before it returns, even if the service does not flush it. This is much slower.
    #[arg(long, requires = "data")]
    pub sync: bool,
    /// Erase disks that are not empty.
    #[arg(long, requires = "data")]
    pub overwrite: bool,
    /// Continue even if this node has data in the directory that the source lacks. That data is no longer used.
    #[arg(long, value_name = "NODE", requires = "data")]
    pub ignore_data_of: Vec<String>,
    /// Continue even though this directory in the data has the host name in its name.
    #[arg(long, value_name = "DIR", requires = "data")]
    pub ignore_name: Vec<String>,
    /// The user has named the source.
    #[arg(skip)]
    pub is_source_chosen: bool,
    /// Continue even if the service's configuration files differ between the nodes.
    #[arg(long, requires = "data")]
    pub ignore_differences: bool,
    /// Continue even if the directory has links to data outside it, which is not replicated.
    #[arg(long, requires = "data")]
    pub ignore_links: bool,
    /// Give the service's users and groups the source's IDs on the other nodes, and change their files to match.
    #[arg(long, requires = "data")]
    pub align_ids: bool,
    /// The users and groups that the command creates on the other nodes.
    #[arg(skip)]
    pub new_accounts: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Confirmation {
    /// Show the plan without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
}

fn parse_size(text: &str) -> Result<u64, String> {
    let bytes = hotspare_config::parse_bytes(text).filter(|bytes| *bytes >= 1 << 20);
    bytes
        .and_then(|bytes| bytes.checked_next_multiple_of(1 << 20))
        .ok_or_else(|| "expected a size such as 500M or 20G".into())
}

fn parse_output(text: &str) -> Result<String, String> {
    match text {
        "-" => Ok(text.into()),
        _ => parse_directory(text),
    }
}

fn parse_directory(text: &str) -> Result<String, String> {
    let absolute = std::path::absolute(text).map_err(|error| error.to_string())?;
    Ok(absolute
        .components()
        .collect::<PathBuf>()
        .display()
        .to_string())
}
