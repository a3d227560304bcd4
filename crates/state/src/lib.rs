//! The state directories of a NixOS generation's services.

use hotspare_os::prelude::*;

/// Runs `hotspare state`.
pub fn run(_arguments: &[String]) -> Result<Exit> {
    fail!(Usage, "not implemented")
}
