//! Checks that a standby could start its groups, without starting them. This runs at boot, on a timer and on
//! `hotspare doctor`. `hotspare health` reports a problem as critical until a later run finds it fixed.

mod access;
mod conditions;
mod config_test;
mod group;
mod helpers;
mod links;
mod preparation;
mod program;
mod settings;
mod specifiers;
mod storage;
mod unit;

pub(crate) use program::read_head;
pub use storage::{check_drivers, print_head};

use super::Report;
use super::properties::LoadedUnits;
use group::{GroupCheck, Problems};
use hotspare_config::{Config, Group, Node};
use hotspare_ipc::gate_files;
use hotspare_ipc::health::{Finding, Grade, runs_here, start_check_files};
use hotspare_os::{atomic_file, paths};
use hotspare_units::membership::{self};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Runs the start check and saves its findings for `hotspare health`. It needs root.
pub fn check(config: &Config, me: &Node, report: &mut Report) {
    let groups: Vec<&Group> = config
        .groups_of(&me.name)
        .filter(|group| !group.is_lock())
        .collect();
    check_groups(config, me, &groups, true, report);
}

/// Checks a planned group, and saves nothing.
pub fn preview(
    config: &Config,
    me: &Node,
    group: &Group,
    loaded: &LoadedUnits,
    report: &mut Report,
) {
    let problems = problems(config, me, group, loaded, report);
    report.0.extend(problems.for_doctor(Grade::Bad));
}

/// Checks a group with the files that are installed now, and saves nothing.
pub fn problems(
    config: &Config,
    me: &Node,
    group: &Group,
    loaded: &LoadedUnits,
    report: &mut Report,
) -> Problems {
    let members = &membership::resolve(loaded, &[group])[&group.name];
    let check = GroupCheck {
        config,
        group,
        members,
        me: &me.name,
        loaded,
        tests_configuration: true,
    };
    check.run(report)
}

/// Checks the groups that have not passed since the boot or the last change of the configuration.
///
/// The services may be about to start then, and a configuration test can bind their ports. So these tests run only if
/// an earlier finding has to be confirmed.
pub fn check_pending(config: &Config, me: &Node) {
    let digest = active_digest();
    let has_failed = |group: &&Group| {
        start_check_files(&group.name)
            .iter()
            .any(|file| file.exists())
    };
    let is_new = |group: &&Group| {
        !std::fs::read(gate_files::file(&group.name, "checked")).is_ok_and(|it| it == digest)
    };

    let services = config.groups_of(&me.name).filter(|group| !group.is_lock());
    let groups: Vec<&Group> = services
        .filter(|group| has_failed(group) || is_new(group))
        .collect();
    if !groups.is_empty() {
        check_groups(
            config,
            me,
            &groups,
            groups.iter().any(has_failed),
            &mut Report::default(),
        );
    }
}

/// Identifies the lease client's configuration. It is empty until that has started.
fn active_digest() -> Vec<u8> {
    std::fs::read(Path::new(paths::RUNTIME).join("digest")).unwrap_or_default()
}

fn check_groups(
    config: &Config,
    me: &Node,
    groups: &[&Group],
    tests_configuration: bool,
    report: &mut Report,
) {
    // An earlier run must not overwrite the result of a later one. Only root can open the file, and only root saves.
    let lock = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(Path::new(paths::GATES).join(".start-check"));
    let _lock = lock.and_then(|file| file.lock().map(|()| file));

    let digest = active_digest();
    let members = membership::gated(&config.groups_of(&me.name).collect::<Vec<_>>());
    let loaded = LoadedUnits::query(
        &groups
            .iter()
            .flat_map(|group| group.units.clone())
            .collect::<Vec<_>>(),
    );

    for group in groups {
        let name = &group.name;
        if !hotspare_os::is_root() {
            report.warn(
                "start",
                format!("checking whether {name} can start requires root: sudo hotspare doctor"),
            );
            continue;
        }

        let check = GroupCheck {
            config,
            group,
            members: &members[name],
            me: &me.name,
            loaded: &loaded,
            tests_configuration,
        };
        let problems = check.run(report);
        let (grade, state) = if runs_here(name) {
            (Grade::Warn, "runs here")
        } else {
            (Grade::Bad, "could start here")
        };
        if problems.all().next().is_none() {
            report.passed("start", format!("{name} {state}"));
        }
        report.0.extend(problems.for_doctor(grade));

        let saved = problems.into_saved(name);
        for file in start_check_files(name) {
            if let Err(error) = save(&file, &saved) {
                report.warn(
                    "start",
                    format!("cannot save the result in {}: {error}", file.display()),
                );
            }
        }
        // The lease client reports a missing marker.
        let _ = atomic_file::write(&gate_files::file(name, "checked"), &digest, 0o644);
    }
}

fn save(file: &Path, found: &[Finding]) -> std::io::Result<()> {
    if found.is_empty() {
        return if file.exists() {
            std::fs::remove_file(file)
        } else {
            Ok(())
        };
    }
    file.parent()
        .map_or(Ok(()), atomic_file::create_directory)?;
    atomic_file::write(file, &serde_json::to_vec(found)?, 0o644)
}

/// Describes why something cannot start. [`GroupCheck`] adds the subject and the group.
fn problem(cause: impl Into<String>, fix: impl Into<String>) -> Finding {
    Finding::bad("", cause, fix)
}

/// Describes a problem that is fixed in the files of `unit`.
fn unit_problem(unit: &str, cause: impl Into<String>) -> Finding {
    problem(
        cause,
        format!("see `systemctl cat {}`", hotspare_daemon::shell_quote(unit)),
    )
}
