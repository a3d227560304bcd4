//! Migrates a service's data directory to a new volume.
//!
//! ```text
//! check -> create replicas -> copy -> stop service -> last pass -> COMMIT -> set original aside -> start -> resync
//! ```
//!
//! The commit is the moment at which the source node's configuration gains the volume. Before it, the directory is
//! authoritative and a rerun copies again. After it, the volume is, and nothing is ever copied over it.

use super::edit::refusal;
use super::volume::{ClusterVolume, StatesByNode};
use crate::args::DataOptions;
use crate::remote::volume::{Account, DataFacts, MigrationRole, VolumeAction};
use crate::ui::format::bytes;
use hotspare_daemon::Failure;
use std::collections::{BTreeMap, BTreeSet};

const DEFAULT_SIZE_MIN: u64 = 1 << 30;
/// A rough allowance for the journal and the replica's metadata.
const OVERHEAD: u64 = 24 << 20;

/// A plan to move a local directory onto a new volume.
pub struct Migration {
    pub cluster: ClusterVolume,
    /// The node whose data is used.
    pub source: String,
    pub committed: bool,
    /// A description for the confirmation prompt.
    pub plan: String,
    size: u64,
    overwrite: bool,
}

/// Returns the source of an unfinished migration.
pub fn interrupted_source(states: &StatesByNode) -> Option<String> {
    states.iter().find(|(_, state)| state.migration == Some(MigrationRole::Source)).map(|(node, _)| node.clone())
}

impl Migration {
    /// Runs all checks without changing anything.
    pub fn plan(cluster: ClusterVolume, source: String, options: &DataOptions) -> Result<Migration, Failure> {
        let state = cluster.state(&source)?;
        let plan = format!("Volume {} already exists, so no data will be copied.\n", cluster.volume.name);
        let mut migration =
            Migration { cluster, source, committed: state.configured, plan, size: 0, overwrite: options.overwrite };
        if !migration.committed {
            let problems = migration.check(options, state.capacity)?;
            if !problems.is_empty() {
                return Err(refusal(format!("no changes were made:\n  {}", problems.join("\n  "))));
            }
        }
        Ok(migration)
    }

    fn check(&mut self, options: &DataOptions, capacity: Option<u64>) -> Result<Vec<String>, Failure> {
        let (cluster, source) = (&self.cluster, &self.source);
        let mut facts: BTreeMap<&String, DataFacts> = BTreeMap::new();
        for node in &cluster.nodes {
            facts.insert(node, cluster.query(node, VolumeAction::InspectData { source: node == source })?);
        }
        let data = &facts[source];
        self.size = capacity.or(options.size).unwrap_or((data.bytes * 2).max(1).next_multiple_of(DEFAULT_SIZE_MIN));
        let mut problems = self.compare_ids(&data.accounts)?;
        if data.bytes + data.bytes / 16 + OVERHEAD > self.size {
            problems.push(format!("{} of data does not fit on a volume of {}", bytes(data.bytes), bytes(self.size)));
        }
        let dir = options.data.as_deref().unwrap_or_default();
        let mut plan =
            format!("{dir} on {source} ({}) will be copied to volume {}.\n", bytes(data.bytes), cluster.volume.name);
        for node in &cluster.nodes {
            let backing = cluster.volume.backings[node].path.display();
            match cluster.query::<u64>(node, VolumeAction::CheckDisk { size: self.size, overwrite: self.overwrite }) {
                Ok(size) if size < self.size => problems.push(format!(
                    "{node}: {backing} has {}, less than the {} on {source}; use partitions of equal size",
                    bytes(size),
                    bytes(self.size)
                )),
                Ok(size) => plan += &format!("{node}: the replica will be written to {backing} ({}).\n", bytes(size)),
                Err(failure) => problems.push(failure.message),
            }
            if node != source && facts[node].bytes > 0 {
                plan += &format!("{node}: its own {dir} ({}) will no longer be used.\n", bytes(facts[node].bytes));
            }
            let paths: BTreeSet<&String> = data.files.keys().chain(facts[node].files.keys()).collect();
            for path in paths.into_iter().filter(|path| data.files.get(*path) != facts[node].files.get(*path)) {
                let difference = format!("{path} differs between {source} and {node}");
                if options.ignore_differences {
                    plan += &format!("warning: {difference}.\n");
                } else {
                    problems.push(format!("{difference}; copy it, or use --ignore-differences"));
                }
            }
        }
        self.plan = plan + "The service stops only for the last pass. Every node keeps its original directory.\n";
        Ok(problems)
    }

    /// Reports accounts whose numeric id differs, because the file system stores only the numbers.
    fn compare_ids(&self, accounts: &BTreeSet<Account>) -> Result<Vec<String>, Failure> {
        let resolve = |node: &str| {
            self.cluster.query::<Vec<Option<u32>>>(node, VolumeAction::ResolveIds { accounts: accounts.clone() })
        };
        let (source, expected, mut problems) = (&self.source, resolve(&self.source)?, Vec::new());
        for node in self.cluster.others(source) {
            for ((account, expected), found) in accounts.iter().zip(&expected).zip(resolve(node)?) {
                let Some(id) = expected.filter(|id| found != Some(*id)) else { continue };
                let (kind, label, name) = match account {
                    Account::User(name) => ("user", "uid", name),
                    Account::Group(name) => ("group", "gid", name),
                };
                let (found, verb) = found.map_or(("does not exist".into(), "add"), |id| (id.to_string(), "mod"));
                let fix = format!("{kind}{verb} --{label} {id} {}", hotspare_daemon::shell_quote(name));
                problems.push(format!(
                    "{kind} {name} has {label} {id} on {source} but {found} on {node}; run on {node}: {fix}"
                ));
            }
        }
        Ok(problems)
    }

    /// Creates the replicas and copies the data while the service runs. Returns the last pass, unless it is done.
    pub fn prepare(&self) -> Result<Option<VolumeAction>, Failure> {
        if self.committed {
            return Ok(None);
        }
        for node in &self.cluster.nodes {
            eprintln!("hotspare: {node}: preparing the replica");
            let migration = Some(if *node == self.source { MigrationRole::Source } else { MigrationRole::Target });
            self.cluster.run(node, VolumeAction::Create { size: self.size, overwrite: self.overwrite, migration })?;
        }
        self.cluster.precopy(&self.source, VolumeAction::Import).map(Some)
    }

    pub fn finish_copy(&self, last_pass: VolumeAction) -> Result<(), Failure> {
        self.cluster.with_progress::<u64>(&self.source, last_pass, "last pass, service stopped").map(drop)
    }

    /// Runs the last pass and `commit` on hosts that are not in a cluster yet. After a failure, the services are started
    /// again on the nodes that are known not to have the new configuration.
    pub fn commit_standalone(
        &self,
        last_pass: VolumeAction,
        commit: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut stopped = Vec::new();
        let result = self.cluster.others(&self.source).chain([&self.source]).try_for_each(|node| {
            self.cluster.query(node, VolumeAction::StopUnits).map(|units| stopped.push((node, units)))
        });
        result.and_then(|()| self.finish_copy(last_pass)).and_then(|()| commit()).inspect_err(|_| {
            for (node, units) in stopped.into_iter().rev() {
                if self.cluster.state(node).is_ok_and(|state| !state.configured)
                    && let Err(failure) = self.cluster.run(node, VolumeAction::StartUnits { units })
                {
                    eprintln!("hotspare: {}", failure.message);
                }
            }
        })
    }

    /// Renames the original directories after the commit, so that the volume hides nothing.
    pub fn set_originals_aside(&self) -> Result<(), Failure> {
        for node in self.cluster.others(&self.source).chain([&self.source]) {
            if let Some(path) = self.cluster.query::<Option<String>>(node, VolumeAction::SetAside)? {
                say!("{node}: the original directory is kept in {path}");
            }
        }
        Ok(())
    }
}
