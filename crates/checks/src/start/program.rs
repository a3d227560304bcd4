//! Checks whether the kernel could execute a file.

use super::problem;
use crate::Finding;
use rustix::fs::StatVfsMountFlags;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The number of bytes from which the kernel determines the format of a program.
const HEAD_BYTES: u64 = 256;

/// Returns why `program` cannot be executed. `fix` applies if it is missing.
pub fn check_program(program: &str, fix: &str) -> Option<Finding> {
    match std::fs::metadata(program) {
        // The escape shows the carriage return in the first line of a script with DOS line endings.
        Err(error) => Some(problem(format!("{}: {error}", program.escape_debug()), fix)),
        Ok(found) if !found.is_file() || found.permissions().mode() & 0o111 == 0 => Some(problem(
            format!("{program} is not executable"),
            format!("chmod a+x {}", hotspare_daemon::shell_quote(program)),
        )),
        Ok(_)
            if rustix::fs::statvfs(program)
                .is_ok_and(|it| it.f_flag.contains(StatVfsMountFlags::NOEXEC)) =>
        {
            Some(problem(
                format!("{program} is on a noexec mount"),
                "move it, or change the mount options",
            ))
        }
        Ok(_) => None,
    }
}

/// Reports a text file or an empty file without `#!`. Unlike a shell, systemd does not fall back to /bin/sh.
pub fn check_format(program: &str) -> Option<Finding> {
    let head = read_head(program, HEAD_BYTES)?;
    (!head.starts_with(b"#!") && !head.contains(&0)).then(|| {
        problem(
            format!("{program} has no #! line"),
            "add one, or copy it from the primary",
        )
    })
}

/// Returns the interpreter that the `#!` line of a script names.
pub fn interpreter(program: &str) -> Option<String> {
    interpreter_line(program)?.into_iter().next()
}

/// Returns the command that a line such as `#!/usr/bin/env python3` looks up in PATH.
pub fn env_command(program: &str) -> Option<String> {
    let mut words = interpreter_line(program)?
        .into_iter()
        .filter(|word| !word.is_empty() && word != "-S");
    let is_env = words.next()?.ends_with("/env");
    words.next().filter(|word| {
        is_env && !word.starts_with('-') && !word.contains(['=', '/', '$', '"', '\''])
    })
}

/// Returns the words after `#!`.
fn interpreter_line(program: &str) -> Option<Vec<String>> {
    let head = read_head(program, HEAD_BYTES)?;
    let text = String::from_utf8_lossy(head.strip_prefix(b"#!")?);
    let line = text.split('\n').next()?.trim_start_matches([' ', '\t']);
    Some(line.split([' ', '\t']).map(str::to_owned).collect())
}

/// Reads the beginning of a regular file that has an absolute path.
pub fn read_head(program: &str, bytes: u64) -> Option<Vec<u8>> {
    let path = Some(Path::new(program)).filter(|path| path.is_absolute() && path.is_file())?;
    let mut head = Vec::new();
    std::fs::File::open(path)
        .ok()?
        .take(bytes)
        .read_to_end(&mut head)
        .ok()?;
    Some(head)
}
