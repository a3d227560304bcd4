//! Rewinds or clones a stopped instance from the primary (U8).

use super::instance::Instance;
use super::{fields, inspect, number, slot};
use crate::cluster::{GroupClient, Peer};
use crate::data_directory::{ensure_space, rename};
use crate::error;
use crate::process::{self, parent};
use crate::session::text_lines;
use hotspare_os::prelude::*;
use hotspare_os::process::one_line;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The directories that must not be links or contain any.
pub const DATA: [&str; 3] = ["base", "global", "pg_xact"];
/// The room for two WAL segments of the default size.
const WAL_BYTES_MIN: u64 = 32 << 20;

/// Returns the first link on which the primary would accept this node's replication connection.
pub fn probe(instance: &mut Instance, cluster: &GroupClient, primary: &Peer) -> Result<SocketAddr> {
    // No repair helps a server whose configuration is invalid.
    let is_configured = instance.directory().ensure_whole().is_ok()
        && instance.config.join("postgresql.conf").exists();
    let configured = is_configured
        .then(|| instance.setting("port"))
        .transpose()?;
    instance.primary_port = None;
    let running = instance.port()?;
    probe_links(instance, cluster, primary).or_else(|failure| {
        // The primary restarts first when the port changes.
        instance.primary_port = configured.and_then(|it| it.parse().ok());
        if instance.primary_port.is_none_or(|it| it == running) {
            return Err(failure);
        }
        probe_links(instance, cluster, primary).inspect_err(|_| instance.primary_port = None)
    })
}

fn probe_links(instance: &Instance, cluster: &GroupClient, primary: &Peer) -> Result<SocketAddr> {
    let is_free = format!(
        "SELECT NOT active FROM pg_replication_slots WHERE slot_name = '{}'",
        slot(cluster.id)
    );
    let (link, free) = instance.reach(cluster, primary, |it| instance.run_sql(&it, &is_free))?;
    ensure!(free == "t", No, "its replication slot is not available yet");

    let source = instance.conninfo(cluster, primary, &[link])?;
    instance.run_sql(&(source + " replication=true"), "IDENTIFY_SYSTEM")?;
    Ok(link)
}

/// Returns the names and targets of the links to files in the data directory, such as postgresql.conf on NixOS.
fn linked_files(instance: &Instance) -> Result<Vec<(String, PathBuf)>> {
    let names = instance
        .owner
        .list(&instance.data)?
        .into_iter()
        .filter(|name| instance.data.join(name).is_file());
    Ok(names
        .filter_map(|name| {
            std::fs::read_link(instance.data.join(&name))
                .ok()
                .map(|to| (name, to))
        })
        .collect())
}

pub fn rewind(instance: &Instance, cluster: &GroupClient, primary: &Peer) -> Result {
    instance.directory().ensure_whole()?;
    let source = instance.conninfo(cluster, primary, &instance.routes(primary)?)?;
    // Before version 16, pg_rewind sees the new timeline only after a checkpoint.
    instance.run_sql(&source, "CHECKPOINT")?;

    let config = instance
        .owner
        .access(&instance.config.join("postgresql.conf"), Path::canonicalize)?;
    let run = |more: &[&str]| {
        let mut rewind = instance.program("pg_rewind");
        rewind
            .arg("-D")
            .arg(&instance.data)
            .arg("--config-file")
            .arg(&config);
        process::output(rewind.args(["--source-server", &source]).args(more))
    };

    // pg_rewind sees the primary's links as files, and refuses to replace a link with a file.
    let links = linked_files(instance)?;
    let unlinked = links
        .iter()
        .try_for_each(|(name, _)| instance.owner.remove(&instance.data.join(name)));
    // Most failures show in a dry run, which leaves the data usable.
    let rewound = unlinked
        .and_then(|()| run(&["--dry-run"]))
        .and_then(|_| instance.directory().change(|| run(&[]).map(drop)));
    for (name, target) in &links {
        instance.owner.link(&instance.data.join(name), target)?;
    }
    rewound
}

/// The WAL directory or a tablespace.
struct External {
    /// The link to it, relative to the data directory.
    link: String,
    path: PathBuf,
    bytes: u64,
}

/// Returns the size of the primary's data directory, and the directories outside it.
fn layout(
    instance: &Instance,
    cluster: &GroupClient,
    primary: &Peer,
) -> Result<(u64, Vec<External>)> {
    let tablespaces =
        "SELECT oid, pg_tablespace_size(oid), pg_tablespace_location(oid) FROM pg_tablespace";
    let mut inside = 0;
    let mut externals = Vec::new();
    for row in instance.ask(cluster, primary, tablespaces)?.lines() {
        let [oid, bytes, path] = fields(row)?;
        if path.starts_with('/') {
            externals.push(External {
                link: format!("pg_tblspc/{oid}"),
                path: path.into(),
                bytes: number(bytes)?,
            });
        } else {
            inside += number(bytes)?;
        }
    }

    let on_primary = inspect::published(instance, cluster, primary)?
        .and_then(|mut it| it.remove(inspect::WAL_DIRECTORY));
    match instance.wal_directory().or(on_primary
        .map(PathBuf::from)
        .filter(|path| path.is_absolute()))
    {
        Some(path) => externals.push(External {
            link: "pg_wal".into(),
            path,
            bytes: WAL_BYTES_MIN,
        }),
        None => inside += WAL_BYTES_MIN,
    }
    Ok((inside, externals))
}

/// Copies the primary into new directories, and swaps the directories when the copy is complete.
pub fn clone(
    instance: &Instance,
    cluster: &GroupClient,
    primary: &Peer,
    progress: &mut dyn FnMut(u8),
) -> Result {
    let (bytes, externals) = layout(instance, cluster, primary)?;
    let fresh = instance.directory().clone_path()?;
    let slot = slot(cluster.id);
    let source = format!(
        "{} application_name={slot}",
        instance.conninfo(cluster, primary, &instance.routes(primary)?)?
    );

    let mut backup = instance.program("pg_basebackup");
    // The slot retains the WAL from the end of the backup until the server has started.
    backup.args([
        "-d",
        &source,
        "--slot",
        &slot,
        "--checkpoint=fast",
        "--progress",
        "--no-password",
        "--no-manifest",
    ]);
    backup.arg("-D").arg(&fresh);

    let mut needs = vec![(parent(&fresh), bytes)];
    for External { link, path, bytes } in &externals {
        instance
            .external(path)
            .clone_problem()
            .map_or(Ok(()), |problem| Err(error(problem)))?;
        let copy = instance.external(path).clone_path()?;
        let escaped = |path: &Path| path.display().to_string().replace('=', "\\=");
        backup.arg(match link.as_str() {
            "pg_wal" => format!("--waldir={}", copy.display()),
            _ => format!("--tablespace-mapping={}={}", escaped(path), escaped(&copy)),
        });
        needs.push((parent(path), *bytes));
    }
    ensure_space(&needs)?;

    if let Err(failure) = run_backup(backup, progress) {
        // pg_basebackup leaves tablespaces behind, and everything after a checksum error. They could fill the disk,
        // which would prevent the next attempt.
        instance.directory().clone_path()?;
        for external in &externals {
            instance.external(&external.path).clone_path()?;
        }
        return Err(failure);
    }

    for (name, target) in &linked_files(instance)? {
        instance.owner.link(&fresh.join(name), target)?;
    }
    for External { link, path, .. } in &externals {
        instance.owner.link(&fresh.join(link), path)?;
    }

    instance
        .directory()
        .change(|| swap_in(instance, &externals))
}

/// Replaces the data directory and the external ones with their clones.
fn swap_in(instance: &Instance, externals: &[External]) -> Result {
    let old_data = instance.directory().swap_in_clone()?;
    for External { link, path, .. } in externals {
        let old_link = old_data
            .as_ref()
            .map(|old| old.join(link))
            .filter(|link| link.is_symlink());
        let Some(old) = instance.external(path).swap_in_clone()? else {
            continue;
        };
        if let Some(link) = old_link {
            instance.owner.link(&link, &old)?;
        }
        // Other major versions can have their directories in the same tablespace.
        for name in instance.owner.list(&old)? {
            if name.starts_with("PG_") && !path.join(&name).exists() {
                rename(&instance.owner, &old.join(&name), &path.join(&name))?;
            }
        }
    }
    Ok(())
}

fn run_backup(mut backup: Command, progress: &mut dyn FnMut(u8)) -> Result {
    let mut backup = process::spawn(backup.stdin(Stdio::null()).stderr(Stdio::piped()))?;
    let mut messages = String::new();
    for line in text_lines(backup.stderr.take().expect("piped")) {
        match percent(&line) {
            Some(percent) => progress(percent),
            None => messages += &format!("{line} "),
        }
    }
    if !backup
        .wait()
        .context(Exit::OsErr, "cannot wait for pg_basebackup")?
        .success()
        || omits_data(&messages)
    {
        return Err(error(one_line(&messages)));
    }
    Ok(())
}

/// pg_basebackup skips a link with only a warning, which is in the server's language.
fn omits_data(messages: &str) -> bool {
    let mut paths = messages.split(|it: char| !it.is_ascii_alphanumeric() && !"./_-".contains(it));
    paths.any(|path| {
        path.contains("/PG_")
            || DATA
                .iter()
                .any(|name| Path::new(path).starts_with(format!("./{name}")))
    })
}

/// Parses a progress line of pg_basebackup.
fn percent(line: &str) -> Option<u8> {
    line.split_once(" kB (")?.1.split_once('%')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_clone_may_skip_other_links_but_no_data() {
        assert!(super::omits_data(
            "WARNING:  skipping special file \"./base/20000\""
        ));
        assert!(!super::omits_data(
            "WARNING:  skipping special file \"./basebackups\""
        ));
    }

    #[test]
    fn progress_lines_are_told_from_errors() {
        assert_eq!(
            super::percent(" 9876/23000 kB (42%), 0/1 tablespace"),
            Some(42)
        );
        assert_eq!(
            super::percent("pg_basebackup: error: disk is 100% full"),
            None
        );
    }
}
