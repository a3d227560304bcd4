//! `hotspare apply`: checks and applies the configuration on this node alone.

use crate::{apply, impact, regrouping, reversal, safeguards};
use hotspare_config::PATH;
use hotspare_host::prelude::*;
use hotspare_node::{active, control, revisions};
use std::path::Path;

/// These checks are not part of [`apply::apply`], because they must not interrupt `force`.
pub fn check_and_apply() -> Result<Exit> {
    let config = hotspare_config::load(Path::new(PATH))?;
    hotspare_checks::locations::ensure_safe(&config)?;
    reversal::check_local(&config)?;
    regrouping::check_local(&config)?;
    safeguards::check_local(&config)?;
    impact::check_stage(&config)?;
    hotspare_checks::ensure_gateable(&config, active::running_config().as_ref())?;
    impact::check_volume_ports(Path::new(PATH))?;

    // Record the revisions before and after. A failure to do so must not prevent the change.
    let _ = revisions::record_active();
    let exit = apply::apply(control::call)?;
    let _ = revisions::record_active();
    Ok(exit)
}
