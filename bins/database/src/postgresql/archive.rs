//! Keeps the WAL archive complete across a failover.
//!
//! PostgreSQL assumes that the previous primary has archived every segment that it sent. The primary therefore keeps the
//! name of the oldest file that is not archived in a table, and its successor archives the files from there on.

use super::{Postgresql, fields, literal};
use crate::Result;
use crate::adapter::finding;
use hotspare_core::eligibility::Reason;
use std::time::{Duration, Instant};

const TIMELINE_DIGITS: usize = 8;
const SEGMENT_DIGITS: usize = 24;
/// How long one round of the monitor archives files.
const ROUND_MAX: Duration = Duration::from_secs(5);
const GIVE_UP: &str = "take a new base backup, and run: DELETE FROM hotspare.archive";

fn is_segment(name: &str) -> bool {
    name.len() == SEGMENT_DIGITS && name.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Returns the files with an archive status that standbys receive too. Their names sort in the order of their creation.
fn with_status(server: &Postgresql, suffix: &str) -> Result<Vec<String>> {
    let entries = server.instance.owner.list(&server.instance.data.join("pg_wal/archive_status"))?;
    let names = entries.iter().filter_map(|entry| entry.strip_suffix(suffix));
    Ok(names.filter(|name| is_segment(name) || name.ends_with(".history")).map(str::to_owned).collect())
}

/// Returns the oldest file and the oldest segment that are not known to be archived.
fn read_mark(server: &mut Postgresql) -> Result<Option<[String; 2]>> {
    if !server.holds("to_regclass('hotspare.archive') IS NOT NULL")? {
        return Ok(None);
    }
    let row = server.query("SELECT file, segment FROM hotspare.archive JOIN hotspare.stamp USING (generation);")?;
    Ok(fields(&row).ok().map(|mark| mark.map(str::to_owned)))
}

fn write_mark(server: &mut Postgresql, [file, segment]: [&str; 2]) -> Result<()> {
    let values = format!("{}, {}", literal(file), literal(segment));
    server
        .query(&format!(
            "BEGIN; CREATE TABLE IF NOT EXISTS hotspare.archive (generation text PRIMARY KEY, file text, segment text); \
             DELETE FROM hotspare.archive; INSERT INTO hotspare.archive SELECT generation, {values} FROM hotspare.stamp; \
             COMMIT;"
        ))
        .map(drop)
}

/// Returns the shell command that archives a file which may be in the archive already.
fn command_for(template: &str, name: &str) -> String {
    let expand = |part: &str| part.replace("%p", &format!("pg_wal/{name}")).replace("%f", name);
    let command = template.split("%%").map(expand).collect::<Vec<_>>().join("%");
    // The example in PostgreSQL's manual fails for any file that exists.
    let target = command.strip_prefix("test ! -f ").and_then(|rest| Some(rest.split_once(" && ")?.0));
    target.map(|target| format!("cmp -s pg_wal/{name} {target} && exit; ")).unwrap_or_default() + &command
}

/// Archives what earlier primaries have left, and then advances the mark.
pub fn on_primary(server: &mut Postgresql) -> Result<Option<Reason>> {
    // The statistics do not count a command that hangs, is killed or cannot be executed.
    let row = server.query(
        "SELECT current_setting('archive_mode'), pg_walfile_name(pg_current_wal_flush_lsn()), \
         last_failed_time > coalesce(last_archived_time, '-infinity') OR EXISTS (SELECT FROM pg_ls_archive_statusdir() \
         WHERE name LIKE '%.ready' AND greatest(modification, last_archived_time) < now() - interval '3 min'), \
         current_setting('archive_command') \
         FROM pg_stat_archiver;",
    )?;
    let [mode, current, has_failed, template] = fields(&row)?;
    let mark = read_mark(server)?;
    let waiting = with_status(server, ".ready")?;
    let failing = (mode != "off" && has_failed == "t" && !waiting.is_empty())
        .then(|| finding("WAL archiving fails (see PostgreSQL's log)"));
    // With `always`, every standby archives what it receives.
    if mode != "on" || template.is_empty() {
        mark.map(|_| server.query("DELETE FROM hotspare.archive;")).transpose()?;
        return Ok(failing);
    }
    let timeline = &current[..TIMELINE_DIGITS];
    if let Some([file, segment]) = mark.as_ref().filter(|[file, _]| file.as_str() < timeline) {
        let done = with_status(server, ".done")?;
        let kept = done.iter().chain(&waiting).map(String::as_str).chain([current]).filter(|name| is_segment(name));
        if kept.map(|name| name.get(TIMELINE_DIGITS..)).min() > Some(segment.get(TIMELINE_DIGITS..)) {
            return Ok(Some(finding(format!("the WAL archive may lack {segment} ({GIVE_UP})"))));
        }
        let began = Instant::now();
        // The server archives its own waiting files, and the mark must not pass them.
        let limit = waiting.first().map_or(timeline, |oldest| oldest.as_str().min(timeline));
        for name in done.iter().filter(|name| *name >= file && name.as_str() < timeline) {
            if began.elapsed() > ROUND_MAX && is_segment(name) && name.as_str() < limit {
                write_mark(server, [name, name])?;
                return Ok(Some(finding("it is archiving WAL that the previous primary has left")));
            }
            // The server runs the command, because it needs the server's environment.
            let copy = format!("COPY (SELECT WHERE false) TO PROGRAM {};", literal(&command_for(template, name)));
            if server.query(&copy).is_err() {
                let text = format!("archive_command fails for {name}, which the previous primary has left");
                return Ok(Some(finding(text + " (see PostgreSQL's log)")));
            }
            eprintln!("archived {name} for the previous primary");
        }
    }
    let segment = waiting.iter().find(|name| is_segment(name)).map_or(current, |name| name.as_str().min(current));
    let oldest = [waiting.first().map_or(segment, |name| name.as_str().min(segment)), segment];
    if mark.is_none_or(|mark| mark != oldest) {
        write_mark(server, oldest)?;
    }
    Ok(failing)
}

/// Marks the files that a successor has archived, so that this server does not archive them again.
pub fn on_standby(server: &mut Postgresql) -> Result<()> {
    let Some([oldest, _]) = read_mark(server)? else { return Ok(()) };
    for name in with_status(server, ".ready")?.iter().filter(|name| **name < oldest) {
        let status = server.instance.data.join(format!("pg_wal/archive_status/{name}.ready"));
        server.instance.owner.access(&status, |status| std::fs::rename(status, status.with_extension("done")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::command_for;

    #[test]
    fn placeholders_are_expanded_and_an_identical_file_is_accepted() {
        assert_eq!(command_for("push %p %%f %f", "01"), "push pg_wal/01 %f 01");
        assert_eq!(
            command_for("test ! -f /a/%f && cp %p /a/%f", "01"),
            "cmp -s pg_wal/01 /a/01 && exit; test ! -f /a/01 && cp pg_wal/01 /a/01"
        );
    }
}
