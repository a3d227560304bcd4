//! `hotspare push`: apply this node's configuration on all nodes.

use hotspare_cluster_commands::voters;
use hotspare_config::PATH;
use hotspare_daemon::active_config;
use hotspare_local_node::active;
use hotspare_local_node::edit::parse;
use hotspare_os::paths::CONFIG_REPLACED;
use hotspare_os::prelude::*;
use hotspare_remote::Ssh;
use hotspare_rollout::distribute::{Rollout, RolloutOptions};
use hotspare_rollout::refuse;
use hotspare_rollout::reversal::{self, Route};
use std::path::Path;

pub fn push(options: RolloutOptions) -> Result<Exit> {
    let read = || active_config::read_as_standard_kdl(Path::new(PATH));
    let text = read()?;
    if let Err(failure) = hotspare_local_node::file::ensure_config_writable() {
        refuse!("{failure}");
    }
    let config = parse(&text)?;
    let changes_voters =
        config.unfinished_voter_change().is_some() && active::takes_stages(&config);
    let rollout = Rollout::begin(&Ssh, &config)?;
    let changes_nothing = rollout.nodes.iter().all(|(_, state)| state.active == text);
    if read()? != text || (changes_nothing && Path::new(CONFIG_REPLACED).exists() && !options.force)
    {
        refuse!(
            "a change from another node has replaced an edit of {PATH}\nMerge it from {CONFIG_REPLACED}, then delete \
             that file."
        );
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
    if !changes_voters || options.dry_run {
        return rollout.apply_reversibly(&text, options);
    }

    rollout.apply(
        &text,
        RolloutOptions {
            is_step: true,
            ..options
        },
    )?;
    drop(rollout);
    voters::announce(&parse(&voters::finish(&Ssh, &text)?)?);
    Ok(Exit::Done)
}
