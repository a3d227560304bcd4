//! A quiesced daemon restarts without a resync.

use super::*;

/// Returns the number of blocks in the latest resync.
fn to_copy(desk: &Desk) -> Option<u64> {
    desk.events.iter().rev().find_map(|(_, event)| match event {
        Event::ResyncBegins { blocks, .. } => Some(*blocks),
        _ => None,
    })
}

fn other(tag: u64) -> Request {
    Request { range: range(1 << 20, 4096), ..write(tag) }
}

#[test]
fn a_standby_restarts_without_a_resync() {
    let mut desk = Desk::both();
    desk.held.insert(B);
    desk.ask(write(1));
    desk.input(B, Input::Rest);
    desk.ask(other(2));
    assert_eq!((desk.completed.len(), desk.connected, desk.copies[&B].is_at_rest()), (0, true, false));
    desk.release(B);
    assert_eq!(desk.completed, [(1, true)], "pending writes complete and new ones are held");
    assert!(desk.copies[&B].is_at_rest() && !desk.connected);
    desk.connect();
    assert!(!desk.copies[&A].is_joined(B), "a quiesced daemon accepts no session");
    desk.disconnect();
    desk.restart(B, desk.image(B));
    desk.connect();
    assert_eq!((to_copy(&desk), &desk.completed[..]), (Some(0), &[(1, true), (2, true)][..]));
    assert_eq!(desk.wants, [], "the in-sync set is unchanged");
}

#[test]
fn a_primary_quiesces_with_clean_bitmaps() {
    let mut desk = Desk::both();
    desk.ask(write(1));
    assert_ne!(desk.copies[&A].marked(B, 0), 0);
    desk.held.insert(A);
    desk.ask(other(2));
    desk.input(A, Input::Rest);
    desk.ask(write(3));
    assert!(!desk.copies[&A].is_at_rest());
    while desk.held.contains(&A) || !desk.kept.is_empty() {
        desk.release(A);
    }
    assert_eq!(desk.completed, [(1, true), (2, true)], "held requests are left to the next daemon");
    assert!(desk.copies[&A].is_at_rest());
    assert_eq!([desk.copies[&A].marked(B, 0), desk.copies[&B].marked(A, 0)], [0, 0]);
}

#[test]
fn quiescing_a_stalled_standby_times_out() {
    let mut desk = Desk::both();
    desk.held.insert(B);
    desk.ask(write(1));
    desk.input(B, Input::Rest);
    desk.run(400);
    assert!(desk.connected);
    desk.run(200);
    assert!(!desk.connected && !desk.copies[&B].is_at_rest());
    desk.kept.clear();
    desk.held.clear();
    desk.restart(B, desk.image(B));
    desk.odd.insert((B, 0));
    desk.connect();
    assert_eq!((to_copy(&desk), &desk.completed[..]), (Some(1), &[(1, true)][..]), "the unconfirmed block is resynced");
}
