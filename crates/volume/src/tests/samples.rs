//! Data checksums with external metadata.

use super::*;
use crate::samples::Sample;

const SHAPE: Geometry = Geometry {
    size: SIZE,
    block: 65536,
    page_extents: layout::PAGE_WORDS,
};

/// Returns two in-sync replicas, of which A has external metadata.
fn with_external_metadata() -> Harness {
    let mut harness = Harness::both();
    harness
        .copies
        .get_mut(&A)
        .unwrap()
        .bits
        .samples
        .begin(Vec::new());
    harness
}

fn samples(harness: &Harness) -> Vec<Range> {
    let bits = &harness.copies[&A].bits;
    let sheet = bits.page(7, 0, 0);
    layout::read_samples(7, &bits.shape(), 0, &sheet)
        .into_iter()
        .map(|sample| sample.range)
        .collect()
}

fn write_to(tag: u64, at: u64) -> Request {
    Request {
        range: Range { at, len: 8192 },
        ..write(tag)
    }
}

fn writes(harness: &Harness) -> usize {
    harness
        .tasks
        .iter()
        .filter(|(node, task)| *node == A && matches!(task, DiskTask::Write { .. }))
        .count()
}

#[test]
fn flushed_idle_data_is_sampled() {
    let mut harness = with_external_metadata();
    harness.submit(write_to(1, 512));
    harness.submit(write_to(2, 1 << 20));
    harness.run(4000);
    assert_eq!(samples(&harness), []);
    harness.run(3000);
    assert_eq!(samples(&harness), [Range { at: 512, len: 4096 }]);
    harness.submit(write_to(3, 65536 - 512));
    harness.run(4000);
    harness.submit(write_to(4, 65536 - 512));
    harness.run(4000);
    assert_eq!(samples(&harness).len(), 1, "the range was overwritten");
    harness.run(4000);
    assert_eq!(
        samples(&harness)[1],
        Range {
            at: 65536 - 512,
            len: 512
        },
        "a sample ends with its block"
    );
}

#[test]
fn a_write_waits_until_its_sample_is_durably_removed() {
    let mut harness = with_external_metadata();
    harness.submit(write_to(1, 0));
    harness.run(7000);
    assert_eq!(samples(&harness).len(), 1);
    harness.submit(write_to(2, 1 << 20));
    harness.tasks.clear();
    harness.metadata = Some((A, Vec::new()));
    harness.submit(write_to(3, 1 << 20));
    assert_eq!(writes(&harness), 1, "the extent is already hot");
    harness.submit(write_to(4, 3584));
    harness.submit(write_to(5, 2048));
    let mut orders = 0;
    while let Some(id) = harness
        .metadata
        .as_mut()
        .and_then(|(_, stalled_tasks)| (!stalled_tasks.is_empty()).then(|| stalled_tasks.remove(0)))
    {
        assert_eq!(
            writes(&harness),
            1,
            "a power failure would leave a stale sample"
        );
        assert_eq!(samples(&harness), []);
        orders += 1;
        harness.input(A, Input::Done { id, ok: true });
    }
    assert_eq!((writes(&harness), orders), (3, 1));
}

#[test]
fn quiescing_takes_a_sample_immediately_even_after_demotion() {
    for demoted in [false, true] {
        let mut harness = with_external_metadata();
        harness.submit(write_to(1, 0));
        if demoted {
            harness.input(A, Input::Demote);
            harness.disconnect();
        }
        harness.input(A, Input::Quiesce);
        harness.run(200);
        assert!(harness.copies[&A].is_quiesced());
        assert_eq!(samples(&harness).len(), 1, "demoted: {demoted}");
    }
}

/// Samples `range`, and optionally writes its page.
fn sample(bits: &mut DirtyBitmaps, range: Range, on_disk: bool) {
    bits.samples
        .write_completed(range, Duration::ZERO, &bits.shape());
    bits.samples.flush_begins(1);
    bits.samples.ended(1, true);
    bits.samples.read(2);
    bits.sampled(2, &[7; 32]);
    for (page, version) in if on_disk { bits.due() } else { Vec::new() } {
        bits.written(page, version, 1);
    }
}

#[test]
fn an_evicted_sample_applies_until_its_page_is_written() {
    let shape = Geometry {
        size: 64 * 65536 * layout::PAGE_WORDS as u64,
        ..SHAPE
    };
    assert_eq!(
        layout::spare_words(&shape, 0),
        1,
        "all bits of the page are in use"
    );
    let clean = DirtyBitmaps::new(shape, 1, |_, _| Some(vec![0; layout::PAGE_WORDS]));
    let mut bits = clean.with_samples(Vec::new());
    let [first, second] = [0, 1 << 30].map(|at| Range { at, len: 4096 });
    sample(&mut bits, first, true);
    sample(&mut bits, second, false);
    let found = layout::read_samples(7, &shape, 0, &bits.page(7, 0, 0));
    assert_eq!(
        found,
        [Sample {
            range: second,
            sum: 0x0707_0707
        }]
    );
    bits.enter(Range { at: 8192, len: 512 }, Duration::ZERO); // Make the extent hot.
    let due = bits.due();
    assert!(
        !bits.are_durable(&bits.clone().enter(first, Duration::ZERO)),
        "the page on disk still has the first"
    );
    due.into_iter()
        .for_each(|(page, version)| bits.written(page, version, 1));
    assert!(bits.enter(first, Duration::ZERO).is_empty());
    assert!(!bits.enter(second, Duration::ZERO).is_empty());
}

#[test]
fn samples_are_a_compatible_extension_of_the_page() {
    let (at, words) = (|at| Range { at, len: 512 }, vec![5; SHAPE.extents()]);
    let plain = layout::page(7, 0, 0, words.iter().copied());
    let samples = [
        at(512),
        Range {
            at: 65536,
            len: 4096,
        },
        at(SIZE - 512),
    ]
    .map(|range| Sample { range, sum: 0 });
    let sheet = layout::with_samples(plain.clone(), &SHAPE, 0, &samples);
    assert_eq!(layout::read_samples(7, &SHAPE, 0, &sheet), samples);
    assert_eq!(
        layout::read_page(7, 0, 0, &sheet).unwrap()[..words.len()],
        words
    );
    assert_eq!(layout::read_samples(7, &SHAPE, 0, &plain), []);
    let mut torn = sheet;
    torn[layout::METADATA_BLOCK - 1] ^= 1;
    assert_eq!(layout::read_samples(7, &SHAPE, 0, &torn), []);
}

#[test]
fn a_frequently_written_range_does_not_starve_sampling() {
    let mut harness = with_external_metadata();
    for second in 1..=12 {
        harness.submit(write_to(2 * second, 0));
        harness.submit(write_to(2 * second + 1, second * 65536));
        harness.run(1000);
    }
    assert!(!samples(&harness).is_empty());
}
