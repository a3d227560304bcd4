//! `hotspare setup --adopt`: takes addresses from keepalived or Pacemaker, and a resource from DRBD.
//!
//! The node that serves commits the change, and its old software is intact until then. The standby's DRBD disk is
//! converted last, when the service runs on the volume.

use super::{FactsByNode, SetupOptions, VOLUME, keepalived};
use hotspare_cluster::procedure::{Cluster, Condition, Plan};
use hotspare_cluster::{ensure_no_problems, refuse};
use hotspare_config::quoted;
use hotspare_node::edit::parse;
use hotspare_os::paths::VOLUMES;
use hotspare_os::prelude::*;
use hotspare_protocol::adoption::{DrbdResource, DrbdStep, Predecessor};
use hotspare_protocol::session::HostAction;
use hotspare_protocol::volume::VolumeAction;
use hotspare_remote::NodeRequest;
use ipnetwork::IpNetwork;
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub struct Adoption {
    /// The node that has the addresses and the data.
    pub source: String,
    pub has_data: bool,
    /// An earlier run has configured the source.
    pub is_committed: bool,
    pub summary: String,
    /// The group's `volume` block.
    pub volume_lines: String,
    /// The source's adopted addresses, each after its interface.
    addresses: Vec<(String, String)>,
    with_keepalived: Vec<String>,
    resources: BTreeMap<String, DrbdResource>,
}

impl Adoption {
    /// Runs all checks. The adopted addresses leave the facts, because they must not become links.
    pub fn check(
        cluster: &dyn Cluster,
        options: &SetupOptions,
        all: &mut FactsByNode,
    ) -> Result<Adoption> {
        let args = &options.args;
        let ips = Vec::from_iter(args.addresses.iter().map(IpNetwork::ip));
        let mut found = BTreeMap::new();
        let mut holders = BTreeMap::new();
        for (name, facts) in all.iter_mut() {
            if options.is_candidate(name, facts) {
                found.insert(
                    name.clone(),
                    cluster
                        .node(name)
                        .json::<Predecessor>(&NodeRequest::Predecessor)?,
                );
            }
            let is_adopted = |(_, net): &mut (String, String)| {
                net.parse()
                    .is_ok_and(|net: IpNetwork| ips.contains(&net.ip()))
            };
            let held = Vec::from_iter(facts.networks.extract_if(.., is_adopted));
            holders.extend((!held.is_empty()).then(|| (name.clone(), held)));
        }

        let mut adoption = Adoption {
            has_data: !args.data.data.is_empty(),
            ..Adoption::default()
        };
        let has_checks = !options.probes.is_empty() || !args.units.is_empty();
        let mut problems = Vec::new();
        for (name, old) in &found {
            problems.extend(old.managers.iter().map(|unit| {
                format!("{name}: {unit} is still in control; see guides/from-pacemaker.md")
            }));
            if let Some(text) = &old.keepalived {
                adoption.with_keepalived.push(name.clone());
                problems.extend(
                    keepalived::losses(text, &ips, has_checks)
                        .iter()
                        .map(|it| format!("{name}: {it}")),
                );
            }
            let config = all[name].text.as_deref().and_then(|text| parse(text).ok());
            if let Some(config) = config.filter(|it| it.groups[0].candidates[0] == *name) {
                if config.groups[0].name != options.group_name()
                    || (adoption.has_data && config.volume(VOLUME).is_none())
                {
                    refuse!("--adopt only creates a cluster, and {name} already has one");
                }
                adoption.is_committed = true;
                adoption.source.clone_from(name);
            }
        }
        ensure_no_problems(&problems)?;
        if adoption.is_committed {
            return Ok(adoption);
        }

        if adoption.has_data {
            adoption.check_resource(&args.data.data, &found)?;
        } else if let Some(name) = holders.keys().find(|name| found.contains_key(*name)) {
            adoption.source.clone_from(name);
        } else {
            refuse!(
                "no candidate has the address, so there is nothing to adopt; check --address, or omit --adopt"
            );
        }
        let source = &adoption.source;
        adoption.addresses = holders.remove(source).unwrap_or_default();
        if !holders.is_empty() || adoption.addresses.len() != ips.len() {
            refuse!(
                "{source} must be the only node with the addresses, and have all of them; move them there first"
            );
        }
        if let Some(text) = &found[source].keepalived {
            adoption.summary += &format!(
                "keepalived will be disabled on {}, and {source} keeps the address.\n",
                adoption.with_keepalived.join(" and ")
            );
            if !args.group.failback && !keepalived::has_keyword(text, "nopreempt") {
                adoption.summary += "warning: the address will no longer return to a recovered node. For that, add --failback.\n";
            }
            for keyword in ["smtp_alert", "track_interface"]
                .iter()
                .filter(|it| keepalived::has_keyword(text, it))
            {
                adoption.summary +=
                    &format!("warning: {keyword} is not adopted; see guides/from-keepalived.md.\n");
            }
        }
        Ok(adoption)
    }

    /// Finds the resource that is mounted on the only data directory.
    fn check_resource(
        &mut self,
        directories: &[String],
        found: &BTreeMap<String, Predecessor>,
    ) -> Result {
        let all = || {
            found
                .iter()
                .flat_map(|(node, old)| old.resources.iter().map(move |it| (node, it)))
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
        self.volume_lines = format!("    volume \"{VOLUME}\" {{\n");
        for (node, resource) in &self.resources {
            if let Some(obstacle) = &resource.obstacle {
                refuse!("{node}: the resource {name} {obstacle}");
            } else if node != source && resource.is_primary {
                refuse!("{name} has two primaries; demote one");
            } else if resource.disk_bytes < primary.disk_bytes {
                refuse!("{node} has the smaller disk; move the service there first");
            }
            self.volume_lines += &format!(
                "        backing {} node={}{metadata}\n",
                quoted(&resource.disk),
                quoted(node)
            );
            self.summary += &format!(
                "{node}: {} will keep its data, and lose the metadata of DRBD's resource {name}.\n",
                resource.disk
            );
        }
        self.volume_lines += &format!(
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

    fn has_keepalived(&self, node: &String) -> bool {
        self.with_keepalived.contains(node)
    }

    /// Adds the steps before the commit, and returns the source's requests that follow it.
    pub fn prepare(&self, plan: &mut Plan, text: &str, running: &[String]) -> Vec<NodeRequest> {
        let source = &self.source;
        plan.way_back = "To undo this, see \"Go back\" in guides/from-keepalived.md or guides/from-pacemaker.md.".into();
        for backup in self.with_keepalived.iter().filter(|node| *node != source) {
            plan.run(backup, HostAction::RetireKeepalived);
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
        finish.extend(
            self.has_keepalived(source)
                .then_some(HostAction::RetireKeepalived.into()),
        );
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
            keepalived: self.has_keepalived(node),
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
        for node in [source]
            .into_iter()
            .chain(self.with_keepalived.iter().filter(|node| *node != source))
        {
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
