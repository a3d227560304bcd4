//! `hotspare pause` and `hotspare resume`.

use crate::local::control::{call, done};
use hotspare_daemon::{Exit, Failure};
use hotspare_local::ControlRequest;

pub fn set_paused(on: bool) -> Result<Exit, Failure> {
    say!("{}", done(call(&ControlRequest::Pause { on })?)?);
    Ok(Exit::Done)
}
