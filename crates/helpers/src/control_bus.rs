//! `hotspare control-bus`, run by hotspare-control.service.

use hotspare_daemon::{Exit, Failure};

pub fn serve() -> Result<Exit, Failure> {
    let program =
        std::env::current_exe().map_err(Exit::OsErr.context("cannot find this program"))?;
    hotspare_bus::control1::serve(program, || hotspare_daemon::notify::stopping("idle"))
        .map_err(Exit::Unavailable.context("cannot serve on the system bus"))?;
    Ok(Exit::Done)
}
