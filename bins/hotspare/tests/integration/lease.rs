//! Exit codes and output of hotspare-lease.

use assert_cmd::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_hotspare-lease"))
}

fn utf8(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

#[test]
fn a_missing_daemon_is_reported_with_its_unit() {
    for command in [
        vec!["show", "default"],
        vec!["hold", "jobs", "--", "true"],
        vec!["watch", "default"],
    ] {
        let absent = program().args(command).assert().code(69);
        assert!(
            utf8(&absent.get_output().stderr).contains("systemctl start hotspare-leased.service")
        );
    }
}
