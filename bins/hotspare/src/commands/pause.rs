//! `hotspare pause` and `hotspare resume`.

use crate::local::control::{call, into_result};
use hotspare_daemon::{Exit, Failure};
use hotspare_local::ControlRequest;

pub fn set_paused(on: bool) -> Result<Exit, Failure> {
    say!("{}", into_result(call(&ControlRequest::Pause { on })?)?);
    Ok(Exit::Done)
}
