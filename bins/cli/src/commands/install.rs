//! `hotspare install`: install the units, users, rules and man pages that `cargo install` cannot. They are embedded in
//! this binary, together with the scripts that `make install` and the packages use.

use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_ui::args::Confirmation;
use std::fs;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// The embedded files, by their path in the source tree.
pub type EmbeddedFiles = &'static [(&'static str, &'static [u8])];

/// Hands over the groups, removes the files, and lists the units that it disables.
const UNINSTALL: &str = "packaging/uninstall.sh";
/// Refuses an unsafe upgrade, and prints why.
const CHECK: &str = "packaging/check-upgrade.sh";
/// The components that have a post-installation script.
const POSTINST_COMPONENTS: [&str; 4] = ["core", "monitor", "volumes", "databases"];
/// Runs the script in `$0` without Debian's wrappers of systemctl, which are missing elsewhere or require dpkg.
const WITHOUT_DPKG: &str =
    "alias deb-systemd-invoke=systemctl deb-systemd-helper=systemctl\n. \"./$0\"";

/// Installs everything under /usr, or removes it.
pub fn install(files: EmbeddedFiles, remove: bool, confirmation: Confirmation) -> Result<Exit> {
    if !confirmation.proceeds(
        true,
        if remove {
            "uninstall hotspare"
        } else {
            "install hotspare in /usr"
        },
    ) {
        return Ok(Exit::Done);
    }
    let program = process::current_exe()?;
    let from = program.parent().unwrap_or(Path::new("/"));
    let source = UnpackedFiles::new(files).context(Exit::CantCreate, "cannot unpack the files")?;
    if remove {
        source.run_script(UNINSTALL, from, &[])?;
        return Ok(Exit::Done);
    }

    if from == Path::new("/usr/bin") {
        fail!(
            Usage,
            "cannot install from /usr/bin into itself",
            help = "Run the new binary by its path, for example: \
                    ~/.cargo/bin/hotspare install"
        );
    }
    source.run_script(CHECK, from, &[])?;
    source.run_script("packaging/install.sh", from, &[])?;
    if std::env::var_os("DESTDIR").is_none_or(|dir| dir.is_empty()) {
        for part in POSTINST_COMPONENTS {
            let script = format!("packaging/deb/{part}.postinst");
            source.run_script(&script, from, &["configure", ""])?;
        }
    }

    say!("installed\nOnce every node has hotspare, create the cluster with `hotspare setup`.");
    Ok(Exit::Done)
}

/// A temporary directory with the embedded files, removed on drop.
struct UnpackedFiles(PathBuf);

impl UnpackedFiles {
    fn new(files: EmbeddedFiles) -> std::io::Result<UnpackedFiles> {
        let dir = std::env::temp_dir().join(format!("hotspare-install-{}", std::process::id()));
        fs::DirBuilder::new().mode(0o700).create(&dir)?; // Fails if another user created it first.
        let unpacked = UnpackedFiles(dir);
        for (path, bytes) in files {
            let path = unpacked.0.join(path);
            fs::create_dir_all(path.parent().expect("the path has a parent"))?;
            fs::write(&path, bytes)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        }
        Ok(unpacked)
    }

    fn run_script(&self, path: &str, from: &Path, arguments: &[&str]) -> Result {
        // The scripts mean the installed `hotspare`, and not the one that cargo has built.
        let search_path = format!("/usr/bin:{}", std::env::var("PATH").unwrap_or_default());
        let status = cmd!("sh", "-c", WITHOUT_DPKG, path)
            .args(arguments)
            .current_dir(&self.0)
            .env("FROM", from)
            .env("PATH", search_path)
            .stdout(if path == UNINSTALL {
                Stdio::inherit()
            } else {
                Stdio::null()
            })
            .status()
            .cannot(Exit::Unavailable, "run", "sh")?;
        ensure!(
            status.success() || path != CHECK,
            No,
            "nothing was installed"
        );
        ensure!(
            status.success(),
            CantCreate,
            "{path} failed ({status})",
            help = "Check that you are running as root."
        );
        Ok(())
    }
}

impl Drop for UnpackedFiles {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
