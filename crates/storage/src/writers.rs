//! Finds whatever could keep writing to a directory after it has been renamed.
//!
//! Files are compared by device and inode number, because a container sees them under other paths.

use super::tree;
use hotspare_daemon::{Exit, Failure};
use hotspare_node::edit::refusal;
use hotspare_node::process;
use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, makedev, statx};
use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// One line of a mountinfo file.
pub struct MountEntry {
    pub device: String,
    /// The type of the file system.
    pub kind: String,
    pub source: String,
    /// The mounted directory, relative to its file system.
    root: PathBuf,
    pub target: PathBuf,
    writable: bool,
    /// The directory that an overlay writes to.
    upper: Option<PathBuf>,
}

fn unescape(field: &str) -> PathBuf {
    field
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\")
        .into()
}

pub fn mounts(process: &Path) -> Result<Vec<MountEntry>, Failure> {
    let table = fs::read(process.join("mountinfo"))
        .map_err(Exit::OsErr.context("cannot list the mounts"))?;
    let entry = |line: &str| {
        let [_, _, device, root, target, flags, .., kind, source, options] =
            line.split(' ').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        Some(MountEntry {
            device: device.into(),
            kind: kind.into(),
            source: source.into(),
            root: unescape(root),
            target: unescape(target),
            writable: flags.starts_with("rw"),
            upper: options
                .split(',')
                .find_map(|option| option.strip_prefix("upperdir="))
                .map(unescape),
        })
    };
    Ok(String::from_utf8_lossy(&table)
        .lines()
        .filter_map(entry)
        .collect())
}

fn entries(path: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(path)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

pub fn read(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default())
        .trim()
        .to_owned()
}

/// Lists the processes, each with a description.
pub fn processes() -> Vec<(PathBuf, String)> {
    let describe = |process: PathBuf| {
        let pid: u32 = process.file_name()?.to_str()?.parse().ok()?;
        let name = read(process.join("comm"));
        Some((process, format!("process {pid} ({name})")))
    };
    entries("/proc").filter_map(describe).collect()
}

/// Describes the holder of each file that is open for writing and of each open directory, by device and inode number.
pub fn holders() -> HashMap<(u64, u64), String> {
    let mut holders = HashMap::new();
    let mut add = |path: &Path, is_writable: bool, holder: &str| {
        // Cached attributes are enough, and an unreachable file server cannot block them.
        let Ok(file) = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::BASIC_STATS) else {
            return;
        };
        let is_directory = FileType::from_raw_mode(file.stx_mode.into()).is_dir();
        if is_writable || is_directory {
            let verb = if is_directory {
                "is still using"
            } else {
                "is still writing to"
            };
            let inode = (
                makedev(file.stx_dev_major, file.stx_dev_minor),
                file.stx_ino,
            );
            holders.insert(inode, format!("{holder} {verb}"));
        }
    };
    for (process, name) in processes() {
        let files = entries(process.join("fd")).chain(entries(process.join("map_files")));
        for link in files.chain([process.join("cwd"), process.join("root")]) {
            // The mode of the link reflects how the file was opened.
            add(
                &link,
                fs::symlink_metadata(&link).is_ok_and(|link| link.mode() & 0o200 != 0),
                &name,
            );
        }
    }
    for (table, name) in [
        ("/proc/swaps", "swap"),
        ("/proc/fs/nfs/exports", "the NFS server"),
    ] {
        for path in read(table)
            .lines()
            .filter_map(|line| line.split_whitespace().next())
        {
            if path.starts_with('/') {
                add(&unescape(path), true, name);
            }
        }
    }
    let loops = process::output(
        "losetup",
        &[
            "--list",
            "--noheadings",
            "--output",
            "NAME,RO,BACK-MAJ:MIN,BACK-INO",
        ],
    );
    holders.extend(
        loops
            .unwrap_or_default()
            .replace(':', " ")
            .lines()
            .filter_map(|line| {
                let [name, "0", major, minor, inode] =
                    line.split_whitespace().collect::<Vec<_>>()[..]
                else {
                    return None;
                };
                let device = makedev(major.parse().ok()?, minor.parse().ok()?);
                Some((
                    (device, inode.parse().ok()?),
                    format!("{name} is still writing to"),
                ))
            }),
    );
    holders
}

/// Finds a writable mount of `dir` or of a part of it, in any mount namespace. It would follow the renamed directory.
fn find_mount(dir: &str) -> Result<Option<String>, Failure> {
    let own = mounts(Path::new("/proc/self"))?;
    let parents = own
        .iter()
        .filter_map(|mount| Some((mount, Path::new(dir).strip_prefix(&mount.target).ok()?)));
    let parent = parents.max_by_key(|(mount, _)| mount.target.as_os_str().len());
    let (parent, rest) =
        parent.ok_or_else(|| refusal(format!("cannot find the file system of {dir}")))?;
    let root = parent.root.join(rest);
    let exposes = |mount: &MountEntry| {
        let is_bind = mount.device == parent.device && mount.root.starts_with(&root);
        mount.writable
            && (is_bind
                || mount
                    .upper
                    .as_ref()
                    .is_some_and(|upper| upper.starts_with(dir)))
    };
    Ok(processes().into_iter().find_map(|(process, name)| {
        let mount = mounts(&process).ok()?.into_iter().find(exposes)?;
        Some(format!(
            "{name} can still write to {dir} through a mount on {}",
            mount.target.display()
        ))
    }))
}

/// Fails if anything can still write to `dir` without looking up its path.
pub fn ensure_none(dir: &str) -> Result<(), Failure> {
    let holders = holders();
    let mut found = find_mount(dir)?;
    tree::walk(dir, |path, file| {
        if let Some(holder) = holders.get(&(file.dev(), file.ino())) {
            found = Some(format!("{holder} {}", Path::new(dir).join(path).display()));
        }
    })?;
    found.map_or(Ok(()), |writer| {
        Err(refusal(format!(
            "{writer}\nStop it, or add its unit to the group."
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::process::{Command, Stdio};

    #[test]
    fn writers_are_found_under_any_path() {
        let root = tempfile::tempdir().unwrap();
        let dir = format!("{}/the data", root.path().display());
        fs::create_dir_all(format!("{dir}/sub")).unwrap();
        fs::create_dir(root.path().join("view")).unwrap();
        fs::write(format!("{dir}/file"), "").unwrap();
        for (script, is_writer) in [
            ("exec 3< 'the data/file'", false),
            ("exec 3>> 'the data/file'", true),
            ("cd 'the data/sub'", true),
            ("mount --bind 'the data/sub' view", true),
            ("mount --bind -o ro,nosuid,nodev 'the data' view", false),
            (
                "mount --bind 'the data' view; exec 3>> view/file; umount --lazy view",
                true,
            ),
        ] {
            let mut command = Command::new("unshare");
            command.args([
                "--mount",
                "--map-root-user",
                "sh",
                "-ec",
                &format!("{script}; echo; read line"),
            ]);
            let mut child = command
                .current_dir(&root)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
            let result = ensure_none(&dir);
            child.wait().unwrap();
            assert_eq!(result.is_err(), is_writer, "{script}: {result:?}");
        }
    }
}
