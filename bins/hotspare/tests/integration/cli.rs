//! Exit codes and output of the `hotspare` command.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_hotspare"))
}

fn utf8(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

const EXAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../kdl-examples/vip-only.kdl"
);

#[test]
fn check_prints_a_summary_or_all_errors() {
    let right = program().args(["check", EXAMPLE]).assert().success();
    assert!(utf8(&right.get_output().stdout).contains("valid; cluster demo, 3 nodes, 3 voters"));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.kdl");
    let text = std::fs::read_to_string(EXAMPLE)
        .unwrap()
        .replace("192.0.2.2", "192.0.2.999")
        .replace("candidates", "candidats");
    std::fs::write(&file, text).unwrap();
    let wrong = program().arg("check").arg(&file).assert().code(78);
    let stderr = utf8(&wrong.get_output().stderr);
    assert!(
        stderr.contains("neither an IP address") && stderr.contains("did you mean `candidates`?"),
        "{stderr}"
    );
}

#[test]
fn a_destructive_command_without_a_terminal_needs_yes() {
    for command in [
        "dissolve",
        "force --lost beta --reason burnt-down",
        "force --takeover-from beta",
        "force --volume data --reason burnt-down",
        "force --replica default --reason burnt-down",
        "volume restore data --from /image",
        "volume remove data --discard",
        "volume add data --data /srv --overwrite",
        "volume replace-disk data beta --overwrite",
        "setup a b c --unit a.service --data /srv --overwrite",
    ] {
        let mut program = program();
        let refused = program.args(command.split(' ')).write_stdin("y\n");
        let stderr = utf8(&refused.assert().code(64).get_output().stderr);
        assert!(
            stderr.contains(&format!("run: hotspare {command} --yes\n")),
            "{stderr}"
        );
    }
}

#[test]
fn setup_takes_an_outage_budget_within_the_supported_range() {
    let setup = |budget| {
        program()
            .args([
                "setup",
                "a",
                "b",
                "c",
                "--unit",
                "web.service",
                "--by-hand",
                "--outage-budget",
                budget,
            ])
            .assert()
    };
    for (given, written) in [("5s", "5s"), ("550ms", "0.55s"), ("1min", "60s")] {
        let text = utf8(&setup(given).success().get_output().stdout);
        assert!(
            text.contains(&format!("    outage-budget \"{written}\"\n")),
            "{text}"
        );
    }
    for invalid in ["549ms", "67s", "5", "soon"] {
        assert!(utf8(&setup(invalid).code(64).get_output().stderr).contains("from 550ms to 66s"));
    }
}

#[test]
fn keygen_writes_the_private_key_and_prints_the_public_key() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("etc/node.key");
    let result = program()
        .args(["keygen", "--out"])
        .arg(&file)
        .assert()
        .success();
    let public = utf8(&result.get_output().stdout).trim().to_owned();
    assert_eq!(public.len(), 44);
    assert_eq!(
        std::fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let private = std::fs::read_to_string(&file).unwrap();
    let again = program()
        .args(["keygen", "--out"])
        .arg(&file)
        .assert()
        .code(73);
    assert!(
        utf8(&again.get_output().stderr).contains(&public),
        "the error shows the existing public key"
    );
    assert_eq!(
        std::fs::read_to_string(&file).unwrap(),
        private,
        "the key is unchanged"
    );
    program()
        .args(["keygen", "--force", "--out"])
        .arg(&file)
        .assert()
        .success();
    assert_ne!(std::fs::read_to_string(&file).unwrap(), private);
}

#[test]
fn explain_timing_needs_no_cluster() {
    let result = program()
        .args(["explain", "timing", "--config", EXAMPLE])
        .assert()
        .success();
    assert!(
        utf8(&result.get_output().stdout).contains("999 ms  all processes of the group are killed")
    );
}

#[test]
fn a_missing_daemon_is_reported_with_its_unit() {
    for command in [vec!["status"], vec!["switchover"], vec!["pause"]] {
        let absent = program().args(command).assert().code(69);
        assert!(
            utf8(&absent.get_output().stderr).contains("systemctl start hotspare-leased.service")
        );
    }
}

#[test]
fn volume_forwards_replica_commands() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    for name in ["hotspare", "hotspare-replicate"] {
        let file = dir.path().join(name);
        std::fs::write(&file, "#!/bin/sh\necho ${0##*/} \"$@\"\n").unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let runs = |arguments: &[&str]| {
        let done = program()
            .arg("volume")
            .args(arguments)
            .env("PATH", dir.path())
            .assert()
            .success();
        utf8(&done.get_output().stdout).trim().to_owned()
    };
    assert_eq!(
        runs(&["status", "data", "--json"]),
        "hotspare-replicate status data --json"
    );
    assert_eq!(
        runs(&["create", "add", "--help"]),
        "hotspare-replicate create add --help"
    );
    assert_eq!(
        runs(&["--node", "beta", "status", "grow"]),
        "hotspare-replicate --node beta status grow"
    );
    let help = runs(&["--help"]);
    assert!(
        help.contains("\n  replace-disk ") && help.contains("\n  verify "),
        "{help}"
    );
    program()
        .args(["help", "volume", "status"])
        .env("PATH", dir.path())
        .assert()
        .stdout("hotspare-replicate status --help\n");
    let nothing = program()
        .args(["volume", "status", "data"])
        .env("PATH", "/nonexistent")
        .assert()
        .code(69);
    assert!(utf8(&nothing.get_output().stderr).contains("cannot run hotspare-replicate"));
    program().arg("volume").assert().code(64);
}

#[test]
fn an_unwritable_stderr_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.key");
    let (reader, closed) = std::io::pipe().unwrap();
    drop(reader);
    for nowhere in [
        std::fs::File::options()
            .write(true)
            .open("/dev/full")
            .unwrap()
            .into(),
        closed.into(),
    ] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hotspare"));
        let result = command
            .args(["keygen", "--force", "--out"])
            .arg(&file)
            .stderr::<std::process::Stdio>(nowhere);
        let result = result
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap()
            .wait_with_output()
            .unwrap();
        assert_eq!(
            (result.status.code(), utf8(&result.stdout).trim().len()),
            (Some(0), 44)
        );
    }
}

#[test]
fn an_oversized_key_file_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.key");
    std::fs::File::create(&file)
        .unwrap()
        .set_len(1 << 30)
        .unwrap();
    let large = program()
        .args(["keygen", "--out"])
        .arg(&file)
        .assert()
        .code(73);
    let stderr = utf8(&large.get_output().stderr);
    assert!(
        stderr.contains("larger than") && !stderr.contains("--force"),
        "{stderr}"
    );
}

#[test]
fn install_adds_and_removes_the_support_files() {
    let tree = tempfile::tempdir().unwrap();
    let install = |arguments: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hotspare"));
        command
            .arg("install")
            .args(arguments)
            .env("DESTDIR", tree.path())
            .env_remove("PREFIX")
            .output()
            .unwrap()
    };
    let result = install(&[]);
    assert!(
        result.status.success(),
        "{}",
        String::from_utf8_lossy(&result.stderr)
    );
    let unit = std::fs::read_to_string(
        tree.path()
            .join("usr/lib/systemd/system/hotspare-leased.service"),
    )
    .unwrap();
    assert!(
        unit.contains("ExecStart=/usr/bin/hotspare-leased"),
        "{unit}"
    );
    assert!(
        tree.path()
            .join("usr/lib/systemd/system-generators/hotspare-generator")
            .exists()
    );
    assert!(tree.path().join("usr/share/man/man1/hotspare.1").exists());
    assert!(install(&["--remove"]).status.success());
    assert!(
        !tree.path().join("usr/bin/hotspare").exists()
            && !tree
                .path()
                .join("usr/lib/systemd/system/hotspare.target")
                .exists()
    );
}

/// Names must not inject headers into the example mail hook, and the body must arrive unchanged.
#[test]
fn the_mail_hook_preserves_its_text() {
    let script =
        include_str!("../../../../integrations/notify/mail").replace("sendmail -i -t", "cat");
    let text = "DOWN C:\\new \\c 100 % $(id)\n.\nnext: \"ä\"";
    let mut mail = std::process::Command::new("sh");
    mail.args(["-c", &script])
        .env("HOTSPARE_CLUSTER", "a\\nBcc: b")
        .env("HOTSPARE_GROUP", "default");
    let mail = mail
        .env("HOTSPARE_EVENT", "down")
        .env("HOTSPARE_TEXT", text)
        .output()
        .unwrap();
    let (head, body) = utf8(&mail.stdout)
        .split_once("\n\n")
        .map(|(head, body)| (head.to_owned(), body.to_owned()))
        .unwrap();
    assert_eq!(
        head.lines().nth(1),
        Some("Subject: a\\nBcc: b: default down"),
        "{head}"
    );
    assert_eq!((head.lines().count(), body), (3, format!("{text}\n")));
}

#[test]
fn bash_completes_configured_names() {
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/completions/hotspare.bash"
    );
    let tab = r#"hotspare() { echo "z$2"; }; . "$0"; COMP_WORDS=(hotspare $1 z); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _hotspare hotspare z "${COMP_WORDS[-2]}"; echo "${COMPREPLY[*]}""#;
    for (typed, offered) in [
        ("remove-node", "znodes"),
        ("switchover --to", "znodes"),
        ("timeline", "zgroups"),
        ("drill power", "zgroups"),
        ("what-if cut-off", "znodes"),
    ] {
        let done = Command::new("bash")
            .args(["-c", tab, script, typed])
            .assert()
            .success();
        assert_eq!(utf8(&done.get_output().stdout).trim(), offered, "{typed}");
    }
}

#[test]
fn the_postgresql_umbrella_unit_is_refused_only_on_debian() {
    let text = include_str!("../../../../kdl-examples/three-node.kdl")
        .replace("nginx.service", "postgresql.service");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    assert!(
        hotspare_config::load(file.path()).is_ok(),
        "on NixOS it is the database"
    );
    let debian = std::path::Path::new("/etc/debian_version").exists();
    let checked = program()
        .arg("check")
        .arg(file.path())
        .assert()
        .code(if debian { 78 } else { 0 });
    assert_eq!(
        utf8(&checked.get_output().stderr).contains("postgresql@17-main.service"),
        debian
    );
}

#[test]
fn help_lists_every_command_in_a_group_on_one_short_line() {
    let help = utf8(
        &program()
            .arg("--help")
            .assert()
            .success()
            .get_output()
            .stdout,
    );
    assert!(help.contains("\n Monitoring\n  status "), "{help}");
    assert!(
        !help.contains("\n Other\n"),
        "add the new command to ALL_COMMANDS: {help}"
    );
    assert!(help.lines().all(|line| line.len() <= 80), "{help}");
}

#[test]
fn short_help_lists_the_everyday_commands_with_setup_first() {
    let help = utf8(&program().arg("-h").assert().success().get_output().stdout);
    let commands: Vec<&str> = help
        .lines()
        .filter(|line| line.starts_with("  ") && !line.trim_start().starts_with('-'))
        .collect();
    assert!(
        commands.len() == 15 && commands[0].starts_with("  setup "),
        "{help}"
    );

    let setup = utf8(
        &program()
            .args(["setup", "-h"])
            .assert()
            .success()
            .get_output()
            .stdout,
    );
    assert!(
        setup.contains("\nVolume:\n      --data ")
            && setup.contains("\nExamples:\n  hotspare setup "),
        "{setup}"
    );
}
