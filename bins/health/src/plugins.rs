//! Runs user-defined health checks, which follow the conventions of Nagios plugins.

use super::name;
use hotspare_daemon::{permissions, shell_quote};
use hotspare_ipc::health::Finding;
use hotspare_os::child::{is_still_blocked, wait_or_abandon};
use hotspare_os::{files, paths, prelude::*, process};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::io::{PipeReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Longer than the 10 s after which most Nagios plugins report a timeout themselves.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a check that was killed may take to exit before its next run.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);
/// Backups that editors and package managers leave behind.
const BACKUP_SUFFIXES: [&str; 6] = ["~", ".bak", ".orig", ".rpmnew", ".rpmorig", ".rpmsave"];
/// The maximum length of the reported output, in characters.
const OUTPUT_MAX: usize = 150;

/// Runs all checks concurrently within one timeout. `insecure` returns a reason if a file is writable by other users.
fn run_directory(
    directory: &Path,
    insecure: &dyn Fn(&Path) -> Option<String>,
    timeout: Duration,
) -> Vec<Finding> {
    let mut all: Vec<PathBuf> = files::list(directory)
        .filter(|path| !is_ignored(&name(path)))
        .collect();
    all.sort();

    let mut found = Vec::new();
    let mut running = Vec::new();
    for path in all {
        if is_still_blocked(&path, EXIT_TIMEOUT) {
            let text = "an earlier run timed out and cannot be killed";
            found.push(Finding::bad(
                &name(&path),
                text,
                "check the disks and mounts that it uses",
            ));
            continue;
        }
        match start_if_safe(&path, insecure) {
            Ok(child) => running.push((path, child)),
            Err(finding) => found.push(finding),
        }
    }

    let began = Instant::now();
    for (path, (child, message)) in running {
        found.extend(collect(
            &path,
            child,
            message,
            timeout.saturating_sub(began.elapsed()),
        ));
    }
    found
}

fn is_ignored(name: &str) -> bool {
    name.starts_with('.')
        || [".dpkg-", ".ucf-"].iter().any(|infix| name.contains(infix))
        || BACKUP_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Starts a check, or returns why it is skipped and how to fix that.
fn start_if_safe(
    path: &Path,
    insecure: &dyn Fn(&Path) -> Option<String>,
) -> Result<(Child, PipeReader), Finding> {
    let skip =
        |why: &str, next: String| Finding::warn(&name(path), format!("skipped: {why}"), next);
    let shown = shell_quote(path.display());
    if insecure(path).is_some() {
        let next = format!(
            "run `chown root:root {shown}; chmod go-w {shown}`, and likewise for its parent directories"
        );
        return Err(skip("writable by users other than root", next));
    }
    if !path
        .metadata()
        .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o001 != 0)
    {
        return Err(skip(
            "the user hotspare cannot run it",
            format!("chmod a+rx {shown}"),
        ));
    }

    start(path).map_err(|error| {
        skip(
            &error.to_string(),
            format!("check that {shown} begins with a valid #! line"),
        )
    })
}

fn collect(path: &Path, child: Child, message: PipeReader, timeout: Duration) -> Option<Finding> {
    let ended = wait_or_abandon(path, child, timeout);
    let what = name(path);
    let text = first_line(message);
    let next = format!("runuser -u hotspare -- {}", shell_quote(path.display()));
    let warning = |text: String| Some(Finding::warn(&what, text, &next));

    match ended {
        Ok(Some(status)) => match status.code() {
            Some(0) => None,
            Some(1) => warning(text),
            Some(2) => Some(Finding::bad(&what, text, &next)),
            Some(code) => warning(format!("unknown result (exit status {code}): {text}")),
            None => warning(format!("terminated by {status}")),
        },
        Ok(None) => Some(Finding::bad(
            &what,
            format!("timed out after {} s", TIMEOUT.as_secs()),
            &next,
        )),
        Err(error) => warning(format!("cannot wait for the check: {error}")),
    }
}

/// Runs the installed checks.
pub fn run_all() -> Vec<Finding> {
    run_directory(
        Path::new(paths::HEALTH_PLUGINS),
        &permissions::writable,
        TIMEOUT,
    )
}

fn start(path: &Path) -> std::io::Result<(Child, PipeReader)> {
    let (message, pipe) = std::io::pipe()?;
    let child = Command::new(path)
        .stdin(Stdio::null())
        .stderr(pipe.try_clone()?)
        .stdout(pipe)
        .process_group(0)
        .spawn()?;
    Ok((child, message))
}

/// Reads the first line without blocking, because a background process of the check may hold the pipe open.
fn first_line(mut message: PipeReader) -> String {
    let mut bytes = [0; 1024];
    let ready = fcntl(&message, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).is_ok();
    let length = if ready {
        message.read(&mut bytes).unwrap_or_default()
    } else {
        0
    };

    let text = process::text(&bytes[..length]);
    // Performance data follows a vertical bar.
    let text = text.split('|').next().unwrap_or_default();
    let line = text.lines().map(str::trim).find(|line| !line.is_empty());
    line.unwrap_or("no output")
        .chars()
        .take(OUTPUT_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::health::Grade;

    #[test]
    fn a_timeout_is_critical_and_performance_data_is_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let run = |script: &str, timeout| {
            let path = directory.path().join("check");
            std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
            run_directory(directory.path(), &|_| None, timeout).remove(0)
        };
        assert_eq!(
            run("echo 'LOAD WARNING | load1=9;8'; exit 1", TIMEOUT).text,
            "LOAD WARNING"
        );
        assert_eq!(run("exec sleep 60", Duration::ZERO).grade, Grade::Bad);
    }

    #[test]
    fn maps_exit_statuses_to_grades() {
        let directory = tempfile::tempdir().unwrap();
        let put = |name: &str, mode, script: &str| {
            let path = directory.path().join(name);
            std::fs::write(&path, script).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        put("a-good", 0o755, "#!/bin/sh\necho fine\n");
        put(
            "b-warn",
            0o755,
            "#!/bin/sh\necho\necho ' nearly full ' >&2\necho more\nexit 1\n",
        );
        put("c-bad", 0o755, "#!/bin/sh\nsleep 5 &\necho gone; exit 2\n");
        put("d-mute", 0o755, "#!/bin/sh\nexit 2\n");
        put("e-odd", 0o755, "#!/bin/sh\nexit 3\n");
        put("f-killed", 0o755, "#!/bin/sh\nkill -9 $$\n");
        put("g-text", 0o644, "#!/bin/sh\nexit 2\n");
        put("h-open", 0o777, "#!/bin/sh\nexit 2\n");
        put("i-nonsense", 0o755, "\0\0\0\0");
        put("c-bad.dpkg-old", 0o755, "#!/bin/sh\nexit 2\n");
        put("README~", 0o644, "");
        put(".hidden", 0o755, "#!/bin/sh\nexit 2\n");
        let open = |path: &Path| {
            (path.metadata().unwrap().permissions().mode() & 0o002 != 0).then(String::new)
        };
        let mut found = run_directory(directory.path(), &open, Duration::from_secs(60));
        found.sort_by(|one, other| one.what.cmp(&other.what));
        let found: Vec<_> = found
            .iter()
            .map(|finding| (finding.what.as_str(), finding.grade, finding.text.as_str()))
            .collect();
        let expected = [
            ("b-warn", Grade::Warn, "nearly full"),
            ("c-bad", Grade::Bad, "gone"),
            ("d-mute", Grade::Bad, "no output"),
            ("e-odd", Grade::Warn, "exit status 3"),
            ("f-killed", Grade::Warn, "signal: 9"),
            ("g-text", Grade::Warn, "cannot run it"),
            ("h-open", Grade::Warn, "writable by users other than root"),
            ("i-nonsense", Grade::Warn, "skipped"),
        ];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (found, (name, grade, text)) in found.iter().zip(expected) {
            assert!(
                found.0 == name && found.1 == grade && found.2.contains(text),
                "{found:?}"
            );
        }
        assert_eq!(run_directory(Path::new("/nowhere"), &open, TIMEOUT), []);
    }
}
