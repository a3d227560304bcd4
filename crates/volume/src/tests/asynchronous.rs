//! Asynchronous replicas.

use super::*;

fn far() -> Desk {
    let mut a = copy(A, B, |_| {});
    a.config.asynchronous = vec![B];
    let mut desk = Desk::new(a, copy(B, A, |_| {}));
    desk.promote(A, 1);
    desk.sets(1, &[A], &[A]);
    desk.connect();
    assert!(desk.copies[&A].is_joined(B) && desk.copies[&B].status().whole);
    desk
}

fn durable(tag: u64) -> Request {
    Request { op: Op::Write { what: What::Data, durable: true }, range: range(1 << 20, 4096), tag }
}

fn begun(desk: &Desk) -> Vec<Task> {
    desk.kept.iter().filter(|(node, ..)| *node == B).map(|(.., task)| *task).collect()
}

#[test]
fn an_asynchronous_replica_never_delays_writes_or_joins_the_set() {
    let mut desk = far();
    desk.held.insert(B);
    desk.ask(write(1));
    desk.ask(flush(2));
    assert_eq!(desk.completed, [(1, true), (2, true)]);
    desk.disconnect();
    desk.ask(write(3));
    desk.ask(flush(4));
    desk.run(3000);
    assert_eq!(desk.completed.last(), Some(&(4, true)));
    assert_eq!(desk.wants, []);
    assert!(!desk.happened(|event| matches!(event, Event::Frozen { .. } | Event::Dropped { .. })));
}

#[test]
fn a_flush_is_a_barrier() {
    let mut desk = far();
    desk.held.insert(B);
    desk.tasks.clear();
    desk.ask(write(1));
    desk.ask(flush(2));
    desk.ask(Request { range: range(1 << 20, 4096), ..write(3) });
    assert_eq!(desk.completed.len(), 3, "the primary does not wait");
    assert!(matches!(begun(&desk)[..], [Task::Write { range: Range { at: 4096, .. }, .. }]), "{:?}", begun(&desk));
    let step = |desk: &mut Desk| {
        desk.release(B);
        desk.held.insert(B);
    };
    step(&mut desk);
    let flushed = desk.tasks.iter().position(|task| *task == (B, Task::Flush)).expect("it was flushed");
    let second = |(node, task): &(NodeId, Task)| {
        *node == B && matches!(task, Task::Write { range: Range { at, .. }, .. } if *at == 1 << 20)
    };
    step(&mut desk);
    step(&mut desk);
    let written = desk.tasks.iter().position(second).expect("it was written");
    assert!(flushed < written, "{:?}", desk.tasks);
}

#[test]
fn a_fua_write_is_a_barrier() {
    let mut desk = far();
    desk.held.insert(B);
    desk.ask(durable(1));
    desk.ask(write(2));
    assert_eq!(begun(&desk).len(), 1);
    desk.release(B);
    assert_eq!(desk.copies[&A].lags()[0].1.bytes, 0);
}

#[test]
fn a_lagging_replica_is_disconnected_and_resynced_later() {
    let mut desk = far();
    desk.held.insert(B);
    for tag in 1..300 {
        desk.ask(write(tag)); // 4 KiB each, and 1 MiB is allowed
    }
    assert_eq!(desk.completed.len(), 299, "no request was delayed");
    let bytes = |event: &Event| matches!(event, Event::LeftBehind { peer: B, lag } if lag.bytes > 1 << 20);
    assert!(desk.happened(bytes) && !desk.connected);
    desk.events.clear();
    desk.release(B);
    desk.connect();
    assert!(!desk.copies[&A].is_joined(B), "reconnection backs off");
    desk.run(5000);
    assert!(desk.copies[&A].is_joined(B) && desk.copies[&B].status().whole);
    desk.held.insert(B);
    desk.ask(write(400));
    desk.run(9000);
    assert_eq!(desk.copies[&A].lags(), [(B, Lag { bytes: 4096, span: Duration::from_secs(9) })]);
    desk.run(1100);
    assert!(desk.happened(|event| matches!(event, Event::LeftBehind { lag, .. } if lag.bytes == 4096)));
}

#[test]
fn unacknowledged_flushes_count_towards_the_lag() {
    let mut desk = far();
    desk.held.insert(B);
    desk.ask(write(1));
    for tag in 2..300 {
        desk.ask(flush(tag));
    }
    assert_eq!(desk.completed.len(), 299, "no request was delayed");
    assert!(desk.happened(|event| matches!(event, Event::LeftBehind { peer: B, .. })));
}

#[test]
fn a_former_member_gets_a_new_asynchronous_session() {
    let mut a = copy(A, B, |_| {});
    a.config.asynchronous = vec![B];
    let mut desk = Desk::new(a, copy(B, A, |_| {}));
    desk.connect();
    desk.promote(A, 1);
    desk.sets(1, &[A, B], &[A, B]);
    desk.ask(write(1));
    assert_eq!(desk.wants, [NodeSet::only(A)]);
    desk.sets(1, &[A], &[A]);
    assert!(!desk.connected, "the session restarts in the new mode");
    desk.connect();
    assert!(matches!(
        desk.sent.iter().rev().find(|sent| matches!(sent, ToReplica::Hello { .. })),
        Some(ToReplica::Hello { terms: Terms::Asynchronous, .. })
    ));
    assert!(desk.copies[&A].is_joined(B));
}
