//! Resets the node on a poison pill. A reboot through systemd would sync first, and could hang on the very disk or
//! server whose failure caused the fencing.

use hotspare_daemon::reset;
use hotspare_os::paths::PILL;
use hotspare_os::prelude::*;
use std::path::Path;

/// Resets the machine. In a container this would reset the host, so it returns and the unit makes systemd reboot
/// instead.
///
/// Fails if no pill has been received.
pub fn on_pill() -> Result<Exit> {
    ensure!(
        Path::new(PILL).exists(),
        Usage,
        "refusing to reset: no poison pill was received ({PILL} does not exist)"
    );
    reset::sysrq_reboot().context(Exit::OsErr, "cannot write /proc/sysrq-trigger")?;
    Ok(Exit::Done)
}
