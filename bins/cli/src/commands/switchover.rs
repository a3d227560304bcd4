//! `hotspare switchover`.

use hotspare_os::prelude::*;
use hotspare_rollout::switchover::{switchover, switchover_to, warn_of_unhealthy_target};
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::{args::Confirmation, outcome};

pub fn run(group: String, to: Option<String>, confirmation: Confirmation) -> Result<Exit> {
    if confirmation.dry_run {
        return predict(&group, to.as_ref(), confirmation);
    }
    let holder = hotspare_local_node::control::group_status(&group).and_then(|it| it.holder);
    outcome::note_change(to.is_none() || to != holder);
    warn_of_unhealthy_target(&group, to.as_deref());
    hotspare_remote::interrupts::explain(
        "The switchover continues. For its outcome, run: hotspare status --wait",
    );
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

    let me = Some(&snapshot.me).filter(|it| Some(*it) != primary);
    let mut targets = state.switchover_targets();
    let target = targets.find(|node| to.or(me).is_none_or(|it| *it == node.name));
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
