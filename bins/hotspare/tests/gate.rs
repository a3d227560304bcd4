//! Command-line tests of hotspare-gate.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_hotspare-gate"))
}

fn said(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

#[test]
fn a_malformed_address_is_shown_how_to_write() {
    let wrong = program().args(["default", "--address", "192.0.2.10"]).assert().code(64);
    assert!(said(&wrong.get_output().stderr).contains("192.0.2.10/24@eth0"));
}
