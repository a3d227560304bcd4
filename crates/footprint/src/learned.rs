//! Accumulates the footprint of a group from observed accesses, open files and unit files.

use super::accesses::Accesses;
use super::files::{FILES_MAX, Survey, add_root, add_roots};
use super::hints::Hints;
use super::{independent_mounts, load, places};
use hotspare_bus::Unit;
use hotspare_checks::properties::{Bind, LoadedUnits, binds};
use hotspare_config::Group;
use hotspare_local_node::{node, slice};
use hotspare_remote_protocol::footprint::{Accepted, Footprint, Roots};
use hotspare_units::membership;
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::{DEPTH_MAX, declared_files, is_named_after};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// A file in a directory that a service has written to is attributed to it if it was modified this recently.
const RECENT: Duration = Duration::from_secs(120);
/// The largest file that can be a mere pointer to runtime state, in bytes.
const POINTER_MAX: u64 = 256;

/// What this node has observed while it was primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Learned {
    opened: BTreeSet<String>,
    /// One file that proves the use of each data directory.
    data: BTreeMap<String, String>,
    /// When the use of each data directory began, in seconds since 1970. Older files are not attributed to the service.
    since: BTreeMap<String, i64>,
    /// The state directories of the group's units, each with the time at which its unit has left the group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    state: BTreeMap<PathBuf, Option<SystemTime>>,
    /// The local databases outside the group that it has connected to, by their data directories.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub databases: BTreeMap<String, String>,
    /// Why the observations are incomplete, and what follows from that.
    pub limitation: Option<String>,
}

impl Learned {
    /// Adds the accesses of services whose sandboxes have the mounts `binds`, including their root directories.
    pub fn record(&mut self, accesses: &Accesses, binds: &[Bind], scope: &LocalScope) {
        if self.opened.len() >= FILES_MAX {
            self.opened
                .retain(|path| scope.is_direct(Path::new(path)) && Path::new(path).exists());
        }
        let opened = accesses
            .opened
            .iter()
            .flat_map(|path| host_paths(path, binds, scope));
        let opened =
            opened.filter(|path| places::is_configuration(path) && !places::is_transient(path));
        self.opened
            .extend(opened.map(|path| path.display().to_string()));

        self.refresh_data(scope);
        for file in accesses
            .written
            .values()
            .flat_map(|file| host_paths(file, binds, scope))
        {
            let parent = file.parent().unwrap_or(&file);
            self.record_data(parent, scope, || {
                Some(file.clone()).filter(|file| is_lasting(file, scope))
            });
            for directory in places::destinations(parent) {
                self.record_data(&directory, scope, || recent_file(&directory, scope));
            }
        }
    }

    fn record_data(
        &mut self,
        parent: &Path,
        scope: &LocalScope,
        find_file: impl FnOnce() -> Option<PathBuf>,
    ) {
        let directory = places::data_directory(parent, &scope.excluded)
            .map(|directory| directory.display().to_string());
        if let Some(directory) = directory.filter(|directory| !self.data.contains_key(directory))
            && let Some(file) = find_file()
        {
            let modified = file.metadata().map_or(0, |it| it.mtime());
            self.since.insert(
                directory.clone(),
                modified.saturating_sub_unsigned(RECENT.as_secs()),
            );
            self.data.insert(directory, file.display().to_string());
        }
    }

    /// Forgets the data of the units that have left the group. Their last writes can still arrive for a while.
    fn forget_former_units(&mut self, current: Vec<PathBuf>, now: SystemTime) {
        for (directory, left) in &mut self.state {
            if !current
                .iter()
                .any(|it| it.starts_with(directory) || directory.starts_with(it))
            {
                left.get_or_insert(now);
                self.data
                    .retain(|it, _| !Path::new(it).starts_with(directory));
            }
        }
        self.state
            .retain(|_, left| left.is_some_and(|at| now < at + RECENT));
        self.state.extend(current.into_iter().map(|it| (it, None)));
    }

    /// Replaces the examples that are gone, and forgets the directories that no longer have any of the service's data.
    fn refresh_data(&mut self, scope: &LocalScope) {
        for (directory, example) in std::mem::take(&mut self.data) {
            let is_part = |path: &Path| {
                places::data_directory(path, &scope.excluded)
                    .is_some_and(|found| found == Path::new(&directory))
            };
            let since = self.since.get(&directory).copied().unwrap_or_default();
            if let Some(file) = current_example(Path::new(&example), since, scope, is_part) {
                self.data.insert(directory, file.display().to_string());
            }
        }
        self.since
            .retain(|directory, _| self.data.contains_key(directory));
    }

    /// Adds `accesses` and the files that are open now, and returns the whole footprint. The unit files always
    /// contribute, because a service may have started before the monitor.
    pub fn describe(
        &mut self,
        group: &Group,
        accesses: &Accesses,
        scope: &LocalScope,
        survey: &Survey,
    ) -> io::Result<Footprint> {
        let members = membership::gated(&[group])
            .into_values()
            .flat_map(BTreeMap::into_keys);
        let units: Vec<String> = group
            .units
            .iter()
            .cloned()
            .chain(members.filter(|unit| !unit.contains("@.")))
            .collect();
        let loaded = LoadedUnits::prefetch(&[group]);
        if let Some(unit) = units
            .iter()
            .find(|unit| loaded.get(unit).get("Id").is_empty())
        {
            return Err(io::Error::other(format!(
                "cannot query systemd about {unit}"
            )));
        }

        let binds: Vec<Bind> = units
            .iter()
            .flat_map(|unit| bind_mounts(&loaded.get(unit)))
            .collect();
        self.record(accesses, &binds, scope);

        let open = written_files(&slice::descriptors(&group.name), &binds, scope);
        let mut data = self.record_open_files(group, &open, scope);
        let state = units
            .iter()
            .flat_map(|unit| loaded.get(unit).list(&["StateDirectory"]));
        let resolve = |name| scope.resolve(&Path::new("/var/lib").join(name), &mut Vec::new());
        let state = Vec::from_iter(state.filter_map(resolve));
        for directory in &state {
            self.record_data(directory, scope, || recent_file(directory, scope));
        }
        self.forget_former_units(state, SystemTime::now());

        let mut roots = self.roots(scope, survey);
        let mounts: Vec<&str> = group
            .mounts()
            .map(|mount| mount.mount_point.as_str())
            .collect();
        for path in declared_files(&loaded, &units, &mounts) {
            add_root(&mut roots, path, DEPTH_MAX);
        }
        let accepted: Accepted = load(group, "accepted")?;

        let mut failed_rehearsal = None;
        if group.enforces_footprint {
            for unit in &units {
                let known = declared_files(&loaded, std::slice::from_ref(unit), &mounts);
                let hints = Hints::gather(&loaded.get(unit), known, scope, survey)?;
                self.record_hinted_data(&hints, &accepted, scope);
                add_roots(&mut roots, hints.roots);
            }
            // A standby need not have what the service writes itself.
            roots.retain(|path, _| {
                !self
                    .data
                    .keys()
                    .chain(&accepted.data)
                    .any(|it| Path::new(path).starts_with(it))
            });

            if let Some((_, me)) =
                node::config_and_name().filter(|_| hotspare_ipc::health::runs_here(&group.name))
            {
                data.extend(
                    named_after_host(group, &me, &open, &accepted).map(|path| (path.clone(), path)),
                );
            }
            failed_rehearsal = load(group, "rehearsal")?;
        }

        data.extend(self.data.clone());
        let colocated = node::config().map(|config| super::colocated_units(&config, group));
        self.databases.retain(|directory, unit| {
            let is_gone = scope.contains(Path::new(directory)) && !Path::new(directory).exists();
            !is_gone && colocated.as_ref().is_none_or(|it| !it.contains(unit))
        });
        data.extend(self.databases.clone());
        data.retain(|directory, _| !accepted.data.contains(directory));
        Ok(Footprint {
            databases: self.databases.clone(),
            roots,
            data,
            accepted,
            limitation: self.limitation.clone(),
            failed_rehearsal,
        })
    }

    /// Records the `open` files, and returns one for each volume of another group that they are on.
    fn record_open_files(
        &mut self,
        group: &Group,
        open: &[PathBuf],
        scope: &LocalScope,
    ) -> BTreeMap<String, String> {
        let independent =
            node::config().map_or_default(|config| independent_mounts(&config, group));
        let mut foreign = BTreeMap::new();
        for file in open {
            // Another group's volume is never accessed, so only an open file shows its use.
            if let Some(mount) = independent
                .iter()
                .find(|mount| file.starts_with(mount) && !places::is_transient(file))
            {
                foreign.insert(mount.clone(), file.display().to_string());
            }
            self.record_data(file.parent().unwrap_or(file), scope, || {
                is_lasting(file, scope).then(|| file.clone())
            });
        }
        foreign
    }

    /// Attributes recent files to the service. Directories that are only probably its own replace missing observations.
    fn record_hinted_data(&mut self, hints: &Hints, accepted: &Accepted, scope: &LocalScope) {
        let is_limited = self.limitation.is_some();
        let directories = hints
            .declared
            .iter()
            .chain(hints.probable.iter().filter(|_| is_limited));
        for directory in directories.filter(|it| !accepted.data.contains(&*it.to_string_lossy())) {
            for file in search_data(directory, RECENT, scope) {
                self.record_data(file.parent().unwrap_or(&file), scope, || Some(file.clone()));
            }
        }
    }

    /// The kernel reports the target of a link, so the links to an opened file or its directories are added.
    pub fn roots(&self, scope: &LocalScope, survey: &Survey) -> Roots {
        let is_opened = |real: PathBuf| {
            places::is_configuration(&real)
                && self
                    .opened
                    .iter()
                    .any(|it| Path::new(it).starts_with(&real))
        };
        let links = survey
            .links
            .iter()
            .filter(|link| !hotspare_local_node::file::is_by_product(link))
            .filter(|link| {
                !self.opened.is_empty()
                    && scope.resolve(link, &mut Vec::new()).is_some_and(is_opened)
            });
        links
            .map(|link| (link.display().to_string(), 0))
            .chain(self.opened.iter().map(|path| (path.clone(), 1)))
            .collect()
    }
}

/// Returns replicated data that the service finds only under one host name. The volume itself is not accessed.
fn named_after_host(
    group: &Group,
    me: &str,
    open: &[PathBuf],
    accepted: &Accepted,
) -> Option<String> {
    if group.hostname.is_some() {
        return None;
    }
    if let Some(path) = &accepted.named_after_host {
        return (!is_named_after(path, me) && super::is_replicated(group, path))
            .then(|| path.clone());
    }

    let is_near_top = |path: &&Path| {
        path.ancestors().skip(1).take(2).any(|it| {
            group
                .mounts()
                .any(|mount| it == Path::new(&mount.mount_point))
        })
    };
    let directories = open
        .iter()
        .filter(|it| !places::is_transient(it))
        .flat_map(|file| file.ancestors().skip(1));
    directories
        .filter(is_near_top)
        .map(|it| it.display().to_string())
        .find(|path| is_named_after(path, me))
}

/// Returns a lasting file that is younger than `age` for each data directory in or around `root`.
pub fn search_data(root: &Path, age: Duration, scope: &LocalScope) -> Vec<PathBuf> {
    let mut found = BTreeMap::new();
    let mut pending = VecDeque::from([root.to_path_buf()]);
    let mut budget = FILES_MAX;

    while let Some(directory) = pending.pop_front() {
        let Some(owner) = places::data_directory(&directory, &scope.excluded)
            .filter(|it| !found.contains_key(it))
        else {
            continue;
        };
        for child in std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten()
            .take(budget)
        {
            budget -= 1;
            let path = child.path();
            let name = child.file_name().to_string_lossy().into_owned();
            // Volume commands keep old copies next to a mount point, and a shell leaves dot files in a home directory.
            if !scope.contains(&path) || name.contains("hotspare") {
                continue;
            }
            if child.file_type().is_ok_and(|kind| kind.is_dir()) {
                pending.push_back(path);
            } else if !(name.starts_with('.') && directory == root)
                && is_younger(&path, age)
                && is_lasting(&path, scope)
            {
                found.entry(owner.clone()).or_insert(path);
            }
        }
    }
    found.into_values().collect()
}

fn is_younger(file: &Path, age: Duration) -> bool {
    file.symlink_metadata()
        .and_then(|it| it.modified())
        .is_ok_and(|at| at.elapsed().unwrap_or_default() < age)
}

/// Returns the local directories in which `unit` has lasting files open for writing.
pub fn written_directories(unit: &str, scope: &LocalScope) -> BTreeSet<String> {
    let binds = bind_mounts(&LoadedUnits::default().get(unit));
    let files = written_files(&slice::unit_descriptors(unit), &binds, scope);
    files
        .iter()
        .filter(|it| is_lasting(it, scope))
        .filter_map(|it| Some(it.parent()?.display().to_string()))
        .collect()
}

fn written_files(open: &[slice::Descriptor], binds: &[Bind], scope: &LocalScope) -> Vec<PathBuf> {
    open.iter()
        .filter(|it| it.is_writable)
        .flat_map(|it| host_paths(&it.target, binds, scope))
        .collect()
}

/// Lists the host's paths that `unit` sees elsewhere.
fn bind_mounts(unit: &Unit) -> Vec<Bind> {
    let mut mounts = binds(unit);
    let source: String = unit.value("RootDirectory");
    if !source.is_empty() {
        mounts.push(Bind {
            source,
            destination: "/".into(),
            is_optional: false,
            is_writable: true,
        });
    }
    mounts
}

/// Returns where `file` may be on the host, because the kernel reports its path inside the sandbox. That path is
/// included, because not every process of a group has the `binds`.
fn host_paths(file: &Path, binds: &[Bind], scope: &LocalScope) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for bind in binds {
        if let Ok(rest) = file.strip_prefix(&bind.destination) {
            let source = Path::new(&bind.source);
            let real = scope
                .resolve(source, &mut Vec::new())
                .unwrap_or(source.into());
            paths.push(real.iter().chain(rest).collect());
        }
    }
    paths.push(file.into());
    paths
}

fn is_lasting(file: &Path, scope: &LocalScope) -> bool {
    !places::is_transient(file)
        && scope.is_direct(file)
        && file.metadata().is_ok_and(|it| it.is_file() && it.len() > 0)
        && !is_runtime_pointer(file)
}

/// Recognises a list of running instances or their sockets: a tiny file in which every line refers to /run.
fn is_runtime_pointer(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| it.len() <= POINTER_MAX)
        && std::fs::read_to_string(file)
            .is_ok_and(|text| text.lines().all(|line| line.contains("/run/")))
}

/// Returns `example`, or if that is gone, another file that was modified after `since`. It searches the directories
/// around `example` that `is_part` accepts. If those have too many files, the data is assumed to be still there.
fn current_example(
    example: &Path,
    since: i64,
    scope: &LocalScope,
    is_part: impl Fn(&Path) -> bool,
) -> Option<PathBuf> {
    if is_lasting(example, scope) {
        return Some(example.into());
    }

    let is_searched = |path: &Path| is_part(path) && scope.is_direct(path);
    // The nearest directory is searched first.
    let mut pending: Vec<PathBuf> = example
        .ancestors()
        .skip(1)
        .filter(|it| is_searched(it))
        .map(Path::to_path_buf)
        .collect();
    pending.reverse();

    let mut seen = 0;
    while let Some(directory) = pending.pop() {
        for child in std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten()
        {
            let path = child.path();
            seen += 1;
            if seen > FILES_MAX {
                return Some(example.into());
            }
            if is_lasting(&path, scope) && path.metadata().is_ok_and(|it| it.mtime() >= since) {
                return Some(path);
            }
            if !example.starts_with(&path) && is_searched(&path) && path.is_dir() {
                pending.push(path);
            }
        }
    }
    None
}

fn recent_file(directory: &Path, scope: &LocalScope) -> Option<PathBuf> {
    let children = scope
        .is_direct(directory)
        .then(|| std::fs::read_dir(directory))?
        .ok()?;
    children
        .flatten()
        .take(FILES_MAX)
        .map(|child| child.path())
        .find(|file| is_lasting(file, scope) && is_younger(file, RECENT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn logs_empty_files_old_files_and_volumes_are_no_findings() {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("access.log", "1"),
            ("access.log.1", "1"),
            ("a.pid", "1"),
            ("empty", ""),
            ("instances", "1\t/run/a\n"),
            ("old", "1"),
        ] {
            fs::write(root.path().join(name), text).unwrap();
        }
        fs::File::open(root.path().join("old"))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
        let mut scope = LocalScope::default();
        assert_eq!(recent_file(root.path(), &scope), None);
        fs::write(root.path().join("000003.log"), "1").unwrap();
        assert_eq!(
            recent_file(root.path(), &scope),
            Some(root.path().join("000003.log"))
        );
        scope.excluded.push(root.path().into());
        assert_eq!(recent_file(root.path(), &scope), None);
    }

    #[test]
    fn the_data_of_a_removed_unit_is_forgotten_unless_the_group_keeps_writing_it() {
        let mut learned = Learned::default();
        let mut round = |units: &[&str], seconds| {
            learned
                .data
                .extend(["/a", "/b"].map(|it| (it.into(), String::new())));
            let now = std::time::UNIX_EPOCH + Duration::from_secs(seconds);
            learned.forget_former_units(units.iter().map(PathBuf::from).collect(), now);
            Vec::from_iter(learned.data.keys().cloned())
        };
        assert_eq!(round(&["/a", "/b"], 0), ["/a", "/b"]);
        assert_eq!(round(&["/a"], 10), ["/a"]);
        assert_eq!(round(&["/a"], 200), ["/a"]);
        assert_eq!(round(&["/a"], 210), ["/a", "/b"]);
    }

    #[test]
    fn data_that_is_named_after_a_host_is_accepted_only_there() {
        let mut group =
            hotspare_local_node::edit::parse(include_str!("../../../kdl-examples/volume.kdl"))
                .unwrap()
                .groups
                .remove(0);
        let path = format!("{}/queue@alpha", group.mounts().next().unwrap().mount_point);
        let open = [Path::new(&path).join("1")];
        assert_eq!(
            named_after_host(&group, "alpha", &open, &Accepted::default()),
            Some(path.clone())
        );

        let accepted = Accepted {
            named_after_host: Some(path.clone()),
            ..Accepted::default()
        };
        assert_eq!(named_after_host(&group, "alpha", &open, &accepted), None);
        assert_eq!(named_after_host(&group, "beta", &[], &accepted), Some(path));

        group.hostname = Some("alpha".into());
        assert_eq!(named_after_host(&group, "beta", &open, &accepted), None);
    }

    #[test]
    fn an_opened_file_brings_its_links_and_machine_files_are_left_out() {
        let root = tempfile::tempdir().unwrap();
        let links = ["live", "other"].map(|name| root.path().join(name));
        std::os::unix::fs::symlink("/etc/example/cert2.pem", &links[0]).unwrap();
        std::os::unix::fs::symlink("/etc/example/cert1.pem", &links[1]).unwrap();
        let opened = ["/etc", "/etc/machine-id", "/etc/example/cert2.pem"]
            .map(PathBuf::from)
            .into();
        let mut learned = Learned::default();
        learned.record(
            &Accesses {
                opened,
                ..Accesses::default()
            },
            &[],
            &LocalScope::default(),
        );
        let roots = learned.roots(
            &LocalScope::default(),
            &Survey {
                links: links.to_vec(),
                ..Survey::default()
            },
        );
        assert_eq!(
            roots,
            [
                ("/etc/example/cert2.pem".into(), 1),
                (links[0].display().to_string(), 0)
            ]
            .into()
        );
    }

    #[test]
    fn a_write_through_a_bind_mount_is_traced_to_the_host() {
        let binds = bind_mounts(&Unit::default().with(
            "BindPaths",
            vec![
                ("/srv/shop", "/data", true, 0_u64),
                ("/srv/shop.db", "/app/db", false, 0),
                ("/srv/other", "/dat", false, 0),
            ],
        ));
        let paths = |file: &str| host_paths(Path::new(file), &binds, &LocalScope::default());
        assert_eq!(
            paths("/data/a/1"),
            ["/srv/shop/a/1", "/data/a/1"].map(PathBuf::from)
        );
        assert_eq!(paths("/app/db")[0].to_str(), Some("/srv/shop.db"));
        assert_eq!(paths("/var/lib/a"), [PathBuf::from("/var/lib/a")]);
    }

    #[test]
    fn a_root_directory_and_bound_configuration_are_traced_to_the_host() {
        let unit = Unit::default().with("RootDirectory", "/srv/tree").with(
            "BindReadOnlyPaths",
            vec![("/etc/example", "/run/certs", false, 0_u64)],
        );
        let binds = bind_mounts(&unit);
        let scope = LocalScope::default();
        assert_eq!(
            host_paths(Path::new("/data/db"), &binds, &scope),
            ["/srv/tree/data/db", "/data/db"].map(PathBuf::from)
        );
        let accesses = Accesses {
            opened: [PathBuf::from("/run/certs/key.pem")].into(),
            ..Accesses::default()
        };
        let mut learned = Learned::default();
        learned.record(&accesses, &binds, &scope);
        assert_eq!(
            learned.opened,
            BTreeSet::from(["/etc/example/key.pem".to_owned()])
        );
        assert!(bind_mounts(&Unit::default()).is_empty());
    }

    #[test]
    fn a_finding_lasts_as_long_as_any_of_its_data() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for name in ["new", "cur", "cache"] {
            fs::create_dir(path(name)).unwrap();
        }
        for name in ["new/1", "cur/2", "cur/old", "cache/3"] {
            fs::write(path(name), "1").unwrap();
        }
        fs::File::open(path("cur/old"))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
        let is_part = |it: &Path| it.starts_with(root.path()) && !it.ends_with("cache");
        let current = |scope: &LocalScope| current_example(&path("new/1"), 1, scope, is_part);
        let scope = LocalScope::default();
        assert_eq!(current(&scope), Some(path("new/1")));
        fs::remove_dir_all(path("new")).unwrap();
        assert_eq!(current(&scope), Some(path("cur/2")));
        assert_eq!(
            current(&LocalScope {
                excluded: vec![root.path().into()]
            }),
            None,
            "it has moved to a volume"
        );
        fs::remove_file(path("cur/2")).unwrap();
        assert_eq!(current(&scope), None);
    }
}
