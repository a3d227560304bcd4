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
/// Directories in which each service has a subdirectory, the most specific one first.
const DATA_PARENTS: [&str; 9] =
    ["/var/lib/private", "/var/lib", "/var/spool", "/var", "/srv", "/opt", "/usr/local", "/usr/share", "/"];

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
pub fn data_directory(directory: &Path) -> Option<PathBuf> {
    if VOLATILE.iter().chain(&CONFIGURATION).any(|root| directory.starts_with(root))
        || directory.iter().any(|part| TRANSIENT_DIRECTORIES.iter().any(|name| part == *name))
    {
        return None;
    }
    DATA_PARENTS
        .iter()
        .find_map(|parent| Some(Path::new(parent).join(directory.strip_prefix(parent).ok()?.iter().next()?)))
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
            ("/home/anna/mail", Some("/home")),
            ("/var/mail", Some("/var/mail")),
            ("/var/log/nginx", None),
            ("/srv/shop/cache/pages", None),
            ("/run/shop", None),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(data_directory(Path::new(directory)), expected.map(PathBuf::from), "{directory}");
        }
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
