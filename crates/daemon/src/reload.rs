//! Reloads a daemon by re-executing it. A restart would wait for systemd, which can take longer than a lease on an
//! overloaded host.

use crate::{active_config, identity, journal};
use hotspare_os::prelude::*;
use std::os::unix::process::CommandExt;
use std::path::Path;

/// Returns whether the loaded key is still that of this node in the configuration `file`. A changed key needs a
/// restart, because systemd loads the credential.
///
/// Fails if the file is invalid, is refused or does not name this node.
pub fn keeps_key(file: &Path, node: Option<&str>) -> Result<bool> {
    let config = active_config::load_current(file)?;
    Ok(identity::load_key(&config, identity::this_node(&config, node)?).is_ok())
}

/// Re-executes the daemon. Returns only on failure, after which systemd restarts it.
#[must_use]
pub fn reexec() -> Failure {
    journal::flush();
    let mut words = std::env::args_os();
    let program = words.next().unwrap_or_default();
    Exit::OsErr.context("cannot re-execute the daemon")(
        std::process::Command::new(program).args(words).exec(),
    )
}
