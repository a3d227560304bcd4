//! Derives the programs that hotspare runs as root from the configuration. Write access to one gives root access.

use crate::Finding;
use hotspare_bus::Unit;
use hotspare_config::{Config, FenceKind, Group, Probe, ProbeKind};
use hotspare_os::{files, paths, prelude::*, process};
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Returns the command lines that `node` runs as root.
fn root_commands<'a>(config: &'a Config, node: &'a str) -> Vec<&'a [String]> {
    let mut commands = Vec::new();
    for fence in config.nodes.iter().flat_map(|target| &target.fences) {
        match &fence.kind {
            FenceKind::Agent(program) => commands.push(std::slice::from_ref(program)),
            FenceKind::Run(words) => commands.push(words),
            FenceKind::Pill => {}
        }
    }

    for group in config.groups_of(node) {
        commands.extend(
            group
                .attachments()
                .map(|(.., attach)| attach.command.as_slice()),
        );
        let probes = group
            .probes
            .iter()
            .filter(|probe| matches!(probe.user.as_deref(), Some("root" | "0")));
        for probe in probes.chain(&group.uplinks).chain(&group.checks) {
            match &probe.kind {
                ProbeKind::Exec(words) => commands.push(words),
                ProbeKind::Ping(_) | ProbeKind::Http(_) | ProbeKind::Tcp(_) => {}
            }
        }
    }
    commands
}

/// Checks whether an argument is code, which a wrapper or an interpreter may run.
fn is_code(path: &Path) -> bool {
    let is_script = path
        .extension()
        .is_some_and(|suffix| ["sh", "py", "pl", "rb"].iter().any(|it| suffix == *it));
    path.is_absolute()
        && path
            .metadata()
            .is_ok_and(|it| it.is_file() && (is_script || it.permissions().mode() & 0o111 != 0))
}

/// Describes the checks that cannot work, as happens when they come from keepalived.
pub fn broken_checks(config: &Config) -> Vec<Finding> {
    let Ok(me) = hotspare_daemon::identity::this_node(config, None) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for group in config.groups_of(&me.name) {
        for check in group.checks.iter().chain(&group.uplinks) {
            if let ProbeKind::Exec(words) = &check.kind
                && let Some(problem) = check_problem(group, words).or_else(|| missing_unit(words))
            {
                let text = format!("the check {:?} {problem}", words.join(" "));
                found.push(Finding {
                    subject: words.last().map(|it| it.as_str().into()),
                    ..Finding::warn("check", text, "")
                });
            }
        }
    }
    found
}

/// Tries those of the `probes` of `group` that it did not have `before`. Returns the cause of each that keeps failing,
/// by its target.
pub fn try_new_checks<'a>(
    before: Option<&Group>,
    group: &Group,
    probes: impl Iterator<Item = &'a Probe>,
) -> BTreeMap<String, String> {
    let known = || {
        before
            .iter()
            .flat_map(|it| it.checks.iter().chain(&it.uplinks))
    };
    let failure = |probe: &Probe| {
        let (kind, target) = probe.kind.words();
        // A copied file reaches the standbys only after the change.
        if !hotspare_os::is_root() || group.syncs(&target[0]) {
            return None;
        }
        let timeout = format!("--timeout={}ms", probe.timeout.as_millis());
        let mut cause = String::new();
        for _ in 0..probe.fall.min(3) {
            let mut trial = cmd!("hotspare-probe", "--once", &timeout, kind);
            let output = trial
                .args(&target)
                .capture()
                .ok()
                .filter(|it| !it.status.success())?;
            let text = process::text(&output.stderr);
            cause = text
                .lines()
                .last()?
                .trim_start_matches("hotspare-probe: ")
                .into();
        }
        Some((target.join(" "), cause))
    };
    let new = probes.filter(|new| known().all(|it| it.kind != new.kind));
    new.filter_map(failure).collect()
}

fn missing_unit(words: &[String]) -> Option<&'static str> {
    let unit = words
        .last()
        .filter(|_| words.get(1).is_some_and(|it| it == "is-active"))?;
    (Unit::read(unit).ok()?.get("LoadState") == "not-found")
        .then_some("names a unit that is not installed; check its spelling")
}

fn check_problem(group: &Group, words: &[String]) -> Option<&'static str> {
    let program = words.first()?;
    if program.contains(' ') && !Path::new(program).exists() {
        return Some("names no program; put each argument in its own quotes");
    }
    script_problem(&group.units, &script_text(words))
}

/// Returns a command, with the content of its scripts.
pub fn script_text(words: &[String]) -> String {
    let scripts = words.iter().filter(|word| is_code(Path::new(word)));
    let scripts =
        scripts.filter_map(|path| String::from_utf8(crate::start::read_head(path, 1 << 16)?).ok());
    Vec::from_iter(scripts.chain([words.join(" ")])).join("\n")
}

/// Checks whether a line of the script `text` has one of the `verbs` and names `unit`.
pub fn has_command(text: &str, verbs: &[&str], unit: &str) -> bool {
    let name = unit.trim_end_matches(".service");
    let names = [unit, name, &format!("{name}.pid")];
    let mut lines = text.lines().filter(|line| !line.trim().starts_with('#'));
    lines.any(|line| {
        let words = || line.split([' ', '\t', '/', ';', '(', ')']);
        words().any(|it| verbs.contains(&it)) && words().any(|it| names.contains(&it))
    })
}

/// Says why a check with this `text` cannot work in a group with these `units`.
pub fn script_problem(units: &[String], text: &str) -> Option<&'static str> {
    const KEEPALIVED: &str = "keepalived.service";
    const TESTS: [&str; 5] = ["is-active", "killall", "pidof", "pgrep", "pkill"];
    if has_command(text, &["stop", "kill", "killall", "pkill"], KEEPALIVED) {
        return Some(
            "reports a failure by stopping keepalived; make it exit with status 1 instead",
        );
    }
    if has_command(text, &TESTS, KEEPALIVED) {
        return Some("tests keepalived, which will not run; remove that test");
    }
    let tests = |unit: &String| has_command(text, &TESTS, unit);
    units
        .iter()
        .any(tests)
        .then_some("tests a unit of the group, which no standby runs; remove the check or the unit")
}

/// Returns the files that `node` executes as root.
pub fn run_as_root(config: &Config, node: &str) -> Vec<PathBuf> {
    let mut files = Vec::from_iter(files::list(paths::HEALTH_PLUGINS));
    for (program, arguments) in root_commands(config, node)
        .into_iter()
        .filter_map(<[String]>::split_first)
    {
        files.extend(process::find(program));
        if !Path::new(program).ends_with("runuser") {
            files.extend(
                arguments
                    .iter()
                    .map(PathBuf::from)
                    .filter(|path| is_code(path)),
            );
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_that_cannot_work_are_reported() {
        let config =
            Config::parse("test", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        for (words, expected) in [
            ("/usr/bin/killall -0 haproxy", Some("names no")),
            (
                "/bin/sh,-c,pidof haproxy || systemctl stop keepalived",
                Some("reports a"),
            ),
            ("/usr/bin/systemctl,is-active,nginx", Some("tests a unit")),
            ("/usr/bin/systemctl,is-active,haproxy", None),
            ("/usr/sbin/nginx,-t", None),
        ] {
            let found = check_problem(
                &config.groups[0],
                &Vec::from_iter(words.split(',').map(String::from)),
            );
            assert_eq!(
                found.map(|it| &it[..7]),
                expected.map(|it| &it[..7]),
                "{words}"
            );
        }
    }

    #[test]
    fn every_setting_that_runs_a_program_as_root_is_covered() {
        let text = r#"
            node "n" key="3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=" {
                link "192.0.2.9"; fence "agent" "fence_x"; fence "run" "/ROOT/fence"
            }
            group "g" {
                candidates "alpha" "n"; unit "g.service"
                address "192.0.2.99/24" interface="eth0" { attach "/ROOT/attach"; }
                check "exec" "/bin/sh" "/ROOT/check.sh" "/OTHER/data"
                uplink "exec" "/ROOT/uplink"
                probe "exec" "/ROOT/probe" user="root"
                probe "exec" "/OTHER/probe"
            }"#;
        let directory = tempfile::tempdir().unwrap();
        let place = |kind: &str| format!("{}/{kind}-", directory.path().display());
        let text = text
            .replace("/ROOT/", &place("root"))
            .replace("/OTHER/", &place("other"));
        let files = || {
            text.split('"')
                .filter(|word| Path::new(word).starts_with(&directory))
        };
        files().for_each(|file| std::fs::write(file, "").unwrap());
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        let config = Config::parse("", &format!("{head}{text}"))
            .unwrap_or_else(|it| panic!("{}", it.render(false)));
        assert!(
            root_commands(&config, "alpha")
                .iter()
                .any(|words| words[0] == "fence_x")
        );
        let found = run_as_root(&config, "alpha");
        files().for_each(|file| {
            assert_eq!(
                found.contains(&file.into()),
                file.starts_with(&place("root")),
                "{file}"
            )
        });
    }
}
