//! Helpers that run hotspare-replicate as the node alpha.

use assert_cmd::Command;
use std::path::Path;

pub fn program(config: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hotspare-replicate"));
    // Keep its state out of the host's /var/lib.
    let state = config.with_file_name("state");
    std::fs::create_dir_all(&state).unwrap();
    command.env("STATE_DIRECTORY", state);
    command
        .arg("--config")
        .arg(config)
        .args(["--node", "alpha"])
        .args(arguments);
    command
}

/// Writes a configuration whose volume is on `backing`.
pub fn config(dir: &Path, backing: &Path) -> std::path::PathBuf {
    let text = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/golden/05-volume/cluster.kdl"
    ));
    let path = dir.join("cluster.kdl");
    std::fs::write(
        &path,
        text.unwrap()
            .replace("/dev/vg0/data", &backing.display().to_string()),
    )
    .unwrap();
    path
}

pub fn expect_exit(command: &mut Command, code: i32) -> String {
    let done = command.assert().code(code);
    let output = done.get_output();
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}
