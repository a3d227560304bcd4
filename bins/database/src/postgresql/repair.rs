//! Rewinds or clones a stopped instance from the primary (U8).

use super::instance::Instance;
use super::slot;
use crate::cluster::{Cluster, Peer};
use crate::process::{self, one_line};
use crate::session::text_lines;
use crate::{Result, error};
use hotspare_daemon::Exit;
use std::net::IpAddr;
use std::process::Stdio;

/// Returns the first link on which the primary would accept this node's replication connection.
pub fn probe(instance: &Instance, cluster: &Cluster, primary: &Peer) -> Result<IpAddr> {
    let is_free = format!("SELECT NOT active FROM pg_replication_slots WHERE slot_name = '{}'", slot(cluster.id));
    let mut failure = error("it has no link");
    for link in &primary.links {
        let source = instance.conninfo(cluster, primary, &[*link])?;
        let run =
            |more: &str, sql: &str| process::output(instance.psql().args([&format!("{source} {more}"), "-c", sql]));
        match run("dbname=postgres", &is_free) {
            Ok(free) if free == "t" => return run("replication=true", "IDENTIFY_SYSTEM").map(|_| *link),
            Ok(_) => return Err(error("its replication slot is not available yet")),
            Err(refused) => failure = refused,
        }
    }
    Err(failure)
}

pub fn rewind(instance: &Instance, cluster: &Cluster, primary: &Peer) -> Result<()> {
    instance.directory().ensure_whole()?;
    let source = instance.conninfo(cluster, primary, &primary.links)? + " dbname=postgres";
    // Before version 16, pg_rewind sees the new timeline only after a checkpoint.
    process::output(instance.psql().args([&source, "-c", "CHECKPOINT"]))?;
    let run = |more: &[&str]| {
        let mut rewind = instance.program("pg_rewind");
        rewind.arg("-D").arg(&instance.data).arg("--config-file").arg(instance.config.join("postgresql.conf"));
        process::output(rewind.args(["--source-server", &source]).args(more))
    };
    // Most failures show in a dry run, which leaves the data usable.
    run(&["--dry-run"])?;
    instance.directory().change(|| run(&[]).map(drop))
}

/// Copies the primary into a new directory, and swaps the directories when the copy is complete.
pub fn clone(instance: &Instance, cluster: &Cluster, primary: &Peer, progress: &mut dyn FnMut(u8)) -> Result<()> {
    let fresh = instance.directory().clone_path()?;
    let source =
        format!("{} application_name={}", instance.conninfo(cluster, primary, &primary.links)?, slot(cluster.id));
    let mut backup = instance.program("pg_basebackup");
    backup.args(["-d", &source, "--checkpoint=fast", "--progress", "--no-password", "--no-manifest", "-D"]).arg(&fresh);
    let backup = backup.stdin(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut backup = backup.map_err(Exit::OsErr.context("cannot run pg_basebackup"))?;
    let mut messages = String::new();
    for line in text_lines(backup.stderr.take().expect("piped")) {
        match percent(&line) {
            Some(percent) => progress(percent),
            None => messages.push_str(&format!("{line} ")),
        }
    }
    if !backup.wait().map_err(Exit::OsErr.context("cannot wait for pg_basebackup"))?.success() {
        return Err(error(one_line(&messages)));
    }
    instance.directory().replace_with_clone()
}

/// Parses a progress line of pg_basebackup.
fn percent(line: &str) -> Option<u8> {
    line.split_once(" kB (")?.1.split_once('%')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn progress_lines_are_told_from_errors() {
        assert_eq!(super::percent(" 9876/23000 kB (42%), 0/1 tablespace"), Some(42));
        assert_eq!(super::percent("pg_basebackup: error: disk is 100% full"), None);
    }
}
