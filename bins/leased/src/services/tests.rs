mod simulator;
mod situations;

use super::attempts::{Attempt, Standby, unit_hash};
use super::progress::{Progress, Sample};
use super::queue::Queue;
use super::state::{Phase, Scan, Service};
use super::supervisor::{Decision, Holding, Supervisor};
use hotspare_address::queues::{Connection, Port};
use hotspare_config::Config;
use hotspare_core::eligibility::Cause;
use hotspare_core::{Epoch, NodeId};
use hotspare_ipc::strays::RecoveryAction;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A primary with one service, in steps of one second.
struct Primary {
    supervisor: Supervisor,
    progress: Progress,
    service: Service,
    /// Probes, and members that start before the service.
    others: Vec<Service>,
    holding: Holding,
    now: Instant,
    age: Duration,
}

impl Primary {
    fn new(fails_over_on_hang: bool) -> Primary {
        let text = include_str!("../../../../kdl-examples/workloads/nginx.kdl");
        let mut group = Config::parse("", text).unwrap().groups.remove(0);
        group.fails_over_on_hang = fails_over_on_hang;
        let mut primary = Primary {
            supervisor: Supervisor::new(&group, None),
            others: Vec::new(),
            progress: Progress::default(),
            service: Service {
                unit: "web.service".into(),
                start_timeout: Duration::from_secs(90),
                ..Service::default()
            },
            holding: Holding {
                epoch: Epoch(1),
                is_stopping: false,
                is_paused: false,
                standbys: vec![Standby {
                    node: NodeId::from_name("beta"),
                    is_ready: true,
                    attempt: Attempt::default(),
                }],
                suspects: Vec::new(),
            },
            now: Instant::now(),
            age: Duration::ZERO,
        };
        primary.restart();
        primary.step(holding(0));
        primary.step(idle(0));
        primary
    }

    fn restart(&mut self) {
        self.service.invocation.push('1');
        self.age = Duration::ZERO;
        self.service.entered = Some(self.now + Duration::from_secs(1));
        self.service.phase = Phase::Running;
        self.service.crash = None;
        self.service.came_up = true;
    }

    fn exit(&mut self, crash: Option<&str>) {
        self.service.phase = Phase::AwaitingRestart;
        self.service.crash = crash.map(Into::into);
    }

    /// Returns whether the group fails over.
    fn step(&mut self, sample: Sample) -> bool {
        self.now += Duration::from_secs(1);
        let sample = Sample {
            age: self.age,
            has_failing_probe: self.others.iter().any(|it| it.error.is_some()),
            ..sample
        };
        self.age += Duration::from_secs(1);
        self.supervisor.set_services(
            [vec![self.service.clone()], self.others.clone()].concat(),
            self.now,
        );
        let request = self.supervisor.subscribe().borrow().clone();
        let service = request.services.first().unwrap_or(&self.service);
        let mut scan = Scan::default();
        self.progress.scan(service, sample, self.now, &mut scan);
        self.supervisor.set_scan(Ok(scan));
        for standby in &mut self.holding.standbys {
            standby
                .attempt
                .faulty_units
                .clone_from(&self.holding.suspects);
            standby
                .attempt
                .failed_starts
                .clone_from(&self.holding.suspects);
        }
        let decision = self.supervisor.poll(Some(self.holding.clone()), self.now);
        let fails_over = matches!(decision, Some(Decision::Move(_)));
        self.holding.is_stopping |= fails_over;
        fails_over
    }

    /// Returns the second in which the group fails over.
    fn run(&mut self, seconds: u64, sample: impl Fn(u64) -> Sample) -> Option<u64> {
        (0..seconds).find(|second| self.step(sample(*second)))
    }

    fn causes(&self) -> Vec<Cause> {
        self.supervisor
            .reasons()
            .iter()
            .map(|reason| reason.cause)
            .collect()
    }

    fn actions(&self) -> Vec<RecoveryAction> {
        self.supervisor
            .recoveries()
            .iter()
            .map(|recovery| recovery.action)
            .collect()
    }
}

fn sample(port: Port, queue: Queue) -> Sample {
    Sample {
        ports: [(port, queue)].into(),
        has_processes: true,
        ..Sample::default()
    }
}

fn tcp(length: u64, waiting: Range<u64>) -> Sample {
    sample(
        Port::Tcp(80),
        Queue {
            length: length as usize,
            waiting: waiting.collect(),
            ..Queue::default()
        },
    )
}

fn idle(_: u64) -> Sample {
    tcp(0, 0..0)
}

fn hung(_: u64) -> Sample {
    tcp(1, 0..1)
}

/// One client is accepted, and another one waits.
fn holding(_: u64) -> Sample {
    downloading(0)
}

fn downloading(second: u64) -> Sample {
    sample(
        Port::Tcp(80),
        Queue {
            length: 1,
            waiting: [0].into(),
            accepted: [(
                9,
                Connection {
                    written: second,
                    ..Connection::default()
                },
            )]
            .into(),
        },
    )
}

#[test]
fn a_hang_is_reported_then_fails_over_and_is_killed_if_it_does_not_stop() {
    let mut primary = Primary::new(true);
    assert_eq!(primary.run(11, hung), None);
    assert_eq!(primary.causes(), [Cause::NotServing]);
    assert_eq!(primary.run(60, hung), Some(9));
    assert_eq!(primary.actions(), []);

    primary.service.phase = Phase::InTransition;
    primary.run(10, hung);
    assert_eq!(primary.actions(), [RecoveryAction::Kill]);
}

#[test]
fn clients_that_reset_their_connections_are_no_progress() {
    assert_eq!(
        Primary::new(true).run(60, |second| tcp(second + 1, second..second + 1)),
        Some(20)
    );
    assert_eq!(Primary::new(true).run(60, |_| tcp(1, 0..0)), Some(20));
}

#[test]
fn a_hang_is_only_reported_without_the_setting_or_while_paused() {
    for (is_paused, cause) in [(false, Cause::Notice), (true, Cause::NotServing)] {
        let mut primary = Primary::new(is_paused);
        primary.holding.is_paused = is_paused;
        assert_eq!(primary.run(300, hung), None);
        assert_eq!((primary.causes(), primary.actions()), (vec![cause], vec![]));
    }
}

#[test]
fn a_saturated_server_that_makes_progress_stays() {
    let full = |second| tcp(128, second / 5..second / 5 + 128);
    let growing = |second| tcp(second + 1, second..2 * second + 1);
    for queue in [full, growing] {
        let mut primary = Primary::new(true);
        assert_eq!(primary.run(300, queue), None);
        assert_eq!(primary.causes(), []);
    }
    assert_eq!(Primary::new(true).run(300, downloading), None);
    assert_eq!(
        Primary::new(true).run(300, |second| Sample {
            is_suspended: true,
            ..downloading(second)
        }),
        Some(20)
    );
}

#[test]
fn an_unread_udp_socket_is_a_hang_unless_the_server_computes() {
    let udp = |length, cpu_time| Sample {
        cpu_time,
        ..sample(
            Port::Udp(53),
            Queue {
                length,
                ..Queue::default()
            },
        )
    };
    assert_eq!(
        Primary::new(true).run(300, |second| udp(second as usize, 0)),
        Some(21)
    );
    assert_eq!(
        Primary::new(true).run(300, |second| udp(5000, second)),
        None
    );

    let mut starting = Primary::new(true);
    starting.restart();
    assert_eq!(
        starting.run(300, |second| udp(second as usize, 0)),
        Some(90)
    );
}

#[test]
fn a_start_may_take_its_timeout_and_a_reload_is_no_hang() {
    let mut primary = Primary::new(true);
    primary.restart();
    assert_eq!(primary.run(300, hung), Some(90));

    let mut primary = Primary::new(true);
    primary.service.phase = Phase::InTransition;
    assert_eq!(primary.run(300, hung), None);
}

#[test]
fn a_hang_that_follows_the_group_restarts_in_place() {
    let mut primary = Primary::new(true);
    primary.holding = Holding {
        epoch: Epoch(2),
        suspects: vec![unit_hash("web.service")],
        ..primary.holding
    };
    for _ in 0..20 {
        assert_eq!(primary.run(61, hung), None);
        assert_eq!(primary.actions()[0], RecoveryAction::Restart);
        primary.restart();
        primary.run(90, idle);
    }

    primary.holding.suspects.clear();
    assert_eq!(primary.run(60, hung), Some(20), "a later hang is unrelated");
}

#[test]
fn a_crash_loop_fails_over_within_thirty_seconds_and_is_never_healthy() {
    for (lifetime, restart_sec) in [(0, 1), (3, 5), (10, 1), (10, 5), (20, 60), (0, 3600)] {
        let mut primary = Primary::new(false);
        let mut next_change = 0;
        let fails_over = (0..30).any(|second| {
            if primary.service.crash.is_some()
                && (second == next_change || !primary.actions().is_empty())
            {
                primary.restart();
                next_change = second + lifetime;
            }
            if second == next_change {
                primary.exit(Some("signal"));
                next_change = second + restart_sec;
            }
            let fails_over = primary.step(idle(second));
            assert_eq!(primary.causes(), [Cause::ServiceFault]);
            fails_over
        });
        assert!(
            fails_over,
            "it runs for {lifetime} s, with RestartSec={restart_sec}"
        );
    }
}

#[test]
fn rare_crashes_and_clean_exits_are_no_loop() {
    for (crash, lifetime) in [(Some("signal"), 60), (None, 1)] {
        let mut primary = Primary::new(true);
        for _ in 0..20 {
            primary.exit(crash);
            assert_eq!(primary.run(2, idle), None);
            primary.restart();
            assert_eq!(primary.run(lifetime, idle), None);
            assert_eq!(primary.causes(), []);
        }
    }
}

#[test]
fn only_long_running_processes_of_a_oneshot_are_missed() {
    for (lifetime, causes) in [(0, vec![]), (3, vec![]), (30, vec![Cause::ServiceFault])] {
        let mut primary = Primary {
            progress: Progress::default(),
            ..Primary::new(true)
        };
        primary.service.phase = Phase::Exited;
        assert_eq!(
            primary.run(90, |second| Sample {
                has_processes: second < lifetime,
                ..Sample::default()
            }),
            None
        );
        assert_eq!(primary.causes(), causes);
    }

    let mut server = Primary::new(true);
    server.service.phase = Phase::Exited;
    assert_eq!(server.run(90, |_| Sample::default()), Some(20));

    let only_a_helper = |_| Sample {
        has_processes: true,
        ..Sample::default()
    };
    assert_eq!(Primary::new(true).run(90, only_a_helper), Some(20));
}

#[test]
fn a_server_that_has_closed_a_connection_is_not_starting() {
    let mut primary = Primary::new(true);
    primary.restart();
    primary.run(10, idle);
    let spins = |second| Sample {
        cpu_time: second * 500_000,
        last_close: Some(Duration::from_secs(second + 3)),
        ..hung(second)
    };
    assert_eq!(primary.run(300, spins), Some(20));
}

#[test]
fn reloading_a_hung_server_does_not_hide_the_hang() {
    let mut primary = Primary::new(true);
    primary.run(12, hung);
    primary.service.phase = Phase::InTransition;
    assert_eq!(primary.run(300, hung), Some(8));
}

#[test]
fn a_secondary_port_does_not_fail_a_working_server() {
    let console = |second| Sample {
        last_close: Some(Duration::ZERO),
        ..hung(second)
    };
    assert_eq!(Primary::new(true).run(300, console), None);

    let mut stray = idle(0);
    stray.ports.insert(
        Port::Udp(1900),
        Queue {
            length: 832,
            ..Queue::default()
        },
    );
    let mut primary = Primary::new(true);
    assert_eq!(primary.run(300, |_| stray.clone()), None);
    assert_eq!(primary.causes(), []);
}

#[test]
fn a_burst_at_the_start_is_forgotten() {
    let mut primary = Primary::new(true);
    for lifetime in [0, 20, 40] {
        primary.exit(Some("exit-code"));
        assert_eq!(primary.run(1, idle), None);
        primary.restart();
        assert_eq!(primary.run(lifetime, idle), None);
    }
    assert_eq!(primary.causes(), []);
}
