//! `hotspare switchover`.

use hotspare_cluster::switchover::{switchover, switchover_to, warn_of_unhealthy_target};
use hotspare_core::eligibility::CandidateCondition::Ready;
use hotspare_os::prelude::*;
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::{args::Confirmation, outcome};

pub fn run(group: String, to: Option<String>, confirmation: Confirmation) -> Result<Exit> {
    if confirmation.dry_run {
        return predict(&group, to.as_ref(), confirmation);
    }
    let holder = hotspare_node::control::group_status(&group).and_then(|it| it.holder);
    outcome::note_change(to.is_none() || to != holder);
    warn_of_unhealthy_target(&group, to.as_deref());
    match to {
        Some(to) => switchover_to(group, to),
        None => switchover(group, None),
    }
}

fn predict(group: &str, to: Option<&String>, confirmation: Confirmation) -> Result<Exit> {
    let snapshot = Snapshot::collect()?;
    let states = snapshot.groups();
    let state = states.iter().find(|it| it.group.name == group);
    let state = state.context(
        Exit::Usage,
        format!("there is no group \"{group}\" with a service"),
    )?;
    let primary = state.primary().map(|it| &it.name);

    // A standby that only a pause holds back accepts a switchover.
    let mut standbys = state.reporting().filter(|it| Some(&it.name) != primary);
    let me = Some(&snapshot.me).filter(|it| Some(*it) != primary);
    let target = standbys.find(|node| {
        let only_waits = node.paused && node.faults().len() == 1;
        to.or(me).is_none_or(|it| *it == node.name) && (node.condition == Some(Ready) || only_waits)
    });
    let name = target
        .map(|it| &it.name)
        .or(to.filter(|it| Some(*it) == primary));
    let name = name
        .context(
            Exit::No,
            "the switchover would be refused, because its target is not eligible",
        )
        .help("Run: hotspare status")?;
    confirmation.proceeds(Some(name) != primary, &format!("move {group} to {name}"));
    Ok(Exit::Done)
}
