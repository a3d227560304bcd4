//! `hotspare install`: cargo installs programs alone; their units, users, rules and pages are in this one. The same scripts put them in place
//! as `make install` and the packages use.

use hotspare_daemon::{Exit, Failure};
use std::fs;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The files of the source, by their path there.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
/// What a package does once its files are there.
const AFTERWARDS: [&str; 3] = ["core", "monitor", "volumes"];

/// Puts everything into /usr, or takes it away again.
pub fn install(remove: bool) -> Result<Exit, Failure> {
    let from = programs()?;
    let source = Unpacked::new().map_err(Exit::CantCreate.why("cannot unpack the files"))?;
    if remove {
        source.script("packaging/uninstall.sh", &from, None)?;
        say!("gone; /etc/hotspare and /var/lib/hotspare* are still there");
        return Ok(Exit::Done);
    }
    if from == Path::new("/usr/bin") {
        let why = "these programs are in /usr/bin already: call the new ones by their path, for example ~/.cargo/bin/hotspare install";
        return Err(Failure::new(Exit::Usage, why));
    }
    source.script("packaging/install.sh", &from, None)?;
    if std::env::var_os("DESTDIR").is_none_or(|folder| folder.is_empty()) {
        for part in AFTERWARDS {
            source.script(&format!("packaging/deb/{part}.postinst"), &from, Some("configure"))?;
        }
    }
    say!("installed; next, when all machines have it: hotspare setup NODE... --unit UNIT");
    Ok(Exit::Done)
}

/// The folder that this program and its fellows are in.
fn programs() -> Result<PathBuf, Failure> {
    let me = std::env::current_exe().map_err(Exit::OsErr.why("cannot find this program"))?;
    Ok(me.parent().unwrap_or(Path::new("/")).to_owned())
}

/// A folder with the files, as long as this lives.
struct Unpacked(PathBuf);

impl Unpacked {
    fn new() -> std::io::Result<Unpacked> {
        let folder = std::env::temp_dir().join(format!("hotspare-install-{}", std::process::id()));
        fs::DirBuilder::new().mode(0o700).create(&folder)?; // fails if somebody else has made it
        let unpacked = Unpacked(folder);
        for (path, bytes) in FILES {
            let path = unpacked.0.join(path);
            fs::create_dir_all(path.parent().expect("it is in the folder"))?;
            fs::write(&path, bytes)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        }
        Ok(unpacked)
    }

    fn script(&self, path: &str, from: &Path, word: Option<&str>) -> Result<(), Failure> {
        let mut command = Command::new("sh");
        let ended = command.arg(path).args(word).current_dir(&self.0).env("FROM", from).stdout(Stdio::null()).status();
        match ended.map_err(Exit::Unavailable.why("cannot run sh"))? {
            status if status.success() => Ok(()),
            status => Err(Failure::new(Exit::CantCreate, format!("{path} ended with {status}; did root call it?"))),
        }
    }
}

impl Drop for Unpacked {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
