use clap::{Parser, Subcommand};
use std::path::PathBuf;

/// Fence cluster nodes and reserve shared disks
///
/// Runs the `fence` methods of the configuration, level by level. These are ClusterLabs fence agents, custom programs
/// or poison pills. A node only counts as powered off when every device of a level reports afterwards that the power is
/// off.
#[derive(Debug, Parser)]
#[command(name = "hotspare-fence", version)]
pub struct Args {
    /// Configuration file
    #[arg(long, value_name = "FILE", default_value = hotspare_config::PATH, global = true)]
    pub config: PathBuf,
    /// Name of this node in the configuration [default: the host name]
    #[arg(long, value_name = "NAME", global = true)]
    pub node: Option<String>,
    #[command(subcommand)]
    pub command: FenceCommand,
}

#[derive(Debug, Subcommand)]
pub enum FenceCommand {
    /// Power off a node
    ///
    /// Exits with status 0 if the node is confirmed to be off, and with status 1 otherwise.
    Off {
        #[arg(value_name = "NODE")]
        target: String,
    },
    /// Power on a node through all of its fence devices
    On {
        #[arg(value_name = "NODE")]
        target: String,
    },
    /// Power off a node, verify that it is off, and power it on
    Reboot {
        #[arg(value_name = "NODE")]
        target: String,
    },
    /// Confirm manually that a node is off
    ///
    /// Use this when the fence device has failed together with its node. In a cluster without a witness, the surviving
    /// node then becomes primary. Confirming a node that is still running causes a split brain.
    Confirm {
        #[arg(value_name = "NODE")]
        target: String,
        /// How you verified it; recorded in the journal
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Show the power state of all nodes, or of one
    Status {
        #[arg(value_name = "NODE")]
        target: Option<String>,
    },
    /// List the configured fence devices without contacting them
    List,
    /// Test the fence devices without powering anything off
    ///
    /// Checks programs, options and credentials, and queries the power state. Exits with status 1 if a check fails.
    Test {
        #[arg(value_name = "NODE")]
        target: Option<String>,
    },
    /// Reserve a shared disk for this node
    ///
    /// Takes a SCSI-3 or NVMe persistent reservation and preempts all other nodes. A group with a `shared` disk runs
    /// this when it starts. Exits with status 0 once no other node can write to the disk.
    Claim {
        /// Proceed only while this node holds the group's lease. Without this option, you must ensure that no other
        /// node is using the disk
        #[arg(long, value_name = "GROUP")]
        group: Option<String>,
        #[arg(value_name = "DEVICE")]
        device: PathBuf,
    },
    /// Check whether this node could reserve a shared disk
    ///
    /// Verifies that the disk exists, supports reservations, distinguishes this node from the others, and is not in use
    /// locally. Changes nothing, and exits with status 1 if a check fails. A standby is not eligible until this
    /// succeeds.
    Free {
        #[arg(value_name = "DEVICE")]
        device: PathBuf,
    },
    /// Reset this node in response to a poison pill (used by hotspare-pill.service)
    Swallow,
}
