//! When a group moves, for situations that involve clients, probes and other members.

use super::*;
use nix::errno::Errno;

impl Primary {
    /// Returns a primary that has served for a long time.
    fn settled() -> Primary {
        let mut primary = Primary::new(true);
        primary.run(200, idle);
        primary
    }

    fn add(&mut self, unit: &str, phase: Phase) -> &mut Service {
        self.others = vec![Service {
            unit: unit.into(),
            phase,
            entered: Some(self.now - Duration::from_secs(100)),
            left: Some(self.now),
            was_stopped: phase == Phase::Stopped,
            ..Service::default()
        }];
        &mut self.others[0]
    }

    fn pass_probe(&mut self) {
        self.add("cluster-probe-1.service", Phase::Running);
    }

    fn fail_probe(&mut self, errno: Errno) {
        self.add("cluster-probe-1.service", Phase::InTransition)
            .error = Some((errno, "no".into()));
    }

    /// Crashes the service every two seconds, and returns the second in which the group moves.
    fn crash_for(&mut self, seconds: u64) -> Option<u64> {
        (0..seconds).find(|second| {
            match second % 2 {
                0 => self.exit(Some("exit-code")),
                _ => self.restart(),
            }
            self.step(idle(0))
        })
    }
}

fn stopped(_: u64) -> Sample {
    Sample {
        is_suspended: true,
        ..holding(0)
    }
}

fn reserved(_: u64) -> Sample {
    Sample {
        has_own_network: true,
        ..hung(0)
    }
}

/// The server accepts every client and answers none. Each gives up after a second.
fn deadlocked(second: u64) -> Sample {
    let client = |id| {
        (
            id,
            Connection {
                read: 80,
                written: 0,
                is_closed: id < second,
            },
        )
    };
    sample(
        Port::Tcp(80),
        Queue {
            accepted: (0..=second).map(client).collect(),
            ..Queue::default()
        },
    )
}

/// A client that keeps waiting arrives just after the stall has begun.
fn joined(second: u64) -> Sample {
    let mut sample = deadlocked(second);
    let queue = sample.ports.get_mut(&Port::Tcp(80)).unwrap();
    queue
        .accepted
        .entry(2)
        .and_modify(|it| it.is_closed = false);
    sample
}

/// A container works on one request, and has a connection to a database.
fn contained(_: u64) -> Sample {
    let mut sample = idle(0);
    sample.contained.add_table(
        "sl local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode
         0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 41
         1: 0200580A:0050 030200C0:9C40 01 00000000:00000000 00:00000000 00000000 0 0 42
         2: 0200580A:9C41 090200C0:1538 01 00000000:00000000 00:00000000 00000000 0 0 43",
    );
    assert_eq!(Vec::from_iter(sample.contained.open()), [42]);
    sample
}

#[test]
fn a_group_moves_only_on_good_evidence() {
    type Prepare = fn(&mut Primary);
    type Row = (&'static str, Prepare, fn(u64) -> Sample, Option<u64>);
    let nothing: Prepare = |_| {};
    let late: Prepare = |it| it.fail_probe(Errno::ETIMEDOUT);
    let rejected: Prepare = |it| it.fail_probe(Errno::EPROTO);
    let migrating: Prepare = |it| {
        it.service.start_timeout = Duration::from_secs(600);
        it.restart();
        it.fail_probe(Errno::ECONNREFUSED);
    };
    let reloaded: Prepare = |it| it.service.reloaded = Some(it.now + Duration::from_secs(1));
    let reloading: Prepare = |it| {
        it.service.reloaded = Some(it.now + Duration::from_secs(1));
        it.fail_probe(Errno::ETIMEDOUT);
    };
    let maintained: Prepare = |it| _ = it.add("db.service", Phase::Stopped);
    let silent: Prepare = |it| _ = it.add("cluster-probe-1.service", Phase::InTransition);

    let rows: [Row; 18] = [
        ("probe of a busy container", late, contained, Some(300)),
        ("reload", reloaded, hung, Some(90)),
        ("probe after a reload", reloading, idle, Some(90)),
        ("long request", nothing, holding, Some(300)),
        ("stopped with a client", nothing, stopped, Some(20)),
        ("passing probe", Primary::pass_probe, hung, None),
        ("stopped, probed", Primary::pass_probe, stopped, Some(20)),
        ("published port", Primary::restart, reserved, None),
        ("early listener", Primary::restart, hung, Some(90)),
        ("migration", migrating, idle, Some(600)),
        ("error page", rejected, holding, Some(4)),
        ("probe of a busy server", late, holding, Some(300)),
        ("probe before a client", late, joined, Some(300)),
        ("probe during a download", late, downloading, None),
        ("probe of a stopped server", late, stopped, Some(4)),
        ("probe of a deadlock", late, deadlocked, Some(4)),
        ("probe without a result", silent, idle, Some(99)),
        ("stopped database", maintained, hung, None),
    ];
    for (name, prepare, sample, moves_at) in rows {
        let mut primary = Primary::settled();
        prepare(&mut primary);
        assert_eq!(primary.run(1000, sample), moves_at, "{name}");

        let mut primary = Primary::settled();
        prepare(&mut primary);
        primary.holding.suspects = ["web.service", "cluster-probe-1.service"]
            .map(unit_hash)
            .into();
        assert_eq!(primary.run(25, sample), None, "{name}, after a move");
        if ["early listener", "migration"].contains(&name) {
            assert_eq!(primary.run(270, sample), None, "{name}");
            assert_eq!(primary.actions(), [], "{name}");
            let outlook = primary.supervisor.outlook(&primary.holding, primary.now);
            assert!(outlook.unwrap().contains("is restarted here in"), "{name}");
        }
    }
}

#[test]
fn crashes_count_only_once_the_other_members_run() {
    for phase in [Phase::Stopped, Phase::InTransition] {
        let mut primary = Primary::settled();
        primary.add("db.service", phase);
        assert_eq!(primary.crash_for(600), None);
        primary.add("db.service", Phase::Running);
        assert_eq!(primary.crash_for(600), Some(12));
    }
}

#[test]
fn a_member_that_stops_with_the_faulty_one_is_not_in_maintenance() {
    let mut primary = Primary::settled();
    primary.add("bound.service", Phase::Stopped).needs = vec!["web.service".into()];
    assert_eq!(primary.crash_for(600), Some(12));
}

#[test]
fn discarded_evidence_must_be_collected_again() {
    let mut primary = Primary::settled();
    assert_eq!(primary.run(19, hung), None);
    primary.supervisor.discard_evidence(primary.now);
    assert_eq!(primary.run(60, hung), Some(19));

    let mut primary = Primary::settled();
    primary.holding.is_paused = true;
    primary.fail_probe(Errno::EPROTO);
    assert_eq!(primary.run(60, idle), None);
    primary.holding.is_paused = false;
    assert_eq!(primary.run(60, idle), Some(8));
}

#[test]
fn one_hung_worker_of_a_shared_port_is_reported() {
    let others_serve = |second| {
        let accepted = [(second + 1, Connection::default())].into();
        sample(
            Port::Tcp(80),
            Queue {
                length: 1,
                waiting: [0].into(),
                accepted,
            },
        )
    };
    let mut primary = Primary::settled();
    assert_eq!(primary.run(600, others_serve), None);
    assert_eq!(primary.causes(), [Cause::ServiceFault]);
}

#[test]
fn one_failed_check_does_not_undo_the_progress_that_a_probe_has_shown() {
    let mut primary = Primary::settled();
    primary.pass_probe();
    assert_eq!(primary.run(600, hung), None);
    primary.others[0].error = Some((Errno::ETIMEDOUT, "late".into()));
    assert_eq!(primary.run(10, hung), None);
}

#[test]
fn an_outage_dates_from_the_first_sign_of_the_fault() {
    // The scan's interval is 1 s, and the probe's interval and timeout are 3 s together.
    for (sample, excess) in [(hung as fn(u64) -> Sample, 0), (idle, 1)] {
        let mut primary = Primary::settled();
        primary.pass_probe();
        primary.step(idle(0));
        let last_answer = primary.now;
        primary.step(sample(0));
        primary.fail_probe(Errno::ETIMEDOUT);
        assert!(primary.run(60, sample).is_some());

        let waited = primary.supervisor.unanswered_for(primary.now);
        let expected = primary.now - last_answer + Duration::from_secs(excess);
        assert_eq!(waited, Some(expected));
    }
}

#[test]
fn a_probe_restarts_healthy_members_only_if_no_other_explains_its_failure() {
    let restarted = |has_failed: bool, sample: fn(u64) -> Sample| {
        let mut primary = Primary::settled();
        primary.holding.standbys.clear();
        primary.fail_probe(Errno::ETIMEDOUT);
        primary.others.push(Service {
            unit: "db.service".into(),
            invocation: "db".into(),
            ..primary.service.clone()
        });
        if has_failed {
            primary.service.phase = Phase::Stopped;
            // Each attempt to start it clears its failure first.
            primary.service.is_listed = true;
        }
        primary.run(8, sample);
        let recoveries = primary.supervisor.recoveries();
        Vec::from_iter(recoveries.iter().map(|it| it.unit.clone()))
    };
    assert_eq!(restarted(false, idle), ["web.service", "db.service"]);
    assert_eq!(restarted(false, hung), ["web.service"]);
    assert!(restarted(true, idle).is_empty());
}

#[test]
fn a_fault_after_a_cure_is_a_new_one() {
    for (healthy, moves) in [(30, false), (70, true)] {
        let mut primary = Primary::settled();
        primary.holding.suspects = vec![unit_hash("web.service")];
        primary.run(healthy, idle);
        assert_eq!(primary.crash_for(25).is_some(), moves);
    }
}

#[test]
fn a_server_of_the_previous_primary_is_up_only_once_it_listens() {
    let text = include_str!("../../../../../kdl-examples/workloads/nginx.kdl");
    let mut group = Config::parse("", text).unwrap().groups.remove(0);
    group.probes.clear();
    let mut primary = Primary::new(true);
    primary.supervisor = Supervisor::new(&group, None);
    primary.progress = Progress::default();
    primary
        .supervisor
        .expect_servers(&[unit_hash("web.service")]);
    primary.restart();

    let is_up =
        |it: &Primary| !it.supervisor.is_down(it.now) && !it.supervisor.is_on_probation(false);
    for _ in 0..60 {
        primary.step(Sample::default());
        assert!(!is_up(&primary));
    }
    primary.step(idle(0));
    assert!(is_up(&primary));
    assert_eq!(
        primary.supervisor.server_units(),
        [unit_hash("web.service")]
    );
}
