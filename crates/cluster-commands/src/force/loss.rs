//! Tells the operator what an override will lose.

use hotspare_config::{Config, Group};
use hotspare_ipc::GroupStatus;
use hotspare_rollout::observation::Observation;
use hotspare_ui::format::span;

/// Describes what declaring the nodes in `lost` lost does to each group.
pub fn of_nodes(config: &Config, me: &str, lost: &[String], seen: &Observation) -> String {
    let mut plan = format!("{} will be declared permanently lost.\n", lost.join(", "));
    for group in config.groups.iter().filter(|group| !group.is_lock()) {
        plan += &format!("{}: {}\n", group.name, outcome(group, me, lost, seen));
    }
    plan + "Every lost node must stay powered off. If one still runs, two nodes can be active.\n"
}

fn outcome(group: &Group, me: &str, lost: &[String], seen: &Observation) -> String {
    let here = seen.groups().iter().find(|it| it.name == group.name);
    if here.is_some_and(|it| it.quorum && it.holder.as_deref() == Some(me)) {
        return format!("keeps running on {me}, with all that was written here.");
    }
    if !group.has_data() {
        return "has no replicated data. Files that only the lost nodes have are lost.".into();
    }

    let voter = seen.voter.as_ref();
    let record = voter.and_then(|status| status.group(&group.name)?.record());
    let mut in_sync = record.map_or_default(|it| it.copies.clone());
    let is_known = !in_sync.is_empty();
    in_sync.retain(|node| !lost.contains(node));

    if !is_known {
        "it is unknown which replicas are in sync. Writes that only the lost nodes have are lost."
            .into()
    } else if in_sync.is_empty() {
        "its last in-sync replica is lost. It stays down until you force an outdated one.".into()
    } else {
        format!(
            "last known to be in sync on {}. If the lost nodes ran on without {me}, their later writes are lost.",
            in_sync.join(", ")
        )
    }
}

/// Describes the promotion of the local replica `name`, which has not heard from a primary for `heard_seconds`.
pub fn of_promotion(
    group: &GroupStatus,
    me: &str,
    name: &str,
    heard_seconds: Option<u64>,
) -> String {
    let age = match heard_seconds {
        Some(seconds) => format!("It last heard from a primary {} ago", span(seconds * 1000)),
        None => "Its age is unknown (see `hotspare events`)".into(),
    };
    format!(
        "The outdated replica of {name} on {me} will replace the data of {} (last in sync: {}).\n\
         {age}. All acknowledged writes that it lacks will be lost.\n",
        group.name,
        group.copies.join(", ")
    )
}
