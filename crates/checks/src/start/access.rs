//! Checks whether an account may execute a program or enter a directory.

use crate::Finding;
use nix::unistd::{Gid, Group, User, getgrouplist};
use std::ffi::CString;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The extended attributes that can grant more than the mode shows.
const ACLS: [&str; 2] = ["system.posix_acl_access", "system.nfs4_acl"];

/// Looks up a user by name or ID. systemd requires an entry in the user database for both.
pub fn find_user(name: &str) -> Option<User> {
    name.parse::<u32>()
        .map_or_else(|_| User::from_name(name), |uid| User::from_uid(uid.into()))
        .ok()?
}

/// Looks up a group by name or ID.
pub fn find_group(name: &str) -> Option<Group> {
    name.parse::<u32>()
        .map_or_else(
            |_| Group::from_name(name),
            |gid| Group::from_gid(Gid::from_raw(gid)),
        )
        .ok()?
}

/// The credentials of a service's processes.
pub struct Account {
    uid: u32,
    groups: Vec<Gid>,
}

impl Account {
    /// Returns the credentials that systemd derives from `User=`, `Group=` and `SupplementaryGroups=`.
    pub fn look_up(user: &str, group: &str, supplementary: &[String]) -> Option<Account> {
        let user = find_user(user)?;
        let gid = if group.is_empty() {
            user.gid
        } else {
            find_group(group)?.gid
        };
        let mut groups = getgrouplist(&CString::new(user.name).ok()?, gid).ok()?;
        groups.extend(
            supplementary
                .iter()
                .filter_map(|name| find_group(name))
                .map(|group| group.gid),
        );
        Some(Account {
            uid: user.uid.as_raw(),
            groups,
        })
    }

    /// Returns a dynamic user that owns nothing and belongs to no group.
    pub fn dynamic() -> Account {
        Account {
            uid: u32::MAX,
            groups: Vec::new(),
        }
    }

    /// Returns the credentials of a unit with `DynamicUser=`. systemd uses the user and the group if they exist.
    pub fn look_up_dynamic(user: &str, group: &str, supplementary: &[String]) -> Account {
        let mut account = Account::look_up(user, "", &[]).unwrap_or_else(Account::dynamic);
        let names = supplementary.iter().map(String::as_str).chain([group]);
        account
            .groups
            .extend(names.filter_map(find_group).map(|group| group.gid));
        account
    }

    /// Reports `path` or a directory above it, if this account lacks the execute permission for that. A dynamic `user`
    /// has no name.
    pub fn check_access(&self, user: Option<&str>, path: &Path) -> Option<Finding> {
        let path = path.canonicalize().ok().filter(|_| self.uid != 0)?;
        let denied = path.ancestors().find(|it| self.is_denied(it))?.display();
        let account = user.map_or("a dynamic user".into(), |user| format!("user {user}"));
        Some(super::problem(
            format!("{account} has no execute permission for {denied}"),
            "give it the owner and mode that it has on the primary",
        ))
    }

    fn is_denied(&self, path: &Path) -> bool {
        let Ok(file) = path.metadata() else {
            return false;
        };
        let has_acl = ACLS
            .into_iter()
            .any(|name| rustix::fs::lgetxattr(path, name, &mut [0_u8; 0][..]).is_ok());
        let bits = if file.uid() == self.uid {
            0o100
        } else if has_acl {
            0o011 // The group's bits are the mask of the ACL, so no entry grants more.
        } else if self.groups.contains(&Gid::from_raw(file.gid())) {
            0o010
        } else {
            0o001
        };
        file.mode() & bits == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_the_bits_of_the_matching_class_count() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let metadata = file.path().metadata().unwrap();
        let owner = Account {
            uid: metadata.uid(),
            groups: Vec::new(),
        };
        let member = Account {
            groups: vec![Gid::from_raw(metadata.gid())],
            ..Account::dynamic()
        };
        let other = Account::dynamic();
        for (mode, expected) in [
            (0o700, [false, true, true]),
            (0o750, [false, false, true]),
            (0o645, [true, true, false]),
        ] {
            std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(
                [&owner, &member, &other].map(|account| account.is_denied(file.path())),
                expected,
                "{mode:o}"
            );
        }
    }
}
