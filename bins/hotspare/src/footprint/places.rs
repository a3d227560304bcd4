//! Decides from its path whether a file is configuration, lasting data or neither.

use std::path::{Path, PathBuf};

pub const CONFIGURATION: [&str; 2] = ["/etc", "/usr/local/etc"];
/// Only the login accounts in this file are compared.
pub const PASSWD: &str = "/etc/passwd";
/// Entries of /etc that describe the machine, and that many programs read.
const MACHINE_SPECIFIC: &str = "adjtime crypttab fstab group gshadow hostname hosts hotspare ld.so.cache machine-id \
    machine-info mtab resolv.conf shadow static subgid subuid";
const UNIT_DIRECTORIES: [&str; 3] = ["/usr/lib/systemd", "/usr/local/lib/systemd", "/lib/systemd"];
const VOLATILE: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/var/lib/systemd", "/var/lib/php/sessions"];
const TRANSIENT_DIRECTORIES: [&str; 9] =
    ["log", "logs", "cache", ".cache", "__pycache__", "tmp", "temp", "lock", "pid"];
const TRANSIENT_EXTENSIONS: [&str; 4] = ["pid", "lock", "tmp", "cache"];
/// Directories in which each service or user has a subdirectory.
const DATA_PARENTS: [&str; 12] = [
    "/",
    "/home",
    "/opt",
    "/srv",
    "/usr",
    "/usr/local",
    "/usr/share",
    "/var",
    "/var/lib",
    "/var/lib/private",
    "/var/spool",
    "/var/www",
];

pub fn is_configuration(path: &Path) -> bool {
    let first = CONFIGURATION.iter().find_map(|root| path.strip_prefix(root).ok()?.iter().next());
    first.is_some_and(|first| !MACHINE_SPECIFIC.split(' ').any(|name| first == name))
}

pub fn is_compared(path: &Path) -> bool {
    is_configuration(path) || UNIT_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

pub fn can_copy(path: &Path) -> bool {
    is_configuration(path) && path != Path::new(PASSWD)
}

/// Returns the directory to replicate for the files in `directory`, unless those are logs, caches or temporary.
pub fn data_directory(directory: &Path, mounts: &[PathBuf]) -> Option<PathBuf> {
    if VOLATILE.iter().chain(&CONFIGURATION).any(|root| directory.starts_with(root))
        || directory.iter().any(|part| TRANSIENT_DIRECTORIES.iter().any(|name| part == *name))
    {
        return None;
    }
    let is_own =
        |path: &&Path| !DATA_PARENTS.map(Path::new).contains(path) && !mounts.iter().any(|it| it.starts_with(path));
    directory.parent().map(|_| directory.ancestors().take_while(is_own).last().unwrap_or(directory).into())
}

/// Checks whether a standby can do without `directory`. Home directories hold the keys for SSH logins.
pub fn can_replicate(directory: &Path) -> bool {
    !DATA_PARENTS.map(Path::new).contains(&directory)
        && !["/home", "/root", "/usr"].iter().any(|it| directory.starts_with(it))
}

/// Returns where a file that was written in `directory` may be now. Maildirs and other stores stage files in `tmp`.
pub fn destinations(directory: &Path) -> Vec<PathBuf> {
    match directory
        .parent()
        .filter(|parent| directory.ends_with("tmp") && !DATA_PARENTS.map(Path::new).contains(parent))
    {
        Some(store) => vec![store.into(), store.join("new"), store.join("cur")],
        None => vec![directory.into()],
    }
}

/// Recognises a log by its name, also after a rotation. A number is the name of a database's write-ahead log.
pub fn is_log(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    (name.contains(".log.") || name.ends_with(".log") || name.ends_with("_log")) && !name.starts_with("00")
}

pub fn is_transient(file: &Path) -> bool {
    is_log(file) || file.extension().is_some_and(|extension| TRANSIENT_EXTENSIONS.iter().any(|it| extension == *it))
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
        assert!(destinations(Path::new("/home/anna/Maildir/tmp")).contains(&"/home/anna/Maildir/new".into()));
        assert_eq!(destinations(Path::new("/var/tmp")), [Path::new("/var/tmp")]);
        assert_eq!(
            ["/home/anna", "/var/lib", "/var/mail"].map(|it| can_replicate(Path::new(it))),
            [false, false, true]
        );
    }

    #[test]
    fn the_identity_of_a_machine_is_never_copied() {
        for path in
            ["/etc", "/etc/hotspare/node.key", "/etc/shadow", "/etc/passwd", "/etc/machine-id", "/usr/lib/systemd/a"]
        {
            assert!(!can_copy(Path::new(path)), "{path}");
        }
        assert!(can_copy(Path::new("/etc/hosts.allow")));
    }
}
