//! Recognizes an `archive_command` that gives each node an archive of its own, although it is the same on all of them.

use super::instance::Instance;
use super::{archiver, pgbackrest};
use hotspare_os::prelude::*;
use std::path::Path;

/// The programs that write only to the paths in their arguments. Any other one may send the file to another machine.
const PLAIN_PROGRAMS: [&str; 16] = [
    "test", "[", "cp", "rsync", "install", "mv", "cat", "sync", "mkdir", "chmod", "gzip", "pigz",
    "zstd", "xz", "lz4", "bzip2",
];
/// The file systems that only one node can have mounted, as `stat` names them. It takes ext4 for ext2/ext3.
const LOCAL_FILE_SYSTEMS: [&str; 8] = [
    "ext2/ext3",
    "xfs",
    "btrfs",
    "zfs",
    "f2fs",
    "bcachefs",
    "tmpfs",
    "overlayfs",
];

/// Returns the paths in a command that does nothing but copy files on this machine, and none for any other command.
/// The path of a WAL file is shortened to its directory.
fn targets(template: &str) -> Vec<&str> {
    // A colon names another host, the shell would expand the others, and a quoted space would split a path.
    let has_open_quote = |word: &str| word.matches(['"', '\'']).count() % 2 == 1;
    if template.contains([':', '$', '`', '~', '\\']) || template.split(' ').any(has_open_quote) {
        return Vec::new();
    }

    let mut found = Vec::new();
    for step in template
        .split("2>&1")
        .flat_map(|part| part.split(['&', '|', ';']))
    {
        let words = step
            .split([' ', '\t', '<', '>'])
            .map(|word| word.trim_matches(['"', '\'']));
        let mut words = words.filter(|word| !word.is_empty());
        let Some(program) = words.next() else {
            continue;
        };
        if !PLAIN_PROGRAMS
            .iter()
            .any(|name| Path::new(program).ends_with(name))
        {
            return Vec::new();
        }
        if matches!(program, "test" | "[") {
            continue;
        }
        for path in words.filter(|word| word.contains('/') && !word.starts_with('-')) {
            let file_name = path.find("%f").and_then(|at| path[..at].rfind('/'));
            found.push(file_name.map_or(path, |slash| &path[..=slash]));
        }
    }
    found
}

/// Prints the type of the file system that has `$1`, or on which it would be created, and a second line unless the server
/// can write there. pgBackRest writes only to a subdirectory.
const PROBE: &str = r#"path=$1
while case $(stat --file-system -- "$path" 2>&1) in *'No such file'*) true ;; *) false ;; esac; do path=$(dirname -- "$path"); done
stat --file-system --format=%T -- "$path" && { test -w "$path" || test -w "$path/archive" || echo read-only; }"#;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Location {
    /// This includes the mount point of a share that is not mounted.
    Local,
    Shared,
    /// The server cannot reach the directory, or cannot write to the share.
    Unusable,
}

impl Location {
    /// Interprets the output of [`PROBE`], which is `None` after a failure or a timeout.
    fn parse(output: Option<&str>) -> Self {
        match output.unwrap_or_default().lines().collect::<Vec<_>>()[..] {
            [name, ..] if LOCAL_FILE_SYSTEMS.contains(&name) => Self::Local,
            [_] => Self::Shared,
            _ => Self::Unusable,
        }
    }
}

/// Describes a directory of the parameter `name` that is unusable, or a local one if none is shared. Nothing else would
/// report that on a standby, because its archiver does not run.
fn describe(name: &str, directories: &[(&str, Location)]) -> Option<String> {
    let find = |wanted: Location| {
        directories
            .iter()
            .find(|(_, location)| *location == wanted)
            .map(|(path, _)| *path)
    };
    if let Some(path) = find(Location::Unusable) {
        return Some(format!(
            "{name} cannot write to {path} on this node; check the mount, the permissions and the server's user ID"
        ));
    }
    find(Location::Local)
        .filter(|_| find(Location::Shared).is_none())
        .map(|path| {
            format!(
                "{name} writes to {path} on a local file system, so a failover would split \
             the WAL archive; use a directory that all candidates share, and mount it"
            )
        })
}

/// Describes a command with which a failover would split the archive. `archive_mode = always` is no exception,
/// because a standby never receives the files from before its clone.
pub fn problem(instance: &Instance) -> Result<Option<String>> {
    if instance.setting("archive_mode")? == "off" {
        return Ok(None);
    }

    let is_module = Path::new(&instance.setting("archive_library")?)
        .file_stem()
        .is_some_and(|it| it == "basic_archive");
    let name = if is_module {
        "basic_archive.archive_directory"
    } else {
        "archive_command"
    };
    let value = instance.setting(name)?;
    let paths: Vec<String> = match pgbackrest::directories(instance, &value) {
        Ok(Some(repositories)) => repositories,
        Ok(None) if is_module => Vec::from_iter(Some(value).filter(|path| !path.is_empty())),
        Ok(None) => targets(&value).into_iter().map(str::to_owned).collect(),
        Err(failure) => {
            let fix = "install it, and let the server's user read its configuration";
            return Ok(Some(format!(
                "pgBackRest could not archive on this node ({failure}); {fix}"
            )));
        }
    };

    let locate = |path: &str| {
        Location::parse(
            archiver::run(instance, PROBE, &[Path::new(path)])
                .ok()
                .as_deref(),
        )
    };
    let directories: Vec<(&str, Location)> = paths
        .iter()
        .map(|path| (path.as_str(), locate(path)))
        .collect();
    Ok(describe(name, &directories))
}

#[cfg(test)]
mod tests {
    use super::{Location, describe, targets};

    #[test]
    fn only_a_share_that_the_server_can_write_to_is_accepted() {
        let judge = |outputs: &[Option<&str>]| {
            let directories: Vec<_> = outputs
                .iter()
                .map(|output| ("/wal", Location::parse(*output)))
                .collect();
            describe("archive_command", &directories).unwrap_or_default()
        };
        assert_eq!(judge(&[]), "");
        assert_eq!(judge(&[Some("xfs"), Some("nfs")]), "");
        assert!(judge(&[Some("xfs\nread-only")]).contains("local file system"));
        assert!(judge(&[Some("nfs\nread-only")]).contains("cannot write"));
        assert!(judge(&[Some("xfs"), None]).contains("cannot write"));
        assert!(judge(&[Some("nfs"), Some("nfs\nread-only")]).contains("cannot write"));
    }

    #[test]
    fn the_directory_of_a_plain_copy_is_found() {
        for template in [
            "cp %p /srv/wal/%f",
            "test ! -f /srv/wal/%f && /bin/cp \"%p\" \"/srv/wal/%f\"",
            "[ ! -e /offline ] && rsync -a %p /srv/wal/",
            "gzip <%p >/srv/wal/%f.gz",
            "cp %p /srv/wal/%f 2>&1",
            "cat %p | zstd -o /srv/wal/main-%f.zst",
        ] {
            assert_eq!(targets(template), ["/srv/wal/"], "{template}");
        }
        assert_eq!(
            targets("mkdir -p /srv/wal && pigz < %p > /srv/wal/%f.gz"),
            ["/srv/wal", "/srv/wal/"]
        );
        assert_eq!(
            targets("cp %p ../wal/%f && cp %p /mnt/share"),
            ["../wal/", "/mnt/share"]
        );
    }

    #[test]
    fn a_command_that_may_reach_another_machine_has_no_targets() {
        for template in [
            "",
            "/bin/true",
            "pgbackrest --stanza=main archive-push %p",
            "cp %p /srv/wal/%f && rsync %p backup:/srv/wal/%f",
            "gzip < %p | ssh backup 'cat > /srv/wal/%f'",
            "test ! -f /srv/wal/%f && /usr/local/bin/scp %p /srv/wal/%f",
            "cp %p /srv/wal/$(hostname)/%f",
            "cp %p ~/wal/%f",
            "cp %p '/mnt/our share/%f'",
        ] {
            assert_eq!(targets(template), [""; 0], "{template}");
        }
    }
}
