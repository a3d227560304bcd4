//! Three monitors on a simulated service network. The cluster links are separate and always work.

use super::*;
use hotspare_core::rng::Rng;
use std::cell::RefCell;
use std::rc::Rc;

const NAMES: [&str; 3] = ["alpha", "beta", "witness"];
const ALPHA: usize = 0;
const BETA: usize = 1;
const WITNESS: usize = 2;
const GATEWAY: usize = 3;
const FLOATING: usize = 9;

fn ip(host: usize) -> IpAddr {
    [203, 0, 113, 1 + host as u8].into()
}

#[derive(Default)]
struct Switch {
    owner: Option<usize>,
    /// Hosts whose port does not forward.
    dead: Vec<usize>,
    /// Hosts that are not on this network.
    absent: Vec<usize>,
    /// Methods that every host's firewall drops.
    filtered: Vec<Method>,
    /// The percentage of packets that each host's port drops in each direction.
    loss: [u64; 4],
    /// Firewalls answer only every third ICMP or TCP check.
    rate_limited: bool,
    packets: usize,
}

impl Switch {
    fn forwards(&mut self, from: usize, to: IpAddr, method: Method) -> bool {
        self.packets += 1;
        let works = |host| !self.dead.contains(&host) && !self.absent.contains(&host);
        let to = (0..=GATEWAY).find(|host| ip(*host) == to).or(self.owner);
        let mut rng = Rng::new(self.packets as u64);
        // An echo reply is forwarded separately. The other methods stand for a round trip.
        let directions = if method == Method::Echo { 1 } else { 2 };
        let mut passes = |host: usize| {
            works(host) && (0..directions).all(|_| rng.bits() % 100 >= self.loss[host])
        };
        let limited =
            self.rate_limited && method != Method::Echo && !self.packets.is_multiple_of(3);
        passes(from) && to.is_some_and(passes) && !self.filtered.contains(&method) && !limited
    }
}

struct Port {
    host: usize,
    switch: Rc<RefCell<Switch>>,
    replies: Vec<(IpAddr, Method)>,
}

impl Network for Port {
    fn source_for(&self, _: IpAddr) -> Option<IpAddr> {
        Some(if self.switch.borrow().absent.contains(&self.host) {
            [10, 0, 0, 1].into()
        } else {
            ip(self.host)
        })
    }

    fn gateways(&self) -> Vec<IpAddr> {
        vec![ip(GATEWAY)]
    }

    fn start(&mut self, target: IpAddr, method: Method) {
        self.replies.extend(
            self.switch
                .borrow_mut()
                .forwards(self.host, target, method)
                .then_some((target, method)),
        );
    }

    fn finish(&mut self) -> Vec<(IpAddr, Method)> {
        std::mem::take(&mut self.replies)
    }
}

struct Cluster {
    config: Config,
    switch: Rc<RefCell<Switch>>,
    monitors: [Monitor<Port>; 3],
    now: Duration,
    ever_isolated: [bool; 3],
    ever_unreachable: bool,
    /// The worst [`PortLoss::only_here`] of each node so far.
    worst_loss: [Option<bool>; 3],
}

impl Cluster {
    fn start(switch: Switch) -> Cluster {
        Cluster::with_address(switch, |_| {})
    }

    fn with_address(switch: Switch, change: impl FnOnce(&mut Address)) -> Cluster {
        let mut config = Config::parse(
            "three-node.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        config.groups[0].addresses.truncate(1);
        config.groups[0].addresses[0].net = IpNetwork::new(ip(FLOATING), 24).unwrap();
        change(&mut config.groups[0].addresses[0]);
        let switch = Rc::new(RefCell::new(Switch {
            owner: Some(ALPHA),
            ..switch
        }));
        let mut monitors = [ALPHA, BETA, WITNESS].map(|host| {
            let port = Port {
                host,
                switch: switch.clone(),
                replies: Vec::new(),
            };
            Monitor::new(
                &config,
                &config.groups[0],
                NodeId::from_name(NAMES[host]),
                port,
            )
        });
        let now = Duration::ZERO;
        monitors[ALPHA].set_role(now, Role::Serving);
        let mut cluster = Cluster {
            config,
            switch,
            monitors,
            now,
            ever_isolated: [false; 3],
            ever_unreachable: false,
            worst_loss: [None; 3],
        };
        cluster.run(10);
        cluster
    }

    fn without(absent: &[usize]) -> Cluster {
        Cluster::start(Switch {
            absent: absent.to_vec(),
            ..Switch::default()
        })
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 20 {
            self.now += Duration::from_millis(50);
            for (host, name) in NAMES.iter().enumerate() {
                self.monitors[host].tick(self.now);
                self.ever_isolated[host] |= self.monitors[host].is_isolated();
                self.worst_loss[host] = self.worst_loss[host].max(self.loss(host));
                self.ever_unreachable |= self.monitors[host].unreachable_since().is_some();
                for Envelope { to, via, message } in self.monitors[host].take_messages() {
                    if via.is_none_or(|via| {
                        self.switch.borrow_mut().forwards(host, via, Method::Echo)
                    }) {
                        let receiver = self
                            .monitors
                            .iter_mut()
                            .find(|monitor| monitor.me == to)
                            .unwrap();
                        receiver.receive(self.now, NodeId::from_name(name), message);
                    }
                }
            }
        }
    }

    fn run_with_dead_ports(&mut self, dead: &[usize], seconds: u32) {
        self.switch.borrow_mut().dead = dead.to_vec();
        self.run(seconds);
    }

    fn run_with_loss(&mut self, loss: [u64; 4], seconds: u32) {
        self.switch.borrow_mut().loss = loss;
        self.run(seconds);
    }

    fn loss(&self, host: usize) -> Option<bool> {
        self.monitors[host].port_loss().map(|loss| loss.only_here)
    }

    fn reachable(&self) -> [Option<bool>; 3] {
        self.monitors
            .each_ref()
            .map(|monitor| monitor.summary(&self.config, self.now).unwrap().addresses[0].reachable)
    }
}

#[test]
fn a_healthy_address_costs_one_check_per_observer_and_round() {
    let mut cluster = Cluster::without(&[]);
    cluster.switch.borrow_mut().packets = 0;
    cluster.run(10);
    assert_eq!(
        (cluster.reachable(), cluster.switch.borrow().packets),
        ([Some(true); 3], 40)
    );
}

#[test]
fn a_primary_with_a_dead_port_is_isolated_until_the_port_works_again() {
    for absent in [&[][..], &[GATEWAY], &[WITNESS]] {
        let mut cluster = Cluster::without(absent);
        let fault = cluster.now;
        cluster.run_with_dead_ports(&[ALPHA], 3);
        assert_eq!(
            (cluster.reachable(), cluster.ever_isolated),
            ([Some(false); 3], [false; 3])
        );
        cluster.run(2);
        assert_eq!(cluster.ever_isolated, [true, false, false]);
        cluster.monitors[ALPHA].set_role(cluster.now, Role::Observer);
        cluster.run(1);
        assert!(
            cluster.monitors[BETA]
                .last_served()
                .unwrap()
                .1
                .abs_diff(fault)
                <= INTERVAL
        );
        cluster.switch.borrow_mut().owner = Some(BETA);
        cluster.monitors[BETA].set_role(cluster.now, Role::Serving);
        cluster.ever_unreachable = false;
        for _ in 0..30 {
            cluster.run(1);
            assert!(cluster.monitors[ALPHA].is_isolated() && !cluster.ever_unreachable);
        }
        cluster.run_with_dead_ports(&[], 2);
        assert!(!cluster.monitors[ALPHA].is_isolated() && !cluster.ever_isolated[BETA]);
    }
}

#[test]
fn a_port_that_is_dead_from_the_start_is_detected() {
    let cluster = Cluster::start(Switch {
        dead: vec![ALPHA],
        ..Switch::default()
    });
    assert_eq!(
        (cluster.reachable(), cluster.ever_isolated),
        ([Some(false); 3], [true, false, false])
    );
}

#[test]
fn a_common_or_ambiguous_fault_is_reported_and_isolates_no_node() {
    for (absent, dead) in [
        (&[][..], &[ALPHA, BETA, WITNESS][..]),
        (&[], &[ALPHA, BETA]),
        (&[WITNESS, GATEWAY], &[ALPHA]),
        (&[WITNESS, GATEWAY], &[BETA]),
    ] {
        let mut cluster = Cluster::without(absent);
        cluster.run_with_dead_ports(&dead[..1], 1);
        cluster.run_with_dead_ports(dead, 60);
        assert_eq!(cluster.reachable(), [Some(false); 3]);
        cluster.run_with_dead_ports(&dead[..1], 1);
        cluster.run_with_dead_ports(&[], 2);
        assert_eq!(
            (cluster.reachable(), cluster.ever_isolated),
            ([Some(true); 3], [false; 3]),
            "{dead:?}"
        );
    }
}

#[test]
fn a_fault_of_one_observer_is_no_outage() {
    for (absent, observer) in [(GATEWAY, BETA), (GATEWAY, WITNESS), (WITNESS, BETA)] {
        let mut cluster = Cluster::without(&[absent]);
        cluster.run_with_dead_ports(&[observer], 60);
        assert_eq!(
            (cluster.ever_unreachable, cluster.ever_isolated),
            (false, [false, observer == BETA, false])
        );
    }
}

#[test]
fn firewalls_cause_no_false_alarm() {
    let all = [Method::Icmp, Method::Tcp, Method::Echo];
    let mut cluster = Cluster::start(Switch {
        filtered: all.to_vec(),
        ..Switch::default()
    });
    assert_eq!(cluster.reachable(), [None; 3]);
    for open in all {
        cluster.switch.borrow_mut().filtered =
            all.into_iter().filter(|method| *method != open).collect();
        cluster.run(20);
        assert_eq!(cluster.reachable(), [Some(true); 3]);
    }
    assert_eq!(
        (cluster.ever_unreachable, cluster.ever_isolated),
        (false, [false; 3])
    );
}

#[test]
fn a_slow_stop_counts_from_the_loss_of_the_address_or_of_a_unit() {
    for (owner, role) in [
        (None, Role::Serving),
        (Some(ALPHA), Role::Incomplete),
        (None, Role::Observer),
    ] {
        let mut cluster = Cluster::without(&[]);
        let fault = cluster.now;
        cluster.switch.borrow_mut().owner = owner;
        cluster.monitors[ALPHA].set_role(fault, role);
        cluster.run(137);
        cluster.monitors[ALPHA].set_role(cluster.now, Role::Observer);
        cluster.run(1);
        assert!(
            cluster.monitors[BETA]
                .last_served()
                .unwrap()
                .1
                .abs_diff(fault)
                <= INTERVAL,
            "{role:?}"
        );
        assert_eq!(cluster.ever_isolated, [false; 3]);
    }
}

#[test]
fn an_outage_includes_the_detection_time_of_a_failed_probe() {
    let mut cluster = Cluster::without(&[]);
    let fault = cluster.now;
    cluster.run(7);
    cluster.monitors[ALPHA].set_unhealthy(cluster.now, Some(Duration::from_secs(7)));
    cluster.monitors[ALPHA].set_role(cluster.now, Role::Observer);
    cluster.run(1);
    assert!(
        cluster.monitors[BETA]
            .last_served()
            .unwrap()
            .1
            .abs_diff(fault)
            <= INTERVAL
    );
}

#[test]
fn an_attached_host_address_is_checked_from_other_subnets() {
    let start = |attach: Option<hotspare_config::Attach>| {
        let net = "198.18.0.7/32".parse().unwrap();
        Cluster::with_address(Switch::default(), |address| {
            (address.net, address.attach) = (net, attach)
        })
    };
    assert_eq!(start(None).reachable(), [None; 3]);
    let mut cluster = start(Some(hotspare_config::Attach {
        command: Vec::new(),
        interval: INTERVAL,
        timeout: INTERVAL,
    }));
    assert_eq!(cluster.reachable(), [Some(true); 3]);
    cluster.switch.borrow_mut().owner = None; // The provider delivers it elsewhere, which is no node's fault.
    cluster.run(10);
    assert_eq!(
        (cluster.reachable(), cluster.ever_isolated),
        ([Some(false); 3], [false; 3])
    );
    cluster.switch.borrow_mut().owner = Some(ALPHA);
    cluster.run(3);
    assert_eq!(cluster.reachable(), [Some(true); 3]);
    cluster.run_with_dead_ports(&[ALPHA], 10);
    assert_eq!(cluster.ever_isolated, [true, false, false]);
}

#[test]
fn a_primary_that_alone_has_heavy_loss_is_restricted_until_its_port_recovers() {
    for absent in [&[][..], &[GATEWAY], &[WITNESS]] {
        for percent in [15, 30, 45] {
            let mut cluster = Cluster::without(absent);
            cluster.run_with_loss([percent, 0, 0, 0], 25);
            assert_eq!(
                cluster.worst_loss,
                [Some(true), None, None],
                "{percent} % without {absent:?}"
            );
            cluster.monitors[ALPHA].set_role(cluster.now, Role::Observer);
            cluster.run(1);
            cluster.switch.borrow_mut().owner = Some(BETA);
            cluster.monitors[BETA].set_role(cluster.now, Role::Serving);
            for _ in 0..60 {
                cluster.run(1);
                assert_eq!(cluster.loss(ALPHA), Some(true));
            }
            cluster.run_with_loss([0; 4], 20);
            assert_eq!(
                (cluster.loss(ALPHA), cluster.worst_loss[BETA]),
                (None, None)
            );
            let before = cluster.switch.borrow().packets;
            cluster.run(10);
            assert!(
                cluster.switch.borrow().packets - before <= 80,
                "the survey has ended"
            );
        }
    }
}

#[test]
fn severe_loss_is_usually_reported_within_seven_seconds_and_restricts_no_node_yet() {
    let mut reported = 0;
    for seed in 0..40 {
        let mut cluster = Cluster::start(Switch {
            packets: seed * 100_000,
            ..Switch::default()
        });
        cluster.run_with_loss([30, 0, 0, 0], 7);
        assert!(
            matches!(cluster.worst_loss, [None | Some(false), None, None]),
            "{:?}",
            cluster.worst_loss
        );
        reported += usize::from(cluster.loss(ALPHA).is_some());
    }
    assert!(reported >= 32, "{reported} of 40");
}

#[test]
fn an_early_warning_needs_ten_lost_probes_and_lasts_until_the_path_recovers() {
    let references = BTreeMap::from([(ip(BETA), Some(NodeId::from_name(NAMES[BETA])))]);
    let mut survey = Survey::default();
    let mut warns_after = |rounds: &[usize]| {
        for replies in rounds {
            survey.extend();
            assert_eq!(survey.start_round(&references).count(), 1);
            survey.finish_round(&vec![(ip(BETA), Method::Echo); *replies]);
            assert_ne!(survey.quality, PortQuality::Lossy);
        }
        survey.warns
    };
    assert!(
        !warns_after(&[1, 1, 1, 0, 4]),
        "a burst without any reply does not count"
    );
    assert!(warns_after(&[3]));
    assert!(warns_after(&[4; 18]));
    assert!(!warns_after(&[4]));
}

#[test]
fn light_loss_is_not_reported() {
    let mut cluster = Cluster::without(&[]);
    cluster.run_with_loss([1, 0, 0, 0], 3600);
    assert_eq!(cluster.worst_loss, [None; 3]);
}

#[test]
fn loss_on_another_port_does_not_affect_the_primary() {
    for (loss, standby) in [
        ([0, 30, 0, 0], Some(true)),
        ([0, 0, 30, 0], None),
        ([0, 0, 0, 30], None),
    ] {
        let mut cluster = Cluster::without(&[]);
        cluster.run_with_loss(loss, 120);
        assert_eq!(cluster.worst_loss, [None, standby, None]);
    }
}

#[test]
fn shared_or_ambiguous_loss_is_reported_and_restricts_no_node() {
    for (absent, loss) in [
        (&[][..], [15; 4]),
        (&[], [30, 30, 0, 0]),
        (&[WITNESS, GATEWAY], [30, 0, 0, 0]),
    ] {
        let mut cluster = Cluster::without(absent);
        cluster.run_with_loss(loss, 600);
        cluster.run_with_loss([0; 4], 30);
        assert_eq!(
            (cluster.worst_loss, cluster.ever_isolated),
            ([Some(false), Some(false), None], [false; 3])
        );
    }
    for percent in 1..=5 {
        let mut cluster = Cluster::without(&[]);
        cluster.run_with_loss([percent; 4], 3600);
        assert!(!cluster.worst_loss.contains(&Some(true)), "{percent} %");
    }
}

#[test]
fn outages_and_rate_limits_are_not_loss() {
    let mut cluster = Cluster::start(Switch {
        rate_limited: true,
        ..Switch::default()
    });
    for host in [ALPHA, BETA, WITNESS] {
        for seconds in [1, 1, 1, 2, 2, 5, 30] {
            cluster.run_with_dead_ports(&[host], seconds);
            cluster.run_with_dead_ports(&[], seconds);
        }
    }
    assert_eq!(cluster.worst_loss, [None; 3]);
}

#[test]
fn loss_that_follows_the_service_moves_it_from_each_node_only_once() {
    let mut cluster = Cluster::without(&[]);
    for (primary, standby, hands_over) in [
        (ALPHA, BETA, true),
        (BETA, ALPHA, true),
        (ALPHA, BETA, false),
    ] {
        let mut loss = [0; 4];
        loss[primary] = 30;
        cluster.run_with_loss(loss, 60);
        assert_eq!(cluster.loss(primary), Some(hands_over));
        cluster.monitors[primary].set_role(cluster.now, Role::Observer);
        cluster.run(1);
        cluster.switch.borrow_mut().owner = Some(standby);
        cluster.monitors[standby].set_role(cluster.now, Role::Serving);
    }
}

#[test]
fn nodes_outside_the_group_add_no_checks() {
    let packets = |bystanders: usize| {
        let mut cluster = Cluster::start(Switch::default());
        for host in 20..20 + bystanders {
            let mut node = cluster.config.nodes[WITNESS].clone();
            node.name = format!("node{host}");
            node.id = NodeId::from_name(&node.name);
            node.links = vec![hotspare_config::Link::Address(ip(host))];
            cluster.config.nodes.push(node);
        }
        let port = Port {
            host: BETA,
            switch: cluster.switch.clone(),
            replies: Vec::new(),
        };
        let (config, me) = (&cluster.config, NodeId::from_name(NAMES[BETA]));
        cluster.monitors[BETA] = Monitor::new(config, &config.groups[0], me, port);

        cluster.switch.borrow_mut().dead.push(BETA);
        cluster.run(10);
        cluster.switch.borrow().packets
    };
    assert_eq!(packets(60), packets(0));
}
