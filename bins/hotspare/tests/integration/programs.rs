//! Exit codes and output that all programs share.

use assert_cmd::Command;
use std::fs::File;
use std::process::Stdio;

const PROGRAMS: [(&str, &str); 14] = [
    ("hotspare", env!("CARGO_BIN_EXE_hotspare")),
    ("hotspare-arbiter", env!("CARGO_BIN_EXE_hotspare-arbiter")),
    ("hotspare-database", env!("CARGO_BIN_EXE_hotspare-database")),
    ("hotspare-fence", env!("CARGO_BIN_EXE_hotspare-fence")),
    (
        "hotspare-footprint",
        env!("CARGO_BIN_EXE_hotspare-footprint"),
    ),
    ("hotspare-gate", env!("CARGO_BIN_EXE_hotspare-gate")),
    (
        "hotspare-generator",
        env!("CARGO_BIN_EXE_hotspare-generator"),
    ),
    ("hotspare-health", env!("CARGO_BIN_EXE_hotspare-health")),
    (
        "hotspare-heartbeat",
        env!("CARGO_BIN_EXE_hotspare-heartbeat"),
    ),
    ("hotspare-lease", env!("CARGO_BIN_EXE_hotspare-lease")),
    ("hotspare-leased", env!("CARGO_BIN_EXE_hotspare-leased")),
    ("hotspare-probe", env!("CARGO_BIN_EXE_hotspare-probe")),
    (
        "hotspare-replicate",
        env!("CARGO_BIN_EXE_hotspare-replicate"),
    ),
    ("vip-claim", env!("CARGO_BIN_EXE_vip-claim")),
];
const DAEMONS: [&str; 3] = [
    env!("CARGO_BIN_EXE_hotspare-arbiter"),
    env!("CARGO_BIN_EXE_hotspare-heartbeat"),
    env!("CARGO_BIN_EXE_hotspare-leased"),
];
const EXAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../kdl-examples/vip-only.kdl"
);

fn utf8(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

#[test]
fn help_succeeds_and_an_unknown_argument_exits_with_64() {
    for (name, program) in PROGRAMS {
        let help = Command::new(program).arg("--help").assert().success();
        assert!(
            utf8(&help.get_output().stdout).contains(&format!("Usage: {name}")),
            "{name}"
        );
        let wrong = Command::new(program)
            .arg("--no-such-thing")
            .assert()
            .code(64);
        assert!(
            utf8(&wrong.get_output().stderr).contains("--no-such-thing"),
            "{name}"
        );
    }
}

#[test]
fn a_missing_or_invalid_configuration_exits_with_78() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.kdl");
    std::fs::write(&file, "cluster 7\n").unwrap();
    for daemon in DAEMONS {
        let missing = Command::new(daemon)
            .args(["--check", "--config", "/nonexistent.kdl"])
            .assert()
            .code(78);
        assert!(
            utf8(&missing.get_output().stderr)
                .contains("cannot read the configuration /nonexistent.kdl")
        );
        let wrong = Command::new(daemon)
            .arg("--check")
            .arg("--config")
            .arg(&file)
            .assert()
            .code(78);
        assert!(utf8(&wrong.get_output().stderr).contains("write it in quotes"));
    }
}

#[test]
fn an_unknown_node_is_reported_with_the_valid_names() {
    for daemon in DAEMONS {
        let other = Command::new(daemon)
            .args(["--check", "--config", EXAMPLE, "--node", "gamma"])
            .assert()
            .code(78);
        assert!(
            utf8(&other.get_output().stderr)
                .contains("no node \"gamma\" (configured nodes: alpha, beta, witness)")
        );
    }
}

#[test]
fn output_errors_set_the_exit_status() {
    for (_, program) in PROGRAMS {
        assert_handles_write_errors(program, &["--help"]);
    }
    assert_handles_write_errors(PROGRAMS[0].1, &["check", EXAMPLE]);
    assert_handles_write_errors(PROGRAMS[0].1, &["explain", "timing", "--config", EXAMPLE]);
}

/// Runs a successful command with its output connected to a closed pipe, then to a full disk.
fn assert_handles_write_errors(program: &str, arguments: &[&str]) {
    let run = |out: Stdio| {
        let output = std::process::Command::new(program)
            .args(arguments)
            .stdout(out)
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    let (reader, pipe) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(
        run(pipe.into()),
        (Some(0), String::new()),
        "{program} {arguments:?} | true"
    );
    let (code, stderr) = run(File::options()
        .write(true)
        .open("/dev/full")
        .unwrap()
        .into());
    assert!(
        code == Some(74) && stderr.contains("cannot write the output"),
        "{program} {arguments:?}: {code:?} {stderr}"
    );
}

#[test]
fn the_version_identifies_the_build() {
    for (name, program) in PROGRAMS {
        Command::new(program)
            .arg("--version")
            .assert()
            .success()
            .stdout(format!("{name} {}\n", env!("HOTSPARE_VERSION")));
    }
}

/// `cargo install --git URL` needs a package name if several packages have binaries, even behind a feature.
#[test]
fn only_one_package_has_binaries() {
    let arguments = ["metadata", "--format-version=1", "--no-deps", "--offline"];
    let result = Command::new(env!("CARGO"))
        .args(arguments)
        .assert()
        .success();
    let metadata: serde_json::Value = serde_json::from_slice(&result.get_output().stdout).unwrap();

    let packages = metadata["packages"].as_array().unwrap().iter();
    let with_binaries: Vec<_> = packages
        .filter(|package| {
            package["targets"]
                .as_array()
                .unwrap()
                .iter()
                .any(|target| target["kind"][0] == "bin")
        })
        .map(|package| &package["name"])
        .collect();
    assert_eq!(
        with_binaries,
        ["hotspare"],
        "move the other programs to bins/hotspare, or make them examples"
    );
}
