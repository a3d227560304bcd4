//! Gives a node that was declared lost its vote back, as the nodes also do by themselves.

use super::distribute::{Rollout, RolloutOptions};
use hotspare_config::Config;
use hotspare_core::voter_change::ChangeStage;
use hotspare_daemon::admission::voters::obstacle;
use hotspare_daemon::overrides::set_forced;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_local_node::edit::{edited, parse};
use hotspare_os::prelude::*;
use hotspare_os::wait;
use hotspare_remote::Hosts;
use std::time::Duration;

/// How long the voter may take to join, which normally takes 66 s.
const JOIN_TIMEOUT: Duration = Duration::from_secs(180);

/// Returns whether `name` was declared lost and does not vote again yet.
pub fn lacks_vote(config: &Config, name: &str) -> bool {
    let mut forced = config.forced.iter();
    forced.any(|it| it.without_vote().any(|lost| lost == name))
}

/// Returns whether `voter` has copied the state of the voters that `config` lists (V11).
pub fn has_caught_up(config: &Config, voter: &ClusterStatus) -> bool {
    voter.config == Some(format!("{:016x}", config.digest))
        && voter.groups.iter().all(|group| group.record().is_some())
}

/// Waits until the voter of `name` has caught up under the configuration `text`, and makes its vote count.
pub fn restore_vote(hosts: &'static dyn Hosts, text: &str, name: &str) -> Result<Exit> {
    let retry = |why: &str| {
        failure!(
            TempFail,
            "cannot restore the vote of {name}: {why}",
            help = "Fix the cause, and run again: hotspare replace-node {name}"
        )
    };

    let mut forced = parse(text)?.forced.unwrap_or_default();
    forced.votes.push(name.into());
    let next = edited(text, |document| set_forced(document, &forced))?;
    let rollout = Rollout::begin(hosts, &parse(&next)?)?;
    // Only lists that differ by one voter are compatible, so no node may miss a step.
    if let Some(node) = rollout.unreachable.first() {
        return Err(retry(&format!("{node} is unreachable")));
    }
    if let Some((node, _)) = rollout.nodes.iter().find(|(_, state)| !state.runs(text)) {
        return Err(retry(&format!("{node} has a different configuration")));
    }

    say_error!("hotspare: waiting for {name} to copy the voters' state, which takes 66 s");
    let join_obstacle = || -> Result<_> {
        Ok(obstacle(
            ChangeStage::Prepare,
            hosts.node(name).voter_status()?.as_ref(),
        ))
    };
    let last = wait::poll(JOIN_TIMEOUT, 1000, join_obstacle, |result| {
        !matches!(result, Ok(Some(_)))
    });
    if let Some(why) = last.unwrap_or_else(|failure| Some(failure.into())) {
        return Err(retry(&why));
    }

    rollout
        .apply(
            &next,
            RolloutOptions {
                yes: true,
                is_step: true,
                ..Default::default()
            },
        )
        .help("Fix the cause, and run: hotspare config sync")?;
    say!("{name} is a voter again");
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_is_restored_only_under_the_applied_configuration() {
        let config = parse(include_str!("../../../kdl-examples/forced.kdl")).unwrap();
        let with = |digest: u64| ClusterStatus {
            config: Some(format!("{digest:016x}")),
            ..ClusterStatus::default()
        };
        assert!(has_caught_up(&config, &with(config.digest)));
        assert!(!has_caught_up(&config, &with(!config.digest)));
        assert!(!has_caught_up(&config, &ClusterStatus::default()));
    }
}
