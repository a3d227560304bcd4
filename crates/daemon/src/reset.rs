//! Immediate machine reset, for self-fencing.

use std::io;

/// The inode number of the initial PID namespace (`PROC_PID_INIT_INO`).
const FIRST_NAMESPACE: u64 = 0xEFFF_FFFC;

/// Resets the machine through sysrq. Does nothing in a container, where it would reset the host.
pub fn sysrq_reboot() -> io::Result<()> {
    if nix::sys::stat::stat("/proc/self/ns/pid")
        .is_ok_and(|namespace| namespace.st_ino == FIRST_NAMESPACE)
    {
        std::fs::write("/proc/sysrq-trigger", "b")?;
    }
    Ok(())
}

/// Resets the machine or container. sysrq is preferred because reboot(2) first shuts down all devices, and could hang
/// on the very disk that made a process unkillable. In a container, reboot(2) touches no devices.
pub fn reboot() -> ! {
    let _ = sysrq_reboot();
    let _ = nix::sys::reboot::reboot(nix::sys::reboot::RebootMode::RB_AUTOBOOT);
    loop {
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}
