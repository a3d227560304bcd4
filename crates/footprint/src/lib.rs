//! A group's footprint: the configuration files that its services read, and the local data that they write.
//!
//! `hotspare-footprint` learns it and reports to the lease client. `hotspare drift` reaches [`handle`] on each candidate.

pub mod accesses;
mod activity;
pub mod application;
mod choice;
pub mod copy;
pub mod databases;
pub mod files;
mod hints;
pub mod learned;
pub mod monitor;
pub mod places;
mod preview;
pub mod tree;
pub mod versions;

use base64::prelude::{BASE64_STANDARD, Engine};
use copy::history::History;
use copy::sandbox::{self, Check, Lock};
use hotspare_bus::jobs::Job;
use hotspare_config::{Config, Group};
use hotspare_daemon::identity;
use hotspare_ipc::health::start_findings;
use hotspare_local_node::edit::parse;
use hotspare_local_node::{node, units};
use hotspare_os::files::{if_exists, read_json, write_json};
use hotspare_os::paths::FOOTPRINT_STATE;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::footprint::{Accepted, Agreed, FootprintAction, Replacement};
use hotspare_volume_steps::new_accounts;
use hotspare_volume_steps::scope::LocalScope;
use learned::Learned;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

pub const UNIT: &str = "hotspare-footprint.service";
pub const START_CHECK: &str = "hotspare-doctor.service";
/// The lease client reads and reports the result of a start check within this time.
const REPORT_TIME: std::time::Duration = std::time::Duration::from_secs(3);
/// The consequence of having no observations.
pub const UNITS_ONLY: &str = "so files are found through the units only";

/// Runs one step for the group `name`, and returns its result as JSON.
pub fn handle(name: &str, action: FootprintAction, draft: Option<&str>) -> Result<String> {
    let config = draft.map_or_else(|| node::load(Path::new(hotspare_config::PATH)), parse)?;
    let group = config
        .group(name)
        .ok_or_else(|| failure!(No, "there is no group \"{name}\""))?;
    let mut scope = LocalScope::read()?;
    scope.excluded.extend(
        group
            .mounts()
            .map(|mount| PathBuf::from(&mount.mount_point)),
    );

    run(&config, group, action, &scope)
        .map(|value| value.to_string())
        .map_err(|error| Failure::new(Exit::IoErr, error))
}

fn run(
    config: &Config,
    group: &Group,
    action: FootprintAction,
    scope: &LocalScope,
) -> io::Result<Value> {
    Ok(match action {
        FootprintAction::Describe => {
            let mut learned: Learned = load(group, "learned")?;
            if !units::is_running(UNIT) {
                learned.limitation = Some(format!("{UNIT} is not running, {UNITS_ONLY}"));
            }
            json!(learned.describe(
                group,
                &Default::default(),
                scope,
                &files::Survey::take(scope)
            )?)
        }
        FootprintAction::Refresh => {
            if units::is_running(UNIT) {
                monitor::request_round(Path::new(FOOTPRINT_STATE), monitor::ROUND_TIMEOUT)?;
            }
            Value::Null
        }

        FootprintAction::Scan { roots } => json!(files::scan(&roots, scope)?),
        FootprintAction::Read { path } => {
            json!(copy::read(group, &path, scope).reading(&path)?)
        }
        FootprintAction::ReadAll { paths } => {
            let read = |path: &String| copy::read(group, path, scope).reading(path);
            json!(paths.iter().map(read).collect::<Result<Vec<_>>>()?)
        }
        FootprintAction::Install { steps } => json!(install(group, steps, scope)?),
        FootprintAction::List => {
            let (mut tree, _) = tree::read(&tree::list(&group.sync_paths, scope))?;
            tree.versions = versions::of_group(group, scope)?;
            json!(tree)
        }
        FootprintAction::Obstacles { tree } => {
            let mut causes = BTreeSet::from_iter(versions::differences(&tree.versions, scope)?);
            causes.extend(
                copy::obstacles(&tree, scope)
                    .into_iter()
                    .map(|(_, cause)| cause),
            );
            json!(causes)
        }
        FootprintAction::Accounts { owners } => json!(new_accounts::describe(group, owners)?),
        FootprintAction::CreateAccounts { accounts, dry_run } => {
            json!(new_accounts::create(accounts, dry_run)?)
        }
        FootprintAction::Modified { paths } => {
            let time = |path: &String| {
                let file = scope
                    .is_direct(Path::new(path))
                    .then(|| std::fs::symlink_metadata(path));
                Some((path.clone(), file?.ok()?.mtime()))
            };
            json!(BTreeMap::from_iter(paths.iter().filter_map(time)))
        }
        FootprintAction::Pair { key, agreed } => json!(pair(group, key, agreed)?),
        FootprintAction::CheckStart => {
            let before = start_findings(&group.name);
            Job::Restart.run(&[START_CHECK])?;
            if !before.is_empty() || !start_findings(&group.name).is_empty() {
                std::thread::sleep(REPORT_TIME);
            }
            json!(Vec::from_iter(
                start_findings(&group.name).iter().map(|it| format!(
                    "{}; {}",
                    it.describe(),
                    it.next
                ))
            ))
        }

        FootprintAction::Accept { accepted } => {
            let mut all: Accepted = load(group, "accepted")?;
            all.files.extend(accepted.files);
            all.data.extend(accepted.data);
            all.named_after_host = accepted.named_after_host.or(all.named_after_host);
            save(group, "accepted", &all).map(|()| Value::Null)?
        }
        FootprintAction::Observe => json!(activity::observe(group)?),
        FootprintAction::Preview => {
            let me = identity::this_node(config, None)?;
            json!(preview::gather(config, me, group, scope)?)
        }
        FootprintAction::Timers { paths } => {
            json!(application::timers_changing(config, group, &paths, scope)?)
        }
        FootprintAction::Rehearsed { failure } => {
            save(group, "rehearsal", &failure).map(|()| Value::Null)?
        }
    })
}

fn install(group: &Group, steps: Vec<Replacement>, scope: &LocalScope) -> io::Result<Vec<PathBuf>> {
    copy::admit(group, &steps, scope)?;
    sandbox::install(group, steps, Check::None, &Lock::acquire()?)
}

fn pair(group: &Group, key: Option<String>, agreed: Agreed) -> io::Result<String> {
    let _lock = Lock::acquire()?;
    // This also replaces damaged files.
    let mut history = History::load(group).unwrap_or_default();
    history.pair(agreed);
    history.save(group)?;

    let key = key
        .or(load(group, "key").unwrap_or_default())
        .unwrap_or_else(|| BASE64_STANDARD.encode(random::<32>()));
    save(group, "key", &key).map(|()| key)
}

pub fn random<const N: usize>() -> [u8; N] {
    let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
    bytes.expect("the kernel provides random numbers").expose()
}

/// Checks whether `node` can receive a switchover, which an asynchronous replica cannot.
pub fn can_rehearse_on(group: &Group, node: &str) -> bool {
    !group
        .volumes
        .iter()
        .any(|volume| volume.asynchronous.nodes.iter().any(|name| name == node))
}

/// Returns the name of `group`, then that of the group that it follows, and so on.
fn followed(config: &Config, group: &Group) -> Vec<String> {
    let next = |name: &String| config.group(name).and_then(|it| it.follows.clone());
    std::iter::successors(Some(group.name.clone()), next)
        .take(config.groups.len())
        .collect()
}

/// Returns the groups with services that a switchover of `group` also moves.
pub fn followers<'a>(config: &'a Config, group: &Group) -> Vec<&'a Group> {
    let others = config
        .groups
        .iter()
        .filter(|other| other.name != group.name && !other.is_lock());
    others
        .filter(|other| followed(config, other).contains(&group.name))
        .collect()
}

/// Returns the mount points of the groups that fail over independently of `group`.
pub fn independent_mounts(config: &Config, group: &Group) -> Vec<String> {
    let leader = |start: &Group| followed(config, start).pop();
    let others = config
        .groups
        .iter()
        .filter(|other| leader(other) != leader(group));
    others
        .flat_map(|other| other.mounts())
        .map(|mount| mount.mount_point.clone())
        .collect()
}

/// Returns the units that run wherever `group` does, with their implicit members.
fn colocated_units(config: &Config, group: &Group) -> BTreeSet<String> {
    let leader = |start: &Group| followed(config, start).pop();
    let groups = Vec::from_iter(
        config
            .groups
            .iter()
            .filter(|it| leader(it) == leader(group)),
    );
    let members = hotspare_units::membership::gated(&groups).into_values();
    let mut units = BTreeSet::from_iter(members.flat_map(BTreeMap::into_keys));
    for group in groups {
        units.extend(group.units.clone());
        units.extend(group.replica.iter().map(|it| it.unit.clone()));
    }
    units
}

/// Checks whether a finding about `directory` concerns its name, which is the only kind on the group's own storage.
pub fn is_replicated(group: &Group, directory: &str) -> bool {
    group
        .mounts()
        .any(|mount| Path::new(directory).starts_with(&mount.mount_point))
}

pub fn state_files(group: &Group) -> impl Iterator<Item = PathBuf> {
    let kinds = "learned accepted rehearsal key agreed change history working";
    kinds.split(' ').map(|kind| state_file(&group.name, kind))
}

pub fn state_file(group: &str, kind: &str) -> PathBuf {
    Path::new(FOOTPRINT_STATE).join(format!("{group}.{kind}"))
}

fn create_private_directory(path: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
}

pub fn load<T: DeserializeOwned + Default>(group: &Group, kind: &str) -> io::Result<T> {
    let file = state_file(&group.name, kind);
    Ok(if_exists(read_json(&file))
        .reading(file)?
        .unwrap_or_default())
}

pub fn save(group: &Group, kind: &str, value: &impl Serialize) -> io::Result<()> {
    create_private_directory(Path::new(FOOTPRINT_STATE))?;
    Ok(write_json(state_file(&group.name, kind), value, 0o600)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volume_of_another_group_follows_only_with_colocation() {
        let mut config =
            hotspare_local_node::edit::parse(include_str!("../../../kdl-examples/volume.kdl"))
                .unwrap();
        let owner = config.groups[0].clone();
        let mut web = owner.clone();
        web.name = "web".into();
        web.volumes.clear();
        config.groups.push(web.clone());
        assert_eq!(
            independent_mounts(&config, &web),
            [owner.mounts().next().unwrap().mount_point.clone()]
        );
        assert!(independent_mounts(&config, &owner).is_empty());
        assert!(followers(&config, &owner).is_empty());
        config.groups.last_mut().unwrap().follows = Some(owner.name.clone());
        assert!(matches!(followers(&config, &owner)[..], [only] if only.name == "web"));
        assert!(followers(&config, &web).is_empty());
        assert!(independent_mounts(&config, &web).is_empty());
    }
}
