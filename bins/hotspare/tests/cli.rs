//! Exit codes and messages are an API.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_hotspare"))
}

fn said(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../kdl-examples/vip-only.kdl");

#[test]
fn check_says_yes_in_one_line_and_no_with_every_mistake() {
    let right = program().args(["check", EXAMPLE]).assert().success();
    assert!(said(&right.get_output().stdout).contains("no mistakes; cluster demo, 3 nodes, 3 of them vote"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.kdl");
    let text = std::fs::read_to_string(EXAMPLE).unwrap().replace("192.0.2.2", "x").replace("candidates", "candidats");
    std::fs::write(&file, text).unwrap();
    let wrong = program().arg("check").arg(&file).assert().code(78);
    let said = said(&wrong.get_output().stderr);
    assert!(said.contains("\"x\" is not an IP address") && said.contains("did you mean `candidates`?"), "{said}");
}

#[test]
fn keygen_writes_a_secret_and_prints_what_is_public() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("etc/node.key");
    let made = program().args(["keygen", "--out"]).arg(&file).assert().success();
    let public = said(&made.get_output().stdout).trim().to_owned();
    assert_eq!(public.len(), 44);
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let private = std::fs::read_to_string(&file).unwrap();
    let again = program().args(["keygen", "--out"]).arg(&file).assert().code(73);
    assert!(said(&again.get_output().stderr).contains(&public), "it says which key is there");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), private, "and leaves it alone");
    program().args(["keygen", "--force", "--out"]).arg(&file).assert().success();
    assert_ne!(std::fs::read_to_string(&file).unwrap(), private);
}

#[test]
fn explain_timing_needs_no_cluster() {
    let told = program().args(["explain", "timing", "--config", EXAMPLE]).assert().success();
    assert!(said(&told.get_output().stdout).contains("1363 ms  everything of the role is killed"));
}

#[test]
fn without_the_daemon_it_says_what_to_start() {
    for command in [vec!["status"], vec!["switchover"], vec!["pause"]] {
        let absent = program().args(command).assert().code(69);
        assert!(said(&absent.get_output().stderr).contains("systemctl start hotspare-leased.service"));
    }
}

#[test]
fn volumes_are_asked_for_through_the_same_door() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    for name in ["hotspare", "hotspare-replicate"] {
        let file = folder.path().join(name);
        std::fs::write(&file, "#!/bin/sh\necho ${0##*/} \"$@\"\n").unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let runs = |words: &[&str]| {
        let done = program().arg("volume").args(words).env("PATH", folder.path()).assert().success();
        said(&done.get_output().stdout).trim().to_owned()
    };
    assert_eq!(runs(&["status", "data", "--json"]), "hotspare-replicate status data --json");
    assert_eq!(runs(&["--help"]), "hotspare-replicate --help");
    assert_eq!(runs(&["force", "data", "--reason", "gone"]), "hotspare force --volume data --reason gone");
    assert_eq!(runs(&["replace-peer", "data", "beta", "gamma"]), "hotspare replace-peer data beta gamma");
    let nothing = program().args(["volume", "status", "data"]).env("PATH", "/nonexistent").assert().code(69);
    assert!(said(&nothing.get_output().stderr).contains("cannot run hotspare-replicate"));
    program().arg("volume").assert().code(64);
}

#[test]
fn nobody_has_to_hear_what_is_said() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.key");
    let (reader, closed) = std::io::pipe().unwrap();
    drop(reader);
    for nowhere in [std::fs::File::options().write(true).open("/dev/full").unwrap().into(), closed.into()] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hotspare"));
        let made = command.args(["keygen", "--force", "--out"]).arg(&file).stderr::<std::process::Stdio>(nowhere);
        let made = made.stdout(std::process::Stdio::piped()).spawn().unwrap().wait_with_output().unwrap();
        assert_eq!((made.status.code(), said(&made.stdout).trim().len()), (Some(0), 44));
    }
}

#[test]
fn what_is_no_key_is_not_read_for_long() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.key");
    std::fs::File::create(&file).unwrap().set_len(1 << 30).unwrap();
    let large = program().args(["keygen", "--out"]).arg(&file).assert().code(73);
    let said = said(&large.get_output().stderr);
    assert!(said.contains("larger than") && !said.contains("--force"), "{said}");
}

#[test]
fn cargo_installs_the_programs_and_they_bring_the_rest() {
    let tree = tempfile::tempdir().unwrap();
    let install = |words: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hotspare"));
        command.arg("install").args(words).env("DESTDIR", tree.path()).env_remove("PREFIX").output().unwrap()
    };
    let ended = install(&[]);
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    let unit = std::fs::read_to_string(tree.path().join("usr/lib/systemd/system/hotspare-leased.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/bin/hotspare-leased"), "{unit}");
    assert!(tree.path().join("usr/lib/systemd/system-generators/hotspare-generator").exists());
    assert!(tree.path().join("usr/share/man/man1/hotspare.1").exists());
    assert!(install(&["--remove"]).status.success());
    assert!(
        !tree.path().join("usr/bin/hotspare").exists()
            && !tree.path().join("usr/lib/systemd/system/hotspare.target").exists()
    );
}

/// An example that people copy: what they have called things is no header of its own, and the text comes whole.
#[test]
fn a_mail_says_what_was_said() {
    let script = include_str!("../../../integrations/notify/mail").replace("/usr/sbin/sendmail -i -t", "cat");
    let text = "DOWN C:\\new \\c 100 % $(id)\n.\nnext: \"ä\"";
    let mut mail = std::process::Command::new("sh");
    mail.args(["-c", &script]).env("HOTSPARE_CLUSTER", "a\\nBcc: b").env("HOTSPARE_GROUP", "default");
    let mail = mail.env("HOTSPARE_EVENT", "down").env("HOTSPARE_TEXT", text).output().unwrap();
    let (head, body) =
        said(&mail.stdout).split_once("\n\n").map(|(head, body)| (head.to_owned(), body.to_owned())).unwrap();
    assert_eq!(head.lines().nth(1), Some("Subject: a\\nBcc: b: default down"), "{head}");
    assert_eq!((head.lines().count(), body), (3, format!("{text}\n")));
}

#[test]
fn bash_offers_the_names_that_a_command_takes() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/completions/hotspare.bash");
    let tab = r#"hotspare() { echo "z$2"; }; . "$0"; COMP_WORDS=(hotspare $1 z); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _hotspare hotspare z "${COMP_WORDS[-2]}"; echo "${COMPREPLY[*]}""#;
    for (typed, offered) in [
        ("remove-node", "znodes"),
        ("switchover --to", "znodes"),
        ("timeline", "zgroups"),
        ("drill power", "zgroups"),
        ("what-if cut-off", "znodes"),
    ] {
        let done = Command::new("bash").args(["-c", tab, script, typed]).assert().success();
        assert_eq!(said(&done.get_output().stdout).trim(), offered, "{typed}");
    }
}

#[test]
fn postgresql_service_is_refused_where_it_does_nothing_and_only_there() {
    let text = include_str!("../../../kdl-examples/three-node.kdl").replace("nginx.service", "postgresql.service");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    assert!(hotspare_config::load(file.path()).is_ok(), "on NixOS it is the database");
    let debian = std::path::Path::new("/etc/debian_version").exists();
    let checked = program().arg("check").arg(file.path()).assert().code(if debian { 78 } else { 0 });
    assert_eq!(said(&checked.get_output().stderr).contains("postgresql@17-main.service"), debian);
}
