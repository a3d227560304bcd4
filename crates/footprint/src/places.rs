//! Decides from its path whether a file is configuration, lasting data or neither.

use hotspare_local_node::file::{BACKUP_EXTENSIONS, is_by_product};
use hotspare_os::known_services::{CONTAINER_STORAGE, MAILDIR_DESTINATIONS, VOLATILE_STATE};
use std::path::{Path, PathBuf};

pub const CONFIGURATION: [&str; 2] = ["/etc", "/usr/local/etc"];
pub const CONFIGURATION_EXTENSIONS: [&str; 10] = [
    "cf", "cfg", "cnf", "conf", "d", "ini", "json", "toml", "yaml", "yml",
];
/// Where administrators put programs and content that no package provides.
const CONTENT: [&str; 4] = ["/opt", "/srv", "/usr/local", "/var/www"];
/// The part of them that servers hand out.
pub const SITES: [&str; 2] = ["/srv", "/var/www"];
/// The last words in the names of notes, and of files that an administrator has taken out of use.
const SPARE_WORDS: [&str; 8] = [
    "copy", "disabled", "dist", "example", "md", "off", "sample", "unused",
];
/// Only the login accounts in this file are compared.
pub const PASSWD: &str = "/etc/passwd";
/// Entries of /etc that describe the machine, and that many programs read.
const MACHINE_SPECIFIC: &str = "adjtime crypttab fstab group gshadow hostname hosts hotspare ld.so.cache machine-id \
    machine-info mtab resolv.conf shadow static subgid subuid";
const UNIT_DIRECTORIES: [&str; 3] = ["/usr/lib/systemd", "/usr/local/lib/systemd", "/lib/systemd"];
pub const RUNTIME: [&str; 3] = ["/run", "/var/run", "/tmp"];
const VOLATILE: [&str; 4] = ["/dev", "/proc", "/run", "/sys"];
const TRANSIENT_DIRECTORIES: [&str; 9] = [
    "log",
    "logs",
    "cache",
    ".cache",
    "__pycache__",
    "tmp",
    "temp",
    "lock",
    "pid",
];
const TRANSIENT_EXTENSIONS: [&str; 4] = ["pid", "lock", "tmp", "cache"];
/// Directories in which each service or user has a subdirectory.
const DATA_PARENTS: [&str; 19] = [
    "/",
    "/home",
    "/opt",
    "/srv",
    "/usr",
    "/usr/local",
    "/usr/local/bin",
    "/usr/local/lib",
    "/usr/local/sbin",
    "/usr/local/share",
    "/usr/local/var",
    "/usr/local/var/lib",
    "/usr/share",
    "/var/opt",
    "/var",
    "/var/lib",
    "/var/lib/private",
    "/var/spool",
    "/var/www",
];

pub fn is_below(path: &Path, directories: &[impl AsRef<Path>]) -> bool {
    directories.iter().any(|it| path.starts_with(it))
}

pub fn is_configuration(path: &Path) -> bool {
    let first = CONFIGURATION
        .iter()
        .find_map(|root| path.strip_prefix(root).ok()?.iter().next());
    first.is_some_and(|first| !MACHINE_SPECIFIC.split(' ').any(|name| first == name))
}

pub fn is_compared(path: &Path) -> bool {
    is_configuration(path) || is_below(path, &UNIT_DIRECTORIES)
}

/// Checks whether only the existence of `path` is compared, if a service refers to it.
pub fn is_content(path: &Path) -> bool {
    is_below(path, &CONTENT) && data_directory(path, &[]).is_some()
}

/// Recognises a directory of which a service conventionally reads every file.
pub fn is_included_whole(directory: &Path) -> bool {
    [".d", "-enabled"]
        .iter()
        .any(|suffix| directory.to_string_lossy().ends_with(suffix))
}

/// Recognises a file that is neither compared nor copied: a leftover, or one that hotspare writes for each node. In a
/// directory such as `sites-enabled`, a service also reads the leftovers that are not hidden.
pub fn is_ignored(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let directory = file.parent().unwrap_or(file).to_string_lossy();
    let is_enabled = directory.ends_with("-enabled") && !name.starts_with('.');
    name.starts_with("zz-hotspare") || is_by_product(file) && !is_enabled
}

/// Checks whether a file in a service's configuration directory is conventionally in use, unlike a note or a spare site.
pub fn is_in_effect(file: &Path) -> bool {
    let directory = file.parent().unwrap_or(file);
    let last_word = file.extension().or(file.file_name()).unwrap_or_default();
    let is_setting =
        last_word == "config" || CONFIGURATION_EXTENSIONS.iter().any(|it| last_word == *it);
    (is_included_whole(directory) || is_setting) && !is_spare(file)
}

/// Recognises a note, a copy, or a file that is disabled or merely available.
pub fn is_spare(file: &Path) -> bool {
    let directory = file.parent().unwrap_or(file);
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_marker = |word: &str| SPARE_WORDS.contains(&word) || BACKUP_EXTENSIONS.contains(&word);
    let is_marked = match name.rsplit_once('.') {
        _ if directory.to_string_lossy().ends_with("-enabled") => false,
        // A pattern such as `*.conf` matches whatever the rest of the name is.
        Some((stem, extension)) if CONFIGURATION_EXTENSIONS.contains(&extension) => {
            !is_included_whole(directory)
                && stem
                    .rsplit_once(['.', '-', '_'])
                    .is_some_and(|(_, word)| is_marker(word))
        }
        Some((_, extension)) => is_marker(extension),
        None => name == "README",
    };
    is_marked || directory.to_string_lossy().ends_with("-available")
}

pub fn can_copy(path: &Path) -> bool {
    is_configuration(path) && path != Path::new(PASSWD)
}

/// Returns the directory to replicate for the files in `directory`, unless those are logs, caches or temporary.
pub fn data_directory(directory: &Path, mounts: &[PathBuf]) -> Option<PathBuf> {
    if is_below(directory, &VOLATILE)
        || is_below(directory, &VOLATILE_STATE)
        || is_below(directory, &CONFIGURATION)
        || (is_below(directory, &CONTAINER_STORAGE) && !directory.iter().any(|it| it == "volumes"))
        || directory
            .iter()
            .any(|part| TRANSIENT_DIRECTORIES.iter().any(|name| part == *name))
    {
        return None;
    }

    let is_own = |path: &&Path| {
        !DATA_PARENTS.map(Path::new).contains(path) && !mounts.iter().any(|it| it.starts_with(path))
    };
    directory.parent().map(|_| {
        directory
            .ancestors()
            .take_while(is_own)
            .last()
            .unwrap_or(directory)
            .into()
    })
}

/// Checks whether a standby can do without `directory`. Home directories hold the keys for SSH logins.
pub fn can_replicate(directory: &Path) -> bool {
    !DATA_PARENTS.map(Path::new).contains(&directory)
        && !is_below(directory, &["/home", "/root"])
        && !hotspare_config::is_system_directory(directory)
}

/// Also accepts a directory of a login user, unless it holds the keys of an administrator.
pub fn can_move(directory: &Path) -> bool {
    let is_of_user = directory.parent().is_some_and(|it| it.starts_with("/home"));
    can_replicate(directory) || is_of_user && !directory.join(".ssh/authorized_keys").exists()
}

/// Returns where a file that was written in `directory` may be now. Maildirs and other stores stage files in `tmp`.
pub fn destinations(directory: &Path) -> Vec<PathBuf> {
    match directory.parent().filter(|parent| {
        directory.ends_with("tmp") && !DATA_PARENTS.map(Path::new).contains(parent)
    }) {
        Some(store) => [store.into()]
            .into_iter()
            .chain(MAILDIR_DESTINATIONS.map(|it| store.join(it)))
            .collect(),
        None => vec![directory.into()],
    }
}

/// Recognises a log by its name, also after a rotation. A number is the name of a database's write-ahead log.
pub fn is_log(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    (name.contains(".log.") || name.ends_with(".log") || name.ends_with("_log"))
        && !name.starts_with("00")
}

pub fn is_transient(file: &Path) -> bool {
    is_log(file)
        || file
            .extension()
            .is_some_and(|extension| TRANSIENT_EXTENSIONS.iter().any(|it| extension == *it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_reported_by_service_directory() {
        for (directory, expected) in [
            ("/var/lib/postgresql/17/main", Some("/var/lib/postgresql")),
            ("/home/anna/mail", Some("/home/anna")),
            ("/srv/app/uploads/a", Some("/srv/app/uploads")),
            ("/var/lib", Some("/var/lib")),
            ("/var/mail", Some("/var/mail")),
            ("/var/log/nginx", None),
            ("/srv/shop/cache/pages", None),
            ("/run/shop", None),
            ("/var/lib/containers/storage/overlay", None),
            (
                "/var/lib/containers/storage/volumes/db",
                Some("/var/lib/containers"),
            ),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(
                data_directory(Path::new(directory), &["/srv/app/db".into()]),
                expected.map(PathBuf::from),
                "{directory}"
            );
        }
    }

    #[test]
    fn delivered_mail_is_found_but_a_home_is_not_moved() {
        assert!(
            destinations(Path::new("/home/anna/Maildir/tmp"))
                .contains(&"/home/anna/Maildir/new".into())
        );
        assert_eq!(destinations(Path::new("/var/tmp")), [Path::new("/var/tmp")]);
        assert_eq!(
            ["/home/anna", "/var/lib", "/var/mail"].map(|it| can_replicate(Path::new(it))),
            [false, false, true]
        );
    }

    #[test]
    fn backups_are_by_products() {
        for name in [
            "a.conf~",
            ".a.conf.swp",
            "#a#",
            ".#a",
            "a.save.1",
            "a.dpkg-old",
            "a.conf.bak-2024-01-31",
        ] {
            assert!(is_by_product(Path::new(name)), "{name}");
        }
        for name in ["old", "a.old.conf", "db.0", ".htpasswd"] {
            assert!(!is_by_product(Path::new(name)), "{name}");
        }
    }

    #[test]
    fn a_leftover_that_a_service_reads_is_not_ignored() {
        let names = [
            "sites-enabled/shop.old",
            "sites-enabled/.shop.swp",
            "shop.old",
            "conf.d/zz-hotspare.cnf",
        ];
        assert_eq!(
            names.map(|it| is_ignored(Path::new(it))),
            [false, true, true, true]
        );
    }

    #[test]
    fn notes_copies_and_disabled_files_are_not_in_effect() {
        for name in [
            "conf.d/README",
            "conf.d/a.conf.disabled",
            "web-old.conf",
            "sites-available/a.conf",
        ] {
            assert!(!is_in_effect(Path::new(name)), "{name}");
        }
        for name in [
            "conf.d/a",
            "conf.d/a-old.conf",
            "backup.conf",
            "sites-enabled/shop.example",
        ] {
            assert!(is_in_effect(Path::new(name)), "{name}");
        }
    }

    #[test]
    fn the_identity_of_a_machine_is_never_copied() {
        for path in [
            "/etc",
            "/etc/hotspare/node.key",
            "/etc/shadow",
            "/etc/passwd",
            "/etc/machine-id",
            "/usr/lib/systemd/a",
        ] {
            assert!(!can_copy(Path::new(path)), "{path}");
        }
        assert!(can_copy(Path::new("/etc/hosts.allow")));
    }
}
