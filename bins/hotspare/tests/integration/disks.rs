//! `create` must not change a byte of foreign data, or of the only up-to-date replica, without a flag that names it.
//! `signatures/disks.txt` holds signatures written by the real tools.

use crate::common::{config, expect_exit, program};
use hotspare_core::Epoch;
use hotspare_volume::layout::{self, METADATA_BLOCK, Superblock};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const SIZE: u64 = 64 << 20;
/// The sample disks, labelled with their `--destroy` names.
const DISKS: &str = include_str!("../signatures/disks.txt");

/// Creates the sample disk `kind`.
fn disk(dir: &Path, kind: &str) -> PathBuf {
    let (path, file) = (dir.join(kind), File::create(dir.join(kind)).unwrap());
    file.set_len(SIZE).unwrap();
    let lines = DISKS
        .lines()
        .skip_while(|line| *line != format!("disk {kind}"))
        .skip(1);
    for line in lines.take_while(|line| !line.starts_with("disk ")) {
        let (at, hex) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        file.write_all_at(&bytes, u64::from_str_radix(at, 16).unwrap())
            .unwrap();
    }
    path
}

fn kinds() -> impl Iterator<Item = &'static str> {
    DISKS.lines().filter_map(|line| line.strip_prefix("disk "))
}

#[test]
fn foreign_data_is_reported_and_preserved() {
    assert_eq!(kinds().count(), 10);
    for kind in kinds() {
        let dir = tempfile::tempdir().unwrap();
        let backing = disk(dir.path(), kind);
        let (config, before) = (config(dir.path(), &backing), fs::read(&backing).unwrap());
        let text = expect_exit(&mut program(&config, &["create", "data"]), 73);
        assert!(
            text.contains(&format!("--destroy {kind}")) && text.contains("--first"),
            "{text}"
        );
        // The content fills the disk or has an unknown size.
        let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 65);
        assert!(
            text.contains(kind) && text.contains("metadata=\"...\""),
            "{text}"
        );
        let text = expect_exit(
            &mut program(&config, &["create", "data", "--destroy", "zfs_member"]),
            65,
        );
        assert!(
            text.contains("this is the right disk") && text.contains(kind),
            "{text}"
        );
        assert!(
            fs::read(&backing).unwrap() == before,
            "{kind}: nothing was written"
        );
        // With external metadata, the whole disk is data.
        let place = format!("\"{}\"", backing.display());
        let external = format!(
            "{place} metadata=\"{}\"",
            dir.path().join("metadata").display()
        );
        let text = fs::read_to_string(&config)
            .unwrap()
            .replace(&place, &external);
        fs::write(&config, text).unwrap();
        let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 0);
        assert!(
            text.contains(kind) && text.contains("is kept as the data of \"data\""),
            "{text}"
        );
        assert!(
            fs::read(&backing).unwrap() == before,
            "{kind}: the data is unchanged"
        );
    }
}

#[test]
fn destroy_erases_only_the_named_signatures() {
    for kind in kinds() {
        let dir = tempfile::tempdir().unwrap();
        let backing = disk(dir.path(), kind);
        let config = config(dir.path(), &backing);
        let text = expect_exit(
            &mut program(&config, &["create", "data", "--destroy", kind]),
            0,
        );
        assert!(
            text.contains("is destroyed") && text.contains("empty, until"),
            "{text}"
        );
        let left = std::process::Command::new("wipefs")
            .arg(&backing)
            .output()
            .unwrap();
        assert!(
            left.status.success() && left.stdout.is_empty(),
            "{kind}: {left:?}"
        );
    }
    let dir = tempfile::tempdir().unwrap();
    let backing = disk(dir.path(), "btrfs");
    let config = config(dir.path(), &backing);
    let before = fs::read(&backing).unwrap();
    let text = expect_exit(
        &mut program(&config, &["create", "data", "--first", "--format", "ext4"]),
        73,
    );
    assert!(text.contains("--destroy btrfs"), "{text}");
    assert!(fs::read(&backing).unwrap() == before);
    expect_exit(
        &mut program(
            &config,
            &[
                "create",
                "data",
                "--first",
                "--format",
                "ext4",
                "--destroy",
                "btrfs",
            ],
        ),
        0,
    );
    let found = std::process::Command::new("wipefs")
        .args(["--noheadings", "--output", "TYPE"])
        .arg(&backing)
        .output();
    assert_eq!(
        String::from_utf8_lossy(&found.unwrap().stdout).trim(),
        "ext4"
    );
}

#[test]
fn file_system_that_leaves_room_for_metadata_is_kept() {
    for kind in ["ext4", "xfs", "btrfs"] {
        let dir = tempfile::tempdir().unwrap();
        let backing = disk(dir.path(), kind);
        let config = config(dir.path(), &backing);
        let before = fs::read(&backing).unwrap();
        File::options()
            .write(true)
            .open(&backing)
            .unwrap()
            .set_len(SIZE + (4 << 20))
            .unwrap();
        let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 0);
        assert!(text.contains(&format!("{kind} file system")), "{text}");
        assert!(fs::read(&backing).unwrap().starts_with(&before), "{kind}");
        // The volume was never used, so the data exists only here.
        let text = expect_exit(&mut program(&config, &["create", "data", "--again"]), 73);
        assert!(text.contains(&format!("--destroy {kind}")), "{text}");
        expect_exit(
            &mut program(&config, &["create", "data", "--again", "--first"]),
            0,
        );
        assert!(fs::read(&backing).unwrap().starts_with(&before), "{kind}");
    }
}

/// Creates a used replica for alpha. Returns the configuration, the backing and the metadata offset.
fn used_replica(dir: &Path) -> (PathBuf, PathBuf, u64) {
    let backing = dir.join("disk");
    File::create(&backing).unwrap().set_len(1 << 20).unwrap();
    let config = config(dir, &backing);
    expect_exit(&mut program(&config, &["create", "data", "--first"]), 0);
    let bytes = fs::read(&backing).unwrap();
    let at = bytes
        .windows(8)
        .position(|word| word == b"hotspvol")
        .unwrap();
    let (sequence, content) = layout::read_superblocks(&bytes[at..]).unwrap();
    let content = Superblock {
        generation: 7,
        min_epoch: Epoch(5),
        ..content
    };
    let file = File::options().write(true).open(&backing).unwrap();
    for sequence in [sequence + 1, sequence + 2] {
        let (place, sheet) = layout::superblock(sequence, &content);
        file.write_all_at(&sheet, at as u64 + place).unwrap();
    }
    (config, backing, at as u64)
}

#[test]
fn last_up_to_date_replica_is_protected() {
    let dir = tempfile::tempdir().unwrap();
    let (config, backing, at) = used_replica(dir.path());
    let before = fs::read(&backing).unwrap();
    let text = expect_exit(&mut program(&config, &["create", "data", "--again"]), 73);
    assert!(
        text.contains("--destroy last-copy") && text.contains("the only up-to-date replica"),
        "{text}"
    );
    expect_exit(
        &mut program(
            &config,
            &["create", "data", "--again", "--first", "--format", "ext4"],
        ),
        73,
    );
    assert!(fs::read(&backing).unwrap() == before);
    // A clean bitmap shows that the peer has every write.
    let config = hotspare_config::load(&config)
        .map(|parsed| (config, parsed.volume("data").unwrap().1.id))
        .unwrap();
    let (config, id) = config;
    let page = layout::page(id, 0, 0, std::iter::repeat_n(0, layout::PAGE_WORDS));
    File::options()
        .write(true)
        .open(&backing)
        .unwrap()
        .write_all_at(&page, at + 2 * METADATA_BLOCK as u64)
        .unwrap();
    let text = expect_exit(&mut program(&config, &["create", "data", "--again"]), 0);
    assert!(text.contains("will be overwritten"), "{text}");
    let (config, ..) = used_replica(dir.path());
    expect_exit(
        &mut program(
            &config,
            &["create", "data", "--again", "--destroy", "last-copy"],
        ),
        0,
    );
}

#[test]
fn replica_with_damaged_metadata_is_protected() {
    let dir = tempfile::tempdir().unwrap();
    for both in [false, true] {
        let (config, backing, at) = used_replica(dir.path());
        let file = File::options().write(true).open(&backing).unwrap();
        file.write_all_at(&vec![0x5a; METADATA_BLOCK], at).unwrap();
        if both {
            file.write_all_at(
                &vec![0x5a; METADATA_BLOCK - 2048],
                at + METADATA_BLOCK as u64,
            )
            .unwrap(); // all but its second half
            file.write_all_at(&[0x5a; 100], at + METADATA_BLOCK as u64 + 2048 + 8)
                .unwrap();
        }
        let before = fs::read(&backing).unwrap();
        let text = expect_exit(&mut program(&config, &["create", "data"]), 73);
        assert_eq!(
            text.contains("readable part: epoch 5, consistent"),
            !both,
            "{text}"
        );
        expect_exit(&mut program(&config, &["create", "data", "--first"]), 73);
        let text = expect_exit(&mut program(&config, &["create", "data", "--again"]), 73);
        assert!(text.contains("the only up-to-date replica"), "{text}");
        assert!(fs::read(&backing).unwrap() == before);
        let text = expect_exit(
            &mut program(&config, &["create", "data", "--first", "--again"]),
            0,
        );
        assert!(text.contains("is kept as the data"), "{text}");
        assert!(fs::read(&backing).unwrap()[..at as usize] == before[..at as usize]);
        fs::remove_file(&backing).unwrap();
    }
}

/// Creates an ext4 with one file over all of `backing`. Without discard, blocks that mkfs does not write survive.
fn make_foreign_ext4(backing: &Path) {
    let files = tempfile::tempdir().unwrap();
    fs::write(files.path().join("thesis"), "the only one").unwrap();
    let mut mkfs = std::process::Command::new("mkfs.ext4");
    assert!(
        mkfs.args(["-q", "-F", "-E", "nodiscard", "-d"])
            .arg(files.path())
            .arg(backing)
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn format_does_not_overwrite_a_file_system_of_the_same_type() {
    let dir = tempfile::tempdir().unwrap();
    for kind in ["ext4", "xfs", "btrfs"] {
        let backing = disk(dir.path(), kind);
        if kind == "ext4" {
            make_foreign_ext4(&backing);
        }
        let (config, before) = (config(dir.path(), &backing), fs::read(&backing).unwrap());
        let text = expect_exit(
            &mut program(&config, &["create", "data", "--first", "--format", kind]),
            73,
        );
        assert!(
            text.contains(&format!("--destroy {kind}")) && fs::read(&backing).unwrap() == before,
            "{text}"
        );
    }
}

#[test]
fn stale_metadata_does_not_permit_overwriting_newer_data() {
    let dir = tempfile::tempdir().unwrap();
    let (config, backing, at) = used_replica(dir.path());
    let metadata = fs::read(&backing).unwrap().split_off(at as usize);
    make_foreign_ext4(&backing);
    File::options()
        .write(true)
        .open(&backing)
        .unwrap()
        .write_all_at(&metadata, at)
        .unwrap();
    let again = ["create", "data", "--again", "--destroy", "last-copy"];
    assert!(expect_exit(&mut program(&config, &again), 73).contains("--destroy ext4"));
    expect_exit(
        &mut program(&config, &["create", "data", "--again", "--first"]),
        65,
    );
    // The same with external metadata and a replaced disk.
    let (place, file) = (
        format!("\"{}\"", backing.display()),
        dir.path().join("metadata"),
    );
    let external = format!("{place} metadata=\"{}\"", file.display());
    fs::write(
        &config,
        fs::read_to_string(&config)
            .unwrap()
            .replace(&place, &external),
    )
    .unwrap();
    expect_exit(&mut program(&config, &["create", "data", "--first"]), 0);
    File::options()
        .write(true)
        .open(&file)
        .unwrap()
        .write_all_at(&metadata[..2 * METADATA_BLOCK], METADATA_BLOCK as u64)
        .unwrap();
    fs::rename(disk(dir.path(), "crypto_LUKS"), &backing).unwrap();
    assert!(expect_exit(&mut program(&config, &again), 73).contains("--destroy crypto_LUKS"));
}

#[test]
fn preserved_data_keeps_its_sector_size() {
    let dir = tempfile::tempdir().unwrap();
    let (config, backing, at) = used_replica(dir.path());
    let sector_after = |more: &[&str]| {
        expect_exit(
            &mut program(&config, &[&["create", "data", "--again"], more].concat()),
            0,
        );
        let (_, content) =
            layout::read_superblocks(&fs::read(&backing).unwrap()[at as usize..]).unwrap();
        content.sectors.map(|sectors| sectors.logical())
    };
    assert_eq!(sector_after(&["--first"]), Some(512));
    assert_eq!(
        sector_after(&["--first", "--sector-size", "4096"]),
        Some(4096)
    );
    assert_eq!(sector_after(&["--first"]), Some(4096));
    assert_eq!(
        sector_after(&["--destroy", "last-copy"]),
        None,
        "adopted from the primary later"
    );
    let text = expect_exit(
        &mut program(
            &config,
            &["create", "data", "--first", "--sector-size", "520"],
        ),
        64,
    );
    assert!(text.contains("512, 4096"), "{text}");
}

#[test]
fn image_of_a_4kn_disk_gets_4096_byte_sectors() {
    let dir = tempfile::tempdir().unwrap();
    let backing = disk(dir.path(), "gpt");
    let mut bytes = fs::read(&backing).unwrap();
    bytes.copy_within(512..1024, 4096); // the offset of the GPT header on a 4Kn disk
    bytes[512..1024].fill(0);
    bytes[SIZE as usize - 512..].fill(0);
    fs::write(&backing, bytes).unwrap();
    let (config, place) = (
        config(dir.path(), &backing),
        format!("\"{}\"", backing.display()),
    );
    let external = format!(
        "{place} metadata=\"{}\"",
        dir.path().join("metadata").display()
    );
    fs::write(
        &config,
        fs::read_to_string(&config)
            .unwrap()
            .replace(&place, &external),
    )
    .unwrap();
    let text = expect_exit(&mut program(&config, &["create", "data", "--first"]), 0);
    assert!(text.contains("sectors of 4096 bytes"), "{text}");
}

#[test]
fn label_that_is_not_utf8_is_reported() {
    use std::os::unix::ffi::OsStrExt;
    let dir = tempfile::tempdir().unwrap();
    let backing = disk(dir.path(), "ext4");
    let label = std::ffi::OsStr::from_bytes(b"B\xfccher");
    let mut mkfs = std::process::Command::new("mkfs.ext4");
    assert!(
        mkfs.args(["-q", "-F", "-L"])
            .arg(label)
            .arg(&backing)
            .status()
            .unwrap()
            .success()
    );
    let text = expect_exit(
        &mut program(&config(dir.path(), &backing), &["create", "data"]),
        73,
    );
    assert!(
        text.contains("cher") && text.contains("--destroy ext4"),
        "{text}"
    );
}

#[test]
fn if_blank_writes_only_to_a_blank_disk() {
    let dir = tempfile::tempdir().unwrap();
    let backing = disk(dir.path(), "xfs");
    let (config, before) = (config(dir.path(), &backing), fs::read(&backing).unwrap());
    let create = |status| {
        expect_exit(
            &mut program(
                &config,
                &[
                    "create",
                    "data",
                    "--if-blank",
                    "--first",
                    "--format",
                    "ext4",
                ],
            ),
            status,
        )
    };
    assert!(create(73).contains("not blank") && fs::read(&backing).unwrap() == before);

    File::create(&backing).unwrap().set_len(SIZE).unwrap();
    assert!(create(0).contains("source of the initial sync"));
    let before = fs::read(&backing).unwrap();
    let daemon = File::open(&backing).unwrap();
    daemon.lock().unwrap();
    assert!(create(0).contains("nothing to do") && fs::read(&backing).unwrap() == before);
    daemon.unlock().unwrap();

    // A replaced disk must resync, and not become a second source.
    File::create(&backing).unwrap().set_len(SIZE).unwrap();
    assert!(create(0).contains("empty, until"));
}

/// A primary declares a new volume's data current again before it promotes the replica.
#[test]
fn a_first_replica_keeps_a_container_of_unknown_size() {
    for (create, status) in [
        (&["create", "data", "--first"][..], 0),
        (&["create", "data"], 65),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let container = fs::read(disk(dir.path(), "crypto_LUKS")).unwrap();
        let header = &container[..1 << 20];
        let backing = disk(dir.path(), "blank");
        let config = config(dir.path(), &backing);
        expect_exit(&mut program(&config, create), 0);
        let file = File::options().write(true).open(&backing).unwrap();
        file.write_all_at(header, 0).unwrap();

        let again = ["create", "data", "--again", "--first"];
        let text = expect_exit(&mut program(&config, &again), status);
        assert!(text.contains("crypto_LUKS"), "{text}");
        assert!(fs::read(&backing).unwrap().starts_with(header));
    }
}
