//! Keeps the data of a former primary that may have writes which its successor has never received.

use super::instance::Instance;
use crate::adapter::notice;
use crate::process;
use hotspare_core::eligibility::Reason;
use hotspare_os::{files, prelude::*};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// This file is empty while the server may have writes that no other server has.
const MARKER: &str = "hotspare.primary";
const KEPT: &str = "hotspare-unreplicated-";
/// A server that is still primary this long after the start of a switchover has not handed over.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(20);
/// This is more than two stamps take in the append-only file.
const TAIL_BYTES: u64 = 1024;

fn marker(instance: &Instance) -> Result<PathBuf> {
    Ok(instance.directory()?.join(MARKER))
}

/// Records that the server accepts writes.
pub fn mark_primary(instance: &Instance) -> Result {
    let marker = marker(instance)?;
    let is_current = marker.metadata().is_ok_and(|it| {
        let age = it.modified().ok().and_then(|at| at.elapsed().ok());
        it.len() == 0 || age.is_some_and(|age| age < HANDOVER_TIMEOUT)
    });
    match is_current {
        true => Ok(()),
        false => instance.owner.write(&marker, ""),
    }
}

/// Records that a switchover begins, in which the server sends everything before it stops.
pub fn mark_handover(instance: &Instance) -> Result {
    instance.owner.write(&marker(instance)?, "handover\n")
}

/// Forgets an earlier role, after keeping the data if it `has_keys` and needs that. A synchronization replaces the
/// files, so hard links suffice.
pub fn keep(instance: &Instance, has_keys: bool) -> Result {
    let marker = marker(instance)?;
    let data = instance.data_files()?;
    let is_idle = || {
        let logs = data.iter().flat_map(files::list);
        let logs = logs.filter(|it| it.to_string_lossy().ends_with(".incr.aof"));
        let latest = logs.max_by_key(|it| it.metadata().and_then(|it| it.modified()).ok());
        latest.is_some_and(|it| matches!(instance.owner.access(&it, ends_with_stamps), Ok(true)))
    };
    if marker.metadata().is_ok_and(|it| it.len() == 0) && has_keys && !is_idle() {
        let names = (1..).map(|number| marker.with_file_name(format!("{KEPT}{number}")));
        let kept = names.into_iter().find(|it| !it.exists()).expect("endless");
        instance
            .owner
            .create_directory_for(&instance.owner, &kept)?;
        process::output(
            instance
                .owner
                .command("cp")
                .arg("-al")
                .args(&data)
                .arg(&kept),
        )?;
    }
    instance.owner.remove(&marker)
}

/// Checks whether the last two commands in a log are stamps. The second was written only after the standby had confirmed
/// the first, and with it every client's write.
fn ends_with_stamps(log: &Path) -> std::io::Result<bool> {
    let mut file = std::fs::File::open(log)?;
    let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
    file.seek(SeekFrom::Start(start))?;
    let mut tail = Vec::new();
    file.read_to_end(&mut tail)?;
    let tail = String::from_utf8_lossy(&tail);
    let commands = tail.rsplit("\r\n*").take(2);
    Ok(commands.filter(|it| it.contains("hotspare_stamp_")).count() == 2)
}

pub fn finding(instance: &Instance) -> Result<Option<Reason>> {
    let directory = instance.directory()?;
    let kept = files::names(&directory).rfind(|it| it.starts_with(KEPT));
    Ok(kept.map(|name| {
        notice(format!(
            "writes that a failover may have lost are kept in {} (start another server there, or delete it)",
            directory.join(name).display()
        ))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_without_recent_writes_ends_with_stamps() {
        let stamp =
            "*4\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n$7\r\nREPLACE\r\n$19\r\nhotspare_stamp_ab_7\r\n";
        let write = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
        let log = tempfile::NamedTempFile::new().unwrap();
        for (commands, expected) in [
            ([write, stamp, stamp], true),
            ([stamp, write, stamp], false),
            ([stamp, stamp, write], false),
            (["", "", ""], false),
        ] {
            std::fs::write(&log, commands.concat()).unwrap();
            assert_eq!(ends_with_stamps(log.path()).unwrap(), expected);
        }
    }
}
