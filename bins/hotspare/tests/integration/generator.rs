//! Golden tests of the generator: `tests/golden/NAME/cluster.kdl` must produce `tests/golden/NAME/expected/`.
//!
//! `UPDATE=1 cargo test -p hotspare --test integration generator::` regenerates the expected files; review the diff.

use assert_cmd::Command;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

fn golden() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/golden")
        .canonicalize()
        .unwrap()
}

fn generate(case: &Path, out: &Path, active: &Path) -> assert_cmd::assert::Assert {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hotspare-generator"));
    command
        .arg(out)
        .arg(out)
        .arg(out)
        .args(["--node", "alpha", "--config"])
        .arg(case.join("cluster.kdl"));
    command
        .arg("--active")
        .arg(active)
        .env("SYSTEMD_UNIT_PATH", case)
        .assert()
}

/// Collects the content or link target of every file below `directory`.
fn read(directory: &Path, prefix: &str, found: &mut BTreeMap<String, String>) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        let path = entry.path();
        if let Ok(target) = std::fs::read_link(&path) {
            found.insert(name, format!("link to {}\n", target.display()));
        } else if path.is_dir() {
            read(&path, &format!("{name}/"), found);
        } else {
            let text = std::fs::read_to_string(&path).unwrap();
            let source = |line: &str| match line.strip_prefix("SourcePath=") {
                Some(path) => format!(
                    "SourcePath=/etc/hotspare/{}\n",
                    path.rsplit('/').next().unwrap_or_default()
                ),
                None => format!("{line}\n"),
            };
            found.insert(name, text.lines().map(source).collect());
        }
    }
}

fn units(directory: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    read(directory, "", &mut found);
    found.retain(|name, _| !name.starts_with("hotspare-sources/"));
    found
}

#[test]
fn units_match_the_golden_files() {
    let mut cases = 0;
    for entry in std::fs::read_dir(golden()).unwrap() {
        let case = entry.unwrap().path();
        let (out, none) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        generate(&case, out.path(), none.path()).success();
        let expected = case.join("expected");
        if std::env::var_os("UPDATE").is_some() {
            let _ = std::fs::remove_dir_all(&expected);
            for (name, content) in units(out.path()) {
                let path = expected.join(&name);
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, content).unwrap();
            }
        }
        assert_eq!(units(out.path()), units(&expected), "{}", case.display());
        cases += 1;
    }
    assert!(cases >= 3);
}

/// Each NixOS example must produce the same configuration and units as the KDL example of the same name.
#[test]
fn nixos_examples_match_the_kdl_examples() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let meaning = |file: &Path| {
        let mut config = hotspare_config::load(file).unwrap_or_else(|error| panic!("{error}"));
        config.digest = 0; // of the text
        config.settings = 0; // depends on the order of the nodes and groups
        config
            .groups
            .sort_by(|one, other| one.name.cmp(&other.name));
        config.nodes.sort_by(|one, other| one.name.cmp(&other.name));
        format!("{config:#?}")
    };
    let mut cases = 0;
    for entry in std::fs::read_dir(root.join("kdl-examples")).unwrap() {
        let example = entry.unwrap().path();
        if example.is_dir() {
            continue; // The workloads' units have other names on NixOS.
        }
        let name = example.file_stem().unwrap();
        let nixos = root
            .join("tests/nixos/golden")
            .join(name)
            .join("etc/hotspare");
        assert_eq!(
            meaning(&example),
            meaning(&nixos.join("cluster.kdl")),
            "{}",
            example.display()
        );
        let (here, there, none) = (
            tempfile::tempdir().unwrap(),
            tempfile::tempdir().unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let alone = tempfile::tempdir().unwrap();
        std::fs::copy(&example, alone.path().join("cluster.kdl")).unwrap();
        generate(alone.path(), here.path(), none.path()).success();
        generate(&nixos, there.path(), none.path()).success();
        assert!(!units(here.path()).is_empty());
        assert_eq!(
            units(here.path()),
            units(there.path()),
            "{}",
            example.display()
        );
        cases += 1;
    }
    assert!(cases >= 5);
}

/// The handler's name includes the failed unit, and systemd ignores a dependency whose name is too long.
#[test]
fn long_unit_names_get_a_valid_failure_handler() {
    let text = std::fs::read_to_string(golden().join("01-nginx/cluster.kdl")).unwrap();
    for (length, instance) in [(20, "default:nnnnnnnnnnnn.service"), (240, "default")] {
        let (case, out, none) = (
            tempfile::tempdir().unwrap(),
            tempfile::tempdir().unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let unit = format!("{}.service", "n".repeat(length - ".service".len()));
        std::fs::write(
            case.path().join("cluster.kdl"),
            text.replace("nginx.service", &unit),
        )
        .unwrap();
        generate(case.path(), out.path(), none.path()).success();
        let drop_in =
            std::fs::read_to_string(out.path().join(format!("{unit}.d/50-hotspare.conf"))).unwrap();
        assert!(
            drop_in.contains(&format!("\nOnFailure=hotspare-giveup@{instance}.service\n")),
            "{drop_in}"
        );
    }
}

/// `systemd-analyze verify` accepts the generated units.
#[test]
fn systemd_verifies_the_units() {
    let out = tempfile::tempdir().unwrap();
    let none = tempfile::tempdir().unwrap();
    generate(&golden().join("01-nginx"), out.path(), none.path()).success();
    let static_units = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../units/system");
    let scratch = out.path();
    for entry in std::fs::read_dir(static_units).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path)
            .unwrap()
            .replace("@BINDIR@", "/bin");
        std::fs::write(scratch.join(path.file_name().unwrap()), text).unwrap();
    }
    std::fs::write(
        scratch.join("nginx.service"),
        "[Service]\nExecStart=/bin/true\n",
    )
    .unwrap();
    let names = [
        "cluster-primary.target",
        "cluster-standby.target",
        "cluster-lease.service",
        "cluster-take.path",
    ];
    let done = std::process::Command::new("systemd-analyze")
        .args(["verify", "--man=no", "--recursive-errors=yes"])
        .args(names.map(|name| scratch.join(name)))
        .env("SYSTEMD_UNIT_PATH", format!("{}:", scratch.display()))
        .output()
        .expect("systemd-analyze is installed");
    let stderr = String::from_utf8_lossy(&done.stderr);
    // The programs are not installed where the tests run; older systemd does not know RestartSteps.
    let complaints: Vec<_> = stderr
        .lines()
        .filter(|line| line.contains(&*scratch.to_string_lossy()) || line.starts_with("cluster-"))
        .filter(|line| {
            !line.contains("is not executable")
                && !line.contains("RestartSteps")
                && !line.contains("RestartMaxDelaySec")
                && !line.contains("RestartMode")
        })
        .collect();
    assert!(complaints.is_empty(), "{complaints:#?}");
}

#[test]
fn an_invalid_configuration_does_not_fail_the_boot() {
    let case = tempfile::tempdir().unwrap();
    std::fs::write(case.path().join("cluster.kdl"), "group {\n").unwrap();
    let (out, none) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let done = generate(case.path(), out.path(), none.path()).success();
    assert!(String::from_utf8_lossy(&done.get_output().stderr).contains("cannot generate units"));
    assert!(units(out.path()).is_empty());
}

#[test]
fn a_missing_configuration_is_not_an_error() {
    let case = tempfile::tempdir().unwrap();
    let (out, none) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    generate(case.path(), out.path(), none.path())
        .success()
        .stderr("");
    assert!(units(out.path()).is_empty());
}

#[test]
fn a_held_group_keeps_the_units_it_was_started_with() {
    let active = tempfile::tempdir().unwrap();
    std::fs::copy(
        golden().join("01-nginx/cluster.kdl"),
        active.path().join("default.kdl"),
    )
    .unwrap();
    let case = tempfile::tempdir().unwrap();
    std::fs::write(case.path().join("cluster.kdl"), "group {\n").unwrap();
    let out = tempfile::tempdir().unwrap();
    generate(case.path(), out.path(), active.path()).success();
    assert_eq!(
        units(out.path()),
        units(&golden().join("01-nginx/expected"))
    );
}

#[test]
fn the_gate_finds_the_text_that_each_group_was_generated_from() {
    let started = std::fs::read_to_string(golden().join("02-two-groups/cluster.kdl")).unwrap();
    let edited = format!("{started}// edited\n");
    let (case, out, active) = (
        tempfile::tempdir().unwrap(),
        tempfile::tempdir().unwrap(),
        tempfile::tempdir().unwrap(),
    );
    std::fs::write(active.path().join("db.kdl"), &started).unwrap();
    std::fs::write(case.path().join("cluster.kdl"), &edited).unwrap();
    generate(case.path(), out.path(), active.path()).success();
    std::fs::write(case.path().join("cluster.kdl"), "a second edit").unwrap();
    for (group, text) in [("db", started), ("web", edited)] {
        let source = hotspare_ipc::gate_files::unit_source(out.path(), group);
        assert_eq!(std::fs::read_to_string(&source).unwrap(), text, "{group}");
        assert_eq!(
            std::fs::metadata(&source).unwrap().mode() & 0o777,
            0o600,
            "{group}"
        );
        let digest = std::fs::read_to_string(source.with_extension("digest")).unwrap();
        assert_eq!(
            digest,
            hotspare_daemon::active_config::digest_of(text.as_bytes()),
            "{group}"
        );
    }
}

#[test]
fn a_lease_covers_the_implicit_members_that_no_other_group_may_share() {
    for (other, expected) in [
        (
            r#"candidates "alpha"; unit "b.target""#,
            &["own.service"][..],
        ),
        (r#"candidates "beta"; unit "b.target""#, &[]),
        (
            r#"candidates "beta"; unit "helper.service""#,
            &["helper.service"],
        ),
    ] {
        let case = tempfile::tempdir().unwrap();
        let out = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(case.path().join(name), text).unwrap();
        let head = include_str!("../../../../kdl-examples/three-node.kdl");
        let own = r#"group "a" { candidates "alpha"; unit "a.target"; }"#;
        write(
            "cluster.kdl",
            &format!("{head}\n{own}\ngroup \"b\" {{ {other}; }}"),
        );
        write("a.target", "[Unit]\nWants=own.service helper.service\n");
        write("b.target", "[Unit]\nWants=helper.service\n");
        generate(case.path(), out.path(), Path::new("/nonexistent")).success();

        let drop_in = &units(out.path())["cluster-lease@a.service.d/50-resources.conf"];
        for unit in ["own.service", "helper.service"] {
            let id = hotspare_core::resources::ResourceId::from_name(unit).0;
            assert_eq!(
                drop_in.contains(&format!("{id:x}")),
                expected.contains(&unit),
                "{other}: {unit}"
            );
        }
    }
}

/// Any new file in a watched directory interrupts systemd for up to 20 ms (docs/internals/design.md).
#[test]
fn every_path_unit_watches_its_own_directory() {
    let mut cases = 0;
    for entry in std::fs::read_dir(golden()).unwrap() {
        let (out, none) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        generate(&entry.unwrap().path(), out.path(), none.path()).success();
        let mut all = units(out.path());
        all.extend(units(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join("../../units/system"),
        ));
        let mut directories: BTreeMap<String, String> = BTreeMap::new();
        for (unit, text) in all.iter().filter(|(unit, _)| unit.ends_with(".path")) {
            let watched = text.lines().find_map(|line| {
                let (key, place) = line.split_once('=')?;
                match key {
                    "PathExists" | "PathChanged" => {
                        place.rsplit_once('/').map(|(directory, _)| directory)
                    }
                    "DirectoryNotEmpty" => Some(place),
                    _ => None,
                }
            });
            let watched = watched
                .unwrap_or_else(|| panic!("what does {unit} watch?"))
                .to_owned();
            assert!(
                !["/run", "/run/hotspare", "/run/hotspare-gate"].contains(&watched.as_str()),
                "{unit}: {watched}"
            );
            let other = directories.insert(watched.clone(), unit.clone());
            assert_eq!(other, None, "{unit} watches {watched} as well");
        }
        assert!(directories.len() >= 5, "{directories:?}");
        cases += 1;
    }
    assert!(cases >= 3);
}
