//! Describes the accounts of a service on one node, and creates those that another node lacks.

use super::accounts::{self, exists};
use super::{service, tree};
use hotspare_config::Group;
use hotspare_os::files;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::volume::{Account, Accounts, UserEntry};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A service expects its directories here, and no volume has them.
const LOCAL_PARENTS: [&str; 2] = ["/var/log", "/var/cache"];

fn entries(database: &str) -> Vec<Vec<String>> {
    let text = files::read_or_empty(format!("/etc/{database}"));
    let fields = |line: &str| line.split(':').map(String::from).collect();
    text.lines().map(fields).collect()
}

/// Describes the local accounts among `owners`, those that the group runs as, and the owners of its data.
pub fn describe(group: &Group, mut owners: BTreeSet<Account>) -> Result<Accounts> {
    owners.extend(service::named_accounts(group));
    owners.extend(accounts::running_users(group)?);
    for mount in group
        .mounts()
        .filter(|it| Path::new(&it.mount_point).is_dir())
    {
        for line in tree::find(&mount.mount_point, "-printf %u:%g\\n")?.lines() {
            let (user, group) = line.split_once(':').unwrap_or_default();
            owners.extend([Account::User(user.into()), Account::Group(group.into())]);
        }
    }

    let groups = entries("group");
    let mut found = Accounts::default();
    for fields in entries("passwd") {
        if let [name, _, uid, gid, comment, home, shell] = &fields[..]
            && let Ok(uid) = uid.parse()
            && let Some(own) = groups.iter().find(|it| it.get(2) == Some(gid))
            && owners.contains(&Account::User(name.clone()))
        {
            let is_member = |it: &&Vec<String>| {
                it.get(3)
                    .is_some_and(|all| all.split(',').any(|it| it == name))
            };
            let directories = LOCAL_PARENTS.into_iter().flat_map(files::list);
            let directories = directories.chain([home.into()]).filter_map(|path| {
                let file = path.symlink_metadata().ok()?;
                let is_own = file.is_dir() && file.uid() == uid;
                is_own.then(|| (path.display().to_string(), file.mode() & 0o7777))
            });
            owners.insert(Account::Group(own[0].clone()));
            let user = UserEntry {
                uid,
                group: own[0].clone(),
                other_groups: Vec::from_iter(
                    groups.iter().filter(is_member).map(|it| it[0].clone()),
                ),
                comment: comment.clone(),
                home: home.clone(),
                shell: shell.clone(),
                directories: directories.collect(),
            };
            found.users.insert(name.clone(), user);
        }
    }
    for fields in groups {
        if let [name, _, gid, ..] = &fields[..]
            && owners.contains(&Account::Group(name.clone()))
        {
            found
                .groups
                .extend(gid.parse().map(|gid| (name.clone(), gid)));
        }
    }
    Ok(found)
}

/// Returns those of `accounts` that this node lacks, and creates them unless this is a dry run. An account whose id is
/// taken gets another one, which `--align-ids` corrects where it matters.
pub fn create(mut accounts: Accounts, dry_run: bool) -> Result<Accounts> {
    accounts.groups.retain(|name, _| !exists("group", name));
    accounts.users.retain(|name, _| !exists("passwd", name));
    if dry_run {
        return Ok(accounts);
    }
    // The ids that are free come first, so that no other new account takes them.
    let mut groups = Vec::from_iter(accounts.groups.iter());
    groups.sort_by_cached_key(|(_, gid)| exists("group", &gid.to_string()));
    for (name, gid) in groups {
        let id = id_options("group", "--gid", *gid);
        std::process::Command::new("groupadd")
            .args(id)
            .args(["--", name])
            .run()?;
    }

    let mut users = Vec::from_iter(accounts.users.iter());
    users.sort_by_cached_key(|(_, user)| exists("passwd", &user.uid.to_string()));
    for (name, user) in users {
        let mut others = user.other_groups.clone();
        others.retain(|it| exists("group", it));
        cmd!("useradd", "--no-create-home", "--gid", &user.group)
            .args(id_options("passwd", "--uid", user.uid))
            .args(["--groups", &others.join(","), "--comment", &user.comment])
            .args(["--home-dir", &user.home, "--shell", &user.shell, "--", name])
            .run()?;
        for (path, mode) in user
            .directories
            .iter()
            .filter(|it| !Path::new(it.0).exists())
        {
            let mode = format!("{mode:o}");
            cmd!(
                "install",
                "-d",
                "-m",
                mode,
                "-o",
                name,
                "-g",
                &user.group,
                "--",
                path
            )
            .run()?;
        }
    }
    Ok(accounts)
}

fn id_options(database: &str, option: &str, id: u32) -> Vec<String> {
    let system = (id < 1000).then(|| "--system".to_owned());
    let same = (!exists(database, &id.to_string())).then(|| format!("{option}={id}"));
    system.into_iter().chain(same).collect()
}
