//! Takes this node through the stages of a change of the voters, on a candidate or a witness.

use hotspare_config::{PATH, decode};
use hotspare_daemon::voter_records::{record_of, stages, with_record};
use hotspare_daemon::{active_config, identity};
use hotspare_ipc::NodeStatus;
use hotspare_local_node::generations::{self, Generation};
use hotspare_local_node::{active, control};
use hotspare_os::prelude::*;

pub fn advance(lease: Option<&NodeStatus>) -> Result {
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
    let Some(record) = next.filter(|_| active::takes_stages(config)) else {
        return Ok(());
    };
    let text = with_record(&decode(&current.text), &record);
    let text = text.context(Exit::Config, "cannot write the record")?;
    // A former witness has no place in the last stage, and waits to be removed.
    if hotspare_local_node::edit::parse(&text)?.node(me).is_none() {
        return Ok(());
    }
    let (stage, voters) = (record.lines.stage.as_str(), record.lines.voters.join(", "));
    let what = format!("stage {stage} of the change to the voters {voters}");
    crate::records::activate(activation, current, text, &what)
}
