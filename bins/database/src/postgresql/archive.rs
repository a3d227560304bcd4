//! Keeps the WAL archive complete across a failover.
//!
//! PostgreSQL assumes that the previous primary has archived every segment that it sent. The primary therefore keeps the
//! name of the oldest file that is not archived in a table, the mark. Its successor hands the files from there on to its
//! own archiver.

use super::{Postgresql, archiver, fields, literal, padding};
use crate::adapter::finding;
use crate::cluster::{GroupClient, Peer};
use hotspare_core::eligibility::Reason;
use hotspare_daemon::say_error;
use hotspare_os::files;
use hotspare_os::prelude::*;
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};

const TIMELINE_DIGITS: usize = 8;
const SEGMENT_DIGITS: usize = 24;
const GIVE_UP: &str = "take a new base backup, and run: DELETE FROM hotspare.archive";
/// `pg_upgrade` keeps the table, but starts another WAL under a new identifier.
const SYSTEM: &str = "(SELECT system_identifier FROM pg_control_system())";
/// The suffixes of compressed files, and the programs that read them.
const COMPRESSORS: [(&str, &str); 5] = [
    (".gz", "gzip"),
    (".zst", "zstd"),
    (".xz", "xz"),
    (".lz4", "lz4"),
    (".bz2", "bzip2"),
];

/// The oldest file and the oldest segment that are not known to be archived.
#[derive(PartialEq, Eq)]
struct Mark {
    file: String,
    segment: String,
}

/// Records that the files of earlier primaries have been queued.
pub struct Takeover {
    /// The server's start time and timeline.
    promotion: String,
    /// Some of the files were gone.
    has_gap: bool,
    /// The files that were queued again. Only these can be in the archive already.
    queued: Vec<String>,
}

fn is_segment(name: &str) -> bool {
    name.len() == SEGMENT_DIGITS && name.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Returns whether these files of a WAL directory start after `segment`, on whichever timeline.
fn starts_after<'a>(files: impl Iterator<Item = &'a str>, segment: &str) -> bool {
    let oldest = files
        .filter(|name| is_segment(name))
        .map(|name| name.get(TIMELINE_DIGITS..))
        .min();
    oldest.is_none_or(|oldest| oldest > segment.get(TIMELINE_DIGITS..))
}

/// Returns the files with an archive status that standbys receive too. Their names sort in the order of their creation.
fn with_status(server: &Postgresql, status: &str) -> Result<Vec<String>> {
    let entries = server
        .instance
        .owner
        .list(&server.instance.data.join("pg_wal/archive_status"))?;
    let names = entries
        .iter()
        .filter_map(|entry| entry.strip_suffix(status)?.strip_suffix('.'));
    Ok(names
        .filter(|name| is_segment(name) || name.ends_with(".history"))
        .map(str::to_owned)
        .collect())
}

/// Returns the segments among `files` that lack a status in `statuses`, unless a later timeline has replaced them.
///
/// A standby sets the status only when it has the whole file, but a segment is complete with its switch record, which
/// is followed by megabytes of padding. A power cut can also lose a status, because PostgreSQL does not sync it.
fn without_status<'a>(files: &'a [String], statuses: &[String]) -> Vec<&'a String> {
    let known: BTreeSet<&str> = statuses
        .iter()
        .filter_map(|entry| Some(entry.rsplit_once('.')?.0))
        .collect();
    // The files are sorted, so the last timeline remains.
    let segments = files.iter().filter(|name| is_segment(name));
    let latest: BTreeMap<&str, &String> = segments
        .map(|name| (&name[TIMELINE_DIGITS..], name))
        .collect();
    latest
        .into_values()
        .filter(|name| !known.contains(name.as_str()))
        .collect()
}

/// Does nothing if the server has changed or removed the status meanwhile.
fn change_status(server: &Postgresql, name: &str, from: &str, to: &str) -> Result {
    let status = server
        .instance
        .data
        .join(format!("pg_wal/archive_status/{name}.{from}"));
    server.instance.owner.access(&status, |old| {
        files::if_exists(std::fs::rename(old, old.with_extension(to))).map(drop)
    })
}

fn read_mark(server: &mut Postgresql) -> Result<Option<Mark>> {
    if !server.holds("to_regclass('hotspare.archive') IS NOT NULL")? {
        return Ok(None);
    }
    let row = server.query(&format!(
        "SELECT file, segment FROM hotspare.archive WHERE system = {SYSTEM};"
    ))?;
    Ok(fields(&row).ok().map(|[file, segment]| Mark {
        file: file.into(),
        segment: segment.into(),
    }))
}

fn write_mark(server: &mut Postgresql, Mark { file, segment }: &Mark) -> Result {
    let values = format!("{SYSTEM}, {}, {}", literal(file), literal(segment));
    server
        .query(&format!(
            "BEGIN; CREATE TABLE IF NOT EXISTS hotspare.archive (system bigint PRIMARY KEY, file text, segment text); \
             DELETE FROM hotspare.archive; INSERT INTO hotspare.archive VALUES ({values}); COMMIT;"
        ))
        .map(drop)
}

/// The examples in PostgreSQL's manual fail for any file that exists. For such a command, this returns a shell command
/// that succeeds if the archive has the same contents.
fn comparison(template: &str, name: &str) -> Option<String> {
    let test = template.split_once("&&")?.0.trim();
    let test = test
        .strip_prefix("test ")
        .or_else(|| test.strip_circumfix("[ ", " ]"))?;
    let target = test
        .strip_prefix("! -f ")
        .or_else(|| test.strip_prefix("! -e "))
        .filter(|it| it.contains("%f"))?;
    let target = target
        .split("%%")
        .map(|part| part.replace("%f", name))
        .collect::<Vec<_>>()
        .join("%");
    let compressor = COMPRESSORS
        .iter()
        .find(|(suffix, _)| target.trim_end_matches(['"', '\'']).ends_with(suffix));
    let read = compressor.map_or("cat".into(), |(_, program)| format!("{program} -dc"));
    Some(format!(
        "test -f {target} && test \"$({read} < {target} | sha256sum)\" = \"$(sha256sum < pg_wal/{name})\""
    ))
}

/// Returns those of `names` that are in the archive, but for which `archive_command` would fail.
fn duplicates<'a>(server: &Postgresql, template: &str, names: &'a [String]) -> Vec<&'a String> {
    let is_archived = |name: &&String| {
        comparison(template, name)
            .is_some_and(|script| archiver::run(&server.instance, &script, &[]).is_ok())
    };
    // Segments are archived in order, and history files ahead of them.
    let segments = names
        .iter()
        .filter(|name| is_segment(name))
        .take_while(is_archived);
    segments
        .chain(
            names
                .iter()
                .filter(|name| !is_segment(name))
                .take_while(is_archived),
        )
        .collect()
}

/// The archiver otherwise polls once a minute.
fn wake_archiver(server: &mut Postgresql) -> Result {
    let pid = server.query("SELECT pid FROM pg_stat_activity WHERE backend_type = 'archiver';")?;
    server.instance.signal(&pid, Signal::SIGUSR1);
    Ok(())
}

/// Queues the files from the mark up to the current timeline, and returns whether some are gone.
fn take_over(
    server: &mut Postgresql,
    mark: &Mark,
    timeline: &str,
    template: &str,
    queued: &mut Vec<String>,
) -> Result<bool> {
    let is_inherited = |name: &String| *name >= mark.file && name.as_str() < timeline;
    let owner = &server.instance.owner;
    let wal = server.instance.data.join("pg_wal");
    let files = owner.list(&wal)?;
    let statuses = owner.list(&wal.join("archive_status"))?;

    // These are treated like any other file that was received.
    for name in without_status(&files, &statuses)
        .into_iter()
        .filter(|name| is_inherited(name))
    {
        owner.access(&wal.join(name), padding::complete)?;
        owner.write(&wal.join(format!("archive_status/{name}.done")), "")?;
    }

    let mut left = with_status(server, "done")?;
    left.retain(is_inherited);
    let archived = duplicates(server, template, &left);
    for name in left.iter().filter(|name| !archived.contains(name)) {
        change_status(server, name, "done", "ready")?;
        queued.push(name.clone());
        say_error!("archiving {name} for the previous primary");
    }
    wake_archiver(server)?;

    // From now on, no checkpoint removes them.
    let kept = server.instance.owner.list(&wal)?;
    Ok(starts_after(kept.iter().map(String::as_str), &mark.segment))
}

/// Returns the oldest waiting file if the archiver fails.
fn failing_file(server: &mut Postgresql) -> Result<Option<String>> {
    // The statistics do not count a command that hangs, is killed or cannot be executed.
    let has_failed = server.holds(
        "current_setting('archive_mode') IN ('always', CASE WHEN NOT pg_is_in_recovery() THEN 'on' END) \
         AND (last_failed_time > coalesce(last_archived_time, '-infinity') OR EXISTS (SELECT FROM pg_ls_archive_statusdir() \
         WHERE name LIKE '%.ready' AND greatest(modification, last_archived_time) < now() - interval '3 min')) \
         FROM pg_stat_archiver",
    )?;
    Ok(with_status(server, "ready")?
        .into_iter()
        .next()
        .filter(|_| has_failed))
}

/// pgBackRest, WAL-G and archive libraries accept an identical file, so their failure is an outage.
fn may_refuse_duplicate(template: &str, name: &str) -> bool {
    let accepts = template.is_empty()
        || ["pgbackrest", "wal-g"]
            .iter()
            .any(|program| template.contains(program));
    !accepts && comparison(template, name).is_none()
}

/// Returns whether the command keeps refusing a file of an earlier primary, although it has accepted this timeline's
/// history. The archive probably has that file, which would otherwise block all later ones.
fn is_refused(server: &mut Postgresql, name: &str, timeline: &str, template: &str) -> Result<bool> {
    Ok(may_refuse_duplicate(template, name)
        && with_status(server, "done")?.contains(&format!("{timeline}.history"))
        && server.holds(&format!(
            "last_failed_wal = {} AND last_failed_time > last_archived_time + interval '30 s' FROM pg_stat_archiver",
            literal(name)
        ))?)
}

/// Reports an archiver that fails, in either role.
pub fn failure(server: &mut Postgresql) -> Result<Option<Reason>> {
    Ok(failing_file(server)?.map(|name| {
        finding(format!(
            "WAL archiving fails for {name} (see PostgreSQL's log, and the guide if the \
             archive has that file)"
        ))
    }))
}

/// Returns whether this many segments are within `wal_keep_size`, so that a successor would still have them.
fn fits_kept_wal(server: &mut Postgresql, segments: usize) -> Result<bool> {
    server.holds(&format!(
        "{segments} * pg_size_bytes(current_setting('wal_segment_size')) <= \
         pg_size_bytes(current_setting('wal_keep_size'))"
    ))
}

/// Queues what earlier primaries have left, and advances the mark. An empty command only pauses the archiver.
pub fn on_primary(server: &mut Postgresql) -> Result<Option<Reason>> {
    let row = server.query(
        "SELECT current_setting('archive_mode'), pg_walfile_name(pg_current_wal_flush_lsn()), \
         pg_postmaster_start_time(), current_setting('archive_command');",
    )?;
    let [mode, current, started, template] = fields(&row)?;
    let mark = read_mark(server)?;
    // With `always`, a standby archives what it receives, but a clone has not received the older files.
    if mode == "off" {
        mark.map(|_| server.query("DELETE FROM hotspare.archive;"))
            .transpose()?;
        return Ok(None);
    }

    let timeline = &current[..TIMELINE_DIGITS];
    let promotion = format!("{started} {timeline}");
    let inherited = mark.as_ref().filter(|mark| mark.file.as_str() < timeline);
    let earlier = server
        .takeover
        .as_ref()
        .filter(|it| it.promotion == promotion);
    let mut queued = earlier.map_or_default(|it| it.queued.clone());
    let mut has_gap = match (inherited, earlier) {
        (None, _) => false,
        (Some(_), Some(takeover)) => takeover.has_gap,
        (Some(mark), None) => take_over(server, mark, timeline, template, &mut queued)?,
    };

    // The archive may have been unreachable during the takeover.
    if let Some(failing) = failing_file(server)? {
        for name in duplicates(server, template, &with_status(server, "ready")?) {
            change_status(server, name, "ready", "done")?;
        }
        if queued.contains(&failing) && is_refused(server, &failing, timeline, template)? {
            change_status(server, &failing, "ready", "done")?;
            say_error!("skipping {failing}, which archive_command refuses");
            has_gap = true;
        }
        wake_archiver(server)?;
    }

    server.takeover = Some(Takeover {
        promotion,
        has_gap,
        queued,
    });
    if let Some(Mark { segment, .. }) = inherited.filter(|_| has_gap) {
        return Ok(Some(finding(format!(
            "the WAL archive may lack {segment} ({GIVE_UP})"
        ))));
    }

    let waiting = with_status(server, "ready")?;
    let segment = waiting
        .iter()
        .find(|name| is_segment(name))
        .map_or(current, |name| name.as_str().min(current));
    let file = waiting
        .first()
        .map_or(segment, |name| name.as_str().min(segment));
    let oldest = Mark {
        file: file.into(),
        segment: segment.into(),
    };
    if mark.as_ref() != Some(&oldest) {
        write_mark(server, &oldest)?;
    }

    // An archiver that is only slow does not count as failing.
    let is_kept = fits_kept_wal(
        server,
        waiting.iter().filter(|name| is_segment(name)).count(),
    )?;
    Ok((!is_kept).then(|| {
        finding(
            "the WAL archive is further behind than wal_keep_size, so a failover could \
             leave a hole in it (speed up the archiving, or raise wal_keep_size on all \
             candidates)",
        )
    }))
}

/// Marks the files that a successor has archived, so that this server does not archive them again.
pub fn on_standby(server: &mut Postgresql) -> Result {
    let archives = server.holds("current_setting('archive_mode') = 'always'")?;
    let Some(mark) = read_mark(server)?.filter(|_| !archives) else {
        return Ok(());
    };
    let waiting = with_status(server, "ready")?;
    waiting
        .iter()
        .filter(|name| **name < mark.file)
        .try_for_each(|name| change_status(server, name, "ready", "done"))
}

/// Describes the hole that a switchover to `standby` would leave in the archive.
pub fn handover_obstacle(
    server: &mut Postgresql,
    cluster: &GroupClient,
    standby: &Peer,
) -> Result<Option<String>> {
    let mut waiting = with_status(server, "ready")?;
    waiting.retain(|name| is_segment(name));
    if waiting.is_empty() || !server.holds("current_setting('archive_mode') <> 'off'")? {
        return Ok(None);
    }
    let is_kept = fits_kept_wal(server, waiting.len())?;
    let files =
        server
            .instance
            .ask_standby(cluster, standby, "SELECT pg_ls_dir('pg_wal', true, false)");
    let lacks = files.is_ok_and(|files| starts_after(files.lines(), &waiting[0]));
    Ok((lacks || !is_kept).then(|| {
        format!(
            "{} could not archive {}, because the WAL archive is too far behind\nLet the \
             archive catch up first.",
            standby.name, waiting[0]
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_refuses_an_existing_file_needs_a_comparison() {
        assert_eq!(comparison("pgbackrest archive-push %p", "01"), None);
        assert_eq!(comparison("test ! -e /offline && cp %p /a/%f", "01"), None);
        assert!(
            comparison("test ! -f /a/%f && cp %p /a/%f", "01")
                .unwrap()
                .contains("cat < /a/01 |")
        );
        assert!(
            comparison("[ ! -f /%%f/%f.gz ] && gzip", "01")
                .unwrap()
                .contains("gzip -dc < /%f/01.gz |")
        );
    }

    #[test]
    fn only_an_unknown_command_can_have_a_file_skipped() {
        for template in [
            "",
            "pgbackrest archive-push %p",
            "wal-g wal-push %p",
            "test ! -f /a/%f && cp %p /a/%f",
        ] {
            assert!(!may_refuse_duplicate(template, "01"), "{template}");
        }
        assert!(may_refuse_duplicate(
            "/usr/local/bin/archive-wal %p %f",
            "01"
        ));
    }

    #[test]
    fn a_segment_without_a_status_is_found_unless_it_was_replaced() {
        let segment = |timeline: u32, number: u32| format!("{timeline:08X}{number:016X}");
        let files = [
            segment(1, 3),
            segment(1, 4),
            segment(1, 5),
            "00000002.history".to_owned(),
            segment(2, 5),
        ];
        let statuses = [
            format!("{}.done", segment(1, 3)),
            format!("{}.ready", segment(2, 5)),
        ];
        assert_eq!(without_status(&files, &statuses), [&segment(1, 4)]);
    }

    #[test]
    fn a_segment_is_kept_on_any_timeline() {
        let files = [
            "00000002.history",
            "000000020000000000000005",
            "archive_status",
        ];
        assert!(!starts_after(files.into_iter(), "000000010000000000000005"));
        assert!(starts_after(files.into_iter(), "000000010000000000000004"));
    }
}
