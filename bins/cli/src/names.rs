//! Completes a command with its group or volume, so that the only one needs no name.

use hotspare_local_node::node;
use hotspare_os::prelude::*;
use hotspare_ui::args::{Command, GroupOption, VolumeCommand, WhatIf};
use std::ffi::OsString;

pub fn complete(command: &mut Command) -> Result {
    choose_group(command);
    choose_volume(command)
}

/// Takes the group from `--group`, or else the cluster's only service if the command names none.
fn choose_group(command: &mut Command) -> Option<()> {
    let (group, named) = match command {
        Command::Pause { group, named, .. }
        | Command::Resume { group, named, .. }
        | Command::Volume {
            command: Some(VolumeCommand::Repair { group, named, .. }),
            ..
        } => {
            *group = named.group_option.take().or(group.take());
            return None;
        }
        Command::Switchover { group, named, .. }
        | Command::Timeline { group, named, .. }
        | Command::WhatIf {
            event: WhatIf::Switchover { group, named } | WhatIf::Fails { group, named },
        } => (group, named),
        Command::Volume {
            command: Some(VolumeCommand::Add { group, .. }),
            ..
        } => (group, &mut GroupOption::default()),
        Command::Stop(it) | Command::Start(it) | Command::Restart(it) | Command::Rehearse(it) => {
            (&mut it.group, &mut it.named)
        }
        Command::Drill(it) => (&mut it.group, &mut it.named),
        _ => return None,
    };
    if let Some(name) = named.group_option.take() {
        *group = name;
        return None;
    }

    let is_named = std::env::args_os().any(|word| word.to_string_lossy().ends_with(&*group));
    let groups = node::config().filter(|_| !is_named)?.groups;
    let mut services = groups.into_iter().filter(|it| !it.is_lock());
    *group = services.next().filter(|_| services.next().is_none())?.name;
    Some(())
}

fn choose_volume(command: &mut Command) -> Result {
    let Command::Volume { command, arguments } = command else {
        return Ok(());
    };
    let all = node::names("volumes");
    let only = all.lines().next().filter(|_| all.lines().count() == 1);
    match command {
        Some(
            VolumeCommand::Grow { volume, .. }
            | VolumeCommand::Backup { volume, .. }
            | VolumeCommand::Restore { volume, .. }
            | VolumeCommand::Remove { volume, .. }
            | VolumeCommand::ReplaceDisk { volume, .. },
        ) if volume.is_empty() => {
            let only = only.context(Exit::Usage, "this command needs the name of a volume");
            *volume = only
                .help("To list the volumes, run: hotspare volume list")?
                .into();
        }
        // Only a command without other words certainly lacks the name.
        None if arguments[1..]
            .iter()
            .all(|it| it.as_encoded_bytes().starts_with(b"-")) =>
        {
            arguments.splice(1..1, only.map(OsString::from));
        }
        _ => {}
    }
    Ok(())
}
