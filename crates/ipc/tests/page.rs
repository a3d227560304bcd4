//! Pins the layout of the lease page, which programs of different releases share.

use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Epoch, Incarnation, LeaseRecord, NodeId, Timestamp};
use hotspare_ipc::page::{PageReader, PageWriter};
use std::time::Duration;

#[test]
fn layout_is_sixteen_native_endian_words() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("default.page");
    let (mut writer, _) = PageWriter::open(&path).unwrap();
    let value = LeaseRecord::lease_term(Epoch(1), NodeId(2), Incarnation { boot: 3, nonce: 4 });
    let lease_term = LeaseTerm {
        value,
        sent: Timestamp { boot: 5, raw: 6 },
        lease: Duration::from_nanos(7),
        held: true,
        may_suspend: false,
    };
    writer.publish(&lease_term);
    let magic = 0x686f_7473_7061_7201; // "hotspar" and version 1
    let words = |sequence, held| {
        [magic, sequence, held, 1, 2, 3, 4, 5, 6, 7, 0, 0, 0, 0, 0, 0]
            .map(u64::to_ne_bytes)
            .concat()
    };
    assert_eq!(std::fs::read(&path).unwrap(), words(2, 1));
    writer.publish(&LeaseTerm {
        held: false,
        ..lease_term
    });
    assert_eq!(std::fs::read(&path).unwrap(), words(4, 0));
    let other = directory.path().join("other.page");
    std::fs::write(&other, words(2, 1)).unwrap();
    assert_eq!(PageReader::open(&other).unwrap().read(), Some(lease_term));
}
