//! Keeps voting in a group that has left the configuration, so that its primary can stop it cleanly.

use hotspare_config::{Config, Group, Node};
use hotspare_core::GroupId;
use hotspare_core::timetable::LEASE_MAX;
use hotspare_daemon::{identity, registers};
use hotspare_os::files;
use std::path::Path;

/// Returns a lock for each unconfigured group whose lease was renewed just before this start. `memory` has a file that
/// each renewal rewrites.
pub fn still_running(config: &Config, me: &Node, state: &Path, memory: &Path) -> Vec<Group> {
    let Some(template) = config.groups.iter().max_by_key(|it| it.timetable.lease) else {
        return Vec::new();
    };
    let owner = registers::owner(&me.name, &config.cluster);
    let voters = identity::voter_list(config).digest();

    let removed = files::list(memory).filter_map(|path| {
        let name = path.file_name()?.to_str()?.strip_suffix(".json")?;
        let age = path.metadata().ok()?.modified().ok()?.elapsed().ok()?;
        let is_running = config.group(name).is_none()
            && age < LEASE_MAX
            && registers::read(state, name, &owner)?.voters == Some(voters);
        is_running.then(|| Group {
            name: name.into(),
            id: GroupId::from_name(name),
            candidates: config.active_nodes().map(|it| it.name.clone()).collect(),
            units: Vec::new(),
            addresses: Vec::new(),
            volumes: Vec::new(),
            shared: Vec::new(),
            replica: None,
            ..template.clone()
        })
    });
    removed.collect()
}
