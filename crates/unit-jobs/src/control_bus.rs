//! `hotspare control-bus`, run by hotspare-control.service.

use hotspare_os::{prelude::*, process};

pub fn serve() -> Result<Exit> {
    let program = process::current_exe()?;
    hotspare_bus::control1::serve(program, || hotspare_daemon::notify::stopping("idle"))
        .context(Exit::Unavailable, "cannot serve on the system bus")?;
    Ok(Exit::Done)
}
