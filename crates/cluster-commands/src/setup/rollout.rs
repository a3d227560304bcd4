//! The steps that turn the checked hosts into a cluster, and those that undo it.

use super::FactsByNode;
use super::adopt::Adoption;
use hotspare_config::PATH;
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::session::{Commit, HostAction};
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::migration::{Migration, reclaim};
use hotspare_rollout::procedure::{Cluster, Condition, Plan};
use hotspare_rollout::volume::ClusterVolume;
use std::collections::BTreeSet;

/// Names the note that the nodes keep until the plan has finished.
pub const SUBJECT: &str = "setup.cluster";

#[derive(Clone)]
pub struct Deployment {
    pub text: String,
    pub facts: FactsByNode,
    /// In order of preference.
    pub candidates: Vec<String>,
    /// The nodes whose firewall has not been opened yet.
    pub closed: Vec<String>,
    /// The unit of `--database`.
    pub database: Option<String>,
    pub migration: Option<Migration>,
    pub adoption: Option<Adoption>,
}

impl Deployment {
    /// Returns the node whose service and data continue.
    fn source(&self) -> &String {
        self.migration
            .as_ref()
            .map_or(&self.candidates[0], |migration| &migration.source)
    }

    fn adopts_data(&self) -> bool {
        self.adoption.as_ref().is_some_and(|it| it.has_data)
    }

    /// Keeps the standbys from winning against the nodes that have the adopted addresses, and returns them.
    fn hold_standbys(&self, plan: &mut Plan) -> BTreeSet<String> {
        let is_needed = self
            .adoption
            .as_ref()
            .is_some_and(|it| !it.is_committed && !it.has_data);
        let config = parse(&self.text).ok().filter(|_| is_needed);
        let mut held = BTreeSet::new();
        for group in config.iter().flat_map(|it| &it.groups) {
            for node in group.candidates[1..]
                .iter()
                .filter(|it| *it != self.source())
            {
                plan.stop_standby(node, &group.name, false);
                held.insert(node.clone());
            }
        }
        held
    }

    fn others(&self) -> impl Iterator<Item = &String> {
        self.facts.keys().filter(|name| *name != self.source())
    }

    fn install(&self, node: &String) -> NodeRequest {
        NodeRequest::Install {
            text: self.text.clone(),
            open: self.closed.contains(node),
        }
    }

    fn start(&self, node: &str) -> Vec<NodeRequest> {
        let facts = &self.facts[node];
        let apply =
            (facts.runs && facts.text.as_ref() != Some(&self.text)).then_some(NodeRequest::Apply);
        apply.into_iter().chain([NodeRequest::Start]).collect()
    }

    /// Returns the request that restores a host as `setup` found it. A standby's database may hold a clone by then, so
    /// it stays read-only.
    fn withdraw(&self, node: &String) -> NodeRequest {
        let is_source = node == self.source();
        let mut units = self.facts[node].running.clone();
        units.retain(|_| !self.adopts_data()); // They start when DRBD is back.

        let database = self.database.clone().filter(|_| is_source);
        let text = self.facts[node]
            .text
            .clone()
            .filter(|text| *text != self.text || !self.facts[node].runs);
        // A file with the volume would make its outdated replicas look current.
        let text =
            text.filter(|text| parse(text).is_ok_and(|config| config.volumes().next().is_none()));
        HostAction::Withdraw {
            database,
            units,
            text,
        }
        .into()
    }

    /// Checks whether the options name all units and all data. An adopted file can have more, for example a volume that
    /// is about to be restored from a backup.
    fn is_described_by_options(&self) -> bool {
        let Ok(config) = parse(&self.text) else {
            return false;
        };
        let groups = || config.groups.iter();
        let mut units = groups().flat_map(|group| {
            group
                .units
                .iter()
                .chain(group.replica.iter().map(|it| &it.unit))
        });
        let is_script = |unit| {
            self.adoption
                .as_ref()
                .is_some_and(|it| it.scripts.contains_key(unit))
        };
        units.all(|unit| self.facts[self.source()].installed.contains(unit) || is_script(unit))
            && config.volumes().count()
                == usize::from(self.migration.is_some() || self.adopts_data())
            && groups().flat_map(|group| &group.replica).count() == self.database.iter().count()
            && groups().all(|group| group.shared.is_empty())
    }

    pub fn plan(self) -> Plan {
        let source = self.source();
        let mut plan = Plan::default();
        plan.subject = Some(SUBJECT.into());
        plan.way_back = match &self.database {
            Some(_) => {
                "To undo this, see \"Stop using replication\" in replicas.md of the manual.".into()
            }
            None => "To undo this, run: hotspare dissolve".into(),
        };

        self.migration
            .iter()
            .for_each(|migration| migration.prepare(&mut plan));
        if let Some(adoption) = &self.adoption {
            adoption.install_scripts(&mut plan, &self.candidates);
        }
        self.others()
            .for_each(|node| plan.run(node, self.install(node)));
        let mut commit = Commit {
            text: self.text.clone(),
            request: self.install(source),
            finish: Vec::new(),
        };
        let start = |plan: &mut Plan, node: &String| {
            self.start(node)
                .into_iter()
                .for_each(|it| plan.run(node, it))
        };
        let mut held = BTreeSet::new();
        if self.migration.is_none() && self.database.is_none() && self.adoption.is_none() {
            // The service keeps running until the group has a primary. The preferred node starts first, so that it wins.
            plan.commit_with(source, commit);
            [source]
                .into_iter()
                .chain(self.others())
                .for_each(|node| start(&mut plan, node));
        } else {
            // Only the source is eligible. It starts last, so that it finds quorum once its service has stopped.
            self.others().for_each(|node| start(&mut plan, node));
            if let Some(migration @ Migration { volume, .. }) = &self.migration {
                if !migration.is_committed {
                    let restart = VolumeAction::StartUnits {
                        units: migration.running.clone(),
                    };
                    volume.run_with_undo(&mut plan, source, VolumeAction::StopUnits, restart);
                    migration.last_pass(&mut plan);
                }
                commit.finish = vec![
                    HostAction::Enable.into(),
                    volume.request(source, VolumeAction::SetAside),
                ];
            }
            held = self.hold_standbys(&mut plan);
            if let Some(adoption) = &self.adoption {
                commit.finish =
                    adoption.prepare(&mut plan, &self.text, &self.facts[source].running);
            }
            commit.finish.extend(self.start(source));
            plan.commit_with(source, commit);
        }

        plan.check_service(
            &self.candidates,
            self.migration
                .as_ref()
                .map(|it| it.volume.group.name.as_str()),
        );
        let adopted = parse(&self.text).ok().filter(|_| self.adoption.is_some());
        for group in adopted.iter().flat_map(|config| &config.groups[1..]) {
            if !group.addresses.is_empty() {
                plan.check_service(&group.candidates, Some(&group.name));
            }
        }
        if let Some(migration @ Migration { volume, .. }) = &self.migration {
            volume
                .others(source)
                .for_each(|node| volume.run(&mut plan, node, VolumeAction::SetAside));
            migration.initial_sync(&mut plan);
        }
        held.iter().for_each(|node| plan.resume(node));
        if let Some(adoption) = &self.adoption {
            adoption.check_addresses(&mut plan, &self.text);
            adoption.convert_standby(&mut plan, &self.text, &self.candidates);
        }
        if self.database.is_some() {
            let in_sync = Condition::DatabaseInSync {
                candidates: self.candidates.clone(),
            };
            let groups = parse(&self.text).map_or_default(|config| config.groups);
            // In strict mode, no write completes without a standby.
            let is_strict = groups
                .iter()
                .flat_map(|group| &group.replica)
                .any(|replica| replica.strict);
            if is_strict {
                plan.require(in_sync)
            } else {
                plan.wait(in_sync)
            }
        }

        plan.result = format!(
            "The configuration is in {PATH} on every node. For details, run: hotspare status\n"
        );
        // Only a cluster that has never had a primary is taken apart again.
        let is_new =
            !self.facts[source].runs && self.facts.values().all(|facts| facts.knows_no_primary);
        if is_new
            && self.is_described_by_options()
            && self.adoption.as_ref().is_none_or(|it| !it.is_committed)
            && self
                .migration
                .as_ref()
                .is_none_or(|migration| !migration.is_committed)
        {
            plan.cleanup = self
                .others()
                .map(|node| (node.clone(), self.withdraw(node)))
                .collect();
            if let Some(adoption) = &self.adoption {
                plan.cleanup.extend(
                    adoption
                        .backups()
                        .map(|node| (node.clone(), adoption.reinstate(node))),
                );
            }
            plan.reversal = Some(Box::new(move |cluster| self.reverse(cluster)));
        }
        plan.keeps_early_steps = plan.cleanup.is_empty();
        plan
    }

    fn reverse(&self, cluster: &dyn Cluster) -> Result<Plan> {
        let source = self.source();
        let mut plan = Plan::default();
        plan.result = "The services run as before, without a cluster.".into();
        plan.way_back = format!(
            "Check on each node whether it still has {PATH}. Correct the cause, and run `setup` again."
        );

        for group in parse(&self.text)?
            .groups
            .iter()
            .filter(|group| !group.is_lock())
        {
            for node in group.candidates.iter().filter(|node| *node != source) {
                plan.stop_standby(node, &group.name, true);
            }
            if group.candidates.contains(source) {
                plan.stop_primary(source, &group.name);
            }
            if group.has_data() {
                plan.wait(Condition::StillCurrent {
                    node: source.clone(),
                    group: group.name.clone(),
                });
            }
        }

        if let Some(migration) = &self.migration {
            let mut volume =
                ClusterVolume::read(cluster, &self.text, &migration.volume.volume.name)?;
            reclaim(cluster, &mut volume, &mut plan, source)?;
        }
        if let Some(unit) = &self.database {
            plan.result += &format!(
                " {unit} is writable on {source}, and may be read-only on the other nodes."
            );
        }

        // The source leaves once no other node can become primary, and while it still has quorum for a recovery.
        let (standbys, witnesses): (Vec<_>, Vec<_>) = self
            .others()
            .partition(|node| self.candidates.contains(node));
        for node in standbys.into_iter().chain([source]).chain(witnesses) {
            plan.run(node, self.withdraw(node));
        }
        if let Some(adoption) = &self.adoption {
            adoption.reverse(&mut plan, &self.text, &self.facts[source].running);
        }
        plan.run(
            source,
            HostAction::CheckUnits {
                units: self.facts[source].running.clone(),
            },
        );
        Ok(plan)
    }
}
