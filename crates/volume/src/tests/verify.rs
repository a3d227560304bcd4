//! Online verification.

use super::*;

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::from_nodes(nodes.iter().copied()).unwrap()
}

fn digested(harness: &Harness, node: NodeId, at: u64) -> bool {
    harness.tasks.iter().any(|(by, task)| {
        *by == node && matches!(task, DiskTask::Digest { range } if range.at == at)
    })
}

#[test]
fn a_mismatch_is_reported_and_resynced() {
    let mut harness = Harness::both();
    harness.differing.insert((B, 3 * 65536));
    harness.input(A, Input::Verify);
    assert!(harness.happened(|event| *event == Event::VerifyBegins));
    assert!(harness.happened(|event| *event
        == Event::Differs {
            peer: B,
            at: 3 * 65536,
            len: 65536
        }));
    assert!(harness.happened(|event| *event
        == Event::Verified {
            compared: 64,
            differ: 1,
            missed: set(&[])
        }));
    assert_eq!(
        harness.copies[&A].status().peers[0].2,
        65536,
        "only that block is dirty"
    );
    assert!(!harness.connected, "a new session copies it");
    harness.sent.clear();
    harness.connect();
    let copies = harness
        .sent
        .iter()
        .filter(|message| matches!(message, ToReplica::Copy { .. }));
    assert_eq!(copies.count(), 1);
    assert!(
        harness.sent.iter().any(
            |message| matches!(message, ToReplica::Copy { range, .. } if range.at == 3 * 65536)
        )
    );
    assert!(harness.copies[&A].is_joined(B));
    harness.run(1200);
    assert_eq!(harness.copies[&A].status().peers[0].2, 0);
}

#[test]
fn a_volume_that_is_in_use_is_verified_only_in_every_other_turn() {
    let started_after = |millis| {
        let mut harness = Harness::both();
        harness.run(millis);
        harness.stalled.insert(A);
        harness.submit(write(1));
        harness.input(A, Input::Verify);
        let started = harness.copies[&A].verifying().unwrap().0;
        harness.release(A);
        harness.run(100);
        assert_eq!(harness.copies[&A].verifying(), None, "it ends once idle");
        started
    };
    assert_eq!([0, 200, 400, 600].map(started_after), [1, 0, 1, 0]);
}

#[test]
fn a_block_is_not_hashed_during_a_write() {
    let mut harness = Harness::both();
    harness.stalled.insert(A);
    harness.submit(write(1));
    harness.input(A, Input::Verify);
    harness.run(100);
    assert_eq!(
        harness.copies[&A].verifying(),
        Some((1, 64)),
        "it makes way until the write completes"
    );
    assert!(!digested(&harness, A, 0));
    harness.release(A);
    assert!(digested(&harness, A, 0));
    harness.run(100);
    assert!(harness.happened(|event| *event
        == Event::Verified {
            compared: 64,
            differ: 0,
            missed: set(&[])
        }));
    assert_eq!(harness.copies[&A].verifying(), None);
}

#[test]
fn a_disconnected_peer_is_reported_as_missed() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.input(A, Input::Verify);
    assert!(
        digested(&harness, B, 0)
            && !harness.happened(|event| matches!(event, Event::Verified { .. }))
    );
    harness.disconnect();
    harness.run(100);
    assert!(harness.happened(|event| *event
        == Event::Verified {
            compared: 0,
            differ: 0,
            missed: set(&[B])
        }));
    harness.input(B, Input::Verify);
    assert_eq!(
        harness.copies[&B].verifying(),
        None,
        "only the primary verifies"
    );
}

#[test]
fn an_unreadable_block_on_the_peer_is_a_mismatch() {
    let mut harness = Harness::both();
    harness.failing.insert(B);
    harness.input(A, Input::Verify);
    assert!(harness.happened(|event| *event
        == Event::Verified {
            compared: 64,
            differ: 64,
            missed: set(&[])
        }));
}

/// A failed local write releases its lock, which must not let the verification of that block proceed.
#[test]
fn verification_stops_after_a_local_disk_error() {
    let mut harness = Harness::both();
    harness.stalled.insert(A);
    harness.submit(write(1));
    harness.input(A, Input::Verify);
    harness.failing.insert(A);
    harness.release(A);
    assert!(harness.happened(|event| matches!(event, Event::IoShutDown { .. })));
    assert!(
        !harness
            .sent
            .iter()
            .any(|message| matches!(message, ToReplica::Check { range, .. } if range.at == 0))
    );
    assert!(
        !harness.happened(|event| matches!(event, Event::Verified { .. } | Event::Differs { .. }))
    );
    assert_eq!(harness.copies[&A].verifying(), None);
}

/// Write failures must be tracked per page, so that another page cannot consume one.
#[test]
fn a_partly_written_page_is_not_durable() {
    let c = NodeId(3);
    let shape = Geometry {
        size: 8 << 20,
        block: 65536,
        page_extents: 1,
    };
    let of = replica(A, B, |block| (block.size, block.peers[1]) = (shape.size, c));
    let mut volume = of;
    (volume.shape, volume.bits) = (shape, DirtyBitmaps::new(shape, 2, |_, _| Some(vec![0; 1])));
    let now = Duration::from_secs(1);
    let (mut pages, mut begun) = (Vec::new(), Vec::new());
    let mut drive = |volume: &mut Volume, input: Input, pages: &mut Vec<(u64, u64)>| {
        let mut queue = VecDeque::from(volume.handle(now, input));
        while let Some(command) = queue.pop_front() {
            match command {
                Command::Meta { id, at, .. } if at >= layout::page_at(&shape, 0, 0) => {
                    pages.push((id, at))
                }
                Command::Meta { id, .. } => {
                    queue.extend(volume.handle(now, Input::Done { id, ok: true }))
                }
                Command::Disk {
                    task: DiskTask::Write { range, .. },
                    ..
                } => begun.push(range.at),
                Command::Disk { id, .. } => {
                    queue.extend(volume.handle(now, Input::Done { id, ok: true }))
                }
                _ => {}
            }
        }
        begun.clone()
    };
    let epoch = Epoch(1);
    drive(
        &mut volume,
        Input::Promote {
            epoch,
            generation: GENERATION,
            alone: true,
            noted: Checkpoint::default(),
        },
        &mut pages,
    );
    drive(
        &mut volume,
        Input::AckSet {
            epoch,
            set_request: 0,
            acks: set(&[A]),
            chosen: set(&[A]),
        },
        &mut pages,
    );
    for (tag, at) in [(1, 0), (2, 4 << 20)] {
        drive(
            &mut volume,
            Input::Request(Request {
                range: range(at, 4096),
                ..write(tag)
            }),
            &mut pages,
        );
    }
    let [first, second] = [0, 1].map(|page| layout::page_at(&shape, 0, page));
    let id = |pages: &[(u64, u64)], at: u64, part: usize| {
        let at = at + layout::page_at(&shape, part, 0) - layout::page_at(&shape, 0, 0);
        pages
            .iter()
            .rev()
            .find(|(_, other)| *other == at)
            .expect("it was written")
            .0
    };
    let before = pages.clone();
    for (at, part, ok) in [(first, 0, false), (second, 0, true)] {
        drive(
            &mut volume,
            Input::Done {
                id: id(&before, at, part),
                ok,
            },
            &mut pages,
        );
    }
    let begun = drive(
        &mut volume,
        Input::Done {
            id: id(&before, second, 1),
            ok: true,
        },
        &mut pages,
    );
    assert_eq!(
        begun,
        [4 << 20],
        "only the second write's intent is durable"
    );
    let begun = drive(
        &mut volume,
        Input::Done {
            id: id(&before, first, 1),
            ok: true,
        },
        &mut pages,
    );
    assert_eq!(begun, [4 << 20], "one of two parts is not enough");
    for part in [0, 1] {
        drive(
            &mut volume,
            Input::Done {
                id: id(&pages.clone(), first, part),
                ok: true,
            },
            &mut pages,
        );
    }
    assert_eq!(
        drive(&mut volume, Input::Tick, &mut pages),
        [4 << 20, 0],
        "the retry succeeds"
    );
}
