//! Rewinds or clones a stopped instance from the primary (U8).

use super::instance::Instance;
use super::session::text_lines;
use super::slot;
use crate::cluster::{Cluster, Peer};
use crate::process::{self, one_line};
use crate::{Result, error};
use hotspare_daemon::Exit;
use std::fs::File;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// Returns a path next to the data directory.
fn sibling(instance: &Instance, suffix: &str) -> PathBuf {
    instance.data.with_added_extension(format!("hotspare-{suffix}"))
}

/// Fails if the data directory is empty or a repair did not finish.
pub fn ensure_whole(instance: &Instance) -> Result<()> {
    let cause = match (sibling(instance, "incomplete").exists(), instance.data.join("PG_VERSION").exists()) {
        (true, _) => "is inconsistent, because a repair was interrupted",
        (false, false) => "contains no database",
        (false, true) => return Ok(()),
    };
    Err(error(format!("{} {cause}\nIt will be cloned when another node is primary.", instance.data.display())))
}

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
    ensure_whole(instance)?;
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
    let marker = sibling(instance, "incomplete");
    instance.write(&marker, "")?;
    run(&[])?;
    instance.remove(&marker)?;
    sync_parent(instance)
}

/// Copies the primary into a new directory, and swaps the directories when the copy is complete.
pub fn clone(instance: &Instance, cluster: &Cluster, primary: &Peer, progress: &mut dyn FnMut(u8)) -> Result<()> {
    let fresh = sibling(instance, "clone");
    instance.remove(&fresh)?;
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
    let marker = sibling(instance, "incomplete");
    instance.write(&marker, "")?;
    if instance.data.join("PG_VERSION").exists() {
        // The data from before the first clone may exist nowhere else, so it is never replaced.
        let original = sibling(instance, "original");
        let old = if original.exists() { sibling(instance, "old") } else { original };
        instance.remove(&old)?;
        // mv copies a directory that cannot be renamed, as on overlayfs.
        process::output(instance.owner.command(Path::new("mv")).arg("-T").args([&instance.data, &old]))?;
        eprintln!("the previous data is in {}", old.display());
    } else {
        instance.remove(&instance.data)?;
    }
    instance.owner.access(&fresh, |fresh| std::fs::rename(fresh, &instance.data))?;
    sync_parent(instance)?;
    instance.remove(&marker)?;
    sync_parent(instance)
}

fn sync_parent(instance: &Instance) -> Result<()> {
    instance.owner.access(instance.data.parent().unwrap_or(&instance.data), |parent| File::open(parent)?.sync_all())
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
