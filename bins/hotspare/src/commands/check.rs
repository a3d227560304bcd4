//! `hotspare check`: validate a configuration file.

use crate::checks;
use crate::checks::components;
use crate::local::active;
use crate::ui::format;
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure, block, identity, modes, print};
use std::io::IsTerminal;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub fn check(file: &Path) -> Result<Exit, Failure> {
    match hotspare_config::load(file) {
        Ok(config) => {
            // What only this machine knows, if the file is about it.
            if let Ok(me) = identity::this_node(&config, None) {
                block::apart(&config, &me.name)
                    .map_err(|why| Failure::new(Exit::Config, format!("{}: {why}", file.display())))?;
            }
            let cutters: Vec<String> = cutters(&config).collect();
            if !cutters.is_empty() {
                return Err(Failure::new(Exit::Config, format!("{}: {}", file.display(), cutters.join("\n"))));
            }
            checks::held_by_the_gate(&config, active::running_config().as_ref())?;
            let groups: Vec<_> = config.groups.iter().map(|group| group.name.as_str()).collect();
            print(format!(
                "{}: no mistakes; cluster {}, {} nodes, {} of them vote, groups: {}\n",
                file.display(),
                config.cluster,
                config.nodes.len(),
                config.voters.len(),
                groups.join(", ")
            ));
            print(costs(&config));
            print(checks::notes(&config).iter().map(|note| format!("note: {note}\n")).collect::<String>());
            let missing = components::missing(&config);
            if modes::is_in_force(file) && !missing.is_empty() {
                return Err(Failure::new(Exit::Config, missing.join("\nhotspare: ")));
            }
            print(missing.iter().map(|line| format!("note: {line}\n")).collect::<String>());
            Ok(in_reach(file))
        }
        Err(hotspare_config::LoadError::Mistakes(problems)) => {
            eprint!("{}", problems.render(std::io::stderr().is_terminal()));
            Ok(Exit::Config)
        }
        Err(error) => Err(Failure::new(Exit::Config, error)),
    }
}

/// Fence agents that switch nothing off: the cluster runs with them, and they never prove anything.
fn cutters(config: &hotspare_config::Config) -> impl Iterator<Item = String> {
    let of = |node: &hotspare_config::Node| {
        let only = node.fences.iter().filter(|fence| fence.cuts_only()).count();
        (only > 0).then(|| {
            format!(
                "the fence agent of {} cuts a port or a path to a disk, and the machine runs on: it is never believed. Name the agent of its power \
                 supply or management controller; a disk is kept from others by `shared` in the group",
                node.name
            )
        })
    };
    config.nodes.iter().filter_map(of)
}

/// Says who else may change the file, and whether the daemons can read it: only where they look for it does that count.
fn in_reach(file: &Path) -> Exit {
    if !modes::is_in_force(file) {
        // A draft may be anybody's, and a copy of it keeps its mode.
        if std::fs::metadata(file).is_ok_and(|found| found.is_file() && found.mode() & 0o004 == 0) {
            print(format!(
                "note: not everybody can read this file; as {PATH} it has to be (chmod a+r), for the daemons\n"
            ));
        }
        return Exit::Done;
    }
    let (unreadable, writable) = (modes::unreadable(file), modes::writable(file));
    unreadable.iter().chain(&writable).for_each(|why| eprintln!("hotspare: {why}"));
    if unreadable.is_some() { Exit::Config } else { Exit::Done }
}

/// What is allowed, and has a price.
fn costs(config: &hotspare_config::Config) -> String {
    let mut text = String::new();
    for group in config.groups.iter().filter(|_| config.fence_votes()) {
        let [one, other] = config.voters.as_slice() else { continue };
        // Missed just before a renewal (4/12), silent for a quarter more; then everything has to be done before the kill.
        let time = format::ms(group.timetable.kill().saturating_sub(group.timetable.lease * 7 / 12));
        text.push_str(&format!(
            "note: {one} and {other} decide alone: whoever is proven to be off counts as granted. If either dies, the other goes on \
             only once its fence device has switched that one off; {} stops when this takes longer than {time}, and when the \
             device dies with the node nothing runs until somebody says so (hotspare-fence confirm). After both were off, both \
             are needed. A third machine that only votes costs less (hotspare-arbiter(8))\n",
            group.name
        ));
    }
    for (group, volume) in config.volumes().filter(|(_, volume)| volume.backings.len() == 1) {
        text.push_str(&format!(
            "note: the volume {} has one copy: {} has one candidate, and nobody takes over with the data when that one is gone\n",
            volume.name, group.name
        ));
    }
    text
}
