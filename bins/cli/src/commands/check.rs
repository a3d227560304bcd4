//! `hotspare check`: validate a configuration file.

use hotspare_checks::components;
use hotspare_config::PATH;
use hotspare_daemon::{active_config, permissions};
use hotspare_daemon::{say, say_error};
use hotspare_local_node::active;
use hotspare_os::prelude::*;
use hotspare_ui::{format, outcome};
use std::io::IsTerminal;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub fn check(file: &Path) -> Result<Exit> {
    let config = match hotspare_config::load(file) {
        Err(hotspare_config::LoadError::Invalid(problems)) => {
            hotspare_daemon::print_error(problems.render(std::io::stderr().is_terminal()));
            outcome::set("error", problems.render(false));
            return Ok(Exit::Config);
        }
        result => result?,
    };

    let errors = hotspare_checks::devices::problems(&config);
    ensure!(
        errors.is_empty(),
        Config,
        "{}: {}",
        file.display(),
        errors.join("\n")
    );
    hotspare_checks::locations::ensure_safe(&config)?;
    hotspare_checks::ensure_gateable(&config, active::last_applied().as_ref())?;

    let groups: Vec<_> = config
        .groups
        .iter()
        .map(|group| group.name.as_str())
        .collect();
    outcome::set("cluster", &config.cluster);
    outcome::set("voters", &config.voters);
    outcome::set("groups", &groups);
    outcome::set("notes", [""; 0]);
    say!(
        "{}: valid; cluster {}, {} nodes, {} voters, groups: {}",
        file.display(),
        config.cluster,
        config.nodes.len(),
        config.voters.len(),
        groups.join(", ")
    );
    if permissions::is_installed(file) {
        print_notes(active_config::load_admitted(file).err().map(String::from));
    }
    print_caveats(&config);
    print_notes(
        hotspare_checks::programs::broken_checks(&config)
            .into_iter()
            .map(|it| it.text),
    );
    print_notes(hotspare_checks::locations::problems(&config));
    print_notes(
        hotspare_checks::notes(&config)
            .into_iter()
            .map(|it| it.text),
    );

    let missing = components::missing(&config);
    if permissions::is_installed(file) && !missing.is_empty() {
        return Err(Failure::new(Exit::Config, missing.join("\nhotspare: ")));
    }
    print_notes(missing);
    Ok(check_permissions(file))
}

fn print_notes(notes: impl IntoIterator<Item = String>) {
    for note in notes {
        say!("note: {note}");
        outcome::push("notes", note.into());
    }
}

/// Reports who else can write the file and whether the daemons can read it. This is an error only for the active file.
fn check_permissions(file: &Path) -> Exit {
    if !permissions::is_installed(file) {
        // A draft may have any owner, but copying it preserves its mode.
        if std::fs::metadata(file).is_ok_and(|found| found.is_file() && found.mode() & 0o004 == 0) {
            say!(
                "note: this file is not world-readable; the daemons must be able to read {PATH} (chmod a+r)"
            );
        }
        return Exit::Done;
    }

    let unreadable = permissions::unreadable(file);
    let writable = permissions::writable(file);
    unreadable
        .iter()
        .chain(&writable)
        .for_each(|why| say_error!("hotspare: {why}"));
    if unreadable.is_some() {
        Exit::Config
    } else {
        Exit::Done
    }
}

/// Describes the drawbacks of valid but risky configurations.
fn print_caveats(config: &hotspare_config::Config) {
    if let [voter] = config.voters.as_slice()
        && config.active_nodes().count() > 1
    {
        say!(
            "note: {voter} is the only voter, so every group stops when it fails. Use three voters."
        );
    }
    if config.is_address_pair() {
        say!(
            "note: there is no third vote. If the network splits, each half can have the addresses."
        );
    } else if config.is_manual_pair() {
        say!(
            "note: failover is manual. If the primary fails, nothing runs until an operator runs `hotspare force \
             --takeover-from NODE`. A cold start needs both nodes."
        );
    }

    for group in config.groups.iter().filter(|_| config.fence_votes()) {
        let [one, other] = config.voters.as_slice() else {
            continue;
        };
        // At worst the peer fails just before a renewal. Fencing must finish before the gate kills the group.
        let table = group.timetable;
        let time = format::ms(table.kill() - table.period() - table.pair_silence());
        say!(
            "note: {one} and {other} are the only voters, so quorum depends on fencing. If one fails, the other \
             continues only after fencing it, and {} stops if that takes longer than {time}. If the fence device \
             fails with the node, nothing runs until an operator runs `hotspare-fence confirm`. A cold start \
             needs both nodes. A witness avoids these limits (hotspare-arbiter(8)).",
            group.name
        );
    }

    for (group, volume) in config
        .volumes()
        .filter(|(_, volume)| volume.backings.len() == 1)
    {
        say!(
            "note: volume {} has only one replica, because {} has one candidate; failover is not possible",
            volume.name,
            group.name
        );
    }
}
