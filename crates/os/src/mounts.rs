//! Reads mount tables, as proc_pid_mountinfo(5) describes them. Paths need not be UTF-8.

use crate::process::text;
use crate::{Context, Exit, Result};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountEntry {
    pub id: u64,
    /// The device number, as in `st_dev`.
    pub device: u64,
    /// The directory of the file system that appears at `target`.
    pub root: PathBuf,
    pub target: PathBuf,
    /// Whether it was mounted read-write. The file system may have become read-only since.
    pub writable: bool,
    /// The type of the file system.
    pub kind: String,
    pub source: String,
    /// The options of the file system, as opposed to those of this mount.
    pub options: Vec<String>,
    /// The writable layer of an overlay.
    pub upper: Option<PathBuf>,
}

/// Lists the mounts of this process, oldest first.
pub fn read() -> Result<Vec<MountEntry>> {
    of_process("self")
}

/// Lists the mounts in the namespace of a process, oldest first.
pub fn of_process(pid: impl std::fmt::Display) -> Result<Vec<MountEntry>> {
    let path = format!("/proc/{pid}/mountinfo");
    Ok(parse(&std::fs::read(&path).cannot(
        Exit::OsErr,
        "read",
        &path,
    )?))
}

pub fn parse(table: &[u8]) -> Vec<MountEntry> {
    table
        .split(|byte| *byte == b'\n')
        .filter_map(parse_line)
        .collect()
}

fn parse_line(line: &[u8]) -> Option<MountEntry> {
    let fields: Vec<_> = line.split(|byte| *byte == b' ').collect();
    let [id, _, device, root, target, flags, rest @ ..] = &fields[..] else {
        return None;
    };
    let [kind, source, options, ..] = rest.splitn(2, |field| *field == b"-").nth(1)? else {
        return None;
    };
    let (major, minor) = str::from_utf8(device).ok()?.split_once(':')?;
    let mut options = options.split(|byte| *byte == b',');

    Some(MountEntry {
        id: text(id).parse().ok()?,
        device: rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?),
        root: unescape(root),
        target: unescape(target),
        writable: flags.starts_with(b"rw"),
        kind: text(kind),
        source: unescape(source).display().to_string(),
        options: options.clone().map(text).collect(),
        upper: options
            .find_map(|option| option.strip_prefix(b"upperdir="))
            .map(unescape),
    })
}

/// Decodes the octal escapes of a path in one of the kernel's tables.
pub fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let code = part
            .get(..3)
            .and_then(|digits| u8::from_str_radix(&text(digits), 8).ok());
        path.push(code.unwrap_or(b'\\'));
        path.extend(if code.is_some() { &part[3..] } else { part });
    }
    OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_not_utf8_is_kept_and_hides_no_other_mount() {
        let mounts = parse(
            b"20 1 8:1 / /caf\xe9\\040a\\134040 rw shared:1 - ext4 /dev/sda1 ro\n\
              21 1 0:30 /sub /b ro - overlay  rw,upperdir=/up\\054per\n",
        );
        assert_eq!(
            mounts[0].target.as_os_str().as_encoded_bytes(),
            b"/caf\xe9 a\\040"
        );
        assert_eq!(mounts[0].device, 0x801);
        assert_eq!(mounts[0].options, ["ro"]);
        assert!(mounts[0].writable && !mounts[1].writable);
        assert_eq!(mounts[1].source, "");
        assert_eq!(mounts[1].upper, Some("/up,per".into()));
    }

    #[test]
    fn an_unreadable_table_is_an_error() {
        assert!(read().unwrap().iter().any(|mount| mount.kind == "proc"));
        assert!(of_process(0).is_err());
    }
}
