use clap::{Parser, Subcommand};

/// Manage a database that replicates its own data
///
/// systemd runs this program for each group whose `replica` has an `adapter`. It keeps the database read-only on
/// standbys, promotes it on the primary, and records with the voters which replicas have every acknowledged write.
#[derive(Debug, Parser)]
#[command(name = "hotspare-database", version)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make the next start of the database read-only (ExecStartPre= of the replica unit).
    Prepare {
        group: String,
        adapter: String,
        unit: String,
    },
    /// End the commits of a MariaDB primary before it is stopped (ExecStop= of the replica unit).
    Quiesce { group: String, unit: String },
    /// Promote the database and maintain the in-sync set (cluster-promote.service).
    Promote { group: String },
    /// Replicate from the primary, and rewind or clone when necessary (cluster-follow.service).
    Follow { group: String },
    /// Encrypt the connections between servers that have no TLS (hotspare-tunnel@.service).
    Tunnel,
    /// Print, as JSON, what `hotspare setup` needs to know about the database of UNIT.
    Inspect { unit: String },
    /// Restart the database of UNIT as a writable, standalone server.
    ///
    /// Run this on the last primary after you have removed `replica` from the configuration.
    Release { unit: String },
}
