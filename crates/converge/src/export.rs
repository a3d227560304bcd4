//! `hotspare export`
use hotspare_os::prelude::*;
pub fn run(_: bool) -> Result<Exit> {
    Ok(Exit::Done)
}
