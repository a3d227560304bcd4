//! SELinux labels for files that did not get them when they were created.
//!
//! A new file inherits its label from its directory and keeps it when it is renamed, so a file that was prepared under
//! a temporary name can lack the label that the policy assigns to its final path.

use std::io::{Error, Result};
use std::path::Path;
use std::process::{Command, Stdio};

/// Exists if SELinux is enabled, whether it is enforcing or permissive.
const ENFORCE: &str = "/sys/fs/selinux/enforce";

/// Gives `path` and everything below it the policy's labels, if SELinux is enabled. A failure is only logged, because
/// the caller has already put the files in place.
pub fn restore_labels(path: &Path) {
    if let Err(error) = relabel(Path::new(ENFORCE), Command::new("restorecon"), path) {
        let path = path.display();
        say_error!(
            "warning: cannot restore the SELinux labels of {path}: {error}\nRun: restorecon -R {path}"
        );
    }
}

fn relabel(enforce: &Path, mut restorecon: Command, path: &Path) -> Result<()> {
    if !enforce.try_exists()? {
        return Ok(());
    }
    let output = restorecon
        .args(["-R", "--"])
        .arg(path)
        .stdin(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::other(format!(
        "{}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script, "restorecon"]);
        command
    }

    #[test]
    fn restorecon_runs_only_if_selinux_is_enabled() {
        let root = tempfile::tempdir().unwrap();
        let enforce = root.path().join("enforce");
        let path = root.path().join("my data");
        let record = r#"echo "$1 $2" > "$3""#;
        relabel(&enforce, shell(record), &path).unwrap();
        assert!(!path.exists());
        std::fs::write(&enforce, "0").unwrap();
        relabel(&enforce, shell(record), &path).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "-R --\n");
    }

    #[test]
    fn a_failing_or_missing_restorecon_is_an_error() {
        let enforce = tempfile::NamedTempFile::new().unwrap();
        let path = Path::new("data");
        let error = relabel(enforce.path(), shell("echo denied >&2; exit 1"), path).unwrap_err();
        assert!(error.to_string().ends_with("denied"), "{error}");
        let error = relabel(
            enforce.path(),
            Command::new("/nonexistent/restorecon"),
            path,
        )
        .unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
    }
}
