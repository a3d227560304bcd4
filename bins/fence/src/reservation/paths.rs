//! Reservations on dm-multipath devices. A registration belongs to one path, so every path needs the key.
//!
//! Commands go to each path directly. Device mapper would roll back all registrations if one path is down, and turns
//! "preempt and abort" into "preempt", which lets another node's pending writes complete (`drivers/md/dm.c`).

use super::{ReservationStatus, Reservations};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The sysfs states of a usable SCSI or NVMe path. In other states, a command can block indefinitely.
const USABLE_STATES: [&str; 2] = ["running", "live"];

/// The working paths to a disk, and the errors of the failed ones.
pub struct Paths<D> {
    all: Vec<(String, D)>,
    dead: Vec<String>,
}

impl<D: Reservations> Paths<D> {
    /// `dead` describes the paths that are already known to have failed.
    pub fn new(all: Vec<(String, D)>, dead: Vec<String>) -> Paths<D> {
        Paths { all, dead }
    }

    pub fn first(&self) -> Option<&D> {
        self.all.first().map(|(_, path)| path)
    }

    /// Returns the errors of the failed paths.
    pub fn dead(&self) -> &[String] {
        &self.dead
    }

    /// Runs a command on every path and drops the paths that fail.
    fn each<T>(
        &mut self,
        mut command: impl FnMut(&mut D) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let (mut answers, mut last) = (Vec::new(), "no working path to the disk".to_owned());
        let dead = &mut self.dead;
        self.all.retain_mut(|(name, path)| match command(path) {
            Ok(answer) => {
                answers.push(answer);
                true
            }
            Err(why) => {
                dead.push(format!("{name}: {why}"));
                last = why;
                false
            }
        });
        if answers.is_empty() {
            Err(last)
        } else {
            Ok(answers)
        }
    }

    /// Runs a command on the first path that works.
    fn any<T>(
        &mut self,
        mut command: impl FnMut(&mut D) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut last = "no working path to the disk".to_owned();
        while let Some((name, path)) = self.all.first_mut() {
            match command(path) {
                Ok(answer) => return Ok(answer),
                Err(why) => {
                    self.dead.push(format!("{name}: {why}"));
                    last = why;
                    self.all.remove(0);
                }
            }
        }
        Err(last)
    }
}

impl<D: Reservations> Reservations for Paths<D> {
    fn register(&mut self, key: u64) -> Result<ReservationStatus, String> {
        let answers = self.each(|path| path.register(key))?;
        Ok(if answers.contains(&ReservationStatus::Conflict) {
            ReservationStatus::Conflict
        } else {
            ReservationStatus::Done
        })
    }

    fn reserve(&mut self, key: u64) -> Result<ReservationStatus, String> {
        self.any(|path| path.reserve(key))
    }

    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus, String> {
        self.any(|path| path.preempt(key, other))
    }

    fn is_registered_with(&mut self, key: u64) -> Result<bool, String> {
        Ok(self
            .each(|path| path.is_registered_with(key))?
            .contains(&true))
    }

    fn keys(&mut self) -> Vec<u64> {
        self.all
            .first_mut()
            .map(|(_, path)| path.keys())
            .unwrap_or_default()
    }
}

/// Returns the sysfs directory of a block device.
pub fn sysfs(device: u64) -> PathBuf {
    let (major, minor) = (nix::sys::stat::major(device), nix::sys::stat::minor(device));
    PathBuf::from(format!("/sys/dev/block/{major}:{minor}"))
}

/// Returns the map name if the device is a multipath device.
pub fn multipath(sysfs: &Path) -> Option<String> {
    let read = |file: &str| {
        fs::read_to_string(sysfs.join("dm").join(file)).map(|text| text.trim().to_owned())
    };
    read("uuid")
        .ok()
        .filter(|uuid| uuid.starts_with("mpath-"))?;
    read("name").ok()
}

/// Opens the working paths of a multipath device, and returns errors for the others.
pub fn open(sysfs: &Path) -> (Vec<(String, File)>, Vec<String>) {
    let (mut paths, mut dead) = (Vec::new(), Vec::new());
    for slave in fs::read_dir(sysfs.join("slaves"))
        .into_iter()
        .flatten()
        .flatten()
    {
        let name = slave.file_name().to_string_lossy().into_owned();
        let state = fs::read_to_string(slave.path().join("device/state")).unwrap_or_default();
        match state.trim() {
            state if !state.is_empty() && !USABLE_STATES.contains(&state) => {
                dead.push(format!("{name}: state is {state}"))
            }
            _ => match File::open(Path::new("/dev").join(name.replace('!', "/"))) {
                Ok(file) => paths.push((name, file)),
                Err(error) => dead.push(format!("{name}: cannot open the device: {error}")),
            },
        }
    }
    paths.sort_by(|(one, _), (other, _)| one.cmp(other));
    (paths, dead)
}

/// Gives `multipathd` the key for new and returning paths. The disk rejects writes on unregistered paths.
///
/// # Errors
/// Fails if `multipathd` is unavailable or refuses.
pub fn store_key(name: &str, key: u64) -> Result<(), String> {
    let key = format!("{key:#x}");
    for words in [
        ["setprkey", "map", name, "key", &key].as_slice(),
        &["setprstatus", "map", name],
    ] {
        let output = Command::new("multipathd").args(words).output();
        let output = output.map_err(|error| format!("cannot run multipathd: {error}"))?;
        if !output.status.success() || String::from_utf8_lossy(&output.stdout).contains("fail") {
            return Err("multipathd did not store the reservation key, so writes will fail on paths that return later\n\
                        Add `reservation_key file` to `defaults` in /etc/multipath.conf, then run: multipathd reconfigure"
                .into());
        }
    }
    Ok(())
}
