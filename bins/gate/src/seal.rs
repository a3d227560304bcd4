//! Keeps the slice of a closed gate empty.
//!
//! The group's own units check the gate file, but Docker or libvirt can create a scope in the slice at any time. While
//! the gate is closed, `cgroup.max.descendants` is therefore 0, and the kernel refuses every new cgroup in the slice.
//! systemd removes an unused slice together with that limit, and runs [`create_sealed`] before starting it again.

use hotspare_daemon::{Exit, Failure, cgroup};
use std::io::{self, ErrorKind};

/// Names the group's services. Units from a generator that predates sealing do not set it, and are never sealed.
const SERVICES: &str = "HOTSPARE_SERVICES";

fn set_limit(slice: &str, limit: &str) -> Result<(), Failure> {
    let path = cgroup::slice_directory(slice).join("cgroup.max.descendants");
    match std::fs::write(&path, limit) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.map_err(Exit::OsErr.context(format!("cannot write {}", path.display()))),
    }
}

/// Creates the slice's cgroup in the sealed state. An existing one belongs to a gate and is left alone.
pub fn create_sealed(slice: &str) -> Result<Exit, Failure> {
    let path = cgroup::slice_directory(slice);
    let create = || -> io::Result<()> {
        std::fs::create_dir_all(path.with_file_name(""))?;
        std::fs::create_dir(&path)
    };
    match create() {
        Ok(()) => {
            reserve_service_cgroups(slice); // A service that was started before it was gated must still be able to stop.
            set_limit(slice, "0")?;
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(Exit::OsErr.context(format!("cannot create {}", path.display()))(error)),
    }
    Ok(Exit::Done)
}

/// Seals the slice. A failure is only logged, because the lease client also has strays stopped.
pub fn seal(slice: &str) {
    if std::env::var_os(SERVICES).is_some()
        && let Err(failure) = set_limit(slice, "0")
    {
        eprintln!("{}, proceeding", failure.message);
    }
}

/// Creates the cgroups in which the group's services run `ExecStop=` after sealing. A oneshot service has none by then.
pub fn reserve_service_cgroups(slice: &str) {
    for service in std::env::var(SERVICES).unwrap_or_default().split_whitespace() {
        let _ = std::fs::create_dir(cgroup::slice_directory(slice).join(service));
    }
}

/// Lifts the seal and removes unused cgroups. Some kernels would kill the next process in one that has been killed.
pub fn unseal(slice: &str) -> Result<(), Failure> {
    for entry in std::fs::read_dir(cgroup::slice_directory(slice)).into_iter().flatten().flatten() {
        if entry.path().extension().is_some_and(|kind| kind == "service") {
            let _ = std::fs::remove_dir(entry.path());
        }
    }
    set_limit(slice, "max")
}
