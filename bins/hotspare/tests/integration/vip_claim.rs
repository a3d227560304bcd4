//! Exit statuses and error messages of vip-claim.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_vip-claim"))
}

#[test]
fn invalid_requests_fail_before_any_change() {
    for (args, code, text) in [
        (
            vec!["192.0.2.10", "--interface", "lo"],
            64,
            "the prefix length is missing",
        ),
        (
            vec!["192.0.2.10/24", "--interface", "nosuch0"],
            69,
            "there is no interface nosuch0",
        ),
        (
            vec![
                "192.0.2.10/24",
                "--interface",
                "lo",
                "--group",
                "nosuchgroup",
            ],
            69,
            "cannot open the lease page",
        ),
        (
            vec![
                "192.0.2.10/24",
                "--interface",
                "nosuch0",
                "--route",
                "default",
            ],
            64,
            "is not a route",
        ),
        (
            vec!["192.0.2.10/24", "--interface", "nosuch0", "--route", "::/0"],
            64,
            "the route to ::/0 has no address",
        ),
        (
            vec![
                "192.0.2.10/24",
                "--interface",
                "nosuch0",
                "--interval",
                "1s",
            ],
            64,
            "--attach",
        ),
        (vec!["192.0.2.10/24"], 64, "--interface"),
    ] {
        let refused = program().args(&args).assert().code(code);
        let stderr = String::from_utf8_lossy(&refused.get_output().stderr);
        assert!(stderr.contains(text), "{args:?}: {stderr}");
    }
}

/// The program hangs, fails and then succeeds. Its fourth run is a repetition, and stops vip-claim.
#[test]
fn an_attach_program_is_retried_and_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let script = "echo $HOTSPARE_ADDRESS $HOTSPARE_INTERFACE >> runs
        case $(wc -l < runs) in 1) sleep 60;; 2) exit 3;; 4) kill $PPID;; esac";
    let mut command = program();
    command
        .current_dir(&directory)
        .timeout(std::time::Duration::from_secs(30));
    command.args([
        "203.0.113.7/32",
        "--interface",
        "nosuch0",
        "--interval",
        "50ms",
        "--timeout",
        "3s",
    ]);
    let output = command
        .args(["--attach", "/bin/sh", "-c", script])
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let expected = [
        "timed out after 3s; retrying",
        "failed (exit status: 3); retrying",
        "203.0.113.7: attached",
    ];
    assert!(
        stderr.lines().count() == 3
            && stderr
                .lines()
                .zip(expected)
                .all(|(line, end)| line.ends_with(end)),
        "{stderr}"
    );
    assert_eq!(
        std::fs::read_to_string(directory.path().join("runs")).unwrap(),
        "203.0.113.7 nosuch0\n".repeat(4)
    );
}
