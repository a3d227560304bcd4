//! The current types read what the releases have sent and stored, and write it again. See tests/released/README.md.

use hotspare_config::Config;
use hotspare_config::parts::Parts;
use hotspare_core::quorum_disk::Sector;
use hotspare_core::{Epoch, GroupId, NodeId};
use hotspare_footprint::learned::Learned;
use hotspare_ipc::replica::Inspection;
use hotspare_ipc::{ControlReply, moves, pin_file};
use hotspare_remote_protocol::footprint::{Agreed, Application, Entries, Footprint, Preview, Tree};
use hotspare_remote_protocol::volume::{Accounts, DataFacts, DiskFacts, VolumeState};
use hotspare_remote_protocol::{Envelope, NodeReply, NodeRequest};
use hotspare_volume::layout;
use hotspare_voter_store::store::{self, RegisterFile};
use hotspare_wire::quorum_disk::{
    Header, decode_header, decode_sector, encode_header, encode_sector,
};
use hotspare_wire::register::{self, StoredRegister};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The only release whose nodes can be peers.
const LATEST: &str = "../0.7.0";
/// The keys of its replies that are no longer sent. It has a default for each.
const DROPPED_KEYS: [&str; 3] = ["blank", "firewall", "written"];

fn golden(name: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/released/0.4.0")
        .join(name)
}

/// Returns the file `name` of every captured release.
fn in_each_release(name: &str) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(golden(".."))
        .unwrap()
        .map(|it| it.unwrap().path());
    entries
        .filter(|it| it.is_dir())
        .map(move |it| it.join(name))
}

fn read_text(name: impl AsRef<Path>) -> String {
    let text = fs::read_to_string(golden(name)).unwrap();
    assert!(!text.is_empty());
    text
}

/// Removes the keys that `released` lacks, if their values are empty. The release ignores such keys.
fn remove_added_keys(current: &mut Value, released: &Value) {
    match current {
        Value::Object(fields) => fields.retain(|key, value| {
            let Some(old) = released.get(key) else {
                return ![json!(null), json!(false), json!([]), json!({})].contains(value);
            };
            remove_added_keys(value, old);
            true
        }),
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                remove_added_keys(item, &released[index]);
            }
        }
        _ => {}
    }
}

/// Removes those of [`DROPPED_KEYS`] that `current` lacks.
fn remove_dropped_keys(released: &mut Value, current: &Value) {
    match released {
        Value::Object(fields) => fields.retain(|key, value| {
            remove_dropped_keys(value, &current[key]);
            current.get(key).is_some() || !DROPPED_KEYS.contains(&key.as_str())
        }),
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                remove_dropped_keys(item, &current[index]);
            }
        }
        _ => {}
    }
}

/// Checks that `T` keeps every key and value of `text`, and returns the JSON that it writes.
fn assert_same_values<T: Serialize + DeserializeOwned>(text: &str) -> String {
    let decoded: T = serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    let written = serde_json::to_string(&decoded).unwrap();
    let mut released: Value = serde_json::from_str(text).unwrap();
    let mut current: Value = serde_json::from_str(&written).unwrap();
    remove_added_keys(&mut current, &released);
    remove_dropped_keys(&mut released, &current);
    assert_eq!(current, released);
    written
}

/// Checks that `T` writes `text` again, apart from added keys.
fn assert_same_bytes<T: Serialize + DeserializeOwned>(text: &str) {
    let written = assert_same_values::<T>(text);
    let mut rest = written.bytes();
    assert!(
        text.bytes().all(|byte| rest.any(|other| other == byte)),
        "{text}\nis now written as\n{written}"
    );
}

/// Opens a copy of the register, because the voter replaces a file that it considers unfinished.
fn read_register() -> StoredRegister {
    let directory = tempfile::tempdir().unwrap();
    fs::copy(
        golden("state/default.register"),
        directory.path().join("default.register"),
    )
    .unwrap();
    RegisterFile::open(directory.path(), "default", &store::owner("beta", "lab"))
        .unwrap()
        .stored
}

#[test]
fn requests_are_unchanged() {
    read_text(format!("{LATEST}/requests.jsonl"))
        .lines()
        .for_each(assert_same_bytes::<Envelope>);
    assert_same_bytes::<NodeRequest>(&read_text(format!("{LATEST}/state/watch.json")));
}

#[test]
fn replies_and_their_payloads_are_unchanged() {
    for file in fs::read_dir(golden(LATEST).join("replies")).unwrap() {
        let path = file.unwrap().path();
        for line in read_text(&path).lines() {
            assert_same_values::<NodeReply>(line);
            let NodeReply::Text { text } = serde_json::from_str(line).unwrap() else {
                continue;
            };
            // Most payloads are sent with sorted keys, so the order of their fields does not matter.
            match path.file_stem().unwrap().to_str().unwrap() {
                "application" => assert_same_values::<Application>(&text),
                "database" => assert_same_values::<Inspection>(&text),
                "footprint-accounts" | "footprint-create-accounts" => {
                    assert_same_values::<Accounts>(&text)
                }
                "footprint-describe" => assert_same_values::<Footprint>(&text),
                "footprint-list" => assert_same_values::<Tree>(&text),
                "footprint-modified" => assert_same_values::<BTreeMap<String, i64>>(&text),
                "footprint-preview" => assert_same_values::<Preview>(&text),
                "footprint-scan" => assert_same_values::<Entries>(&text),
                "status" => assert_same_values::<ControlReply>(&text),
                "volume-inspect-data" => assert_same_values::<DataFacts>(&text),
                "volume-state" => assert_same_values::<VolumeState>(&text),
                "volume-survey" => assert_same_values::<DiskFacts>(&text),
                "other" => continue,
                operation => panic!("add the payload type of {operation} to this test"),
            };
        }
    }
}

#[test]
fn the_last_good_configuration_is_valid_and_keeps_its_digest() {
    for path in in_each_release("state/last-good") {
        assert!(Config::parse("last-good", &read_text(path)).is_ok());
    }

    let text = read_text("state/last-good");
    assert!(
        Config::parse("last-good", &text)
            .unwrap()
            .volume("data")
            .is_some()
    );
    assert_eq!(
        hotspare_daemon::active_config::digest_of(text.as_bytes()),
        "bebeecb5ddbf2342"
    );
}

#[test]
fn the_promise_to_a_pinned_primary_is_unchanged() {
    for path in in_each_release("state/default.pin") {
        let record = pin_file::read(&path).unwrap();
        assert!(record.pin.is_promise());
        assert_eq!(record.pin.holder, NodeId::from_name("alpha"));
        assert_eq!(pin_file::encode(record), read_text(path));
    }
}

#[test]
fn the_failover_history_is_unchanged() {
    for path in in_each_release("state/moves") {
        assert_eq!(moves::text(&moves::read(&path).unwrap()), read_text(path));
    }
}

#[test]
fn the_state_of_the_footprint_monitor_is_unchanged() {
    for release in ["../0.6.0", LATEST] {
        assert_same_values::<Agreed>(&read_text(format!("{release}/state/default.agreed")));
        assert_same_values::<Learned>(&read_text(format!("{release}/state/default.learned")));
    }
}

#[test]
fn the_established_parts_keep_their_names() {
    let established = read_text(format!("{LATEST}/state/default.established"));
    let established: Parts = serde_json::from_str(&established).unwrap();
    let text = read_text(format!("{LATEST}/state/last-good"));
    let config = Config::parse("last-good", &text).unwrap();
    assert_eq!(config.groups[0].parts(), established);
}

#[test]
fn the_register_is_unchanged() {
    let stored = read_register();
    let (_, term) = stored.register.accepted.unwrap();
    assert_eq!(
        (term.epoch, term.holder),
        (Epoch(1), NodeId::from_name("alpha"))
    );

    for path in in_each_release("state/default.register") {
        let bytes = fs::read(path).unwrap();
        let owner = hotspare_core::id::fnv1a(b"beta\0lab\0default");
        let (sequence, stored) = register::read(&bytes, owner).unwrap();
        let (offset, slot) = register::slot(sequence, owner, &stored);
        assert_eq!(bytes[offset..][..register::SLOT], slot);
    }
}

#[test]
fn the_superblock_of_a_replica_is_unchanged() {
    let bytes = fs::read(golden("state/volume.superblocks")).unwrap();
    let (_, superblock) = layout::read_superblocks(&bytes).unwrap();
    let (_, term) = read_register().register.accepted.unwrap();
    assert_eq!(superblock.node, NodeId::from_name("beta"));
    assert_eq!(superblock.generation, term.copies.generation);
    assert!(superblock.consistent);

    for path in in_each_release("state/volume.superblocks") {
        let bytes = fs::read(path).unwrap();
        let (sequence, superblock) = layout::read_superblocks(&bytes).unwrap();
        let (offset, block) = layout::superblock(sequence, &superblock);
        assert_eq!(
            bytes[usize::try_from(offset).unwrap()..][..layout::METADATA_BLOCK],
            block
        );
    }
}

#[test]
fn the_blocks_of_a_quorum_disk_are_unchanged() {
    const BLOCK: usize = 512;
    let bytes = fs::read(golden("state/quorum-disk.sectors")).unwrap();
    let mut blocks = bytes.chunks(BLOCK);

    let header = Header {
        identifier: 4,
        name: "disk-1".into(),
        cluster: "lab".into(),
    };
    let block = blocks.next().unwrap();
    assert_eq!(encode_header(&header, BLOCK), block);
    assert_eq!(decode_header(block), Ok(Some(header)));

    let stored = StoredRegister {
        boot: 0,
        ..read_register()
    };
    let held = Sector {
        group: GroupId::from_name("default"),
        sequence: 9,
        writer: 8,
        grants: 7,
        stored,
        released: None,
        resources: [5, 6].into(),
    };
    let term = stored.register.accepted.map(|(_, term)| term);
    let released = Sector {
        group: GroupId::from_name("jobs"),
        released: term,
        resources: [].into(),
        ..held.clone()
    };
    for sector in [Some(held), Some(released), None] {
        let block = blocks.next().unwrap();
        assert_eq!(encode_sector(sector.as_ref(), BLOCK), block);
        assert_eq!(decode_sector(block), Ok(sector));
    }
}
