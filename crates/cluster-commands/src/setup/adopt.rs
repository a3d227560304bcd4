//! `hotspare setup --adopt`: takes addresses from keepalived or Pacemaker, and a resource from DRBD.
//!
//! The node that serves commits the change, and its old software is intact until then. The standby's DRBD disk is
//! converted last, when the service runs on the volume.

use super::keepalived::{self, Given, Set};
use super::{FactsByNode, SetupOptions, VOLUME};
use hotspare_config::quoted;
use hotspare_daemon::strip_controls;
use hotspare_local_node::edit::parse;
use hotspare_os::paths::VOLUMES;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::adoption::{
    AdoptedAddress, DrbdResource, DrbdStep, KeepalivedUnit, Predecessor,
};
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::lines::quoted_list;
use hotspare_rollout::procedure::{Cluster, Condition, Plan};
use hotspare_rollout::{ensure_no_problems, refuse};
use ipnetwork::IpNetwork;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// The check of the service takes at least this long, during which no node sends VRRP advertisements.
const SILENCE: Duration = Duration::from_secs(5);

#[derive(Clone, Default)]
pub struct Adoption {
    /// The node that has the first group's addresses and the data.
    pub source: String,
    pub has_data: bool,
    /// An earlier run has configured the source.
    pub is_committed: bool,
    pub summary: String,
    /// What the first group has beyond the options, and the blocks of the other groups.
    pub lines: String,
    pub other_groups: String,
    /// The unit files for keepalived's notify scripts, and the scripts that hide arguments, by name.
    pub scripts: BTreeMap<String, String>,
    /// Other users cannot read the configuration of some keepalived.
    is_private: bool,
    /// The node that has the addresses of each group with notify scripts.
    script_holders: BTreeMap<String, String>,
    /// The source's adopted addresses, each after its interface.
    addresses: Vec<(String, String)>,
    keepalived: BTreeMap<String, KeepalivedUnit>,
    /// How long another machine's keepalived waits before it takes over.
    patience: Duration,
    resources: BTreeMap<String, DrbdResource>,
}

/// The adopted addresses that each node has, each after its interface.
type Holders = BTreeMap<String, Vec<(String, IpNetwork)>>;

/// Returns the candidate that has `ips`.
fn holder(holders: &Holders, ips: &BTreeSet<IpAddr>, candidates: &[String]) -> Result<String> {
    let count =
        |held: &[(String, IpNetwork)]| held.iter().filter(|(_, it)| ips.contains(&it.ip())).count();
    let nodes = Vec::from_iter(holders.iter().filter(|(_, held)| count(held) > 0));
    let names = Vec::from_iter(ips.iter().map(IpAddr::to_string)).join(" and ");
    match nodes[..] {
        [(node, held)] if candidates.contains(node) && count(held) >= ips.len() => Ok(node.clone()),
        [] => refuse!(
            "no node has {names}, so there is nothing to adopt; check the address and whether keepalived is in its FAULT state, or omit --adopt"
        ),
        _ => {
            let has = |(node, held): &(&String, &Vec<_>)| format!("{node} has {}", count(held));
            refuse!(
                "one candidate must be the only node with {names}, but {} of them; give keepalived the same addresses \
                 and virtual_router_id on all nodes, and reload it",
                Vec::from_iter(nodes.iter().map(has)).join(" and ")
            )
        }
    }
}

/// Turns the name of an instance into an unused group name.
fn group_name(instance: &str, taken: &[String]) -> String {
    let letters = instance
        .chars()
        .filter(|it| it.is_ascii_alphanumeric() || *it == '_');
    let stem =
        String::from_iter(letters.skip_while(|it| !it.is_alphabetic()).take(24)).to_lowercase();
    let numbered =
        (2..).map(|number| format!("{}{number}", if stem.is_empty() { "vrrp" } else { &stem }));
    let mut names = [stem.clone()].into_iter().chain(numbered);
    names
        .find(|it| !it.is_empty() && !taken.contains(it))
        .expect("there are enough numbers")
}

impl Adoption {
    /// Runs all checks. The adopted addresses leave the facts, because they must not become links.
    pub fn check(
        cluster: &dyn Cluster,
        options: &mut SetupOptions,
        all: &mut FactsByNode,
    ) -> Result<Adoption> {
        let args = &options.args;
        let mut candidates = args.nodes.clone();
        candidates.retain(|name| options.is_candidate(name, &all[name]));
        let mut found = BTreeMap::new();
        for (name, _) in all.iter().filter(|(_, facts)| !facts.standalone) {
            let old: Predecessor = cluster
                .node(name)
                .json(&NodeRequest::Predecessor)
                .map_err(|it| hotspare_rollout::preflight_error(&[it.to_string()]))?;
            found.insert(name.clone(), old);
        }
        let mut adoption = Adoption {
            has_data: !args.data.data.is_empty(),
            ..Adoption::default()
        };
        let mut ips = BTreeSet::from_iter(args.addresses.iter().map(IpNetwork::ip));
        for name in &candidates {
            let config = all[name].text.as_deref().and_then(|text| parse(text).ok());
            if let Some(config) = config.filter(|it| it.groups[0].candidates[0] == *name) {
                if config.groups[0].name != options.group_name()
                    || (adoption.has_data && config.volume(VOLUME).is_none())
                {
                    refuse!("--adopt only creates a cluster, and {name} already has one");
                }
                adoption.is_committed = true;
                adoption.source.clone_from(name);
                ips.extend(
                    config
                        .groups
                        .iter()
                        .flat_map(|it| &it.addresses)
                        .map(|it| it.net.ip()),
                );
            }
        }

        // A witness may run keepalived for the addresses of another cluster.
        let vrrp = || {
            found
                .iter()
                .filter_map(|(name, old)| Some((name, old.vrrp.as_ref()?)))
        };
        let own = keepalived::sets(vrrp().filter(|(name, _)| candidates.contains(name)));
        ips.extend(own.iter().flat_map(Set::ips));
        let vrrp = Vec::from_iter(vrrp().filter(|(name, it)| {
            let mut sets = keepalived::sets([(*name, *it)].into_iter()).into_iter();
            candidates.contains(name)
                || it.instances.is_empty()
                || sets.any(|it| !it.ips().is_disjoint(&ips))
        }));
        let mut sets = keepalived::sets(vrrp.iter().copied());
        ips.extend(sets.iter().flat_map(Set::ips));

        let mut problems = Vec::new();
        for (name, old) in found.iter().filter(|(name, _)| candidates.contains(name)) {
            problems.extend(old.managers.iter().map(|unit| {
                format!("{name}: {unit} is still in control; see guides/from-pacemaker.md")
            }));
        }
        for (name, old) in &vrrp {
            adoption
                .keepalived
                .insert(name.to_string(), old.unit.clone());
            adoption.is_private |= old.is_private;
            problems.extend(old.obstacles.iter().map(|it| format!("{name}: {it}")));
        }
        let known = Vec::from_iter(
            all.values()
                .flat_map(|it| it.networks())
                .map(|(_, net)| net.ip().to_string()),
        );
        let strangers = sets
            .iter()
            .flat_map(Set::peers)
            .filter(|it| !known.contains(it) && !it.starts_with("fe80:"));
        problems.extend(BTreeSet::from_iter(strangers).iter().map(|peer| {
            format!("keepalived's peer {peer} would take the address; add that machine to the command, or stop its keepalived and remove it from unicast_peer")
        }));
        problems.dedup();
        ensure_no_problems(&problems)?;

        let mut holders = Holders::new();
        for (name, facts) in all.iter_mut() {
            let held = facts
                .networks()
                .into_iter()
                .filter(|(_, net)| ips.contains(&net.ip()));
            holders.insert(
                name.clone(),
                held.map(|(interface, net)| (interface.into(), net))
                    .collect(),
            );
            facts.networks.retain(|(_, net)| {
                net.parse()
                    .is_ok_and(|net: IpNetwork| !ips.contains(&net.ip()))
            });
        }
        if adoption.is_committed {
            options.args.addresses.clear(); // The existing file has them with keepalived's prefix lengths.
            return Ok(adoption);
        }

        let first_given = args.addresses.first().map(IpNetwork::ip);
        sets.sort_by_key(|set| !first_given.is_some_and(|ip| set.ips().contains(&ip)));
        let is_adopted = |net: &IpNetwork| sets.iter().any(|set| set.ips().contains(&net.ip()));
        options.args.addresses.retain(|net| !is_adopted(net));
        let mut first_ips = sets.first().map_or_default(Set::ips);
        first_ips.extend(options.args.addresses.iter().map(IpNetwork::ip));
        if let Some(set) = sets.iter().find(|set| set.ips().is_empty()) {
            refuse!(
                "keepalived's instance {} has no address to take over. If its script moves a provider's address, stop keepalived and follow \
                 guides/provider-address.md, which needs a witness. Otherwise put it in a vrrp_sync_group with an instance that has one",
                set.name()
            );
        }
        if adoption.has_data {
            let disks = found.iter().filter(|(name, _)| candidates.contains(name));
            adoption.check_resource(&options.args.data.data, &disks.collect())?;
        } else if first_ips.is_empty() {
            refuse!(
                "keepalived runs on no candidate, so there is nothing to adopt; start it, or name an address with --address"
            );
        }
        if !first_ips.is_empty() {
            let node = holder(&holders, &first_ips, &candidates)?;
            if adoption.has_data && node != adoption.source {
                refuse!(
                    "{} has the data, but {node} has the addresses; move them together first",
                    adoption.source
                );
            }
            adoption.source = node;
        }
        let held = holders[&adoption.source].iter();
        adoption.addresses = held
            .map(|(interface, net)| (interface.clone(), net.to_string()))
            .collect();

        let mut notes = BTreeSet::new();
        for (node, note) in vrrp
            .iter()
            .flat_map(|(node, it)| it.notes.iter().map(move |it| (node, it)))
        {
            notes.insert(match vrrp.iter().all(|(_, it)| it.notes.contains(note)) {
                true => note.clone(),
                false => format!("{node}: {note}"),
            });
        }
        adoption.add_groups(&sets, notes, &holders, &candidates, options)?;
        Ok(adoption)
    }

    /// Makes a group of each set of instances. The first also gets what the options name.
    fn add_groups(
        &mut self,
        sets: &[Set],
        mut notes: BTreeSet<String>,
        holders: &Holders,
        candidates: &[String],
        options: &SetupOptions,
    ) -> Result {
        let args = &options.args;
        let mut names = vec![options.group_name().to_owned()];
        let mut problems = Vec::new();
        for (index, set) in sets.iter().enumerate() {
            let holder = holder(holders, &set.ips(), candidates)?;
            let mut order = candidates.to_vec();
            order.sort_by_key(|it| (*it != holder, -set.priority(it)));
            let mut given = Given {
                attach: args.attach.as_ref(),
                is_private: self.is_private,
                ..Given::default()
            };
            let mut lines = Vec::new();
            if index == 0 {
                given.units = &args.units;
                given.has_failback = args.group.failback;
                given.has_address_order = args.group.addresses_first;
            } else {
                names.push(group_name(set.name(), &names));
                lines.extend(options.budget_line());
            }
            given.has_checks = !options.probes.is_empty() || !args.units.is_empty();
            given.has_budget = args.outage_budget.is_some();

            let name = &names[index];
            let translation = set.translate(name, &order, &given);
            self.summary += &format!(
                "Group {name} replaces keepalived's {}, and starts on {holder}, which keeps its addresses:\n",
                strip_controls(set.name())
            );
            lines.extend(translation.lines);
            let text = String::from_iter(lines.iter().map(|line| format!("    {line}\n")));
            self.summary += &text;
            if index == 0 {
                self.lines += &text;
            } else {
                self.other_groups += &format!(
                    "group {} {{\n    candidates {}\n{text}}}\n",
                    quoted(name),
                    quoted_list(order)
                );
            }
            if !translation.units.is_empty() {
                self.script_holders.insert(name.clone(), holder);
            }
            self.scripts.extend(translation.units);
            self.scripts.extend(translation.private_scripts);
            self.patience = self
                .patience
                .max(Duration::from_secs_f64(4.0 * set.interval()));
            notes.extend(translation.notes);
            problems.extend(translation.problems);
        }
        ensure_no_problems(&problems)?;

        for (node, unit) in &self.keepalived {
            let fate = if unit.balancer.is_empty() {
                "be disabled"
            } else {
                "keep its virtual servers, and run without VRRP"
            };
            self.summary += &format!("{node}: {} will {fate}.\n", unit.name);
        }
        self.summary.extend(
            notes
                .iter()
                .map(|it| format!("warning: {}.\n", strip_controls(it))),
        );
        Ok(())
    }

    /// Finds the resource that is mounted on the only data directory.
    fn check_resource(
        &mut self,
        directories: &[String],
        found: &BTreeMap<&String, &Predecessor>,
    ) -> Result {
        let all = || {
            found
                .iter()
                .flat_map(|(node, old)| old.resources.iter().map(move |it| (*node, it)))
        };
        let mut mounted = all().filter_map(|(node, it)| Some((node, it, it.mount.as_ref()?)));
        let Some((source, primary, mount)) =
            mounted.find(|(.., mount)| directories == [mount.target.as_str()])
        else {
            refuse!(
                "with --adopt, --data must be the one directory on which a DRBD device is directly mounted"
            );
        };
        let name = &primary.name;
        self.source.clone_from(source);
        self.resources = all()
            .filter(|(_, it)| it.name == *name)
            .map(|(node, it)| (node.clone(), it.clone()))
            .collect();
        if found.len() != 2 || self.resources.len() != 2 {
            refuse!(
                "the resource {name} must be up on exactly two candidates; name other nodes with --witness"
            );
        }

        let metadata = if primary.has_room {
            String::new()
        } else {
            format!(" metadata=\"{VOLUMES}/{VOLUME}.metadata\"")
        };
        self.lines += &format!("    volume \"{VOLUME}\" {{\n");
        for (node, resource) in &self.resources {
            if let Some(obstacle) = &resource.obstacle {
                refuse!("{node}: the resource {name} {obstacle}");
            } else if node != source && resource.is_primary {
                refuse!("{name} has two primaries; demote one");
            } else if resource.disk_bytes < primary.disk_bytes {
                refuse!("{node} has the smaller disk; move the service there first");
            }
            self.lines += &format!(
                "        backing {} node={}{metadata}\n",
                quoted(&resource.disk),
                quoted(node)
            );
            self.summary += &format!(
                "{node}: {} will keep its data, and lose the metadata of DRBD's resource {name}.\n",
                resource.disk
            );
        }
        self.lines += &format!(
            "        mount {} type={} options={}\n    }}\n",
            quoted(&mount.target),
            quoted(&mount.fstype),
            quoted(&mount.options)
        );
        self.summary += "The standby can take over once both disks have been read and compared.\n";
        Ok(())
    }

    /// Has both nodes check that their disks can become the replicas that `draft` describes.
    pub fn check_disks(&self, cluster: &dyn Cluster, draft: &str) -> Result {
        let mut problems = Vec::new();
        for (node, resource) in &self.resources {
            if let Err(failure) =
                cluster.call(node, &drbd(draft, DrbdStep::Check(resource.clone())))
            {
                problems.push(failure.to_string());
            }
        }
        ensure_no_problems(&problems)
    }

    fn retire(&self, node: &String) -> Option<NodeRequest> {
        let unit = Some(self.keepalived.get(node)?.clone());
        Some(HostAction::RetireKeepalived { unit }.into())
    }

    /// Adds the steps that precede the configuration, which names the units of the notify scripts.
    pub fn install_scripts(&self, plan: &mut Plan, candidates: &[String]) {
        for node in candidates.iter().filter(|_| !self.scripts.is_empty()) {
            let units = self.scripts.clone();
            let held = self.script_holders.iter().filter(|(_, it)| *it == node);
            let held = held.map(|(group, _)| group.clone()).collect();
            plan.run(node, HostAction::InstallScripts { units, held });
        }
    }

    /// Adds the steps that check that only the primaries answer for the addresses.
    pub fn check_addresses(&self, plan: &mut Plan, text: &str) {
        let mut addresses = Vec::new();
        for group in parse(text).map_or_default(|it| it.groups) {
            let ips = group.addresses.iter().map(|it| it.net.ip());
            addresses.extend(ips.map(|ip| AdoptedAddress {
                group: group.name.clone(),
                ip,
            }));
        }
        let mut seconds = self.patience.saturating_sub(SILENCE).as_secs();
        for node in self.keepalived.keys() {
            let addresses = addresses.clone();
            plan.run(node, HostAction::CheckAddresses { addresses, seconds });
            seconds *= u64::from(*node != self.source);
        }
    }

    /// Lists the nodes other than the source on which keepalived is replaced.
    pub fn backups(&self) -> impl Iterator<Item = &String> {
        self.keepalived.keys().filter(|node| **node != self.source)
    }

    /// Adds the steps before the commit, and returns the source's requests that follow it.
    pub fn prepare(&self, plan: &mut Plan, text: &str, running: &[String]) -> Vec<NodeRequest> {
        let source = &self.source;
        plan.way_back = "To undo this, see \"Go back\" in guides/from-keepalived.md or guides/from-pacemaker.md.".into();
        for backup in self.backups() {
            self.retire(backup)
                .into_iter()
                .for_each(|it| plan.run(backup, it));
        }
        if let Some(resource) = self.resources.get(source) {
            let start = VolumeAction::StartUnits {
                units: running.into(),
            };
            plan.run_with_undo(
                source,
                request(text, VolumeAction::StopUnits),
                request(text, start),
            );
            plan.run_with_undo(
                source,
                drbd(text, DrbdStep::Release(resource.clone())),
                drbd(text, DrbdStep::Resume(resource.clone())),
            );
        }

        let mut finish = vec![HostAction::Enable.into()];
        finish.extend(self.retire(source));
        finish.extend(
            self.has_data
                .then(|| drbd(text, DrbdStep::Convert { first: true })),
        );
        finish
    }

    /// Converts the standby's disk. The resync compares it, and copies only what differs.
    pub fn convert_standby(&self, plan: &mut Plan, text: &str, candidates: &[String]) {
        for node in candidates
            .iter()
            .filter(|node| self.has_data && **node != self.source)
        {
            plan.run(node, drbd(text, DrbdStep::Convert { first: false }));
            plan.run(node, request(text, VolumeAction::StartReplicas));
            plan.wait(Condition::Resynced {
                node: node.clone(),
                candidates: candidates.into(),
                state: request(text, VolumeAction::State).into(),
                asynchronous: false,
            });
        }
    }

    /// Returns the request that gives the addresses back to the old software on `node`.
    pub fn reinstate(&self, node: &String) -> NodeRequest {
        let addresses = self
            .addresses
            .iter()
            .filter(|_| *node == self.source)
            .cloned()
            .collect();
        HostAction::Reinstate {
            keepalived: self.keepalived.contains_key(node),
            unit: self.keepalived.get(node).cloned(),
            addresses,
        }
        .into()
    }

    /// Returns to the old software, once all nodes have left the cluster.
    pub fn reverse(&self, plan: &mut Plan, text: &str, running: &[String]) {
        let source = &self.source;
        // The standby comes first, or DRBD would take its older data for the current version.
        let mut resources = Vec::from_iter(&self.resources);
        resources.sort_by_key(|(_, it)| it.is_primary);
        for (node, resource) in resources {
            plan.run(node, drbd(text, DrbdStep::Recreate(resource.clone())));
        }
        for node in [source].into_iter().chain(self.backups()) {
            plan.run(node, self.reinstate(node));
        }
        if let Some(resource) = self.resources.get(source) {
            plan.run(source, drbd(text, DrbdStep::Resume(resource.clone())));
            plan.run(
                source,
                request(
                    text,
                    VolumeAction::StartUnits {
                        units: running.into(),
                    },
                ),
            );
        }
    }
}

fn request(text: &str, action: VolumeAction) -> NodeRequest {
    NodeRequest::Volume {
        text: text.into(),
        name: VOLUME.into(),
        action,
        disk: None,
    }
}

fn drbd(text: &str, step: DrbdStep) -> NodeRequest {
    request(text, VolumeAction::Drbd { step })
}
