//! Tests of the hotspare-arbiter command line.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_hotspare-arbiter"))
}

fn text_of(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

/// One process votes in several clusters, with separate registers.
#[test]
fn two_clusters_in_one_process() {
    use std::path::Path;
    let directory = tempfile::tempdir().unwrap();
    let key = hotspare_wire::Key([7; 32]);
    let (private, public) = hotspare_daemon::identity::format_key(&key);
    std::fs::write(directory.path().join("node.key"), private).unwrap();
    let text = include_str!("../../../../kdl-examples/vip-only.kdl")
        .replace("8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=", &public);
    let state = directory.path().join("state");
    let mut command = program();
    for name in ["one", "two"] {
        let file = directory.path().join(format!("{name}.kdl"));
        std::fs::write(&file, text.replace("\"demo\"", &format!("{name:?}"))).unwrap();
        command.arg("--config").arg(file);
    }
    command
        .args(["--check", "--node", "witness", "--state"])
        .arg(&state);
    command
        .env("CREDENTIALS_DIRECTORY", directory.path())
        .env("RUNTIME_DIRECTORY", directory.path().join("run"));
    let checked = command.assert().success();
    let output = text_of(&checked.get_output().stdout);
    assert!(
        output.contains(r#""cluster":"one""#) && output.contains(r#""cluster":"two""#),
        "{output}"
    );
    for name in ["one", "two"] {
        assert!(
            Path::new(&state)
                .join(name)
                .join("default.register")
                .exists()
        );
    }
    // A register that was copied from the other cluster is rejected.
    std::fs::copy(
        state.join("one/default.register"),
        state.join("two/default.register"),
    )
    .unwrap();
    let refused = command.assert().code(65);
    assert!(
        text_of(&refused.get_output().stderr).contains("belongs to another node, cluster or group")
    );
}

/// The units pass `none` for a missing key. Otherwise, systemd would fail to start the program without a helpful error.
#[test]
fn a_missing_key_suggests_keygen() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("node.key"), "none").unwrap();
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../kdl-examples/vip-only.kdl"
    );
    let mut command = program();
    command
        .args(["--check", "--config", file, "--node", "witness"])
        .env("CREDENTIALS_DIRECTORY", directory.path());
    let refused = command.assert().code(78);
    let output = text_of(&refused.get_output().stderr);
    assert!(
        output.contains("has no private key") && output.contains("hotspare keygen"),
        "{output}"
    );
}

#[test]
fn descriptor_use_does_not_grow_with_groups() {
    let directory = tempfile::tempdir().unwrap();
    let (private, public) = hotspare_daemon::identity::format_key(&hotspare_wire::Key([7; 32]));
    std::fs::write(directory.path().join("node.key"), private).unwrap();
    let text = include_str!("../../../../kdl-examples/vip-only.kdl")
        .replace("8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=", &public);
    let more = (0..60)
        .map(|n| format!("group \"g{n}\" {{ candidates \"alpha\" \"beta\"; }}\n"))
        .collect::<String>();
    let file = directory.path().join("cluster.kdl");
    std::fs::write(&file, text + &more).unwrap();
    let mut limited = Command::new("sh");
    limited.args([
        "-c",
        "ulimit -n 32; exec \"$0\" \"$@\"",
        env!("CARGO_BIN_EXE_hotspare-arbiter"),
        "--check",
    ]);
    limited
        .args(["--node", "witness", "--config"])
        .arg(&file)
        .arg("--state")
        .arg(directory.path().join("state"));
    limited
        .env("CREDENTIALS_DIRECTORY", directory.path())
        .env("RUNTIME_DIRECTORY", directory.path().join("run"));
    limited.assert().success();
}
