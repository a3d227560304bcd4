//! `hotspare what-if`: predict the effect of a failure.

use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_status::assessment::{assess, unknown_config};
use hotspare_status::forecast::{outlook, predict};
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::{args::WhatIf, outcome};
use serde_json::json;

/// Prints the predicted effect of `event` on each group.
pub fn what_if(event: &WhatIf) -> Result<Exit> {
    let snapshot = Snapshot::collect()?;
    let named: &[String] = match event {
        WhatIf::Stalled { node } => std::slice::from_ref(node),
        event => event.lost_nodes(),
    };
    if let Some(unknown) = named.iter().find(|name| {
        snapshot
            .config
            .possible_voters()
            .all(|known| known != *name)
    }) {
        let all: Vec<_> = snapshot
            .config
            .possible_voters()
            .map(String::as_str)
            .collect();
        fail!(
            Usage,
            "unknown node \"{unknown}\" (configured nodes: {})",
            all.join(", ")
        );
    }

    if let Some(unknown) = assess(&snapshot)
        .unknown()
        .cloned()
        .or_else(|| unknown_config(&snapshot))
    {
        return Err(Failure::new(Exit::Unavailable, &unknown.text));
    }
    if let WhatIf::Fails { group, .. } | WhatIf::Switchover { group, .. } = event
        && !snapshot
            .groups()
            .iter()
            .any(|facts| facts.group.name == *group)
    {
        fail!(Usage, "there is no group \"{group}\" with a service");
    }

    let facts = snapshot.groups();
    for group in &facts {
        let config = &snapshot.config;
        let text = predict(config, &facts, group, event);
        let runs = group.primary().filter(|_| group.cut_off.is_none());
        let primary = runs.and_then(|_| outlook(config, &facts, group, event).primary);
        let primary = primary.map(|it| config.node_name(it));
        outcome::push(
            "groups",
            json!({"name": group.group.name, "primary": primary, "text": text}),
        );
        say!("{text}");
    }
    Ok(Exit::Done)
}
