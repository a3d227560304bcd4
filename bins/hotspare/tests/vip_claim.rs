//! Exit statuses and error messages of vip-claim.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_vip-claim"))
}

#[test]
fn invalid_requests_fail_before_any_change() {
    for (args, code, text) in [
        (vec!["192.0.2.10", "--interface", "lo"], 64, "the prefix length is missing"),
        (vec!["192.0.2.10/24", "--interface", "nosuch0"], 69, "there is no interface nosuch0"),
        (vec!["192.0.2.10/24", "--interface", "lo", "--group", "nosuchgroup"], 69, "cannot open the lease page"),
        (vec!["192.0.2.10/24"], 64, "--interface"),
    ] {
        let refused = program().args(&args).assert().code(code);
        let stderr = String::from_utf8_lossy(&refused.get_output().stderr);
        assert!(stderr.contains(text), "{args:?}: {stderr}");
    }
}
