//! Refuses a generation that would start a service without the data that an earlier one kept on a volume.

mod records;
mod table;

pub use records::{Records, forget};

use crate::Refusals;
use crate::host::Host;
use crate::tree::without_private;
use hotspare_config::Config;
use hotspare_daemon::shell_quote;
use hotspare_os::{atomic_file, files, paths, prelude::*};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use table::{Entry, Location, Table, is_within};

const MOVE_THE_DATA: &str =
    "move the data as \"Move state to other storage\" in the manual describes.";

/// What a generation declares about all groups of a node. nixos-module/locations.nix writes it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Plan {
    pub host: String,
    /// The generation's cluster.kdl.
    pub configuration: PathBuf,
    /// The services that use each state directory.
    pub directories: BTreeMap<String, Vec<String>>,
    /// The services that this node may start.
    pub enabled: Vec<String>,
    /// The modules and services with state in this node's groups.
    pub local_names: Vec<String>,
    /// `GROUP:NAME` for each module and service of a group with storage.
    pub listed: Vec<String>,
    pub groups: BTreeMap<String, GroupPlan>,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct GroupPlan {
    pub units: Vec<String>,
    /// Its state directories and mount points.
    pub trees: Vec<String>,
}

impl Plan {
    pub fn read(path: &Path) -> Result<Plan> {
        files::read_json(path).reading(path)
    }

    /// Returns whether the name in a `GROUP:NAME` entry belongs to one of this node's groups.
    fn is_local(&self, entry: &str) -> bool {
        let name = entry.split_once(':').map(|(_, name)| name);
        self.local_names.iter().any(|it| Some(it.as_str()) == name)
    }
}

/// Checks a generation before a switch.
pub fn check(plan: &Plan, host: &dyn Host) -> Result<Refusals> {
    let config = hotspare_config::load(&plan.configuration)?;
    let active = hotspare_config::load(&host.path(paths::CONFIG)).ok();
    // A node has no records while it uses `configFile`, for example. The first ones come from the active configuration.
    if let Some(active) = &active
        && !Records::directory(host).is_dir()
    {
        records::seed(host, &Table::of(active, &plan.host))?;
    }
    let comparison = Comparison::new(plan, host, &config);
    let mut refusals = active.map_or_else(Vec::new, |active| comparison.check_raw_volumes(&active));
    refusals.extend(comparison.check_trees(&comparison.paths()));
    refusals.extend(comparison.check_former_directories(&plan.enabled));
    refusals.extend(check_arrivals(plan, host));
    Ok(refusals)
}

/// Checks one group before it starts. A boot into another generation runs no pre-switch checks.
pub fn verify(plan: &Plan, host: &dyn Host, group: &str) -> Result<Refusals> {
    let group = plan
        .groups
        .get(group)
        .context(Exit::Usage, format_args!("unknown group {group}"))?;
    let comparison = Comparison::new(plan, host, &hotspare_config::load(&plan.configuration)?);
    let mut refusals = comparison.check_trees(&group.trees);
    refusals.extend(comparison.check_former_directories(&group.units));
    Ok(refusals)
}

/// Stores the locations of the active generation, except for those that would be refused.
pub fn record(plan: &Plan, host: &dyn Host) -> Result {
    let directory = Records::directory(host);
    atomic_file::create_directory(&directory).writing(&directory)?;
    let comparison = Comparison::new(plan, host, &hotspare_config::load(&plan.configuration)?);
    let paths = comparison.paths();
    let entries = Vec::from_iter(
        paths
            .iter()
            .filter_map(|path| comparison.entry_to_record(path)),
    );
    comparison.records.save(host, &entries)?;
    for entry in &plan.listed {
        let file = directory.join(entry);
        if plan.is_local(entry) {
            records::remove(&file)?;
        } else {
            std::fs::write(&file, "").writing(&file)?;
        }
    }
    records::sync(&directory)
}

/// Refuses a service that comes from a group of other nodes. This node knows only the names that the group listed.
fn check_arrivals(plan: &Plan, host: &dyn Host) -> Refusals {
    let directory = Records::directory(host);
    let refuse = |entry: String| {
        let (group, name) = entry
            .split_once(':')
            .filter(|(group, _)| !group.is_empty())?;
        Some(failure!(
            No,
            "the data of {name} is on the storage of group {group}, but this configuration would start it in another group",
            help = "Keep its previous group, or {MOVE_THE_DATA}\nOnce the data is moved or no longer needed, run on {}: rm {}",
            plan.host,
            shell_quote(directory.join(&entry).display())
        ))
    };
    let arrivals =
        files::names(&directory).filter(|it| plan.is_local(it) && !plan.listed.contains(it));
    arrivals.filter_map(refuse).collect()
}

/// Compares the locations in a generation with the recorded ones.
struct Comparison<'a> {
    plan: &'a Plan,
    current: Table,
    records: Records,
}

impl<'a> Comparison<'a> {
    fn new(plan: &'a Plan, host: &dyn Host, config: &Config) -> Comparison<'a> {
        let mut records = Records::read(host);
        records.rename_disks(&table::devices(config, &plan.host));
        let current = Table::of(config, &plan.host);
        Comparison {
            plan,
            current,
            records,
        }
    }

    /// Returns the generation's mount points and state directories.
    fn paths(&self) -> Vec<String> {
        let mounts = self.current.entries().map(|it| &it.path);
        let paths = BTreeSet::from_iter(mounts.chain(self.plan.directories.keys()));
        paths.into_iter().cloned().collect()
    }

    fn location(&self, path: &str) -> Option<Location> {
        self.current.locate(path).map(|it| it.location)
    }

    /// Returns the recorded location of `path`, if the generation would use another.
    fn moved_from(&self, path: &str) -> Option<Location> {
        let before = self.records.stored.locate(path)?.location;
        let stays = self
            .location(path)
            .is_some_and(|after| before.is_same(&after));
        (!stays).then_some(before)
    }

    fn entry_to_record(&self, path: &str) -> Option<Entry> {
        let entry = self
            .current
            .locate(path)
            .filter(|_| self.moved_from(path).is_none())?;
        let known = self
            .plan
            .directories
            .get(path)
            .filter(|units| !units.is_empty());
        let units = known.or_else(|| Some(&self.records.stored.get(path)?.units));
        let units = units.cloned().unwrap_or_default();
        Some(Entry { units, ..entry })
    }

    fn refuse_move(&self, path: &str, before: &Location, consequence: &str) -> Failure {
        let stored = &self.records.stored;
        let files = stored.entries().filter(|it| is_within(path, &it.path));
        let files =
            Vec::from_iter(files.map(|it| shell_quote(self.records.file(&it.path).display())));
        failure!(
            No,
            "the data of {path} is in {}, but this configuration would {consequence}",
            before.describe(),
            help = "Keep its previous group and mounts, or {MOVE_THE_DATA}\nOnce the data is moved or no longer needed, run on all candidates: rm {}",
            files.join(" ")
        )
    }

    /// Checks `trees`, and the recorded directories within them.
    fn check_trees(&self, trees: &[String]) -> Refusals {
        let recorded = self.records.stored.entries().map(|it| &it.path);
        let recorded = recorded.filter(|path| trees.iter().any(|tree| is_within(path, tree)));
        let paths = BTreeMap::from_iter(
            recorded
                .chain(trees)
                .map(|path| (without_private(path), path)),
        );
        let check = |path: &String| {
            let before = self.moved_from(path)?;
            let after = self.location(path).map(|it| it.describe());
            let after = after.as_deref().unwrap_or("the local disk");
            Some(self.refuse_move(path, &before, &format!("use {after}")))
        };
        paths.into_values().filter_map(check).collect()
    }

    /// Checks the services that still run after they have left their group, or have excluded their directory.
    fn check_former_directories(&self, enabled: &[String]) -> Refusals {
        let check = |entry: &Entry| {
            let mut directories = self.plan.directories.keys();
            if directories.any(|tree| is_within(&entry.path, tree)) {
                return None;
            }
            let mut units = entry.units.iter();
            let unit =
                units.find(|unit| enabled.contains(unit) && !self.keeps_data(unit, entry))?;
            Some(self.refuse_move(
                &entry.path,
                &entry.location,
                &format!("start {unit} without it"),
            ))
        };
        self.records.stored.entries().filter_map(check).collect()
    }

    /// Returns whether `unit` still reaches the data of a path that is no longer its state directory.
    fn keeps_data(&self, unit: &str, former: &Entry) -> bool {
        let directories = self.plan.directories.iter();
        let used = directories.filter(|(_, units)| units.iter().any(|it| it == unit));
        let used = Vec::from_iter(used.map(|(path, _)| self.location(path)));
        let only_mount_point_changed = used.iter().flatten().any(|it| it.is_same(&former.location));
        let keeps_disk = used.is_empty()
            || used
                .iter()
                .flatten()
                .any(|it| it.disk == former.location.disk);
        only_mount_point_changed || keeps_disk && self.moved_from(&former.path).is_none()
    }

    /// Refuses the default mount point that `modules` gives to a volume, if a guest or an iSCSI target may be using its
    /// block device.
    fn check_raw_volumes(&self, active: &Config) -> Refusals {
        let previous = Table::of(active, &self.plan.host);
        let is_raw = |disk: &String| {
            let mount = self.current.get(&format!("/srv/hotspare/{disk}"));
            let mut earlier = previous.entries().chain(self.records.stored.entries());
            mount.is_some_and(|it| it.location.disk == *disk && it.location.path.is_empty())
                && !earlier.any(|it| it.location.volume() == disk)
        };
        let refuse = |disk: String| {
            failure!(
                No,
                "the volume {disk} has been used as a block device, but this configuration would mount it",
                help = "Set the group's stateVolume to another volume or to null. If nothing uses the device, set the volume's mount.path to another directory."
            )
        };
        let disks = table::devices(active, &self.plan.host).into_keys();
        disks.filter(is_raw).map(refuse).collect()
    }
}
