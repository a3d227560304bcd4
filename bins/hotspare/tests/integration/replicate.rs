//! Tests replica creation and the error messages of `hotspare-replicate`.

use crate::common::{config, expect_exit, program};
use assert_cmd::Command;
use std::fs::File;

#[test]
fn replacing_a_replica_requires_again() {
    let dir = tempfile::tempdir().unwrap();
    let backing = dir.path().join("disk");
    let config = config(dir.path(), &backing);
    let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 74);
    assert!(text.contains("cannot open"), "{text}");
    File::create(&backing).unwrap().set_len(1 << 20).unwrap();
    let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 0);
    assert!(text.contains("source of the initial sync"), "{text}");
    let text = expect_exit(&mut program(&config, &["create", "data"]), 73);
    assert!(text.contains("--again"), "{text}");
    let text = expect_exit(&mut program(&config, &["create", "data", "--again"]), 0);
    assert!(text.contains("empty, until"), "{text}");
}

#[test]
fn first_replica_keeps_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let backing = dir.path().join("disk");
    let config = config(dir.path(), &backing);
    std::fs::write(&backing, vec![0x5a; 1 << 20]).unwrap();
    program(&config, &["create", "data", "--first"])
        .assert()
        .success();
    let bytes = std::fs::read(&backing).unwrap();
    let size = bytes.iter().position(|byte| *byte != 0x5a).unwrap();
    assert!(
        size > 900_000 && bytes[size..].starts_with(b"hotspvol"),
        "metadata begins at {size}"
    );
}

#[test]
fn file_system_must_leave_room_for_metadata() {
    let dir = tempfile::tempdir().unwrap();
    let backing = dir.path().join("disk");
    let config = config(dir.path(), &backing);
    File::create(&backing).unwrap().set_len(16 << 20).unwrap();
    assert!(
        std::process::Command::new("mkfs.ext4")
            .args(["-q", "-F"])
            .arg(&backing)
            .status()
            .unwrap()
            .success()
    );
    let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 65);
    assert!(text.contains("resize2fs"), "{text}");
    expect_exit(
        &mut program(&config, &["create", "data", "--first", "--format", "ext4"]),
        0,
    );
    let checked = std::process::Command::new("fsck.ext4")
        .args(["-f", "-n"])
        .arg(&backing)
        .status()
        .unwrap();
    assert!(
        checked.success(),
        "the metadata lies beyond the file system"
    );
}

#[test]
fn usage_errors_are_explained() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), &dir.path().join("disk"));
    let text = expect_exit(&mut program(&config, &["status", "date"]), 78);
    assert!(
        text.contains("no volume \"date\" (configured volumes: data)"),
        "{text}"
    );
    let text = expect_exit(&mut program(&config, &["status", "data"]), 69);
    assert!(
        text.contains("systemctl start hotspare-replicate@data.service"),
        "{text}"
    );
    let text = expect_exit(&mut program(&config, &["serve", "data"]), 75);
    assert!(text.contains("cannot open the lease page"), "{text}");
    let text = expect_exit(
        &mut program(&config, &["create", "data", "--format", "ext4"]),
        64,
    );
    assert!(text.contains("--first"), "{text}");
    let mut witness = Command::new(env!("CARGO_BIN_EXE_hotspare-replicate"));
    witness
        .arg("--config")
        .arg(&config)
        .args(["--node", "witness", "create", "data"]);
    assert!(expect_exit(&mut witness, 78).contains("is not a candidate of group default"));
    expect_exit(&mut program(&config, &[]), 64);
}
