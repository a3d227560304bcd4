//! Turns the VRRP instances of all nodes into groups that behave like them. It does no I/O.

use hotspare_checks::programs::script_problem;
use hotspare_config::quoted;
use hotspare_daemon::shell_quote;
use hotspare_remote_protocol::adoption::{
    Instance, Keepalived, SCRIPT_UNITS, Tracker, adoption_mark, private_script,
};
use hotspare_rollout::lines::quoted_list;
use hotspare_units::text::word;
use ipnetwork::IpNetwork;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The instances that move together, as each node has them.
pub struct Set<'a>(BTreeMap<&'a str, Vec<&'a Instance>>);

/// What the command adds to the first group.
#[derive(Default)]
pub struct Given<'a> {
    pub units: &'a [String],
    pub has_checks: bool,
    pub has_failback: bool,
    pub has_budget: bool,
    pub has_address_order: bool,
    pub attach: Option<&'a String>,
    /// Other users cannot read keepalived's configuration, so the arguments of its scripts may be secret.
    pub is_private: bool,
}

/// The settings of a group, and what the plan says about them.
#[derive(Default)]
pub struct Translation {
    pub lines: Vec<String>,
    /// The unit files for the notify scripts, by name.
    pub units: BTreeMap<String, String>,
    /// The scripts that hide arguments, by name.
    pub private_scripts: BTreeMap<String, String>,
    pub notes: Vec<String>,
    pub problems: Vec<String>,
}

impl Translation {
    /// Returns a command that runs `command`, and that every user may read.
    fn publish(&mut self, group: &str, given: &Given, command: Vec<String>) -> Vec<String> {
        if !given.is_private || command.len() < 2 {
            return command;
        }
        let name = format!(
            "{SCRIPT_UNITS}{group}-{}.sh",
            self.private_scripts.len() + 1
        );
        let words = Vec::from_iter(command.iter().map(|it| shell_quote(it).to_string()));
        let text = format!("#!/bin/sh\nexec {}\n", words.join(" "));
        self.private_scripts.insert(name.clone(), text);
        vec![private_script(&name)]
    }
}

fn networks(instance: &Instance) -> impl Iterator<Item = (&String, IpNetwork)> {
    let addresses = instance.addresses.iter();
    addresses.filter_map(|(interface, net)| Some((interface, net.parse().ok()?)))
}

/// Joins the instances that share an address or a sync group.
pub fn sets<'a>(all: impl Iterator<Item = (&'a String, &'a Keepalived)>) -> Vec<Set<'a>> {
    let mut sets: Vec<Set> = Vec::new();
    for (node, instance) in all.flat_map(|(node, it)| it.instances.iter().map(move |it| (node, it)))
    {
        let is_related = |set: &mut Set| {
            let shares_group =
                |it: &Instance| it.sync_group.is_some() && it.sync_group == instance.sync_group;
            networks(instance).any(|(_, net)| set.ips().contains(&net.ip()))
                || set.instances().any(shares_group)
        };
        let place = sets.iter_mut().position(is_related).unwrap_or(sets.len());
        let mut joined = Set(BTreeMap::new());
        for (node, instances) in Vec::from_iter(sets.extract_if(.., is_related))
            .into_iter()
            .flat_map(|it| it.0)
        {
            joined.0.entry(node).or_default().extend(instances);
        }
        joined.0.entry(node).or_default().push(instance);
        sets.insert(place, joined);
    }
    sets
}

/// Returns one command that runs each node's own. A node without one succeeds.
fn per_node(commands: &BTreeMap<&str, Option<&Vec<String>>>) -> Vec<String> {
    if let [Some(same)] = Vec::from_iter(BTreeSet::from_iter(commands.values()))[..] {
        return same.to_vec();
    }
    let mut script = "case $(uname -n) in ".to_owned();
    for (node, command) in commands
        .iter()
        .filter_map(|(node, it)| Some((node, (*it)?)))
    {
        let words = Vec::from_iter(command.iter().map(|it| shell_quote(it).to_string()));
        script += &format!("{node}|{node}.*) exec {};; ", words.join(" "));
    }
    vec!["/bin/sh".into(), "-c".into(), script + "esac"]
}

impl<'a> Set<'a> {
    fn instances(&self) -> impl Iterator<Item = &'a Instance> {
        self.0.values().flatten().copied()
    }

    /// Returns the addresses, apart from link-local ones, which every interface can have.
    pub fn ips(&self) -> BTreeSet<IpAddr> {
        self.instances()
            .flat_map(networks)
            .map(|(_, net)| net.ip())
            .filter(|it| !matches!(it, IpAddr::V6(ip) if ip.is_unicast_link_local()))
            .collect()
    }

    pub fn name(&self) -> &'a str {
        let first = self.instances().next().expect("a set has an instance");
        first.sync_group.as_ref().unwrap_or(&first.name)
    }

    pub fn peers(&self) -> impl Iterator<Item = &'a String> {
        self.instances().flat_map(|it| &it.peers)
    }

    /// Returns the longest time between two advertisements, in seconds.
    pub fn interval(&self) -> f64 {
        self.instances().map(|it| it.interval).fold(0.0, f64::max)
    }

    /// Returns the priority of `node` while all its checks pass.
    pub fn priority(&self, node: &str) -> i32 {
        let of = |it: &&Instance| {
            it.priority + it.trackers.iter().map(|it| it.weight.max(0)).sum::<i32>()
        };
        self.0
            .get(node)
            .into_iter()
            .flatten()
            .map(of)
            .max()
            .unwrap_or(0)
    }

    fn preempts(&self, node: &str) -> bool {
        self.0.get(node).into_iter().flatten().any(|it| it.preempts)
    }

    /// Translates the set for a group `name`, whose first candidate has the addresses.
    pub fn translate(&self, name: &str, candidates: &[String], given: &Given) -> Translation {
        let mut result = Translation::default();
        let first = &candidates[0];
        let best_other = candidates[1..]
            .iter()
            .max_by_key(|it| self.priority(it))
            .unwrap_or(first);
        let lead = self.priority(first) - self.priority(best_other);
        if given.has_failback {
            // The command has the line.
        } else if lead > 0 && self.preempts(first) {
            result.lines.push("failback \"auto\"".into());
        } else if lead < 0 && self.preempts(best_other) {
            result.notes.push(format!(
                "keepalived would return the address to {best_other}, but {first} has it now and will keep it. \
                 To change that, reorder `candidates` and add `failback \"auto\"`"
            ));
        }
        let delay = self
            .instances()
            .map(|it| it.preempt_delay)
            .fold(0.0, f64::max);
        result
            .lines
            .extend((delay > 0.0).then(|| format!("hold-down \"{delay}s\"")));
        if self.interval() > 1.0 && !given.has_budget {
            result.lines.push(format!(
                "outage-budget \"{}s\"",
                (3.0 * self.interval()).min(66.0)
            ));
        }

        let lead = match self.0.contains_key(best_other.as_str()) {
            true => self.preempts(best_other).then_some(lead),
            false => Some(0),
        };
        self.note_differences(candidates, &mut result);
        self.add_checks(name, first, lead, given, &mut result);
        self.add_scripts(name, given, &mut result);
        if !result.units.is_empty() && !given.has_address_order {
            result.lines.push("address-order \"first\"".into());
        }
        self.add_addresses(candidates, given, &mut result);
        result
    }

    /// Names what the other candidates have of their own, because the group takes it from the first.
    fn note_differences(&self, candidates: &[String], result: &mut Translation) {
        let first = &candidates[0];
        let of = |node: &String| self.0.get(node.as_str()).into_iter().flatten();
        let routes = |node| {
            let routes = of(node).flat_map(|it| &it.routes);
            BTreeSet::from_iter(routes.map(|it| (&it.destination, &it.via, it.metric)))
        };
        let timing = |it: &Tracker| (it.interval, it.timeout, it.rise, it.fall, it.weight);
        let trackers = |node| of(node).flat_map(|it| &it.trackers);
        for node in &candidates[1..] {
            if of(node).next().is_none() {
                result.notes.push(format!(
                    "keepalived does not run {} on {node}, which therefore gets the settings of {first}",
                    self.name()
                ));
            }
            for (destination, ..) in routes(node).difference(&routes(first)) {
                result.notes.push(format!(
                    "{node}'s own route to {destination} is not carried over; all nodes get the routes of {first}"
                ));
            }
            for own in trackers(node) {
                if trackers(first).any(|it| it.name == own.name && timing(it) != timing(own)) {
                    result.notes.push(format!(
                        "{node} has another timing or weight for the tracked {}; all nodes get those in the plan",
                        own.name
                    ));
                }
            }
        }
    }

    /// Adds the tracked scripts and interfaces. A weight moves the address only if it exceeds the holder's `lead`.
    fn add_checks(
        &self,
        group: &str,
        holder: &str,
        lead: Option<i32>,
        given: &Given,
        result: &mut Translation,
    ) {
        let mut seen = BTreeSet::new();
        let trackers = |node: &str| self.0[node].iter().flat_map(|it| &it.trackers);
        for tracker in self
            .0
            .keys()
            .flat_map(|it| trackers(it))
            .filter(|it| seen.insert(&it.name))
        {
            let Tracker {
                name,
                interval,
                timeout,
                rise,
                fall,
                weight,
                ..
            } = tracker;
            let own = |node: &'a str| {
                (
                    node,
                    trackers(node)
                        .find(|it| it.name == *name)
                        .map(|it| &it.command),
                )
            };
            if let Some(problem) = script_problem(given.units, &tracker.text) {
                if given.has_checks {
                    result.notes.push(format!("the tracked {name} is not carried over, because --check or --unit replaces it"));
                } else {
                    result.problems.push(format!(
                        "the tracked {name} {problem}, and give it the weight 0. Or replace it with --check UNIT"
                    ));
                }
                continue;
            }
            let has_scripts = self.instances().any(|it| !it.on_master.is_empty());
            let fails = |node: &&&str| trackers(node).any(|it| it.name == *name && it.is_failing);
            let mut standbys = self.0.keys().filter(|it| has_scripts && **it != holder);
            if let Some(node) = standbys.find(fails) {
                result.problems.push(format!(
                    "the tracked {name} fails on {node}, so the cluster would stay degraded. If a notify script starts \
                     that service only on the master, stop tracking it and reload keepalived. Otherwise make it pass first"
                ));
            }
            let effect = match weight {
                0 => "",
                _ if lead.is_some_and(|lead| weight.abs() > lead) => " effect=\"last-resort\"",
                _ => {
                    result.notes.push(format!(
                        "the tracked {name} will only warn, because its weight alone does not move the address. For a failover, \
                         change its `effect` to \"last-resort\""
                    ));
                    " effect=\"warning\""
                }
            };
            let command = per_node(&self.0.keys().copied().map(own).collect());
            let command = quoted_list(result.publish(group, given, command));
            result.lines.push(format!(
                "check \"exec\" {command} interval=\"{interval}s\" timeout=\"{timeout}s\" rise={rise} fall={fall}{effect}"
            ));
        }
    }

    /// Adds a unit for each notify script. Like keepalived, the role neither waits for it nor fails with it.
    fn add_scripts(&self, group: &str, given: &Given, result: &mut Translation) {
        let mark = adoption_mark(group);
        let has_scripts = self.instances().any(|it| !it.on_backup.is_empty());
        for (keyword, state) in [("unit", "master"), ("standby-unit", "backup")] {
            let scripts = |node: &'a str| {
                let of = |it: &&'a Instance| {
                    if state == "master" {
                        &it.on_master
                    } else {
                        &it.on_backup
                    }
                };
                let mut seen = BTreeSet::new();
                Vec::from_iter(
                    self.0[node]
                        .iter()
                        .flat_map(of)
                        .filter(|it| seen.insert(*it)),
                )
            };
            // A master unit removes the mark, so there is one even without a script.
            let counts = self.0.keys().map(|it| scripts(it).len());
            for index in 0..counts.fold(usize::from(has_scripts), usize::max) {
                let commands = self
                    .0
                    .keys()
                    .map(|node| (*node, scripts(node).get(index).copied()));
                let command = result.publish(group, given, per_node(&commands.collect()));
                let command = Vec::from_iter(command.iter().map(|it| word(it)));
                let name = format!("{SCRIPT_UNITS}{group}-{state}-{}.service", index + 1);
                let mut text = format!(
                    "[Unit]\nDescription=Former {state} script of keepalived\n\n[Service]\nRemainAfterExit=yes\n\
                     ExecStart=-/bin/sh -c 'test -e {mark} || exec \"$$@\"' - {}\n",
                    command.join(" ")
                );
                if state == "master" {
                    text += &format!("ExecStop=rm -f {mark}\n");
                }
                result.lines.push(format!("{keyword} {}", quoted(&name)));
                result.units.insert(name, text);
            }
        }
    }

    fn add_addresses(&self, candidates: &[String], given: &Given, result: &mut Translation) {
        let of = |node: &String| self.0.get(node.as_str()).into_iter().flatten().copied();
        let mut routes = Vec::from_iter(of(&candidates[0]).flat_map(|it| &it.routes));
        for (interface, net) in of(&candidates[0]).flat_map(networks) {
            let own = routes.extract_if(.., |route| {
                route.destination.contains(':') == net.is_ipv6()
                    && route.interface.as_ref().is_none_or(|it| it == interface)
                    && route
                        .source
                        .as_ref()
                        .is_none_or(|it| *it == net.ip().to_string())
            });
            let mut block = String::new();
            for route in own {
                let destination = if route.destination.ends_with("/0") {
                    "default"
                } else {
                    &route.destination
                };
                block += &format!(" route {}", quoted(destination));
                block.extend(route.via.iter().map(|it| format!(" via={}", quoted(it))));
                block.extend(route.metric.map(|it| format!(" metric={it}")));
                block += ";";
            }
            block.extend(given.attach.map(|it| format!(" attach {};", quoted(it))));
            let block = if block.is_empty() {
                block
            } else {
                format!(" {{{block} }}")
            };
            result.lines.push(format!(
                "address \"{net}\" interface={}{block}",
                quoted(interface)
            ));
            for node in &candidates[1..] {
                let mut theirs = of(node).flat_map(networks);
                if let Some((other, _)) =
                    theirs.find(|(other, it)| it.ip() == net.ip() && *other != interface)
                {
                    result.lines.push(format!(
                        "address \"{net}\" interface={} node={}",
                        quoted(other),
                        quoted(node)
                    ));
                }
            }
        }
        result.problems.extend(routes.iter().map(|route| {
            format!(
                "the route to {} does not use the interface and source of a virtual address; add and delete it in \
                 notify_master and notify_backup scripts instead, and reload keepalived",
                route.destination
            )
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instance(host: u8, priority: i32, weight: i32) -> Instance {
        Instance {
            name: format!("vi{host}"),
            priority,
            preempts: true,
            interval: 1.0,
            addresses: vec![("eth0".into(), format!("192.0.2.{host}/24"))],
            trackers: vec![Tracker {
                weight,
                ..Tracker::new("up", vec!["/bin/up".into()])
            }],
            ..Instance::default()
        }
    }

    fn translate(alpha: Vec<Instance>, beta: Vec<Instance>) -> Vec<Translation> {
        let nodes = ["alpha", "beta"].map(String::from);
        let all = [alpha, beta].map(|instances| Keepalived {
            instances,
            ..Keepalived::default()
        });
        let sets = sets(nodes.iter().zip(&all));
        sets.iter()
            .map(|it| it.translate("web", &nodes, &Given::default()))
            .collect()
    }

    #[test]
    fn a_check_moves_the_address_only_if_it_did_so_before() {
        for (weight, preempts, effect) in [
            (0, false, "fall=1"),
            (11, true, "\"last-resort\""),
            (-11, true, "\"last-resort\""),
            (-10, true, "\"warning\""),
            (-50, false, "\"warning\""),
        ] {
            let [alpha, beta] = [110, 100].map(|it| Instance {
                preempts,
                ..instance(9, it, weight)
            });
            let lines = translate(vec![alpha], vec![beta]).remove(0).lines;
            let check = lines.iter().find(|it| it.starts_with("check")).unwrap();
            assert!(check.ends_with(effect), "{weight}: {check}");
            assert_eq!(lines.contains(&"failback \"auto\"".into()), preempts);
        }
    }

    #[test]
    fn what_only_the_standby_has_is_named() {
        let mut beta = instance(9, 100, -5);
        beta.routes
            .push(hotspare_remote_protocol::adoption::VirtualRoute {
                destination: "203.0.113.0/24".into(),
                ..Default::default()
            });
        let notes = translate(vec![instance(9, 110, -20)], vec![beta])
            .remove(0)
            .notes;
        assert!(notes[0].contains("route to 203.0.113.0/24") && notes[1].contains("tracked up"));

        let alone = translate(vec![instance(9, 110, -20)], Vec::new()).remove(0);
        assert!(alone.notes[0].contains("does not run vi9 on beta"));
        assert!(alone.lines.iter().any(|it| it.contains("last-resort")));
    }

    #[test]
    fn only_a_sync_group_joins_instances() {
        let both = |group: Option<&str>| {
            Vec::from([8, 9].map(|host| Instance {
                sync_group: group.map(String::from),
                ..instance(host, 100, 0)
            }))
        };
        assert_eq!(translate(both(None), both(None)).len(), 2);
        let [joined] = &translate(both(None), both(Some("all")))[..] else {
            panic!()
        };
        let count = |keyword| {
            joined
                .lines
                .iter()
                .filter(|it| it.starts_with(keyword))
                .count()
        };
        assert_eq!((count("address"), count("check")), (2, 1));
    }

    #[test]
    fn each_node_runs_its_own_notify_script() {
        let [alpha, beta] = ["to beta", "50%"].map(|peer| Instance {
            on_master: vec![vec!["/bin/up".into(), peer.into()]],
            on_backup: vec![vec!["/bin/down".into()]],
            ..instance(9, 100, 0)
        });
        let units = translate(vec![alpha], vec![beta]).remove(0).units;
        let [backup, master] = &Vec::from_iter(units.into_values())[..] else {
            panic!()
        };
        assert!(backup.ends_with(" - /bin/down\n"));
        assert!(
            master.contains(
                "$$(uname -n) in alpha|alpha.*) exec /bin/up 'to beta';; beta|beta.*) exec /bin/up"
            ),
            "{master}"
        );
    }

    #[test]
    fn a_tracked_service_that_only_the_master_runs_is_refused() {
        for (has_script, fails_on, is_refused) in
            [(true, 1, true), (true, 0, false), (false, 1, false)]
        {
            let mut both = [110, 100].map(|it| Instance {
                on_master: Vec::from_iter(has_script.then(|| vec!["/bin/start".into()])),
                ..instance(9, it, -20)
            });
            both[fails_on].trackers[0].is_failing = true;
            let [alpha, beta] = both;
            let problems = translate(vec![alpha], vec![beta]).remove(0).problems;
            assert_eq!(problems.concat().contains("up fails on beta"), is_refused);
        }
    }
}
