//! Gives local users and groups the ids that they have on another node.
//!
//! An account only ever moves to an unused id, and its files move before it does. An interrupted run therefore gives no
//! file to another account, and the next run still sees the difference.

use super::ownership::{self, IdChange, IdKind};
use super::scope::LocalScope;
use super::{service, tree, writers};
use hotspare_bus::Unit;
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::Group;
use hotspare_config::limits::SHOWN;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_ipc::health::runs_here;
use hotspare_ipc::{Client, ControlError, ControlRequest, Role};
use hotspare_local_node::{control, slice, units};
use hotspare_os::known_services::CONTAINER_STORES;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_remote_protocol::volume::Account;
use hotspare_units::membership;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The ids for an account that has to make room. Distributions allocate from both ends of the system range.
const SPARE_IDS: std::ops::Range<u32> = 500..900;
/// Login accounts and root are never changed.
const SYSTEM_IDS: std::ops::Range<u32> = 1..1000;
/// Where an id can only mean a local account. Elsewhere, a file may belong to a container or to another host's backup.
const SYSTEM_DIRECTORIES: [&str; 11] = [
    hotspare_os::paths::FOOTPRINT_STATE,
    "/etc",
    "/usr",
    "/run",
    "/dev",
    "/tmp",
    "/var/tmp",
    "/var/log",
    "/var/cache",
    "/var/spool",
    "/var/mail",
];
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

type Ids = BTreeMap<String, u32>;

/// The words that the system uses for users or for groups.
struct Database {
    kind: IdKind,
    name: &'static str,
    noun: &'static str,
    label: &'static str,
    /// The lines of /proc/PID/status with such ids.
    status: &'static [&'static str],
}

const DATABASES: [Database; 2] = [
    Database {
        kind: IdKind::User,
        name: "passwd",
        noun: "user",
        label: "uid",
        status: &["Uid:"],
    },
    Database {
        kind: IdKind::Group,
        name: "group",
        noun: "group",
        label: "gid",
        status: &["Gid:", "Groups:"],
    },
];

/// Returns the local users that the group's processes run as. Many daemons drop their privileges themselves, and the
/// lease client makes a standby a last resort if such a user has another uid there. A daemon that starts
/// processes on demand, as Dovecot does, prepares files for their accounts in its runtime directory.
pub fn running_users(group: &Group) -> Result<Vec<Account>> {
    let members = membership::expected(&LoadedUnits::default(), &group.units);
    let uids: BTreeSet<u32> = group
        .units
        .iter()
        .chain(&members)
        .flat_map(|unit| slice::unit_uids(unit))
        .collect();

    let mut users = DATABASES[0].read()?;
    let mut owners = BTreeSet::new();
    for unit in group.units.iter().chain(&members) {
        let named = unit.split(['.', '@']).next().unwrap_or_default();
        let declared = Unit::read(unit)
            .unwrap_or_default()
            .list(&["RuntimeDirectory"]);
        for name in declared.iter().map(String::as_str).chain([named]) {
            let directory = format!("/run/{name}");
            if Path::new(&directory).is_dir() {
                // Deeper levels can belong to containers.
                let names = tree::find(&directory, "-maxdepth 1 -printf %u\\n%g\\n")?;
                owners.extend(names.lines().map(String::from));
            }
        }
    }

    users.retain(|name, uid| {
        let is_used = uids.contains(uid) || (SYSTEM_IDS.contains(&*uid) && owners.contains(name));
        *uid != 0 && name != "hotspare" && is_used
    });
    Ok(users.into_keys().map(Account::User).collect())
}

/// Checks whether the account database has a name or an id.
pub fn exists(database: &str, key: &str) -> bool {
    process::output("getent", &[database, "--", key]).is_some()
}

/// Changes the accounts and their files, and describes each change. It stops this node's own instance of the service.
pub fn align(group: &Group, ids: &[(Account, u32)], dry_run: bool) -> Result<Vec<String>> {
    let running = units::running_with_dependents(&group.units);
    let mut steps = Vec::new();
    let mut problems = Vec::new();
    for database in &DATABASES {
        let wanted = ids
            .iter()
            .filter_map(|(account, id)| match (account, database.kind) {
                (Account::User(name), IdKind::User) | (Account::Group(name), IdKind::Group) => {
                    Some((name.clone(), *id))
                }
                _ => None,
            });
        let is_known = |id: u32| exists(database.name, &id.to_string());
        let (mut local, wanted): (Ids, Ids) = (database.read()?, wanted.collect());
        // The command creates these before it aligns the ids, with their own id if that is free.
        let missing = Vec::from_iter(
            wanted
                .keys()
                .filter(|it| dry_run && !local.contains_key(*it) && !exists(database.name, it)),
        );
        for name in &missing {
            let mut ids = [wanted[*name]].into_iter().chain(SPARE_IDS.rev());
            let free = ids.find(|id| !local.values().any(|it| it == id) && !is_known(*id));
            local.extend(free.map(|id| (name.to_string(), id)));
        }
        for (name, change) in database.plan(local, &wanted, is_known)? {
            if missing.contains(&&name) {
                continue;
            }
            for id in [change.from, change.to] {
                problems.extend(
                    database
                        .ensure_unused(&name, id, &running)
                        .err()
                        .map(String::from),
                );
            }
            steps.push((database, name, change));
        }
    }

    let mut scope = LocalScope::read()?;
    let stores = CONTAINER_STORES
        .map(|name| scope.resolve(&Path::new("/var/lib").join(name), &mut Vec::new()));
    scope.excluded.extend(stores.into_iter().flatten());
    let lines = check_files(group, &steps, &scope, &mut problems)?;
    ensure!(problems.is_empty(), No, "{}", problems.join("\n  "));
    if dry_run {
        return Ok(lines);
    }

    let _ineligible = prevent_takeovers()?;
    if runs_here(&group.name) {
        fail!(
            No,
            "cannot change ids, because this node has become primary of group {}",
            group.name
        );
    }
    service::stop_units(group)?;
    steps
        .iter()
        .try_for_each(|(database, name, change)| database.ensure_unused(name, change.from, &[]))?;
    for (database, name, change) in &steps {
        database.change_id(name, *change, &scope)?;
    }
    Ok(lines)
}

/// Adds a problem if a step could affect files of something other than its account. Returns a description of each step.
fn check_files(
    group: &Group,
    steps: &[(&Database, String, IdChange)],
    scope: &LocalScope,
    problems: &mut Vec<String>,
) -> Result<Vec<String>> {
    let data: Vec<&Path> = group
        .mounts()
        .map(|mount| Path::new(&mount.mount_point))
        .collect();
    let involved = steps
        .iter()
        .flat_map(|(_, _, change)| [change.from, change.to].map(|id| (change.kind, id)));
    let found = ownership::find(Path::new("/"), scope, &involved.collect())?;

    let mut lines = Vec::new();
    for (index, (Database { noun, label, .. }, name, change)) in steps.iter().enumerate() {
        let mut refuse = |path: &Path, cause, fix: String| {
            let path = path.display();
            problems.push(format!(
                "the {label} of {noun} {name} has to change, but {path} {cause}; {fix}"
            ));
        };
        let user = nix::unistd::User::from_name(name).ok().flatten();
        // usermod changes the files in the home directory, wherever that is.
        if let Some(user) = user.as_ref().filter(|_| change.kind == IdKind::User)
            && scope
                .resolve(&user.dir, &mut Vec::new())
                .is_none_or(|home| {
                    home.metadata()
                        .is_ok_and(|it| [change.from, change.to].contains(&it.uid()))
                        && scope.excluded.iter().any(|mount| {
                            mount.starts_with(&home) && !data.contains(&mount.as_path())
                        })
                })
            && !data.iter().any(|directory| user.dir.starts_with(directory))
        {
            refuse(
                &user.dir,
                "is its home and is not entirely local",
                format!(
                    "change it for the time of this command: usermod --home /nonexistent {name}"
                ),
            );
        }

        let paths = &found[&(change.kind, change.from)];
        // The account would also gain the files that have the new id already, unless an earlier step moves them.
        let is_vacated = steps[..index]
            .iter()
            .any(|(_, _, it)| it.kind == change.kind && it.from == change.to);
        let gained = found[&(change.kind, change.to)]
            .iter()
            .filter(|_| !is_vacated);
        let home = user.as_ref().map(|user| user.dir.as_path());
        let is_own = |path: &Path| {
            belongs_to_account(path, name, home, &data)
                || is_packaged_state(path)
                || (home == Some(path) && is_empty_child(path, Path::new("/srv")))
        };
        for path in paths
            .iter()
            .chain(gained)
            .filter(|it| !is_own(it))
            .take(SHOWN)
        {
            let quoted = hotspare_daemon::shell_quote(path.display().to_string());
            refuse(
                path,
                "has that id or the new one, and may belong to a container or a backup",
                format!(
                    "if it is the {noun}'s own, move it for the time of this command: mv {quoted} /var/tmp/"
                ),
            );
        }

        let places: BTreeSet<String> = paths
            .iter()
            .map(|path| format!(" {}", path.iter().take(4).collect::<PathBuf>().display()))
            .collect();
        let files = if places.is_empty() {
            String::new()
        } else {
            format!(", with its files in{}", String::from_iter(places))
        };
        lines.push(format!(
            "{noun} {name} will change from {label} {} to {}{files}",
            change.from, change.to
        ));
    }
    Ok(lines)
}

/// Makes this node ineligible until the connection is dropped. Any group may use the accounts, and its service would
/// find only some of its files. The groups that run here are left alone, because they would be handed over.
fn prevent_takeovers() -> Result<Option<Client>> {
    let failed =
        |error: ControlError| failure!(No, "cannot suspend takeovers on this node: {error}");
    let mut client = match Client::leased() {
        Err(ControlError::Absent { .. }) => return Ok(None),
        result => result.map_err(failed)?,
    };
    client.set_timeout(Some(REPLY_TIMEOUT)).map_err(failed)?;

    let status = control::status(control::call).context(
        Exit::No,
        "cannot suspend takeovers on this node: hotspare-leased does not answer",
    )?;
    for group in status
        .groups
        .iter()
        .filter(|group| matches!(group.role, Role::Standby | Role::Off))
    {
        let reasons = vec![Reason::new(
            Cause::NotStandby,
            "--align-ids is changing the owners of its files",
        )];
        let request = ControlRequest::Reasons {
            group: group.name.clone(),
            reasons,
        };
        control::into_result(client.call(&request).map_err(failed)?)?;
    }
    Ok(Some(client))
}

/// Checks whether the outermost `path` with the id of account `name` is in a place that packages or the group use.
fn belongs_to_account(path: &Path, name: &str, home: Option<&Path>, data: &[&Path]) -> bool {
    let state = Path::new("/var/lib");
    SYSTEM_DIRECTORIES
        .map(Path::new)
        .iter()
        .chain(data)
        .any(|directory| path.starts_with(directory))
        || path.parent() == Some(state)
        || path.starts_with(state.join(name))
        || home.is_some_and(|home| home.parent() == Some(state) && path.starts_with(home))
}

/// Checks whether a package has installed `path` below /var/lib, or its directory.
fn is_packaged_state(path: &Path) -> bool {
    let is_packaged = |it: &Path| cmd!("dpkg-query", "-S", it).run().is_ok();
    path.starts_with("/var/lib") && path.ancestors().take(2).any(is_packaged)
}

/// Checks whether `path` is an empty directory in `parent`. A home in /srv with content may hold backups or the files
/// of containers, which usermod would change too.
fn is_empty_child(path: &Path, parent: &Path) -> bool {
    path.parent() == Some(parent)
        && !path.is_symlink()
        && std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

impl Database {
    fn read(&self) -> Result<Ids> {
        let path = format!("/etc/{}", self.name);
        let bytes = std::fs::read(&path).reading(&path)?;
        let entry = |line: &str| {
            let mut fields = line.split(':');
            Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
        };
        Ok(String::from_utf8_lossy(&bytes)
            .lines()
            .filter_map(entry)
            .collect())
    }

    /// Orders the changes that lead to `wanted`. `is_known` also covers the accounts of directory services.
    fn plan(
        &self,
        local: Ids,
        wanted: &Ids,
        is_known: impl Fn(u32) -> bool,
    ) -> Result<Vec<(String, IdChange)>> {
        let Database {
            kind, noun, label, ..
        } = *self;
        let has = |ids: &Ids, id: u32| ids.values().filter(|it| **it == id).count();
        let mut current = local.clone();
        let mut steps = Vec::new();
        for (name, &to) in wanted {
            let refuse = |cause: &str| {
                failure!(
                    No,
                    "cannot change the {label} of {noun} {name} to {to}: {cause}"
                )
            };
            let &from = current
                .get(name)
                .ok_or_else(|| refuse("it is not a local account"))?;
            if from == to {
                continue;
            }
            let holder = current.iter().find(|(_, id)| **id == to);
            let holder = holder.map(|(holder, _)| holder.clone());
            if !SYSTEM_IDS.contains(&from) || !SYSTEM_IDS.contains(&to) {
                let taken = holder.map_or(String::new(), |it| format!("{it} has that id, and "));
                return Err(refuse(&format!(
                    "{taken}only ids from 1 to 999 are changed automatically. Choose an id that is free on \
                     all nodes, run `{noun}mod --{label} ID {name}` where the account exists, and `chown` its files"
                )));
            }
            if has(&current, from) > 1 || has(&current, to) > 1 || has(wanted, to) > 1 {
                return Err(refuse("one of the two ids is shared by several accounts"));
            }
            if has(&local, to) == 0 && is_known(to) {
                return Err(refuse("an account that is not local has that id"));
            }

            if let Some(holder) = holder {
                let spare = SPARE_IDS
                    .into_iter()
                    .find(|id| has(&current, *id) + has(wanted, *id) == 0 && !is_known(*id));
                let spare =
                    spare.ok_or_else(|| refuse("no id is free for the account that has it"))?;
                current.insert(holder.clone(), spare);
                steps.push((
                    holder,
                    IdChange {
                        kind,
                        from: to,
                        to: spare,
                    },
                ));
            }
            current.insert(name.clone(), to);
            steps.push((name.clone(), IdChange { kind, from, to }));
        }
        Ok(steps)
    }

    /// Changes the files of an account and then the account. A failure changes the files back.
    fn change_id(&self, name: &str, change: IdChange, scope: &LocalScope) -> Result {
        let Database { noun, label, .. } = self;
        let root = Path::new("/");
        let result = change.apply(root, scope).and_then(|()| {
            nix::unistd::sync();
            process::run(
                &format!("{noun}mod"),
                &[&format!("--{label}"), &change.to.to_string(), "--", name],
            )
        });

        // usermod also fails after it has changed the account, if the home is a write-protected mount point.
        if result.is_err() && self.read()?.get(name) != Some(&change.to) {
            IdChange {
                from: change.to,
                to: change.from,
                ..change
            }
            .apply(root, scope)?;
            result?;
        }
        Ok(())
    }

    /// Fails if a process outside the units `stopping` has this id.
    fn ensure_unused(&self, name: &str, id: u32, stopping: &[String]) -> Result {
        for (process, description) in writers::processes() {
            let status = writers::read(process.join("status"));
            let lines = status
                .lines()
                .filter(|line| self.status.iter().any(|key| line.starts_with(key)));
            let cgroup = writers::read(process.join("cgroup"));
            if lines
                .flat_map(str::split_whitespace)
                .any(|word| word.parse() == Ok(id))
                && !cgroup
                    .split(['/', '\n'])
                    .any(|part| stopping.iter().any(|unit| unit == part))
            {
                let unit = cgroup.rsplit('/').next().unwrap_or_default();
                fail!(
                    No,
                    "the {} of {} {name} has to change, but {description} uses {id}; stop it \
                     until this command has finished: systemctl stop {unit}",
                    self.label,
                    self.noun
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(pairs: &[(&str, u32)]) -> Ids {
        pairs
            .iter()
            .map(|(name, id)| ((*name).to_owned(), *id))
            .collect()
    }

    #[test]
    fn swapped_ids_never_collide_and_an_interrupted_run_continues() {
        let mut local = ids(&[("db", 101), ("web", 102), ("mail", 103), ("other", 104)]);
        let wanted = ids(&[("db", 102), ("web", 101), ("mail", 104)]);
        let plan = |local: &Ids| {
            DATABASES[0]
                .plan(local.clone(), &wanted, |id| id == 500)
                .unwrap()
        };
        let steps = plan(&local);
        for (done, (name, change)) in steps.iter().enumerate() {
            assert_eq!(plan(&local), steps[done..]);
            assert!(change.to != 500 && local.values().all(|id| *id != change.to));
            assert_eq!(local.insert(name.clone(), change.to), Some(change.from));
        }
        assert!(wanted.iter().all(|(name, id)| local[name] == *id));
    }

    #[test]
    fn files_that_may_belong_to_a_container_are_not_changed() {
        let belongs =
            |path| belongs_to_account(Path::new(path), "db", None, &[Path::new("/srv/db")]);
        assert!(
            [
                "/etc/db/key",
                "/var/lib/database",
                "/var/lib/db/main",
                "/srv/db"
            ]
            .into_iter()
            .all(belongs)
        );
        assert!(
            ![
                "/srv/docker/volumes/a",
                "/var/lib/kubelet/pods/a",
                "/home/anna/compose"
            ]
            .into_iter()
            .any(belongs)
        );
    }

    #[test]
    fn a_home_belongs_to_its_account_only_if_it_is_a_state_directory() {
        let belongs = |home: &str| {
            belongs_to_account(
                Path::new("/var/lib/nfs/sm"),
                "statd",
                Some(Path::new(home)),
                &[],
            )
        };
        assert_eq!(
            ["/var/lib/nfs", "/var/lib", "/", "/var/lib/other"].map(belongs),
            [true, false, false, false]
        );
    }

    #[test]
    fn a_home_in_srv_is_changed_only_while_it_is_empty() {
        let backups = Path::new("/srv/backup");
        assert!(!belongs_to_account(backups, "backup", Some(backups), &[]));
        let srv = tempfile::tempdir().unwrap();
        for name in ["ftp", "backup/host"] {
            std::fs::create_dir_all(srv.path().join(name)).unwrap();
        }
        std::os::unix::fs::symlink("ftp", srv.path().join("link")).unwrap();
        let is_empty = |name: &str| is_empty_child(&srv.path().join(name), srv.path());
        assert_eq!(
            ["ftp", "backup", "backup/host", "link"].map(is_empty),
            [true, false, false, false]
        );
    }

    #[test]
    fn root_shared_and_remote_ids_are_refused() {
        let local = ids(&[("root", 0), ("db", 101), ("one", 102), ("alias", 102)]);
        for wanted in [
            ("db", 0),
            ("root", 5),
            ("db", 102),
            ("one", 103),
            ("remote", 104),
            ("db", 1000),
            ("db", 950),
        ] {
            assert!(
                DATABASES[0]
                    .plan(local.clone(), &ids(&[wanted]), |id| id == 950)
                    .is_err(),
                "{wanted:?}"
            );
        }
    }
}
