//! Leaves out the additions to a group that must wait, and records what the units were generated with.

use crate::Assignment;
use hotspare_config::parts::Parts;
use hotspare_config::{Config, Group};
use hotspare_ipc::deployment::{Deployed, established, untried};
use hotspare_os::{files, paths, prelude::*, unit_block};
use hotspare_units::membership::{self, Members};
use hotspare_units::unit_files::UnitFiles;
use hotspare_units::{Files, held_back};
use std::cell::LazyCell;
use std::path::Path;

/// Reduces each group to what is in effect, and returns the drop-ins that block the rest.
pub fn hold_back(
    wanted: Option<&Config>,
    held: &mut [Assignment],
    others: &mut [Assignment],
    unit_files: &UnitFiles,
) -> Files {
    let groups = Vec::from_iter(held.iter().chain(&*others).map(|it| it.group.clone()));
    let members = LazyCell::new(|| membership::gated(&Vec::from_iter(&groups)));
    let previous = hotspare_config::load(paths::PREVIOUS.as_ref()).ok();
    let mut files = Files::new();

    let held = held.iter_mut().map(|it| (&mut it.group, true));
    for (group, is_held) in held.chain(others.iter_mut().map(|it| (&mut it.group, false))) {
        let name = group.name.clone();
        let saved = is_held.then(|| Deployed::saved(&name)).flatten();
        if let Some(saved) = &saved {
            *group = group.without(&saved.held_back);
        }

        let Some(wanted) = wanted.and_then(|config| config.group(&name)) else {
            files.extend(held_back::render(group, group));
            continue;
        };
        if saved.is_none() {
            let mut waiting = held_back::at_start(group, &members[&name], &established(&name));
            if let Some(previous) = previous.as_ref().filter(|_| !is_held) {
                waiting.extend(untried(group, previous));
            }
            *group = group.without(&waiting);
        }
        if is_held {
            let known = has_run(&name, saved);
            let waiting =
                held_back::while_running(unit_files, [group, wanted], &members[&name], &known);
            *group = group.without(&waiting);
        }
        files.extend(held_back::render(group, wanted));
    }
    files
}

/// Returns the parts that the current lease term may already run.
fn has_run(group: &str, saved: Option<Deployed>) -> Parts {
    let mut parts = established(group);
    match saved {
        Some(saved) => parts.extend(saved.in_effect),
        None if parts.is_empty() => parts.extend(unit_block::units(unit_block::DIRECTORY)),
        None => {}
    }
    parts
}

pub fn write(directory: &Path, group: &Group, members: &Members) -> Result {
    let mut in_effect = group.parts();
    in_effect.extend(group.units.iter().chain(members.keys()).cloned());
    let deployed = Deployed {
        in_effect,
        held_back: group.held_back.clone(),
        ..Deployed::default()
    };
    files::write_json(
        Deployed::generated_path(directory, &group.name),
        &deployed,
        0o644,
    )
}
