//! Checks and plans the move of a service's data directory to a new volume.
//!
//! The commit is the moment at which the source node's configuration gains the volume. Before it, the directory is
//! authoritative and a rerun copies again. After it, the volume is, and nothing is ever copied over it.

use super::procedure::{Cluster, Plan};
use super::volume::{ClusterVolume, LAST_PASS};
use crate::ensure_no_problems;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::volume::{Account, DataFacts, MigrationRole, VolumeAction};
use hotspare_ui::args::DataOptions;
use hotspare_ui::format::bytes;
use hotspare_volume_steps::service::is_named_after;
use std::collections::{BTreeMap, BTreeSet};

const GIB: u64 = 1 << 30;
/// Only the data itself makes a volume larger than this by default.
const DEFAULT_ROOM_MAX: u64 = 16 * GIB;
/// ext4 has a fixed number of inodes, by default one for this many bytes.
const BYTES_PER_INODE: u64 = 16 << 10;
/// A rough allowance for the journal and the replica's metadata.
const OVERHEAD: u64 = 24 << 20;

/// The checked move of a local directory onto a new volume.
#[derive(Clone)]
pub struct Migration {
    pub volume: ClusterVolume,
    /// The node whose data is used.
    pub source: String,
    pub is_committed: bool,
    /// A description for the confirmation prompt.
    pub summary: String,
    /// The units that run on the source.
    pub running: Vec<String>,
    /// A directory that the service may find only under the host name of the source.
    pub named_after_host: Option<String>,
    size: u64,
    overwrite: bool,
    /// The ids that `--align-ids` sets on each node.
    pub new_ids: BTreeMap<String, Vec<(Account, u32)>>,
}

/// Returns the source of an unfinished migration.
pub fn interrupted_source(volume: &ClusterVolume) -> Option<String> {
    let found = volume
        .states
        .iter()
        .find(|(_, state)| state.migration == Some(MigrationRole::Source));
    found.map(|(node, _)| node.clone())
}

/// Adds the steps that move the data of a stopped volume back into the original directory.
pub fn reclaim(
    cluster: &dyn Cluster,
    volume: &mut ClusterVolume,
    plan: &mut Plan,
    source: &str,
) -> Result {
    volume.survey(cluster, source)?;
    volume.run(plan, source, volume.stop_replica());
    volume.run_with_undo(
        plan,
        source,
        VolumeAction::Reclaim,
        VolumeAction::CancelExport,
    );
    plan.result =
        "The service runs on its local directory again. To reuse the disks, add --overwrite."
            .into();
    Ok(())
}

/// Returns a size with room for twice the data, or a share of the space that is `free` on every node.
fn default_size(data: &DataFacts, free: u64, options: &DataOptions) -> u64 {
    let for_inodes = if options.format == "ext4" {
        data.entries * BYTES_PER_INODE
    } else {
        0
    };
    let needed = (data.bytes.max(for_inodes) * 2).max(1);
    let share = (free / 3 / GIB * GIB).min(DEFAULT_ROOM_MAX);
    needed.next_multiple_of(GIB).max(share)
}

impl Migration {
    /// Runs all checks without changing anything.
    pub fn check(
        cluster: &dyn Cluster,
        mut volume: ClusterVolume,
        source: &str,
        options: &DataOptions,
    ) -> Result<Migration> {
        let disk = volume.survey(cluster, source)?;
        let name = &volume.volume.name;
        let is_configured = volume.states[source].configured;
        let has_data = disk
            .replica
            .is_some_and(|replica| replica.consistent || replica.generation != 0);
        if is_configured && !has_data && !disk.is_staged {
            refuse!(
                "{source}: volume {name} is configured, but {} does not hold its data; check that path, or remove a \
                 volume that was never created from the configuration",
                volume.backing(source)
            );
        }

        let mut migration = Migration {
            summary: format!("Volume {name} already exists, so no data will be copied.\n"),
            is_committed: is_configured && has_data,
            source: source.into(),
            running: Vec::new(),
            named_after_host: None,
            size: disk
                .capacity
                .max(
                    options
                        .size
                        .filter(|_| !volume.backing(source).starts_with("/dev/")),
                )
                .unwrap_or(0),
            overwrite: options.overwrite,
            new_ids: BTreeMap::new(),
            volume,
        };

        if options.data.is_empty() {
            migration.summary.clear(); // only the ids are wanted
        }
        let mut problems = Vec::new();
        if !migration.is_committed {
            problems = migration.problems(cluster, options)?;
        } else if options.align_ids && !migration.volume.states[source].is_primary() {
            // An interrupted run has aligned the ids before its commit, and this one has to start the group.
            migration.summary += &format!(
                "The ids will not be compared, because the group is stopped on {source}.\n"
            );
        } else if options.align_ids {
            let accounts: BTreeSet<Account> =
                migration
                    .volume
                    .query(cluster, source, VolumeAction::ListAccounts)?;
            problems = migration.compare_ids(cluster, &accounts, options)?;
            let changes = migration.check_new_ids(cluster, &mut problems)?;
            migration.summary +=
                &format!("The other candidates will have the ids of {source}.\n{changes}");
        }
        ensure_no_problems(&problems)?;
        Ok(migration)
    }

    fn problems(&mut self, cluster: &dyn Cluster, options: &DataOptions) -> Result<Vec<String>> {
        let source = &self.source.clone();
        let mut facts: BTreeMap<String, DataFacts> = BTreeMap::new();
        for node in &self.volume.nodes {
            let inspect = VolumeAction::InspectData {
                source: node == source,
            };
            facts.insert(node.clone(), self.volume.query(cluster, node, inspect)?);
        }

        let data = &facts[source];
        self.running.clone_from(&data.running);
        if self.size == 0 {
            let free = facts
                .values()
                .map(|it| it.free.unwrap_or(0))
                .min()
                .unwrap_or(0);
            self.size = default_size(data, free, options);
        }

        let mut problems = self.compare_ids(cluster, &data.accounts, options)?;
        problems.extend(self.check_limits(&facts, options));
        problems.extend(self.find_other_data(cluster, &facts, options)?);

        let dir = options.data.join(" and ");
        let name = &self.volume.volume.name;
        let mut summary = format!(
            "{dir} on {source} ({}) will be copied to volume {name}.\n",
            bytes(data.bytes)
        );
        problems.extend(self.check_host_name(data, options));
        summary += &self.check_new_ids(cluster, &mut problems)?;
        if options.align_ids && hotspare_ui::detail::is_shown() {
            summary += "If the service later uses another account, repeat `volume add \
                        --align-ids` while it does.\n";
        }
        summary += &self.check_links(data, options, &mut problems);
        summary += &self.check_nodes(cluster, &facts, options, &mut problems);

        self.summary = summary
            + "The service stops only for the last pass. Every node keeps its \
               original directory.\n";
        Ok(problems)
    }

    /// Reports the nodes that have data which the source lacks. If both have their own, naming the source decides.
    fn find_other_data(
        &self,
        cluster: &dyn Cluster,
        facts: &BTreeMap<String, DataFacts>,
        options: &DataOptions,
    ) -> Result<Vec<String>> {
        let source = &self.source;
        let only_on = |node: &String, other: &String| -> Result<Option<String>> {
            let files = facts[node].newest_files.clone();
            if files.is_empty() {
                return Ok(None);
            }
            let find = VolumeAction::FindMissing { files };
            self.volume.query(cluster, other, find)
        };

        let mut problems = Vec::new();
        let others = facts.keys().filter(|it| *it != source);
        for node in others.filter(|it| !options.ignore_data_of.contains(it)) {
            if let Some(path) = only_on(node, source)?
                && !(options.is_source_chosen && only_on(source, node)?.is_some())
            {
                problems.push(format!(
                    "{node} has data that {source} lacks, such as {}. If that is the service's data, make {node} the \
                     source. To use the data of {source} instead, run: {}",
                    hotspare_daemon::strip_controls(&path),
                    hotspare_ui::prompt::command_with(&format!("--ignore-data-of {node}"))
                ));
            }
        }
        Ok(problems)
    }

    /// Lists the reasons why the volume or a node cannot take these directories.
    fn check_limits(
        &self,
        facts: &BTreeMap<String, DataFacts>,
        options: &DataOptions,
    ) -> Vec<String> {
        let source = &self.source;
        let data = &facts[source];

        let mut problems = Vec::new();
        if data.bytes + data.bytes / 16 + OVERHEAD > self.size {
            problems.push(format!(
                "{} of data does not fit on a volume of {}",
                bytes(data.bytes),
                bytes(self.size)
            ));
        }
        if self.volume.volume.backings[source].metadata.is_some() {
            problems.push(format!(
                "{source}: a new file system needs no external metadata; remove `metadata`"
            ));
        }

        let dir = options.data.join(" and ");
        if std::env::current_dir()
            .is_ok_and(|current| options.data.iter().any(|dir| current.starts_with(dir)))
        {
            problems.push(format!(
                "your shell would stay in the old copy of {dir}; change to another directory"
            ));
        }
        problems
    }

    /// Refuses a directory that is named after the source, or records that the user has accepted it.
    fn check_host_name(&mut self, data: &DataFacts, options: &DataOptions) -> Option<String> {
        let source = &self.source;
        let hostname = self.volume.group.hostname.as_ref();
        let path = data.named_after_host.as_ref();
        let path = path.filter(|path| !hostname.is_some_and(|it| is_named_after(path, it)))?;
        if options.ignore_name.contains(path) {
            self.named_after_host = Some(path.clone());
            return None;
        }
        Some(hotspare_daemon::strip_controls(&format!(
            "{path} is named after the host, so the service may not find its data under another name. To keep the name, \
             use `setup --hostname {source}` or the group's `hostname` setting. If it does not matter, add --ignore-name {}",
            hotspare_daemon::shell_quote(path)
        )))
    }

    /// Checks for links to data outside the volume, and returns the lines for the plan.
    fn check_links(
        &self,
        data: &DataFacts,
        options: &DataOptions,
        problems: &mut Vec<String>,
    ) -> String {
        let source = &self.source;
        let dir = options.data.join(" and ");

        let mut summary = String::new();
        for link in &data.outside_links {
            if options.ignore_links {
                summary += &format!("warning: {link}, which will not be replicated.\n");
            } else {
                problems.push(format!(
                    "{source}: {link}, which would not be replicated; move that data into \
                     {dir}, or use --ignore-links"
                ));
            }
        }
        summary
    }

    /// Checks the disk and the service's files on each node, and returns the lines for the plan.
    fn check_nodes(
        &mut self,
        cluster: &dyn Cluster,
        facts: &BTreeMap<String, DataFacts>,
        options: &DataOptions,
        problems: &mut Vec<String>,
    ) -> String {
        let source = &self.source;
        let data = &facts[source];
        let dir = options.data.join(" and ");

        let mut summary = String::new();
        for (node, theirs) in facts {
            match self
                .volume
                .check_disk(cluster, node, self.size, self.overwrite)
            {
                Ok(line) => summary += &line,
                Err(failure) => problems.push(failure.to_string()),
            }
            if node != source && theirs.bytes > 0 {
                summary += &format!(
                    "{node}: its own {dir} ({}) will no longer be used.\n",
                    bytes(theirs.bytes)
                );
            }

            let paths: BTreeSet<&String> = data.files.keys().chain(theirs.files.keys()).collect();
            for path in paths.into_iter().filter(|path| {
                data.files.get(*path) != theirs.files.get(*path) && !self.volume.group.syncs(path)
            }) {
                let difference = format!("{path} differs between {source} and {node}");
                if options.ignore_differences {
                    summary += &format!("warning: {difference}.\n");
                } else {
                    problems.push(format!(
                        "{difference}; use --copy-from {source} with `setup` or `drift`, or use --ignore-differences"
                    ));
                }
            }
        }
        summary
    }

    /// Checks that each node can take its new ids, and returns the lines for the plan.
    fn check_new_ids(&self, cluster: &dyn Cluster, problems: &mut Vec<String>) -> Result<String> {
        let source = &self.source;
        let mut summary = String::new();
        let config = hotspare_local_node::edit::parse(&self.volume.text)?;
        for (node, ids) in &self.new_ids {
            // Nothing shows which ids the files of such a group have.
            for other in config
                .groups_of(node)
                .filter(|it| !it.storage_units().is_empty() && !it.candidates.contains(source))
            {
                problems.push(format!(
                    "{node}: cannot change ids, because it shares the storage of group {} with other nodes than {source}",
                    other.name
                ));
            }
            let check = VolumeAction::AlignIds {
                ids: ids.clone(),
                dry_run: true,
            };
            match self.volume.query::<Vec<String>>(cluster, node, check) {
                Ok(lines) => summary.extend(lines.iter().map(|line| format!("{node}: {line}.\n"))),
                Err(failure) => problems.push(failure.to_string()),
            }
        }
        Ok(summary)
    }

    /// Reports accounts whose numeric id differs, because the file system stores only the numbers. With `--align-ids`,
    /// it plans their change instead.
    fn compare_ids(
        &mut self,
        cluster: &dyn Cluster,
        accounts: &BTreeSet<Account>,
        options: &DataOptions,
    ) -> Result<Vec<String>> {
        let resolve = |node: &str| {
            self.volume.query::<Vec<Option<u32>>>(
                cluster,
                node,
                VolumeAction::ResolveIds {
                    accounts: accounts.clone(),
                },
            )
        };
        let source = &self.source;
        let expected = resolve(&self.source)?;

        let mut problems = Vec::new();
        for node in self.volume.others(source) {
            for ((account, expected), found) in accounts.iter().zip(&expected).zip(resolve(node)?) {
                let Some(id) = expected.filter(|id| found != Some(*id)) else {
                    continue;
                };
                let (kind, label, name) = match account {
                    Account::User(name) => ("user", "uid", name),
                    Account::Group(name) => ("group", "gid", name),
                };
                let difference = match found {
                    _ if options.align_ids
                        && (found.is_some() || options.new_accounts.contains(name)) =>
                    {
                        self.new_ids
                            .entry(node.clone())
                            .or_default()
                            .push((account.clone(), id));
                        continue;
                    }
                    Some(found) => format!(
                        "{found} on {node}; add --align-ids to change it there, with its files"
                    ),
                    None => format!(
                        "does not exist on {node}; use --copy-from {source} with `setup`, or run there: {kind}add --{label} {id} {name}"
                    ),
                };
                problems.push(format!(
                    "{kind} {name} has {label} {id} on {source} but {difference}"
                ));
            }
        }
        Ok(problems)
    }

    /// Creates the replicas and copies the data while the service runs. A rollback keeps both for the next attempt.
    pub fn prepare(&self, plan: &mut Plan) {
        let volume = &self.volume;
        plan.subject = Some(volume.volume.name.clone());
        plan.keeps_note = self.is_committed || !self.new_ids.is_empty();
        plan.summary += &self.summary;
        plan.way_back = format!(
            "To undo this, run: hotspare volume remove {}",
            volume.volume.name
        );

        for (node, ids) in &self.new_ids {
            volume.run(
                plan,
                node,
                VolumeAction::AlignIds {
                    ids: ids.clone(),
                    dry_run: false,
                },
            );
        }
        if self.is_committed {
            return;
        }

        for node in &volume.nodes {
            let migration = Some(if *node == self.source {
                MigrationRole::Source
            } else {
                MigrationRole::Target
            });
            let create = VolumeAction::Create {
                size: self.size,
                overwrite: self.overwrite,
                migration,
            };
            if volume.states[node].replica.is_none() {
                volume.run(plan, node, create);
            } else {
                // An interrupted `setup` has started this replica already.
                volume.run_with_undo(
                    plan,
                    node,
                    volume.stop_replica(),
                    VolumeAction::StartReplicas,
                );
                volume.run(plan, node, create);
                plan.resume(node);
            }
        }
        volume.precopy(plan, &self.source, VolumeAction::Import);
    }

    pub fn last_pass(&self, plan: &mut Plan) {
        self.volume
            .run(plan, &self.source, VolumeAction::Import(LAST_PASS));
    }

    /// Discards the free space of the new volume, so that the initial sync skips it, and waits for that sync.
    pub fn initial_sync(&self, plan: &mut Plan) {
        self.volume.run(plan, &self.source, VolumeAction::Trim);
        self.volume.wait_for_standbys(plan, &self.source);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_size_leaves_room_in_the_volume_and_beside_it() {
        let size = |bytes: u64, free: u64| {
            let data = DataFacts {
                bytes,
                ..DataFacts::default()
            };
            default_size(&data, free * GIB, &DataOptions::default()) / GIB
        };
        assert_eq!(
            [size(1, 2), size(1, 13), size(1, 900), size(20 * GIB, 90)],
            [1, 4, 16, 40]
        );
    }
}
