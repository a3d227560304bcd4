//! Checks that a standby could start its groups, without starting them. This runs at boot, on a timer and on
//! `hotspare doctor`. `hotspare health` reports a problem as critical until a later run finds it fixed.

mod access;
mod conditions;
mod config_test;
mod helpers;
mod links;
mod preparation;
mod program;
mod storage;
mod unit;
mod unit_text;

use super::Report;
use super::components::{self, find_program};
use super::properties::{LoadedUnits, Properties};
use conditions::Outcome;
use hotspare_address::Link;
use hotspare_config::{Config, Group, Mount, Node};
use hotspare_host::atomic_file;
use hotspare_local::gate_files;
use hotspare_local::health::{Finding, Grade, runs_here, start_check_files};
use hotspare_node::process::output;
use hotspare_units::membership::{self, MemberKind, Members, UnitGraph};
use links::leads_into;
use std::fs::File;
use std::net::IpAddr;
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
    let members = &membership::resolve(loaded, &[group])[&group.name];
    let (seen, found) = find_problems(config, group, members, &me.name, loaded, true, report);
    seen.iter()
        .chain(&found)
        .for_each(|it| report.bad("start", format!("{}; {}", it.describe(), it.next)));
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
    std::fs::read(Path::new(hotspare_local::page::DIRECTORY).join("digest")).unwrap_or_default()
}

fn check_groups(
    config: &Config,
    me: &Node,
    groups: &[&Group],
    tests_configuration: bool,
    report: &mut Report,
) {
    let root = nix::unistd::geteuid().is_root();
    // An earlier run must not overwrite the result of a later one. Only root can open the file, and only root saves.
    let lock = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(Path::new(hotspare_local::GATES).join(".start-check"));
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
        if !root {
            report.warn(
                "start",
                format!("checking whether {name} can start requires root: sudo hotspare doctor"),
            );
            continue;
        }
        let (seen, found) = find_problems(
            config,
            group,
            &members[name],
            &me.name,
            &loaded,
            tests_configuration,
            report,
        );
        for finding in seen.iter().chain(&found) {
            let text = format!("{}; {}", finding.describe(), finding.next);
            if runs_here(name) {
                report.warn("start", text)
            } else {
                report.bad("start", text)
            }
        }
        if seen.is_empty() && found.is_empty() {
            report.passed(
                "start",
                format!(
                    "{name} {}",
                    if runs_here(name) {
                        "runs here"
                    } else {
                        "could start here"
                    }
                ),
            );
        }
        for file in start_check_files(name) {
            if let Err(error) = save(&file, &found) {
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

/// Returns `roots` and the services that they require or trigger, or that a target of the group wants, unless those
/// run outside the group.
fn with_required_services(
    graph: &impl UnitGraph,
    roots: &[String],
    members: &Members,
) -> Vec<String> {
    let mut units = roots.to_vec();
    let mut next = 0;
    while let Some(unit) = units.get(next).cloned() {
        next += 1;
        let is_own_target =
            unit.ends_with(".target") && (roots.contains(&unit) || members.contains_key(&unit));
        let wants = ["Wants", "Upholds"].into_iter().filter(|_| is_own_target);
        for other in ["Requires", "BindsTo", "Triggers"]
            .into_iter()
            .chain(wants)
            .flat_map(|it| graph.values(&unit, it))
        {
            if !units.contains(&other)
                && !other.ends_with(".slice")
                && (members.contains_key(&other)
                    || graph.values(&other, "ActiveState") != ["active"])
            {
                units.push(other);
            }
        }
    }
    units.retain(|unit| roots.contains(unit) || unit.ends_with(".service"));
    units
}

/// Reports a unit whose properties could not be read, because a check that has seen nothing must not clear an earlier
/// finding. `systemctl show` always refuses a template.
fn failed_query(name: &str, properties: &Properties) -> Option<unit::Problem> {
    (properties.get("LoadState").is_empty() && !name.contains("@.")).then(|| {
        unit::Problem::new(
            "systemd did not answer the start check".into(),
            "journalctl -b _PID=1".into(),
        )
    })
}

/// Returns the problems that the lease client also tracks, and then those that only this check detects.
fn find_problems(
    config: &Config,
    group: &Group,
    members: &Members,
    me: &str,
    loaded: &LoadedUnits,
    tests_configuration: bool,
    report: &mut Report,
) -> (Vec<Finding>, Vec<Finding>) {
    let bad = |what: &str, problem: unit::Problem| {
        let text = format!("cannot start on this node: {}", problem.cause);
        Finding {
            grade: Grade::Bad,
            what: what.into(),
            text,
            next: problem.fix,
            group: Some(group.name.clone()),
        }
    };
    let mounts: Vec<&Mount> = hotspare_units::mounts::all(group).collect();
    let addresses: Vec<IpAddr> = config
        .groups_of(me)
        .flat_map(|it| &it.addresses)
        .map(|it| it.net.ip())
        .collect();
    let (mut seen, mut found) = (Vec::new(), Vec::new());
    let essential = members
        .iter()
        .filter(|(_, kind)| **kind == MemberKind::Essential)
        .map(|(unit, _)| unit);
    let roots: Vec<String> = group.units.iter().chain(essential).cloned().collect();
    let has_dynamic_users = group
        .units
        .iter()
        .chain(members.keys())
        .any(|unit| loaded.get(unit).get("DynamicUser") == "yes");
    for unit in &with_required_services(loaded, &roots, members) {
        let is_dependency = !roots.contains(unit);
        let (properties, text) = loaded.get_with_text(unit);
        let text = text.map(|text| unit_text::expand_specifiers(&text, unit));
        let settings =
            unit::StartSettings::parse(&properties.shown, text.as_deref().unwrap_or_default());
        if let Some(problem) = failed_query(unit, &properties) {
            found.push(bad(unit, problem));
        } else if let Some(problem) = settings.unloadable(unit) {
            // A target may want a unit that is not installed.
            seen.extend(group.units.contains(unit).then(|| bad(unit, problem)));
        } else if text.is_none() && unit.ends_with(".service") {
            // Other types of unit need not have a file.
            let fix = format!("see `systemctl cat {}`", hotspare_daemon::shell_quote(unit));
            found.push(bad(
                unit,
                unit::Problem::new("the unit's files cannot be read".into(), fix),
            ));
        } else {
            // A running unit shows that the mounted storage has been initialised.
            let is_active = |unit: &str| loaded.get(unit).get("ActiveState") == "active";
            let hidden = mounts.iter().filter(|mount| {
                !(tests_configuration && is_active(unit) && is_active(&mount.unit()))
            });
            // Dependencies often prepare files for each other in /run.
            let places = hidden
                .map(|mount| mount.mount_point.clone())
                .chain(is_dependency.then(|| "/run".into()));
            let places: Vec<String> = places
                .chain(preparation::pending_mounts(loaded, unit))
                .collect();
            let mut managed = settings.managed_directories.clone();
            managed.retain(|directory| {
                directory.starts_with("/run/") || !(tests_configuration && is_active(unit))
            });
            let primary_only: Vec<String> = places.iter().cloned().chain(managed).collect();
            let is_primary_only = |path: &Path| leads_into(path, &primary_only);
            let starts = |other: &str| {
                members.contains_key(other) || group.units.iter().any(|it| it == other)
            };
            let is_prepared = |path: &Path| preparation::is_prepared(loaded, unit, &starts, path);
            // A running unit may have changed its storage, so conditions on that are never evaluated.
            let storage: Vec<&String> = mounts
                .iter()
                .map(|mount| &mount.mount_point)
                .chain(&settings.managed_directories)
                .collect();
            let appears_later = |path: &Path| {
                leads_into(path, &storage)
                    || is_primary_only(path)
                    || (!path.exists() && is_prepared(path))
            };
            let evaluate = |kind: &str| {
                conditions::evaluate(text.as_deref().unwrap_or_default(), kind, &appears_later)
            };
            let (condition, assertion) = match (evaluate("Condition"), evaluate("Assert")) {
                (Ok(condition), Ok(assertion)) => (condition, assertion),
                (Err(why), _) | (_, Err(why)) => {
                    let cause = format!("its conditions cannot be evaluated: {why}");
                    let fix =
                        "check that `systemd-analyze condition ConditionPathExists=/` succeeds";
                    found.push(bad(unit, unit::Problem::new(cause, fix.into())));
                    continue;
                }
            };
            let unmet = |setting: String| {
                let fix = format!("see `systemctl cat {}`", hotspare_daemon::shell_quote(unit));
                unit::Problem::new(format!("{setting} is not met"), fix)
            };
            if is_dependency && (settings.has_exec_condition || condition == Outcome::Undecided) {
                continue;
            }
            if let Outcome::Failed(setting) = condition {
                // It is normal for systemd to skip a dependency, or a oneshot service whose work is done.
                let is_listed = group.units.contains(unit)
                    || properties
                        .list(&["TriggeredBy"])
                        .iter()
                        .any(|it| group.units.contains(it));
                if is_listed && properties.get("Type") != "oneshot" {
                    found.push(bad(unit, unmet(setting)));
                }
                continue;
            }
            let problem = match assertion {
                Outcome::Failed(setting) => Some(unmet(setting)),
                Outcome::Met | Outcome::Undecided => {
                    settings.missing_prerequisite(unit, &is_primary_only, &is_prepared)
                }
            };
            let is_provided = |path: &Path| leads_into(path, &places) || is_prepared(path);
            let problem = problem.or_else(|| settings.missing_output_directory(&is_provided));
            let problem = problem.or_else(|| settings.foreign_address(&addresses));
            // The group of a dynamic user exists only while its service runs.
            let problem = problem.or_else(|| {
                settings
                    .unknown_supplementary_group()
                    .filter(|_| !has_dynamic_users)
            });
            let problem = problem.or_else(|| {
                if !tests_configuration {
                    return None;
                }
                let result = config_test::test(&settings, &primary_only, &addresses);
                result
                    .map_err(|why| {
                        report.warn(
                            "start",
                            format!("cannot test the configuration of {unit}: {why}"),
                        )
                    })
                    .ok()?
            });
            found.extend(problem.map(|problem| bad(unit, problem)));
        }
    }
    let others = helpers::problems(group, me, has_dynamic_users)
        .into_iter()
        .chain(storage::problems(group, me));
    found.extend(others.map(|(subject, problem)| bad(&subject, problem)));
    let components = components::missing(&Config {
        groups: vec![group.clone()],
        ..config.clone()
    })
    .into_iter();
    found.extend(components.map(|cause| {
        bad(
            "hotspare",
            unit::Problem::new(cause, "install the missing component".into()),
        )
    }));
    for address in &group.addresses {
        let interface = address.interface_on(me);
        let text = match Link::query(interface) {
            Ok(link) if link.carrier => continue,
            Ok(_) => format!("{interface} is down or has no carrier"),
            Err(_) => format!("interface {interface} does not exist"),
        };
        seen.push(bad(
            &address.net.to_string(),
            unit::Problem::new(text, format!("ip link; ip link set {interface} up")),
        ));
    }
    let kernel = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    // Bind mounts have the type "none".
    let is_supported =
        |kind: &str| kind == "none" || kernel.split_whitespace().any(|known| known == kind);
    for mount in mounts.iter().filter(|mount| !is_supported(&mount.kind)) {
        if find_program("modinfo").is_none() {
            report.warn(
                "start",
                format!(
                    "cannot check kernel support for {}: modinfo is not in PATH",
                    mount.kind
                ),
            );
        } else if output("modinfo", &[&mount.kind]).is_none() {
            let fix = format!("install a kernel with the {} module", mount.kind);
            found.push(bad(
                &mount.mount_point,
                unit::Problem::new(format!("the kernel does not support {}", mount.kind), fix),
            ));
        }
    }
    (seen, found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_query_is_a_finding() {
        for (name, shown, expected) in [
            ("a.service", "LoadState=not-found\n", false),
            ("a.service", "", true),
            ("a@b.service", "", true),
            ("a@.service", "", false),
        ] {
            assert_eq!(
                failed_query(name, &Properties::parse(shown)).is_some(),
                expected,
                "{name}"
            );
        }
    }
}
