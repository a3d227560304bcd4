use super::*;
use crate::joining::JoinStage;
use crate::message::Refusal;
use crate::voter::Register;
use crate::{Ballot, Epoch, Incarnation, VoterList};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];
const LEASE: Duration = Duration::from_secs(2);
const INCARNATION: Incarnation = Incarnation { boot: 1, nonce: 1 };
const RENEW: ToVoter = ToVoter::Renew {
    epoch: Epoch(1),
    incarnation: INCARNATION,
    round: 1,
};

/// A disk with the instances of nodes 0 and 1. Every request covers the same resource.
struct Bench {
    sectors: Vec<Option<Sector>>,
    voters: [DiskVoter; 2],
    now: Timestamp,
}

fn list() -> VoterList {
    VoterList::new(&NODES, &[])
}

fn instance(era: u32, lease: Duration, nonce: u64) -> DiskVoter {
    let setup = VoterSetup {
        me: NODES[2],
        candidates: NODES[..2].to_vec(),
        timetable: Timetable::new(lease),
        lease_max: LEASE,
        voters: NODES.to_vec(),
        list: list(),
        fence_pair: false,
        has_data: false,
        era,
        declared_lost: false,
        list_confirmed: false,
        boot: 0,
        booted: Timestamp::default(),
    };
    DiskVoter::new(GROUPS.map(|group| (group, setup.clone())), nonce)
}

fn ballot(node: usize, counter: u64) -> Ballot {
    Ballot {
        counter,
        node: NODES[node],
        nonce: 0,
    }
}

fn accept(node: usize) -> ToVoter {
    ToVoter::Accept {
        ballot: ballot(node, 1),
        value: LeaseRecord::lease_term(Epoch(1), NODES[node], INCARNATION),
    }
}

fn prepare(node: usize) -> ToVoter {
    ToVoter::Prepare {
        ballot: ballot(node, 2),
        park: false,
        fenced: None,
    }
}

impl Bench {
    /// Bootstraps an empty disk with two fresh peers.
    fn new() -> Bench {
        let voters = [instance(0, LEASE, 1), instance(0, LEASE, 2)];
        let mut bench = Bench {
            sectors: vec![None; 3],
            voters,
            now: Timestamp::default(),
        };
        for stage in [JoinStage::Fresh, JoinStage::Ready] {
            for node in [0, 1, 0, 1, 0, 1] {
                bench.wait(Duration::from_millis(100));
                bench.cycle(node);
                for (group, query) in bench.voters[node].take_messages() {
                    if let DiskMessage::Peer {
                        to,
                        list,
                        message: VoterMessage::Recall { round, .. },
                    } = query
                    {
                        let message = VoterMessage::Recalled {
                            round,
                            stage,
                            register: Register::default(),
                            boot: 1,
                        };
                        bench.voters[node].submit(
                            group,
                            DiskRequest::Peer {
                                from: to,
                                list,
                                message,
                            },
                        );
                    }
                }
                bench.cycle(node);
            }
        }
        for node in [0, 1] {
            bench.cycle(node);
            bench.replies(node);
            let votes = |group: &GroupId| {
                matches!(
                    bench.voters[node].state(*group),
                    Some((VoterState::Voting(_), _))
                )
            };
            assert!(GROUPS.iter().all(votes));
        }
        assert_eq!(bench.sectors[2], None, "each group has one sector");
        bench
    }

    fn wait(&mut self, span: Duration) {
        self.now = self.now.plus(span);
    }

    fn submit(&mut self, node: usize, group: usize, message: ToVoter) {
        let resources = ResourceSet::from([ResourceId(7)]);
        let request = DiskRequest::Client {
            from: NODES[node],
            list: list().digest(),
            resources,
            message,
        };
        self.voters[node].submit(GROUPS[group], request);
    }

    fn read(&mut self, node: usize) -> Vec<SectorWrite> {
        self.voters[node].start_read();
        self.voters[node].on_read(self.now, &self.sectors)
    }

    fn write(&mut self, node: usize, writes: Vec<SectorWrite>) {
        for SectorWrite {
            index,
            expected,
            new,
        } in writes
        {
            let is_match = self.sectors[index] == expected;
            self.voters[node].on_written(new.group, is_match);
            if is_match {
                self.sectors[index] = Some(new);
            }
        }
    }

    fn cycle(&mut self, node: usize) {
        loop {
            let writes = self.read(node);
            self.write(node, writes);
            if !self.voters[node].needs_read() {
                return;
            }
        }
    }

    fn replies(&mut self, node: usize) -> Vec<FromVoter> {
        let reply = |(_, message): (GroupId, DiskMessage)| match message {
            DiskMessage::Reply { message, .. } => Some(message),
            _ => None,
        };
        self.voters[node]
            .take_messages()
            .into_iter()
            .filter_map(reply)
            .collect()
    }

    fn ask(&mut self, node: usize, group: usize, message: ToVoter) -> Vec<FromVoter> {
        self.submit(node, group, message);
        self.cycle(node);
        self.replies(node)
    }

    /// Lets both nodes decide on the same read, and returns how many are granted a lease.
    fn race(&mut self, groups: [usize; 2]) -> usize {
        let writes = [0, 1].map(|node| {
            self.submit(node, groups[node], accept(node));
            self.read(node)
        });
        writes
            .into_iter()
            .enumerate()
            .for_each(|(node, writes)| self.write(node, writes));
        let granted = [0, 1].map(|node| {
            self.cycle(node);
            is_granted(&self.replies(node))
        });
        granted.into_iter().filter(|granted| *granted).count()
    }
}

fn is_granted(replies: &[FromVoter]) -> bool {
    matches!(
        replies,
        [FromVoter::Accepted { .. } | FromVoter::Renewed { granted: true, .. }]
    )
}

fn is_promised(replies: &[FromVoter]) -> bool {
    matches!(replies, [FromVoter::Promise { .. }])
}

/// Asserts that `holds` is true, and that each of `faults` makes it false.
fn check(faults: &[Fault], holds: impl Fn(Bench) -> bool) {
    assert!(holds(Bench::new()), "the rule of {faults:?} is violated");
    #[cfg(feature = "faults")]
    for fault in faults {
        let bench = Bench::new();
        crate::fault::disable_rule(Some(*fault));
        let has_held = holds(bench);
        crate::fault::disable_rule(None);
        assert!(!has_held, "{fault:?} has no effect");
    }
}

#[test]
fn q1_only_one_of_two_concurrent_decisions_is_answered() {
    check(&[Fault::DiskRepliesUnwritten], |mut bench| {
        bench.race([0, 0]) == 1
    });
}

#[test]
fn q2_a_renewal_through_the_other_instance_blocks_a_bid_until_it_has_expired() {
    check(
        &[Fault::DiskGrantNotCounted, Fault::DiskChangeIgnored],
        |mut bench| {
            assert!(is_granted(&bench.ask(0, 0, accept(0))));
            bench.cycle(1);
            bench.wait(LEASE * 2);
            assert!(is_granted(&bench.ask(0, 0, RENEW)));
            bench.cycle(1);
            bench.wait(LEASE);
            let early = bench.ask(1, 0, prepare(1));
            bench.wait(LEASE / 5);
            assert!(is_promised(&bench.ask(1, 0, prepare(1))));
            assert!(!is_granted(&bench.ask(0, 0, RENEW)));
            matches!(
                early[..],
                [FromVoter::Refused {
                    why: Refusal::LeaseLive,
                    live: Some(_),
                    ..
                }]
            )
        },
    );
}

#[test]
fn q2_a_write_with_an_unknown_outcome_may_have_granted_a_lease() {
    let mut bench = Bench::new();
    bench.submit(0, 0, accept(0));
    let write = bench.read(0).remove(0);
    bench.voters[0].on_written(GROUPS[0], false);
    bench.sectors[write.index] = Some(write.new);
    assert!(matches!(
        bench.ask(0, 0, ToVoter::Read)[..],
        [FromVoter::State { live: Some(_), .. }]
    ));
}

#[test]
fn q2_a_new_instance_is_quarantined_until_the_term_is_released() {
    let mut bench = Bench::new();
    assert!(is_granted(&bench.ask(0, 0, accept(0))));
    bench.voters[1] = instance(0, LEASE, 3);
    assert!(!is_promised(&bench.ask(1, 0, prepare(1))));
    bench.ask(
        0,
        0,
        ToVoter::Release {
            epoch: Epoch(1),
            incarnation: INCARNATION,
        },
    );
    bench.voters[0] = instance(0, LEASE, 4);
    assert!(!is_granted(&bench.ask(0, 0, RENEW)));
    assert!(is_promised(&bench.ask(1, 0, prepare(1))));
}

#[test]
fn idle_instances_with_different_leases_do_not_write() {
    let mut bench = Bench::new();
    assert!(is_granted(&bench.ask(0, 0, accept(0))));
    bench.voters[1] = instance(0, LEASE * 2, 3);
    for node in [1, 0, 1, 0] {
        bench.wait(LEASE);
        bench.submit(node, 0, ToVoter::Read);
        assert!(bench.read(node).is_empty());
    }
}

#[test]
fn q3_two_groups_are_not_granted_the_same_resource() {
    check(
        &[Fault::DiskIgnoresResources, Fault::DiskGrantUnconfirmed],
        |mut bench| bench.race([0, 1]) < 2,
    );
    let mut bench = Bench::new();
    assert!(is_granted(&bench.ask(0, 0, accept(0))));
    assert!(!is_granted(&bench.ask(1, 1, accept(1))));
    assert!(
        is_granted(&bench.ask(0, 0, RENEW)),
        "the refused group does not disturb the holder"
    );
    bench.cycle(1);
    bench.wait(LEASE * 2);
    assert!(is_granted(&bench.ask(1, 1, accept(1))));
}

#[test]
fn q4_an_instance_from_before_an_override_does_not_vote() {
    check(&[Fault::DiskIgnoresEra], |mut bench| {
        assert!(is_granted(&bench.ask(0, 0, accept(0))));
        bench.voters[1] = instance(1, LEASE, 3);
        bench.cycle(1);
        !is_granted(&bench.ask(0, 0, RENEW))
    });
}

#[test]
fn q4_a_restored_sector_is_a_lost_register_for_both_instances() {
    check(&[Fault::DiskRollbackIgnored], |mut bench| {
        let snapshot = bench.sectors.clone();
        assert!(is_granted(&bench.ask(0, 0, accept(0))));
        bench.sectors = snapshot;
        bench.cycle(0);
        !is_promised(&bench.ask(1, 0, prepare(1)))
    });
}
