//! Keeps this node's records in step with those of the others, on a candidate or a witness.

use crate::agreement::Stance;
use crate::overrides::{Announcement, Situation};
use crate::{is_switching, voters};
use hotspare_config::{Config, decode};
use hotspare_core::joining::JoinStage;
use hotspare_daemon::admission::Origin;
use hotspare_daemon::{Priority, identity, journal, message_id, say_error};
use hotspare_ipc::NodeStatus;
use hotspare_ipc::activation::Rejection;
use hotspare_ipc::status::links::{self, LinkStatus};
use hotspare_ipc::status::voter::{ClusterStatus, VotingState};
use hotspare_local_node::active;
use hotspare_local_node::generations::{self, Generation, Lock};
use hotspare_os::paths::{INBOX, OUTBOX, VOLUMES};
use hotspare_os::{files, prelude::*};
use hotspare_rollout::{apply, impact, readmission};
use serde::de::DeserializeOwned;
use std::path::Path;
use std::time::{Duration, SystemTime};

#[derive(Default)]
pub struct Records {
    active: Option<(Option<SystemTime>, Generation)>,
    /// The last failure, which is logged once. A refusal usually ends when this voter has finished a step.
    failure: Option<String>,
}

impl Records {
    pub fn poll(&mut self, lease: Option<&NodeStatus>) {
        let result = self.follow_overrides(lease).and(voters::advance(lease));
        let failure = result.err().map(|it| it.to_string());
        if let Some(text) = failure.as_ref().filter(|_| failure != self.failure) {
            say_error!("hotspare: cannot follow the other nodes yet: {text}");
        }
        self.failure = failure;
    }

    fn follow_overrides(&mut self, lease: Option<&NodeStatus>) -> Result {
        let activation = generations::last_activation();
        self.active.take_if(|(known, _)| *known != activation);
        if self.active.is_none() {
            self.active = Generation::active().ok().map(|it| (activation, it));
        }
        let Some((_, generation)) = &self.active else {
            return Ok(());
        };
        let config = &generation.config;
        let voter = active::voter_status_of(&config.cluster);
        let awaits_votes = config.forced.iter().any(|it| it.without_vote().count() > 0);
        let situation = Situation {
            config,
            me: &identity::this_node(config, None)?.name,
            is_blank: voter.as_ref().is_some_and(is_blank),
            has_caught_up: voter.is_some_and(|it| readmission::has_caught_up(config, &it)),
            is_paused: lease.is_some_and(|it| {
                let has_data = |name| config.group(name).is_some_and(|it| it.has_data());
                it.groups.iter().all(|it| it.paused || !has_data(&it.name))
            }),
            is_unanimous: awaits_votes && is_unanimous(config)?,
        };

        // A restore reverses its decision if it fails, so it tells the other nodes itself.
        let is_restoring = |name: &str| Path::new(&format!("{VOLUMES}/{name}.restore")).exists();
        let mut announcements = situation.announcements();
        if config.volumes().any(|(_, it)| is_restoring(&it.name)) {
            announcements.retain(|it| !matches!(it, Announcement::Data { .. }));
        }
        let stance = Stance::new(situation.me, config.settings, Rejection::stored().as_ref());
        let mut lines = format!("{:016x}\n{}\n", config.digest, serde_json::json!(stance));
        for announcement in announcements {
            lines += &format!("{}\n", serde_json::json!(announcement));
        }
        if files::read_or_empty(OUTBOX) != lines {
            files::write(OUTBOX, lines, 0o644)?;
        }

        match situation.next(&decode(&generation.text), &heard()) {
            Some(step) => activate(activation, Generation::active()?, step.text, &step.what),
            None => Ok(()),
        }
    }
}

/// Returns the lines of type `T` that nodes with another configuration have sent, each with its sender.
pub fn heard<T: DeserializeOwned>() -> Vec<(String, T)> {
    let inbox: Vec<(String, String)> = files::read_json(INBOX).unwrap_or_default();
    let parse = |(node, line): (String, String)| Some((node, serde_json::from_str(&line).ok()?));
    inbox.into_iter().filter_map(parse).collect()
}

fn is_blank(voter: &ClusterStatus) -> bool {
    let mut states = voter.groups.iter().map(|it| &it.state);
    let is_fresh =
        |it| matches!(it, &VotingState::Joining { joining, .. } if joining == JoinStage::Fresh);
    !voter.groups.is_empty() && states.all(is_fresh)
}

/// Returns whether the heartbeats of all other nodes show the settings of `config`.
fn is_unanimous(config: &Config) -> Result<bool> {
    let me = &identity::this_node(config, None)?.name;
    let links = links::query(Duration::from_secs(1)).unwrap_or_default();
    let digest = Some(format!("{:016x}", config.digest));
    let agrees = |link: &LinkStatus| {
        link.state == hotspare_core::heartbeat::Health::Alive && link.config == digest
    };
    let mut others = config.active_nodes().filter(|it| it.name != *me);
    Ok(others.all(|node| links.iter().any(|it| it.peer == node.name && agrees(it))))
}

/// Replaces `current` with `text`, which has other records. It yields to a command, and to any later activation.
pub fn activate(
    activation: Option<SystemTime>,
    current: Generation,
    text: String,
    what: &str,
) -> Result {
    let Some(lock) = Lock::try_acquire().filter(|_| !is_switching()) else {
        return Ok(());
    };
    let changes = generations::lock_changes().ok();
    let Some(_changes) = changes.filter(|_| activation == generations::last_activation()) else {
        return Ok(());
    };

    let next = current.with_records(text)?;
    impact::check(&next, Origin::Rollout)?;
    journal::record_now(
        message_id::RECORD_APPLIED,
        Priority::Notice,
        what.into(),
        &[("REASON", what.into())],
    );
    apply::apply_records(&lock, &next)
}
