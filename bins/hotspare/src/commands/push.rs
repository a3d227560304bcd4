//! `hotspare push`: apply this node's configuration on all nodes.

use crate::change::distribute::distribute;
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure};
use std::path::Path;

pub fn push(dry_run: bool, yes: bool) -> Result<Exit, Failure> {
    let text = hotspare_config::read_as_standard_kdl(Path::new(PATH))?;
    distribute(&text, dry_run, yes)
}
