//! Resets the node on a poison pill. A reboot through systemd would sync first, and could hang on the very disk or
//! server whose failure caused the fencing.

use hotspare_daemon::{Exit, Failure, reset};
use hotspare_local::PILL;
use std::path::Path;

/// Resets the machine. In a container this would reset the host, so it returns and the unit makes systemd reboot
/// instead.
///
/// # Errors
/// Fails if no pill has been received.
pub fn on_pill() -> Result<Exit, Failure> {
    if !Path::new(PILL).exists() {
        return Err(Failure::new(
            Exit::Usage,
            format!("refusing to reset: no poison pill was received ({PILL} does not exist)"),
        ));
    }
    reset::sysrq_reboot().map_err(Exit::OsErr.context("cannot write /proc/sysrq-trigger"))?;
    Ok(Exit::Done)
}
