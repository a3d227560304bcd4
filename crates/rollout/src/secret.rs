//! Detects a running daemon that has an outdated cluster secret.

use hotspare_os::{paths, systemctl};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const CREDENTIAL: &str = "cluster.secret";
/// Where systemd looks for a credential whose source is a relative path.
const STORES: [&str; 4] = [
    "/run/credentials/@system",
    "/etc/credstore",
    "/run/credstore",
    "/usr/lib/credstore",
];

fn credentials(unit: &str) -> PathBuf {
    Path::new("/run/credentials").join(unit)
}

/// Returns whether `unit` would get another secret as its credential now. Only a restart renews credentials.
pub fn has_old_credential(unit: &str) -> bool {
    systemctl::read("cat", &[unit])
        .is_ok_and(|settings| is_outdated(&credentials(unit), &settings, &STORES))
}

/// Compares the secret among a unit's `credentials`, if those are visible, with the one that its `settings` name.
fn is_outdated(credentials: &Path, settings: &str, stores: &[&str]) -> bool {
    if !credentials.join("node.key").exists() {
        return false;
    }
    let loaded = std::fs::read(credentials.join(CREDENTIAL)).ok();
    let mut lines = settings
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', ';']));
    let Some(setting) =
        lines.rfind(|line| line.contains("Credential") && line.contains(CREDENTIAL))
    else {
        return loaded.is_some();
    };
    let source = setting.strip_prefix("LoadCredential=cluster.secret:");
    // Joining keeps an absolute path as it is.
    let read = |source: &str| {
        stores
            .iter()
            .find_map(|store| std::fs::read(Path::new(store).join(source)).ok())
    };
    match source.and_then(read) {
        Some(current) => loaded != Some(current),
        None => loaded.is_none(), // For example, an encrypted credential cannot be compared.
    }
}

/// Returns whether the lease client `unit` reads the secret from its file, and that has changed since the last load.
pub fn has_changed_since_load(unit: &str) -> bool {
    // The lease client writes this file whenever it starts or reloads.
    has_changed_since(unit, &Path::new(paths::RUNTIME).join("digest"))
}

/// Returns whether `unit` reads the secret from its file, and that is newer than `marker`.
pub fn has_changed_since(unit: &str, marker: &Path) -> bool {
    !credentials(unit).join(CREDENTIAL).exists() && is_newer(Path::new(paths::SECRET), marker)
}

/// Compares the change times of two files. Unlike the modification time, a copy or a rename does not preserve them.
fn is_newer(file: &Path, than: &Path) -> bool {
    let changed = |path: &Path| {
        std::fs::metadata(path)
            .ok()
            .map(|file| (file.ctime(), file.ctime_nsec()))
    };
    changed(file)
        .zip(changed(than))
        .is_some_and(|(file, than)| file > than)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_changed_credential_needs_a_restart() {
        let credentials = tempfile::tempdir().unwrap();
        let store = tempfile::tempdir().unwrap();
        let stores = [store.path().to_str().unwrap()];
        let needs_restart = |settings: &str| is_outdated(credentials.path(), settings, &stores);
        let absolute = format!("LoadCredential=cluster.secret:{}/secret", stores[0]);
        let relative = "LoadCredential=cluster.secret:secret";
        let encrypted = "LoadCredentialEncrypted=cluster.secret:secret";
        std::fs::write(credentials.path().join("node.key"), "key").unwrap();
        std::fs::write(store.path().join("secret"), "one").unwrap();
        assert!(!needs_restart(""), "the daemon reads the file itself");
        assert!(!needs_restart(&format!("# {absolute}")));
        assert!(
            needs_restart(&absolute) && needs_restart(encrypted),
            "it was added"
        );
        std::fs::write(credentials.path().join(CREDENTIAL), "one").unwrap();
        assert!(!needs_restart(&absolute) && !needs_restart(relative) && !needs_restart(encrypted));
        assert!(needs_restart(""), "it was removed");
        std::fs::write(store.path().join("secret"), "two").unwrap();
        assert!(
            needs_restart(&absolute) && needs_restart(relative),
            "it was changed"
        );
    }

    #[test]
    fn a_file_counts_as_changed_only_after_the_last_load() {
        let directory = tempfile::tempdir().unwrap();
        let [secret, digest] = ["secret", "digest"].map(|name| directory.path().join(name));
        std::fs::write(&digest, "").unwrap();
        assert!(!is_newer(&secret, &digest), "the cluster has no secret");
        std::thread::sleep(std::time::Duration::from_millis(20)); // File times advance with the kernel's tick.
        std::fs::write(&secret, "one").unwrap();
        assert!(is_newer(&secret, &digest));
        std::fs::write(&digest, "loaded").unwrap();
        assert!(!is_newer(&secret, &digest));
    }
}
