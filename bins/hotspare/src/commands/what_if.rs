//! `hotspare what-if`: predict the effect of a failure.

use crate::args::WhatIf;
use crate::state::forecast::of_group;
use crate::state::snapshot::Known;
use hotspare_daemon::{Exit, Failure, print};

/// Prints the predicted effect of `event` on each group.
pub fn what_if(event: &WhatIf) -> Result<Exit, Failure> {
    let known = Known::ask()?;
    let named: &[String] = match event {
        WhatIf::Stalled { node } => std::slice::from_ref(node),
        event => event.gone(),
    };
    if let Some(unknown) = named.iter().find(|name| known.config.node(name).is_none()) {
        let all: Vec<_> = known.config.nodes.iter().map(|node| node.name.as_str()).collect();
        return Err(Failure::new(
            Exit::Usage,
            format!("unknown node \"{unknown}\" (configured nodes: {})", all.join(", ")),
        ));
    }
    if let WhatIf::Fails { group } | WhatIf::Switchover { group } = event
        && !known.facts().iter().any(|facts| facts.group.name == *group)
    {
        return Err(Failure::new(Exit::Usage, format!("there is no group \"{group}\" with a service")));
    }
    let facts = known.facts();
    for of in &facts {
        print(format!("{}\n", of_group(&known.config, &facts, of, event)));
    }
    Ok(Exit::Done)
}
