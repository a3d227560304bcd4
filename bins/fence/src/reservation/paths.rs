//! Reservations on dm-multipath devices. A registration belongs to one path, so every path needs the key.
//!
//! Commands go to each path directly. Device mapper would roll back all registrations if one path is down, and turns
//! "preempt and abort" into "preempt", which lets another node's pending writes complete (`drivers/md/dm.c`).

use super::{ReservationStatus, Reservations};
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::fs::File;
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
    fn each<T>(&mut self, mut command: impl FnMut(&mut D) -> Result<T>) -> Result<Vec<T>> {
        let mut answers = Vec::new();
        let mut last = failure!(No, "no working path to the disk");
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
    fn any<T>(&mut self, mut command: impl FnMut(&mut D) -> Result<T>) -> Result<T> {
        let mut last = failure!(No, "no working path to the disk");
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
    fn register(&mut self, key: u64) -> Result<ReservationStatus> {
        let answers = self.each(|path| path.register(key))?;
        Ok(if answers.contains(&ReservationStatus::Conflict) {
            ReservationStatus::Conflict
        } else {
            ReservationStatus::Done
        })
    }

    fn reserve(&mut self, key: u64) -> Result<ReservationStatus> {
        self.any(|path| path.reserve(key))
    }

    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus> {
        self.any(|path| path.preempt(key, other))
    }

    fn is_registered_with(&mut self, key: u64) -> Result<bool> {
        Ok(self
            .each(|path| path.is_registered_with(key))?
            .contains(&true))
    }

    fn keys(&mut self) -> Vec<u64> {
        self.all.first_mut().map_or_default(|(_, path)| path.keys())
    }
}

/// Returns the sysfs directory of a block device.
pub fn sysfs(device: u64) -> PathBuf {
    let major = nix::sys::stat::major(device);
    let minor = nix::sys::stat::minor(device);
    PathBuf::from(format!("/sys/dev/block/{major}:{minor}"))
}

/// Returns the map name if the device is a multipath device.
pub fn multipath(sysfs: &Path) -> Option<String> {
    let uuid: String = files::value(sysfs.join("dm/uuid"))?;
    files::value(sysfs.join("dm/name")).filter(|_| uuid.starts_with("mpath-"))
}

/// Opens the working paths of a multipath device, and records errors for the others.
pub fn open<D>(sysfs: &Path, wrap: fn(File) -> D) -> (Vec<(String, D)>, Vec<String>) {
    let mut paths = Vec::new();
    let mut dead = Vec::new();
    for name in files::names(sysfs.join("slaves")) {
        let state = files::read_or_empty(sysfs.join(format!("slaves/{name}/device/state")));
        match state.trim() {
            state if !state.is_empty() && !USABLE_STATES.contains(&state) => {
                dead.push(format!("{name}: state is {state}"))
            }
            _ => match File::open(Path::new("/dev").join(name.replace('!', "/"))) {
                Ok(file) => paths.push((name, wrap(file))),
                Err(error) => dead.push(format!("{name}: cannot open the device: {error}")),
            },
        }
    }
    paths.sort_by(|(one, _), (other, _)| one.cmp(other));
    (paths, dead)
}

/// Gives `multipathd` the key for new and returning paths. The disk rejects writes on unregistered paths.
pub fn store_key(name: &str, key: u64) -> Result {
    let key = format!("{key:#x}");
    for words in [
        ["setprkey", "map", name, "key", &key].as_slice(),
        &["setprstatus", "map", name],
    ] {
        let output = Command::new("multipathd").args(words).capture()?;
        if !output.status.success() || String::from_utf8_lossy(&output.stdout).contains("fail") {
            fail!(
                No,
                "multipathd did not store the reservation key, so writes will fail on paths that return later",
                help = "Add `reservation_key file` to `defaults` in /etc/multipath.conf, then run: multipathd reconfigure"
            );
        }
    }
    Ok(())
}
