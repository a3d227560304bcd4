//! Finds whatever could keep writing to a directory after it has been renamed.
//!
//! Files are compared by device and inode number, because a container sees them under other paths.

use super::tree;
use hotspare_os::prelude::*;
use hotspare_os::{files, mounts, process};
use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, makedev, statx};
use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A device number and an inode number.
type Inode = (u64, u64);

/// Reads a file in /proc, which need not be UTF-8.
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
    files::list("/proc").filter_map(describe).collect()
}

/// Describes the holder of each file that is open for writing and of each open directory, by device and inode number.
pub fn holders() -> HashMap<Inode, String> {
    let mut holders = HashMap::new();
    for (process, name) in processes() {
        let files = files::list(process.join("fd")).chain(files::list(process.join("map_files")));
        for link in files.chain([process.join("cwd"), process.join("root")]) {
            // The mode of the link reflects how the file was opened.
            let is_writable = link
                .symlink_metadata()
                .is_ok_and(|link| link.mode() & 0o200 != 0);
            holders.extend(describe_use(&link, is_writable, &name));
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
                holders.extend(describe_use(&mounts::unescape(path.as_bytes()), true, name));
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
            .filter_map(parse_loop_device),
    );
    holders
}

/// Describes how `holder` uses `path`, if that is writable or a directory.
fn describe_use(path: &Path, is_writable: bool, holder: &str) -> Option<(Inode, String)> {
    // Cached attributes are enough, and an unreachable file server cannot block them.
    let file = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::BASIC_STATS).ok()?;
    let verb = if FileType::from_raw_mode(file.stx_mode.into()).is_dir() {
        "using"
    } else {
        is_writable.then_some("writing to")?
    };
    let device = makedev(file.stx_dev_major, file.stx_dev_minor);
    Some(((device, file.stx_ino), format!("{holder} is still {verb}")))
}

fn parse_loop_device(line: &str) -> Option<(Inode, String)> {
    let [name, "0", major, minor, inode] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    let device = makedev(major.parse().ok()?, minor.parse().ok()?);
    Some((
        (device, inode.parse().ok()?),
        format!("{name} is still writing to"),
    ))
}

/// Finds a writable mount of `dir` or of a part of it, in any mount namespace. It would follow the renamed directory.
fn find_mount(dir: &str) -> Result<Option<String>> {
    let own = mounts::read()?;
    let parents = own
        .iter()
        .filter_map(|mount| Some((mount, Path::new(dir).strip_prefix(&mount.target).ok()?)));
    let parent = parents.max_by_key(|(mount, _)| mount.target.as_os_str().len());
    let (parent, rest) =
        parent.ok_or_else(|| failure!(No, "cannot find the file system of {dir}"))?;
    let root = parent.root.join(rest);

    let exposes = |mount: &mounts::MountEntry| {
        let is_bind = mount.device == parent.device && mount.root.starts_with(&root);
        mount.writable
            && (is_bind
                || mount
                    .upper
                    .as_ref()
                    .is_some_and(|upper| upper.starts_with(dir)))
    };
    Ok(processes().into_iter().find_map(|(process, name)| {
        let mount = mounts::of_process(process.file_name()?.display())
            .ok()?
            .into_iter()
            .find(exposes)?;
        Some(format!(
            "{name} can still write to {dir} through a mount on {}",
            mount.target.display()
        ))
    }))
}

/// Fails if anything can still write to `dir` without looking up its path.
pub fn ensure_none(dir: &str) -> Result {
    let holders = holders();
    let mut found = find_mount(dir)?;
    tree::walk(dir, |path, file| {
        if let Some(holder) = holders.get(&(file.dev(), file.ino())) {
            found = Some(format!("{holder} {}", Path::new(dir).join(path).display()));
        }
    })?;
    found.map_or(Ok(()), |writer| {
        Err(failure!(
            No,
            "{writer}",
            help = "Stop it, or add its unit to the group."
        ))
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
