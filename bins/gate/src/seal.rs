//! Keeps the slice of a closed gate empty.
//!
//! The group's own units check the gate file, but Docker or libvirt can create a scope in the slice at any time. While
//! the gate is closed, `cgroup.max.descendants` is therefore 0, and the kernel refuses every new cgroup in the slice.
//! systemd removes an unused slice together with that limit, and runs [`create_sealed`] before starting it again.

use hotspare_daemon::cgroup;
use hotspare_daemon::say_error;
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::fs;
use std::io::{self, ErrorKind};

/// Names the group's services. Units from a generator that predates sealing do not set it, and are never sealed.
const SERVICES: &str = "HOTSPARE_SERVICES";

fn set_limit(slice: &str, limit: &str) -> Result {
    let path = cgroup::slice_directory(slice).join("cgroup.max.descendants");
    files::if_exists(fs::write(&path, limit))
        .map(drop)
        .cannot(Exit::OsErr, "write", path)
}

/// Creates the slice's cgroup in the sealed state. An existing one belongs to a gate and is left alone.
pub fn create_sealed(slice: &str) -> Result<Exit> {
    let path = cgroup::slice_directory(slice);
    match fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::create_dir(&path)) {
        Ok(()) => set_limit(slice, "0")?,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        failed => failed.cannot(Exit::OsErr, "create", path)?,
    }
    Ok(Exit::Done)
}

/// Seals the slice. A failure is only logged, because the lease client also has strays stopped.
pub fn seal(slice: &str) {
    if std::env::var_os(SERVICES).is_some()
        && let Err(failure) = set_limit(slice, "0")
    {
        say_error!("{failure}, proceeding");
    }
}

/// Creates the cgroups in which the group's services run `ExecStop=` after sealing. A oneshot service has none by then.
pub fn reserve_service_cgroups(slice: &str) {
    for service in std::env::var(SERVICES)
        .unwrap_or_default()
        .split_whitespace()
    {
        let _ = fs::create_dir(cgroup::slice_directory(slice).join(service));
    }
}

/// Takes the lock of a slice. Only root can open this file, so no user can hold the lock.
pub fn lock(slice: &str) -> io::Result<fs::File> {
    let file = fs::File::options()
        .write(true)
        .open(cgroup::slice_directory(slice).join("cgroup.kill"))?;
    file.lock().map(|()| file)
}

/// Replaces the cgroups of the named services in a sealed slice. systemd may have removed a reserved one, and some
/// kernels kill the next process in a cgroup that has been killed.
pub fn renew_service_cgroups(slice: &str) -> Result {
    let Ok(services) = std::env::var(SERVICES) else {
        return Ok(());
    };
    let directory = cgroup::slice_directory(slice);
    let failed = || Exit::OsErr.context(format!("cannot access {}", directory.display()));
    let _lock = lock(slice).map_err(failed())?;
    if fs::read_to_string(directory.join("cgroup.max.descendants"))
        .map_err(failed())?
        .trim()
        != "0"
    {
        return Ok(()); // The next gate has opened.
    }

    for service in services.split_whitespace() {
        let _ = fs::remove_dir(directory.join(service));
    }
    set_limit(slice, "max")?;
    reserve_service_cgroups(slice);
    set_limit(slice, "0")
}

/// Lifts the seal and removes unused cgroups. Some kernels would kill the next process in one that has been killed.
pub fn unseal(slice: &str) -> Result {
    let _lock = lock(slice);
    for path in files::list(cgroup::slice_directory(slice)) {
        if path.extension().is_some_and(|kind| kind == "service") {
            let _ = fs::remove_dir(path);
        }
    }
    set_limit(slice, "max")
}
