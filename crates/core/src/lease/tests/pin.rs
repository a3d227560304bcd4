//! The manual pair, the pinned primary and the takeover (P1 to P9).

use super::fixture::*;
use crate::lease::{
    Command, FenceConfig, Input, Lease, LeaseConfig, PhaseName, PinRecord, ReplicaState,
    RequestOutcome, TakeoverRefusal,
};
use crate::message::{FromVoter, Pause, PeerMessage, Pin, ToVoter};
use crate::voter::{Register, VolatileState, Voter};
use crate::{Checkpoint, Epoch, NodeId, NodeSet, Timetable};
use std::time::Duration;

pub const WITNESS: NodeId = VOTERS[0];
const PAIR: &[NodeId] = &[A, B];
pub const THREE: &[NodeId] = &[A, B, WITNESS];
const TAKEOVER: Input = Input::Takeover {
    request: 7,
    from: A,
};

pub fn settings(me: NodeId, voters: &[NodeId]) -> LeaseConfig {
    let fence = FenceConfig {
        silence: LEASE / 4,
        delay: Duration::ZERO,
        votes: false,
        devices: both(),
    };
    LeaseConfig {
        voters: voters.to_vec(),
        fence: Some(fence),
        ..config(me, PAIR)
    }
}

fn both() -> NodeSet {
    NodeSet::from_nodes([A, B]).unwrap()
}

/// Starts a cluster in which A is primary. Two voters are a manual pair with replicated data.
pub fn start(voters: &[NodeId], gates: bool) -> VirtualCluster {
    let is_manual = voters.len() == 2;
    let voter = |id: NodeId| {
        let voter = Voter::new(
            PAIR.to_vec(),
            Timetable::new(LEASE),
            Register::default(),
            VolatileState::default(),
            None,
        );
        let peer = if id == A { B } else { A };
        (
            id,
            if is_manual {
                voter.with_fence_vote(peer, Some(peer.0))
            } else {
                voter
            },
        )
    };
    let mut cluster =
        VirtualCluster::with_voters(voters.iter().copied().map(voter).collect(), Vec::new());
    cluster.gates = gates;
    cluster.local_votes = true;
    for me in [A, B] {
        let data = is_manual.then_some(ReplicaState {
            is_initial: me == A,
            promotable: true,
        });
        let lease = Lease::new(
            LeaseConfig {
                data,
                ..settings(me, voters)
            },
            cluster.now,
            me.0,
            me.0,
        );
        cluster
            .leases
            .insert(me, lease.with_manual_failover(is_manual));
    }
    [A, B]
        .into_iter()
        .for_each(|node| cluster.input(node, Input::Standby(true)));
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster
}

fn manual_pair() -> VirtualCluster {
    let mut cluster = start(PAIR, true);
    cluster.input(A, Input::InSync(both()));
    cluster.run(1200);
    cluster
}

fn pinned() -> VirtualCluster {
    let mut cluster = start(THREE, true);
    cluster.input(B, Input::Pin);
    cluster.run(2400);
    assert!(
        [A, B]
            .iter()
            .all(|node| cluster.leases[node].pin_status().effective)
    );
    cluster
}

fn isolate_a(cluster: &mut VirtualCluster) {
    cluster.partitioned.insert(A);
    cluster.run(5000);
}

fn power_off_a(cluster: &mut VirtualCluster) {
    cluster.leases.remove(&A);
    isolate_a(cluster);
}

pub fn has_fenced(cluster: &VirtualCluster) -> bool {
    cluster
        .commands
        .iter()
        .any(|(.., command)| matches!(command, Command::Fence(_)))
}

fn last_record(cluster: &VirtualCluster, node: NodeId) -> Option<PinRecord> {
    cluster
        .commands
        .iter()
        .rev()
        .find_map(|(who, _, command)| match command {
            Command::PersistPin(record) if *who == node => Some(*record),
            _ => None,
        })
}

#[test]
fn p1_only_a_claimed_term_runs_on_its_own_voter() {
    for is_claimed in [true, false] {
        let mut cluster = start(PAIR, is_claimed);
        isolate_a(&mut cluster);
        assert_eq!(cluster.primary_node(), is_claimed.then_some(A));
        assert_eq!(cluster.status(A).quorum, is_claimed);
    }
}

#[test]
fn p1_a_value_that_was_chosen_alone_reaches_the_other_voter() {
    let mut cluster = manual_pair();
    cluster.partitioned.insert(B);
    cluster.input(A, Input::InSync(NodeSet::only(A)));
    assert_eq!(cluster.leases[&A].ack_set(), Some(NodeSet::only(A)));
    let prepare = ToVoter::Prepare {
        ballot: cluster.voters[&A].register().promised,
        park: false,
        fenced: None,
    };
    cluster
        .voters
        .get_mut(&B)
        .unwrap()
        .handle(cluster.now, A, prepare); // only the accept was lost
    cluster.partitioned.clear();
    cluster.run(1200);
    assert_eq!(
        cluster.voters[&B].register().accepted,
        cluster.voters[&A].register().accepted
    );
}

#[test]
fn p2_a_manual_pair_switches_over_but_never_fails_over() {
    let mut cluster = manual_pair();
    cluster.ask(A, Some(B));
    cluster.run(1200);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.leases.remove(&B);
    cluster.partitioned.insert(B);
    cluster.run(10_000);
    cluster.input(A, Input::FenceBegins { node: B });
    assert_eq!(
        (cluster.primary_node(), cluster.leases[&A].fence_target()),
        (None, None)
    );
    assert!(!has_fenced(&cluster));
}

#[test]
fn p3_p7_a_promise_outlasts_a_resume_and_prevents_fencing() {
    let mut cluster = pinned();
    cluster.partitioned.insert(A);
    cluster.input(B, Input::Pause(false));
    cluster.run(10_000);
    assert_eq!(cluster.phase(A), PhaseName::Held);
    assert_eq!(cluster.acquired(B), None);
    assert!(!has_fenced(&cluster));
}

#[test]
fn p3_a_promise_ends_an_open_bid() {
    let mut cluster = start(THREE, true);
    let accepts = |cluster: &VirtualCluster| {
        cluster
            .sent(B, |message| matches!(message, ToVoter::Accept { .. }))
            .len()
    };
    cluster.accepted_is_lost = true;
    cluster.partitioned.insert(A);
    cluster.run(1300);
    let before = accepts(&cluster);
    assert!(before > 0);
    let pin = Pin {
        epoch: Epoch(1),
        version: 1,
        holder: A,
    };
    cluster.input(
        B,
        Input::Peer {
            from: A,
            message: PeerMessage::Pin {
                pin,
                wish: 0,
                effective: false,
            },
        },
    );
    cluster.run(1200);
    assert_eq!(accepts(&cluster), before);
}

#[test]
fn p4_a_pin_needs_every_stored_promise_and_then_a_refresh() {
    for (stalled, accepted_is_lost) in [(Some(A), false), (Some(B), false), (None, true)] {
        let mut cluster = start(THREE, true);
        cluster.stalled_disks.extend(stalled);
        cluster.accepted_is_lost = accepted_is_lost;
        cluster.input(A, Input::Pin);
        cluster.run(2400);
        assert!(!cluster.leases[&A].pin_status().effective);
        isolate_a(&mut cluster);
        assert_ne!(cluster.phase(A), PhaseName::Held, "{stalled:?}");
    }
}

#[test]
fn p5_an_isolated_restart_resumes_the_pin_only_with_the_same_nodes() {
    let more_candidates = LeaseConfig {
        candidates: vec![A, B, C],
        ..settings(A, THREE)
    };
    let other_voters = settings(A, &[A, B, VOTERS[1]]);
    for (config, is_resumed) in [
        (settings(A, THREE), true),
        (more_candidates, false),
        (other_voters, false),
    ] {
        let mut cluster = pinned();
        isolate_a(&mut cluster);
        let lease = Lease::new(config, cluster.now, A.0, 99)
            .with_pause(Pause {
                version: 1,
                on: true,
                is_stopped: false,
            })
            .with_pin(last_record(&cluster, A).unwrap(), false)
            .readopt(cluster.published(A).unwrap(), false);
        cluster.leases.insert(A, lease);
        cluster.run(5000);
        assert_eq!(cluster.phase(A) == PhaseName::Held, is_resumed);
    }
}

#[test]
fn p6_a_release_waits_for_a_majority_and_for_the_last_solo_grant() {
    let mut cluster = pinned();
    isolate_a(&mut cluster);
    cluster.input(A, Input::Pause(false));
    cluster.run(5000);
    assert_eq!(cluster.phase(A), PhaseName::Held);
    cluster.partitioned.clear();
    cluster.run(1200);
    assert_eq!(cluster.leases[&B].pin_status().promised_to, Some(A));
    cluster.run(4000);
    assert_eq!(cluster.leases[&B].pin_status().promised_to, None);
    isolate_a(&mut cluster);
    assert_eq!(cluster.primary_node(), Some(B));
}

#[test]
fn p6_a_release_needs_a_refresh_and_a_durable_record() {
    for (stalled, accepted_is_lost) in [(Some(A), false), (None, true)] {
        let mut cluster = pinned();
        cluster.stalled_disks.extend(stalled);
        cluster.accepted_is_lost = accepted_is_lost;
        cluster.input(A, Input::Pause(false));
        cluster.run(5000);
        assert!(
            [A, B]
                .iter()
                .all(|node| cluster.leases[node].pin_status().promised_to == Some(A))
        );
    }
}

#[test]
fn p6_the_pin_follows_a_switchover() {
    let mut cluster = pinned();
    cluster.ask(A, Some(B));
    cluster.run(3600);
    let status = cluster.leases[&A].pin_status();
    assert_eq!(
        (cluster.primary_node(), status.promised_to, status.effective),
        (Some(B), Some(B), true)
    );
}

#[test]
fn a_plain_pause_stores_and_sends_no_pin() {
    let mut cluster = start(THREE, true);
    cluster.input(A, Input::Pause(true));
    isolate_a(&mut cluster);
    assert_eq!(cluster.primary_node(), None);
    assert!(!cluster.commands.iter().any(|(.., command)| {
        matches!(
            command,
            Command::PersistPin(_)
                | Command::ToPeer {
                    message: PeerMessage::Pin { .. },
                    ..
                }
        )
    }));
}

#[test]
fn p8_a_takeover_needs_a_silent_primary() {
    for mut cluster in [manual_pair(), pinned()] {
        assert_eq!(
            cluster.leases[&B].check_takeover(A),
            Err(TakeoverRefusal::Heard)
        );
        assert_eq!(
            cluster.leases[&B].check_takeover(C),
            Err(TakeoverRefusal::NotNeeded)
        );
        power_off_a(&mut cluster);
        assert_eq!(cluster.primary_node(), None);
        cluster.input(B, TAKEOVER);
        cluster.run(5000);
        assert_eq!(
            cluster.last_answer().map(|(.., verdict)| verdict),
            Some(RequestOutcome::Held(Epoch(2)))
        );
        assert_eq!(cluster.primary_node(), Some(B));
        assert_ne!(cluster.leases[&B].pin_status().promised_to, Some(A));
    }
}

#[test]
fn p8_a_replica_that_is_recorded_as_out_of_sync_is_refused() {
    let mut cluster = start(PAIR, true);
    power_off_a(&mut cluster);
    assert_eq!(
        cluster.leases[&B].check_takeover(A),
        Err(TakeoverRefusal::NotInSync)
    );
}

#[test]
fn p8_a_drop_that_only_the_primarys_voter_has_reported_is_refused() {
    let mut cluster = manual_pair();
    cluster.partitioned.insert(A);
    cluster.input(A, Input::InSync(NodeSet::only(A)));
    let Register { promised, accepted } = *cluster.voters[&A].register();
    assert_eq!(accepted.unwrap().1.copies.insync, NodeSet::only(A));
    let message = FromVoter::State {
        promised,
        accepted,
        live: None,
        peer_voter: Some(B.0),
    };
    cluster.input(B, Input::Voter { from: A, message });
    power_off_a(&mut cluster);
    assert_eq!(
        cluster.voters[&B]
            .register()
            .accepted
            .unwrap()
            .1
            .copies
            .insync,
        both()
    );
    assert_eq!(
        cluster.leases[&B].check_takeover(A),
        Err(TakeoverRefusal::NotInSync)
    );
}

#[test]
fn p8_a_waiver_ends_with_its_request() {
    let mut cluster = pinned();
    power_off_a(&mut cluster);
    cluster.input(B, Input::Pause(false));
    cluster.accepted_is_lost = true;
    cluster.input(B, TAKEOVER);
    cluster.leases.get_mut(&B).unwrap().withdraw(7);
    cluster.accepted_is_lost = false;
    cluster.run(5000);
    assert_eq!(cluster.primary_node(), None);
}

#[test]
fn p9_the_old_primary_does_not_depose_the_new_one() {
    let mut cluster = manual_pair();
    cluster.partitioned.insert(A);
    (1..100).for_each(|step| cluster.input(A, Input::Noted(Checkpoint::at(Epoch(1), step))));
    power_off_a(&mut cluster);
    cluster.input(B, TAKEOVER);
    cluster.run(1200);
    assert!(cluster.voters[&B].register().promised > cluster.voters[&A].register().promised);
    cluster.partitioned.clear();
    cluster.voters.get_mut(&B).unwrap().peer_returned(9);
    cluster.run(5000);
    assert_eq!(cluster.primary_node(), Some(B));
    assert_eq!(
        cluster.voters[&A]
            .register()
            .accepted
            .map(|(_, value)| value.holder),
        Some(B)
    );
}

#[cfg(feature = "faults")]
#[test]
fn each_seeded_fault_fails_its_test() {
    use crate::fault::{Fault, disable_rule};
    let tests: [(Fault, fn()); 13] = [
        (
            Fault::SoloBeforeClaim,
            p1_only_a_claimed_term_runs_on_its_own_voter,
        ),
        (
            Fault::SoloValueNotSpread,
            p1_a_value_that_was_chosen_alone_reaches_the_other_voter,
        ),
        (Fault::PromiseKeepsProposal, p3_a_promise_ends_an_open_bid),
        (
            Fault::PinEchoedBeforeStored,
            p4_a_pin_needs_every_stored_promise_and_then_a_refresh,
        ),
        (
            Fault::PinWithoutEchoes,
            p4_a_pin_needs_every_stored_promise_and_then_a_refresh,
        ),
        (
            Fault::PinWithoutRefresh,
            p4_a_pin_needs_every_stored_promise_and_then_a_refresh,
        ),
        (
            Fault::PinSurvivesReconfiguration,
            p5_an_isolated_restart_resumes_the_pin_only_with_the_same_nodes,
        ),
        (
            Fault::UnpinWithoutWaiting,
            p6_a_release_waits_for_a_majority_and_for_the_last_solo_grant,
        ),
        (
            Fault::UnpinWithoutRefresh,
            p6_a_release_needs_a_refresh_and_a_durable_record,
        ),
        (
            Fault::PinnedIsFenced,
            p3_p7_a_promise_outlasts_a_resume_and_prevents_fencing,
        ),
        (
            Fault::TakeoverWhileHeard,
            p8_a_takeover_needs_a_silent_primary,
        ),
        (
            Fault::TakeoverOutlivesRequest,
            p8_a_waiver_ends_with_its_request,
        ),
        (
            Fault::TakeoverKeepsBallot,
            p9_the_old_primary_does_not_depose_the_new_one,
        ),
    ];
    let passes = |(fault, test): &(Fault, fn())| {
        disable_rule(Some(*fault));
        let result = std::panic::catch_unwind(test);
        disable_rule(None);
        result.is_ok()
    };
    let missed: Vec<Fault> = tests
        .into_iter()
        .filter(passes)
        .map(|(fault, _)| fault)
        .collect();
    assert_eq!(missed, []);
}
