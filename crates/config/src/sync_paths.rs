//! Validation of `sync-path`.

use crate::fields::report;
use crate::problem::Problem;
use crate::schema::RawGroup;
use std::path::Path;

/// Every candidate hears the messages between all others, and the lease client queues only so many.
const CANDIDATES_MAX: usize = 5;
/// The entries of /etc that identify a machine, or decide how it boots and who can log in.
const IDENTITY: &str = "NetworkManager adjtime crypttab fstab group group- gshadow gshadow- hostid hostname hosts \
    hotspare iscsi krb5.keytab ld.so.cache lvm machine-id machine-info mdadm mtab netplan network nixos nvme passwd \
    passwd- resolv.conf shadow shadow- ssh static subgid subuid sysconfig/network-scripts systemd/network \
    systemd/system.control systemd/system/multi-user.target.wants";
const SYSTEM: &str = "/bin /boot /dev /lib /nix /proc /root/.ssh /run /sbin /sys /usr/bin /usr/lib /usr/sbin \
    /var/lib/dbus /var/lib/dpkg /var/lib/systemd";

/// The entries of /etc with which one mistake locks the administrator out. A service may have a file of its own in
/// these directories.
const LOGINS: &str = "ld.so.preload login.defs nsswitch.conf pam.conf pam.d/common-account pam.d/common-auth \
    pam.d/common-password pam.d/common-session pam.d/login pam.d/other pam.d/password-auth pam.d/sshd pam.d/su \
    pam.d/sudo pam.d/system-auth security/access.conf sudoers sudoers.d/README";

/// Lists the paths that identify a machine, or decide how it boots and who can log in.
pub fn identity_paths() -> impl Iterator<Item = String> {
    in_etc(IDENTITY)
}

fn in_etc(names: &str) -> impl Iterator<Item = String> {
    names.split(' ').map(|name| format!("/etc/{name}"))
}

/// Checks whether `path` is or contains a file that controls logins. A stored file may have such a `sync-path`, so it
/// is refused only when it is added or used.
#[must_use]
pub fn controls_logins(path: &str) -> bool {
    in_etc(LOGINS).any(|file| Path::new(&file).starts_with(path))
}

/// Checks whether `path` is, contains or lies in something that each machine must keep for itself.
#[must_use]
pub fn belongs_to_machine(path: &str) -> bool {
    path.starts_with("/var/lib/hotspare")
        || identity_paths()
            .chain(SYSTEM.split(' ').map(String::from))
            .any(|own| Path::new(&own).starts_with(path) || Path::new(path).starts_with(own))
}

impl crate::Group {
    /// Checks whether `path` follows the primary.
    #[must_use]
    pub fn syncs(&self, path: &str) -> bool {
        is_plain(path)
            && self
                .sync_paths
                .iter()
                .any(|it| Path::new(path).starts_with(it))
    }

    /// Checks whether `directory` is, or contains, a path that follows the primary.
    #[must_use]
    pub fn syncs_below(&self, directory: &str) -> bool {
        let mut roots = self.sync_paths.iter();
        roots.any(|root| Path::new(root).starts_with(directory))
    }
}

fn is_plain(path: &str) -> bool {
    path.strip_prefix('/')
        .is_some_and(|rest| rest.split('/').all(|it| !["", ".", ".."].contains(&it)))
}

pub(crate) fn read(group: &RawGroup, problems: &mut Vec<Problem>) -> Vec<String> {
    let mut paths = Vec::new();
    for given in &group.sync_paths {
        let path = given.value.trim_end_matches('/');
        let (cause, help) = if !is_plain(path) || path.contains('*') {
            (
                "it is not a plain absolute path",
                "name a file or directory, such as \"/etc/nginx\"",
            )
        } else if belongs_to_machine(path) {
            (
                "it has files of the machine itself",
                "name only the service's own files",
            )
        } else if group.is_lock() || group.candidates.len() > CANDIDATES_MAX {
            (
                "the group is a lock or has more than five candidates",
                "remove this line",
            )
        } else {
            paths.push(path.into());
            continue;
        };
        report(
            problems,
            given.span,
            format!("cannot copy \"{}\": {cause}", given.value),
            help,
        );
    }
    paths
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn only_a_services_own_files_can_follow() {
        let parse = |path: &str| {
            let text = include_str!("../../../kdl-examples/workloads/nginx.kdl");
            Config::parse(
                "",
                &text.replacen(
                    "    unit ",
                    &format!("    sync-path \"{path}\"\n    unit "),
                    1,
                ),
            )
        };
        for path in "/ /etc /etc/ssh/key /etc/systemd/system /nix/store/a /var/lib /var/lib/hotspare-gate etc/a /etc/a/../shadow /etc/*".split(' ') {
            assert!(parse(path).is_err(), "{path}");
        }
        let group = &parse("/etc/nginx/").unwrap().groups[0];
        assert!(group.syncs("/etc/nginx") && group.syncs("/etc/nginx/a"));
        assert!(!group.syncs("/etc/nginx2") && !group.syncs("/etc/nginx/../shadow"));
    }
}
