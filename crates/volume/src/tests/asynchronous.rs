//! Asynchronous replicas.

use super::*;

fn with_async_peer() -> Harness {
    let mut a = replica(A, B, |_| {});
    a.config.asynchronous = vec![B];
    let mut harness = Harness::new(a, replica(B, A, |_| {}));
    harness.promote(A, 1);
    harness.sets(1, &[A], &[A]);
    harness.connect();
    assert!(harness.copies[&A].is_joined(B) && harness.copies[&B].status().consistent);
    harness
}

fn durable(tag: u64) -> Request {
    Request {
        op: Op::Write {
            what: WriteKind::Data,
            durable: true,
        },
        range: range(1 << 20, 4096),
        tag,
    }
}

fn begun(harness: &Harness) -> Vec<DiskTask> {
    harness
        .stalled_tasks
        .iter()
        .filter(|(node, ..)| *node == B)
        .map(|(.., task)| *task)
        .collect()
}

#[test]
fn an_asynchronous_replica_never_delays_writes_or_joins_the_set() {
    let mut harness = with_async_peer();
    harness.stalled.insert(B);
    harness.submit(write(1));
    harness.submit(flush(2));
    assert_eq!(harness.completed, [(1, true), (2, true)]);
    harness.disconnect();
    harness.submit(write(3));
    harness.submit(flush(4));
    harness.run(3000);
    assert_eq!(harness.completed.last(), Some(&(4, true)));
    assert_eq!(harness.requested_sets, []);
    assert!(
        !harness.happened(|event| matches!(event, Event::Frozen { .. } | Event::Dropped { .. }))
    );
}

#[test]
fn a_flush_is_a_barrier() {
    let mut harness = with_async_peer();
    harness.stalled.insert(B);
    harness.tasks.clear();
    harness.submit(write(1));
    harness.submit(flush(2));
    harness.submit(Request {
        range: range(1 << 20, 4096),
        ..write(3)
    });
    assert_eq!(harness.completed.len(), 3, "the primary does not wait");
    assert!(
        matches!(
            begun(&harness)[..],
            [DiskTask::Write {
                range: Range { at: 4096, .. },
                ..
            }]
        ),
        "{:?}",
        begun(&harness)
    );
    let step = |harness: &mut Harness| {
        harness.release(B);
        harness.stalled.insert(B);
    };
    step(&mut harness);
    let flushed = harness
        .tasks
        .iter()
        .position(|task| *task == (B, DiskTask::Flush))
        .expect("it was flushed");
    let second = |(node, task): &(NodeId, DiskTask)| {
        *node == B
            && matches!(task, DiskTask::Write { range: Range { at, .. }, .. } if *at == 1 << 20)
    };
    step(&mut harness);
    step(&mut harness);
    let written = harness
        .tasks
        .iter()
        .position(second)
        .expect("it was written");
    assert!(flushed < written, "{:?}", harness.tasks);
}

#[test]
fn a_fua_write_is_a_barrier() {
    let mut harness = with_async_peer();
    harness.stalled.insert(B);
    harness.submit(durable(1));
    harness.submit(write(2));
    assert_eq!(begun(&harness).len(), 1);
    harness.release(B);
    assert_eq!(harness.copies[&A].lags()[0].1.bytes, 0);
}

#[test]
fn a_lagging_replica_is_disconnected_and_resynced_later() {
    let mut harness = with_async_peer();
    harness.stalled.insert(B);
    for tag in 1..300 {
        harness.submit(write(tag)); // 4 KiB each, and 1 MiB is allowed
    }
    assert_eq!(harness.completed.len(), 299, "no request was delayed");
    let bytes =
        |event: &Event| matches!(event, Event::LagExceeded { peer: B, lag } if lag.bytes > 1 << 20);
    assert!(harness.happened(bytes) && !harness.connected);
    harness.events.clear();
    harness.release(B);
    harness.connect();
    assert!(!harness.copies[&A].is_joined(B), "reconnection backs off");
    harness.run(5000);
    assert!(harness.copies[&A].is_joined(B) && harness.copies[&B].status().consistent);
    harness.stalled.insert(B);
    harness.submit(write(400));
    harness.run(9000);
    assert_eq!(
        harness.copies[&A].lags(),
        [(
            B,
            Lag {
                bytes: 4096,
                span: Duration::from_secs(9)
            }
        )]
    );
    harness.run(1100);
    assert!(
        harness
            .happened(|event| matches!(event, Event::LagExceeded { lag, .. } if lag.bytes == 4096))
    );
}

#[test]
fn unacknowledged_flushes_count_towards_the_lag() {
    let mut harness = with_async_peer();
    harness.stalled.insert(B);
    // The 200 writes alone stay below the limit.
    for tag in 1..=300 {
        harness.submit(if tag % 3 == 0 { flush(tag) } else { write(tag) });
    }
    assert_eq!(harness.completed.len(), 300, "no request was delayed");
    assert!(harness.happened(|event| matches!(event, Event::LagExceeded { peer: B, .. })));
}

#[test]
fn a_former_member_gets_a_new_asynchronous_session() {
    let mut a = replica(A, B, |_| {});
    a.config.asynchronous = vec![B];
    let mut harness = Harness::new(a, replica(B, A, |_| {}));
    harness.connect();
    harness.promote(A, 1);
    harness.sets(1, &[A, B], &[A, B]);
    harness.submit(write(1));
    assert_eq!(harness.requested_sets, [NodeSet::only(A)]);
    harness.sets(1, &[A], &[A]);
    assert!(!harness.connected, "the session restarts in the new mode");
    harness.connect();
    assert!(matches!(
        harness
            .sent
            .iter()
            .rev()
            .find(|sent| matches!(sent, ToReplica::Hello { .. })),
        Some(ToReplica::Hello {
            terms: SessionMode::Asynchronous,
            ..
        })
    ));
    assert!(harness.copies[&A].is_joined(B));
}
