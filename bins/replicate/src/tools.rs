//! Runs the external storage tools.

use hotspare_daemon::{Exit, Failure};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

/// Runs a storage tool and returns its output.
///
/// # Errors
/// Fails with the tool's own message if it does not succeed.
pub fn run(command: &mut Command) -> io::Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.map_err(|error| io::Error::other(format!("cannot run {program}: {error}")))?;
    let text = |bytes: &[u8]| {
        String::from_utf8_lossy(bytes)
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    if !output.status.success() {
        return Err(io::Error::other(format!(
            "{program} failed: {}",
            text(&output.stderr)
        )));
    }
    Ok(text(&output.stdout))
}

/// Creates a file system in the first `size` bytes of `path`.
pub fn make_file_system(kind: &str, path: &Path, size: u64) -> Result<(), Failure> {
    let blocks = (size / 4096).to_string();
    let bytes = [format!("size={size}"), size.to_string()];
    let (program, before, after): (_, &[&str], &[&str]) = match kind {
        "ext4" => ("mkfs.ext4", &["-q", "-F", "-b", "4096"], &[&blocks]),
        "xfs" => (
            "mkfs.xfs",
            &["-q", "-f", "-s", "size=4096", "-d", &bytes[0]],
            &[],
        ),
        _ => ("mkfs.btrfs", &["-q", "-f", "--byte-count", &bytes[1]], &[]),
    };
    let made = Command::new(program)
        .args(before)
        .arg(path)
        .args(after)
        .stdin(Stdio::null())
        .status();
    match made.map_err(Exit::Unavailable.context(format!("cannot run {program}")))? {
        status if status.success() => Ok(()),
        status => Err(Failure::new(
            Exit::CantCreate,
            format!("{program} {}: {status}", path.display()),
        )),
    }
}
