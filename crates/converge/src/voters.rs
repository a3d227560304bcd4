//! Takes this node through the stages of a change of the voters, on a candidate or a witness.

use crate::is_switching;
use hotspare_cluster::{apply, impact};
use hotspare_config::{PATH, decode};
use hotspare_daemon::admission::Origin;
use hotspare_daemon::voter_records::{record_of, stages, with_record};
use hotspare_daemon::{active_config, identity, say_error};
use hotspare_ipc::NodeStatus;
use hotspare_ipc::status::voter_changes::ChangeRecord;
use hotspare_node::generations::{self, Generation, Lock};
use hotspare_node::{active, control, revisions};
use hotspare_os::prelude::*;

#[derive(Default)]
pub struct VoterChanges {
    /// The last failure, which is logged once. A refusal usually ends when this voter has finished its stage.
    failure: Option<String>,
}

impl VoterChanges {
    pub fn poll(&mut self, lease: Option<&NodeStatus>) {
        let failure = advance(lease).err().map(|it| it.to_string());
        if let Some(text) = failure.as_ref().filter(|_| failure != self.failure) {
            say_error!("hotspare: the change of the voters cannot continue yet: {text}");
        }
        self.failure = failure;
    }
}

fn advance(lease: Option<&NodeStatus>) -> Result {
    let clusters = control::arbiter_status().unwrap_or_default();
    let mut reports = lease.map_or_default(|it| it.voter_changes.clone());
    if reports.is_empty() && clusters.iter().all(|it| it.voter_changes.is_empty()) {
        return Ok(());
    }
    let activation = generations::last_activation();
    let Some(file) = active_config::submitted(PATH.as_ref()) else {
        return Ok(());
    };
    let current = Generation::read(file)?;
    let config = &current.config;
    let own = clusters
        .into_iter()
        .filter(|it| it.cluster == config.cluster);
    reports.extend(own.flat_map(|it| it.voter_changes));

    let me = &identity::this_node(config, None)?.name;
    let is_candidate = |node: &str| config.groups_of(node).any(|it| !it.is_lock());
    let next = stages::next(me, &record_of(config), &reports, is_candidate);
    let Some(record) = next.filter(|_| active::takes_stages(config) && !is_switching()) else {
        return Ok(());
    };
    let locks = Lock::try_acquire().zip(generations::lock_changes().ok());
    match locks.filter(|_| activation == generations::last_activation()) {
        Some((lock, _changes)) => activate(&lock, current, &record),
        None => Ok(()),
    }
}

fn activate(lock: &Lock, current: Generation, record: &ChangeRecord) -> Result {
    // If the file has no other edit, the result must be exactly what it stands for afterwards.
    let file = hotspare_config::read(PATH.as_ref()).ok();
    let file = file.filter(|it| active_config::with_records(it.clone()) == current.text);
    let text = with_record(&decode(file.as_ref().unwrap_or(&current.text)), record);
    let next = current.with_text(
        text.context(Exit::Config, "cannot write the record")?
            .into_bytes(),
    )?;
    impact::check(&next, Origin::Rollout)?;

    let lines = &record.lines;
    say_error!(
        "hotspare: stage {} of the change to the voters {}",
        lines.stage.as_str(),
        lines.voters.join(", ")
    );
    apply::apply_generation(lock, &next)?;
    revisions::record_active().map(drop)
}
