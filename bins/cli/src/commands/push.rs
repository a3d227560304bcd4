//! `hotspare push`: apply this node's configuration on all nodes.

use hotspare_cluster::distribute::{Rollout, RolloutOptions, preflight_error};
use hotspare_cluster::reversal::{self, Route};
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure};
use hotspare_node::edit::parse;
use hotspare_node::revisions::REPLACED_EDIT;
use std::path::Path;

pub fn push(options: RolloutOptions) -> Result<Exit, Failure> {
    let read = || hotspare_config::read_as_standard_kdl(Path::new(PATH));
    let text = read()?;
    let rollout = Rollout::begin(&parse(&text)?)?;
    let changes_nothing = rollout.nodes.iter().all(|(_, state)| state.active == text);
    if read()? != text || (changes_nothing && Path::new(REPLACED_EDIT).exists() && !options.force) {
        return Err(preflight_error(&[format!(
            "a change from another node has replaced an edit of {PATH}\nMerge it from {REPLACED_EDIT}, then delete \
             that file."
        )]));
    }
    if !options.force {
        rollout.ensure_current(&text)?;
    }
    reversal::check_rollout(
        &rollout,
        &text,
        if options.force {
            Route::Manual
        } else {
            Route::Push
        },
    )?;
    rollout.apply_reversibly(&text, options)
}
