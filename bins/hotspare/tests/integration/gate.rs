//! Command-line tests of hotspare-gate.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_hotspare-gate"))
}

fn stderr(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

#[test]
fn a_malformed_address_error_shows_an_example() {
    let wrong = program()
        .args(["default", "--address", "192.0.2.10"])
        .assert()
        .code(64);
    assert!(stderr(&wrong.get_output().stderr).contains("192.0.2.10/24@eth0"));
}
