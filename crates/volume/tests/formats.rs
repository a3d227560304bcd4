//! Pins the metadata format, which every later release must be able to read.

use hotspare_core::{Checkpoint, Epoch, NodeId};
use hotspare_volume::history::{History, HistoryMark, Incarnations};
use hotspare_volume::layout::{
    METADATA_BLOCK, PEERS_MAX, Superblock, page, read_page, read_samples, read_superblocks,
    superblock, with_samples,
};
use hotspare_volume::samples::Sample;
use hotspare_volume::{Geometry, Range, SectorSizes};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn numbers(numbers: &[u64]) -> String {
    numbers
        .iter()
        .map(|number| format!("{number:016x}"))
        .collect()
}

#[test]
fn superblock_format() {
    let mut peers = [NodeId::default(); PEERS_MAX];
    (peers[0], peers[1]) = (NodeId(3), NodeId(4));
    let (volume, node, min_epoch) = (1, NodeId(2), Epoch(8));
    let (size, block, generation, whole, past) = (5, 4096, 7, true, History::default());
    let content = Superblock {
        volume,
        node,
        peers,
        size,
        block,
        generation,
        min_epoch,
        consistent: whole,
        history: past,
        sectors: None,
    };
    let head = numbers(&[1, 2, 3, 4, 0, 0, 0, 0, 0, 5, 4096, 6, 7, 8]);
    let wanted = format!("686f747370766f6c00000001{head}01f7a7a797");
    let (at, sheet) = superblock(6, &content);
    let end = wanted.len() / 2;
    assert_eq!((at, hex(&sheet[..end])), (0, wanted.clone()));
    assert!(
        sheet.len() == METADATA_BLOCK
            && sheet[end..2048].iter().all(|byte| *byte == 0)
            && sheet[..2048] == sheet[2048..]
    );
    let (at, next) = superblock(7, &content);
    assert_eq!(at, METADATA_BLOCK as u64, "the superblocks alternate");
    assert_eq!(read_superblocks(&[sheet, next].concat()), Ok((7, content)));

    // The history follows, where stored metadata may have zeros.
    let mut known = [HistoryMark::default(); PEERS_MAX];
    known[0] = HistoryMark {
        epoch: Epoch(9),
        number: 10,
        start: 11,
    };
    let mut starts = Incarnations {
        compared: Epoch(12),
        ..Incarnations::default()
    };
    (starts.all[0], starts.all[1]) = ((13, 14), (15, 16));
    let past = History {
        starts,
        known,
        checkpoint: Checkpoint::at(Epoch(17), 18),
        restored: true,
        alone_since: None,
    };
    let (_, sheet) = superblock(
        6,
        &Superblock {
            history: past,
            ..content
        },
    );
    let mut words = vec![13, 14, 15, 16];
    words.resize(16, 0);
    words.extend([12, 9, 10, 11]);
    words.resize(38, 0);
    words.push(17 << 28 | 18);
    assert_eq!(hex(&sheet[..end]), wanted);
    assert_eq!(
        hex(&sheet[end..end + 317]),
        format!("{}012845e400", numbers(&words))
    );
    assert!(sheet[end + 317..2048].iter().all(|byte| *byte == 0) && sheet[..2048] == sheet[2048..]);

    // The sector sizes come last. A corrupt byte there invalidates one copy, and the other is used.
    let content = Superblock {
        history: past,
        sectors: SectorSizes::new(512, 4096),
        ..content
    };
    let (mut longer, end) = (superblock(6, &content).1, end + 317);
    assert_eq!(
        (&longer[..end], hex(&longer[end..end + 6]).as_str()),
        (&sheet[..end], "090cbde35b7d")
    );
    longer[end] = 12;
    assert_eq!(
        read_superblocks(&[longer, superblock(5, &content).1].concat()),
        Ok((6, content))
    );
}

#[test]
fn bitmap_page_format() {
    let sheet = page(1, 2, 3, [4, 5].into_iter());
    let wanted = format!(
        "6873626dbd56229b{}0000000200000003{}",
        numbers(&[1]),
        numbers(&[0, 4, 5])
    );
    let end = wanted.len() / 2;
    assert_eq!(hex(&sheet[..end]), wanted);
    assert!(sheet.len() == METADATA_BLOCK && sheet[end..].iter().all(|byte| *byte == 0));
    assert_eq!(
        read_page(1, 2, 3, &sheet).map(|words| words[..3].to_vec()),
        Some(vec![4, 5, 0])
    );
}

/// Samples occupy the words before and after the bitmap, where stored metadata may have zeros.
#[test]
fn sample_format() {
    let shape = Geometry {
        size: 2 * 64 * 65536,
        block: 65536,
        page_extents: 508,
    };
    let sample = |at, len, sum| Sample {
        range: Range { at, len },
        sum,
    };
    let samples = [
        sample(0, 512, 0xaabb_ccdd),
        sample(65536, 4096, 6),
        sample(66048, 1024, 7),
    ];
    let sheet = with_samples(page(1, 0, 0, [4, 5].into_iter()), &shape, 0, &samples);
    let words = numbers(&[
        0x1_aabb_ccdd,
        4,
        5,
        (128 * 8 + 8) << 32 | 6,
        (129 * 8 + 2) << 32 | 7,
    ]);
    let end = 24 + words.len() / 2;
    assert_eq!(hex(&sheet[24..end]), words);
    assert!(sheet[end..].iter().all(|byte| *byte == 0));
    assert_eq!(
        read_page(1, 0, 0, &sheet).map(|words| words[..2].to_vec()),
        Some(vec![4, 5])
    );
    assert_eq!(read_samples(1, &shape, 0, &sheet), samples);
}
