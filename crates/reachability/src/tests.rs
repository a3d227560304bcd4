//! Three monitors on a simulated service network. The cluster links are separate and always work.

use super::*;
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
    packets: usize,
}

impl Switch {
    fn forwards(&mut self, from: usize, to: IpAddr, method: Method) -> bool {
        self.packets += 1;
        let works = |host| !self.dead.contains(&host) && !self.absent.contains(&host);
        let to = (0..=GATEWAY).find(|host| ip(*host) == to).or(self.owner);
        works(from) && to.is_some_and(works) && !self.filtered.contains(&method)
    }
}

struct Port {
    host: usize,
    switch: Rc<RefCell<Switch>>,
    replies: Vec<(IpAddr, Method)>,
}

impl Network for Port {
    fn source_for(&self, _: IpAddr) -> Option<IpAddr> {
        Some(if self.switch.borrow().absent.contains(&self.host) { [10, 0, 0, 1].into() } else { ip(self.host) })
    }

    fn gateways(&self) -> Vec<IpAddr> {
        vec![ip(GATEWAY)]
    }

    fn start(&mut self, target: IpAddr, method: Method) {
        self.replies.extend(self.switch.borrow_mut().forwards(self.host, target, method).then_some((target, method)));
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
}

impl Cluster {
    fn start(switch: Switch) -> Cluster {
        Cluster::with_address(switch, |_| {})
    }

    fn with_address(switch: Switch, change: impl FnOnce(&mut Address)) -> Cluster {
        let mut config = Config::parse("three-node.kdl", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        config.groups[0].addresses.truncate(1);
        config.groups[0].addresses[0].net = IpNetwork::new(ip(FLOATING), 24).unwrap();
        change(&mut config.groups[0].addresses[0]);
        let switch = Rc::new(RefCell::new(Switch { owner: Some(ALPHA), ..switch }));
        let mut monitors = [ALPHA, BETA, WITNESS].map(|host| {
            let port = Port { host, switch: switch.clone(), replies: Vec::new() };
            Monitor::new(&config, &config.groups[0], NodeId::from_name(NAMES[host]), port)
        });
        let now = Duration::ZERO;
        monitors[ALPHA].set_role(now, Role::Serving);
        let mut cluster = Cluster { config, switch, monitors, now, ever_isolated: [false; 3], ever_unreachable: false };
        cluster.run(10);
        cluster
    }

    fn without(absent: &[usize]) -> Cluster {
        Cluster::start(Switch { absent: absent.to_vec(), ..Switch::default() })
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 20 {
            self.now += Duration::from_millis(50);
            for (host, name) in NAMES.iter().enumerate() {
                self.monitors[host].tick(self.now);
                self.ever_isolated[host] |= self.monitors[host].is_isolated();
                self.ever_unreachable |= self.monitors[host].unreachable_since().is_some();
                for Envelope { to, via, message } in self.monitors[host].take_messages() {
                    if via.is_none_or(|via| self.switch.borrow_mut().forwards(host, via, Method::Echo)) {
                        let receiver = self.monitors.iter_mut().find(|monitor| monitor.me == to).unwrap();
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

    fn reachable(&self) -> [Option<bool>; 3] {
        self.monitors.each_ref().map(|monitor| monitor.summary(&self.config, self.now).unwrap().addresses[0].reachable)
    }
}

#[test]
fn a_healthy_address_costs_one_check_per_observer_and_round() {
    let mut cluster = Cluster::without(&[]);
    cluster.switch.borrow_mut().packets = 0;
    cluster.run(10);
    assert_eq!((cluster.reachable(), cluster.switch.borrow().packets), ([Some(true); 3], 40));
}

#[test]
fn a_primary_with_a_dead_port_is_isolated_until_the_port_works_again() {
    for absent in [&[][..], &[GATEWAY], &[WITNESS]] {
        let mut cluster = Cluster::without(absent);
        let fault = cluster.now;
        cluster.run_with_dead_ports(&[ALPHA], 3);
        assert_eq!((cluster.reachable(), cluster.ever_isolated), ([Some(false); 3], [false; 3]));
        cluster.run(2);
        assert_eq!(cluster.ever_isolated, [true, false, false]);
        cluster.monitors[ALPHA].set_role(cluster.now, Role::Observer);
        cluster.run(1);
        assert!(cluster.monitors[BETA].last_served().unwrap().1.abs_diff(fault) <= INTERVAL);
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
    let cluster = Cluster::start(Switch { dead: vec![ALPHA], ..Switch::default() });
    assert_eq!((cluster.reachable(), cluster.ever_isolated), ([Some(false); 3], [true, false, false]));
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
        assert_eq!((cluster.reachable(), cluster.ever_isolated), ([Some(true); 3], [false; 3]), "{dead:?}");
    }
}

#[test]
fn a_fault_of_one_observer_is_no_outage() {
    for (absent, observer) in [(GATEWAY, BETA), (GATEWAY, WITNESS), (WITNESS, BETA)] {
        let mut cluster = Cluster::without(&[absent]);
        cluster.run_with_dead_ports(&[observer], 60);
        assert_eq!((cluster.ever_unreachable, cluster.ever_isolated), (false, [false, observer == BETA, false]));
    }
}

#[test]
fn firewalls_cause_no_false_alarm() {
    let all = [Method::Icmp, Method::Tcp, Method::Echo];
    let mut cluster = Cluster::start(Switch { filtered: all.to_vec(), ..Switch::default() });
    assert_eq!(cluster.reachable(), [None; 3]);
    for open in all {
        cluster.switch.borrow_mut().filtered = all.into_iter().filter(|method| *method != open).collect();
        cluster.run(20);
        assert_eq!(cluster.reachable(), [Some(true); 3]);
    }
    assert_eq!((cluster.ever_unreachable, cluster.ever_isolated), (false, [false; 3]));
}

#[test]
fn a_slow_stop_counts_from_the_loss_of_the_address_or_of_a_unit() {
    for (owner, role) in [(None, Role::Serving), (Some(ALPHA), Role::Incomplete), (None, Role::Observer)] {
        let mut cluster = Cluster::without(&[]);
        let fault = cluster.now;
        cluster.switch.borrow_mut().owner = owner;
        cluster.monitors[ALPHA].set_role(fault, role);
        cluster.run(137);
        cluster.monitors[ALPHA].set_role(cluster.now, Role::Observer);
        cluster.run(1);
        assert!(cluster.monitors[BETA].last_served().unwrap().1.abs_diff(fault) <= INTERVAL, "{role:?}");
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
    assert!(cluster.monitors[BETA].last_served().unwrap().1.abs_diff(fault) <= INTERVAL);
}

#[test]
fn an_attached_host_address_is_checked_from_other_subnets() {
    let start = |attach: Option<hotspare_config::Attach>| {
        let net = "198.18.0.7/32".parse().unwrap();
        Cluster::with_address(Switch::default(), |address| (address.net, address.attach) = (net, attach))
    };
    assert_eq!(start(None).reachable(), [None; 3]);
    let mut cluster =
        start(Some(hotspare_config::Attach { command: Vec::new(), interval: INTERVAL, timeout: INTERVAL }));
    assert_eq!(cluster.reachable(), [Some(true); 3]);
    cluster.switch.borrow_mut().owner = None; // The provider delivers it elsewhere, which is no node's fault.
    cluster.run(10);
    assert_eq!((cluster.reachable(), cluster.ever_isolated), ([Some(false); 3], [false; 3]));
    cluster.switch.borrow_mut().owner = Some(ALPHA);
    cluster.run(3);
    assert_eq!(cluster.reachable(), [Some(true); 3]);
    cluster.run_with_dead_ports(&[ALPHA], 10);
    assert_eq!(cluster.ever_isolated, [true, false, false]);
}
