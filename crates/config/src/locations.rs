//! Where file systems may be mounted, and where replicas may be stored.
//!
//! The parser rejects only [`is_system_directory`], because every stored configuration must
//! load. The commands that check or change the configuration enforce [`Config::location_problems`].

use crate::{Config, Group, Mount, limits};
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

/// Trees of the operating system.
const SYSTEM: &[&str] = &[
    "/bin", "/boot", "/dev", "/etc", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr",
];
/// Further trees that each node needs for itself. Nothing may be mounted on, above or below them.
const LOCAL: &[&str] = &[
    "/efi",
    "/lib32",
    "/lib64",
    "/libx32",
    "/nix",
    "/root/.ssh",
    "/var/cache/apt",
    "/var/lib/apt",
    "/var/lib/dbus",
    "/var/lib/dpkg",
    "/var/lib/nixos",
    "/var/lib/rpm",
    "/var/lib/systemd",
    "/var/lock",
    "/var/log/journal",
    "/var/run",
];
/// hotspare's state is in these trees, and in those that add `-NAME` to them.
const STATE: &[&str] = &["/var/lib/hotspare", "/var/lib/private/hotspare"];
/// Trees that are emptied at boot or cleaned by age. They cannot be mount points either.
const VOLATILE: &[&str] = &[
    "/dev/shm",
    "/run",
    "/tmp",
    "/var/lock",
    "/var/run",
    "/var/tmp",
];

#[must_use]
pub fn is_system_directory(path: &Path) -> bool {
    let is_system = path == Path::new("/var") || SYSTEM.iter().any(|tree| path.starts_with(tree));
    is_system && !is_local_application(path)
}

/// Recognises a directory of its own that an application has in /usr/local.
fn is_local_application(path: &Path) -> bool {
    let Ok(rest) = path.strip_prefix("/usr/local") else {
        return false;
    };
    let shared = [
        "", "games", "include", "lib", "lib64", "libexec", "man", "share", "src", "var", "var/lib",
    ];
    !shared.map(Path::new).contains(&rest)
        && !["bin", "etc", "sbin", "lib/systemd"]
            .iter()
            .any(|it| rest.starts_with(it))
}

/// Checks whether the system may delete the file at `path`.
#[must_use]
pub fn is_volatile(path: &Path) -> bool {
    VOLATILE
        .iter()
        .any(|tree| normalize(path).starts_with(tree))
}

fn must_stay_local(path: &Path) -> bool {
    let overlaps = |tree: &&str| path.starts_with(tree) || Path::new(tree).starts_with(path);
    SYSTEM.iter().chain(LOCAL).chain(STATE).any(overlaps) && !is_local_application(path)
        || STATE
            .iter()
            .any(|tree| path.to_string_lossy().starts_with(&format!("{tree}-")))
        || VOLATILE.iter().any(|tree| path == Path::new(tree))
}

/// Resolves `.` and `..` without accessing the file system.
fn normalize(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            result.pop();
        } else {
            result.push(component);
        }
    }
    result
}

impl Group {
    /// Returns the mounts of the group's volumes and shared disks.
    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        let volumes = self.volumes.iter().flat_map(|volume| volume.mounts());
        volumes.chain(self.shared.iter().filter_map(|disk| disk.mount.as_ref()))
    }
}

impl Config {
    /// Describes the mounts and replicas that are in unsafe places. `resolve` follows the symbolic links in a path on
    /// a node, if the caller has access to that node.
    pub fn location_problems(
        &self,
        resolve: impl Fn(&str, &Path) -> Option<PathBuf>,
    ) -> BTreeSet<String> {
        let mut problems = BTreeSet::new();
        for (_, volume) in self
            .volumes()
            .filter(|(_, volume)| volume.stack.binds.len() > limits::BINDS)
        {
            problems.insert(format!(
                "volume {} has more than {} `bind` lines\nBind a common parent directory instead.",
                volume.name,
                limits::BINDS
            ));
        }

        for node in self.nodes.iter().map(|node| node.name.as_str()) {
            let aliases = |path: &Path| [normalize(path)].into_iter().chain(resolve(node, path));
            let mut mount_points = BTreeSet::new();
            for place in self
                .groups_of(node)
                .flat_map(Group::mounts)
                .map(|mount| &mount.mount_point)
            {
                if aliases(Path::new(place)).any(|path| must_stay_local(&path)) {
                    problems.insert(format!(
                        "cannot mount on {place}: it holds files of the system or of hotspare, which must stay local\n\
                         Use the service's own directory, such as /srv/data or /var/lib/postgresql."
                    ));
                }
                mount_points.extend(aliases(Path::new(place)));
            }

            for (_, volume) in self.volumes() {
                let Some(backing) = volume.backings.get(node) else {
                    continue;
                };
                for file in [&backing.path].into_iter().chain(&backing.metadata) {
                    let Some(cause) =
                        aliases(file).find_map(|path| storage_problem(&path, &mount_points))
                    else {
                        continue;
                    };
                    problems.insert(format!(
                        "cannot store volume {} in {}: {cause}\nUse a disk, or a file in /var/lib/hotspare-volumes.",
                        volume.name,
                        file.display()
                    ));
                }
            }
        }
        problems
    }
}

fn storage_problem(file: &Path, mount_points: &BTreeSet<PathBuf>) -> Option<String> {
    match file
        .ancestors()
        .find(|directory| mount_points.contains(*directory))
    {
        Some(place) => Some(format!(
            "it must stay local, but is inside the mount point {}",
            place.display()
        )),
        None => is_volatile(file).then(|| "the system deletes temporary files there".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_application_has_a_mount_point_in_usr_local() {
        for (path, expected) in [
            ("/usr/local/shop", false),
            ("/usr/local/var/shop", false),
            ("/usr/local", true),
            ("/usr/local/var", true),
            ("/usr/local/bin/shop", true),
            ("/usr/share/shop", true),
        ] {
            assert_eq!(is_system_directory(Path::new(path)), expected, "{path}");
        }
    }
}
