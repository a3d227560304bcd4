//! Checks the places of mounts and replicas, following this host's symbolic links.

use hotspare_config::{Config, limits};
use hotspare_daemon::identity;
use hotspare_local_node::active;
use hotspare_os::prelude::*;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub fn problems(config: &Config) -> BTreeSet<String> {
    let me = identity::this_node(config, None).ok();
    config
        .location_problems(|node, path| me.filter(|me| me.name == node).and_then(|_| resolve(path)))
}

/// Follows the symbolic links in the part of `path` that exists.
pub fn resolve(path: &Path) -> Option<PathBuf> {
    path.ancestors().find_map(|parent| {
        let mut real = parent.canonicalize().ok()?;
        real.extend(path.strip_prefix(parent).ok()?);
        Some(real)
    })
}

/// Rejects unsafe places. Those that the cluster already uses do not block an unrelated change.
pub fn ensure_safe(config: &Config) -> Result {
    let existing = active::last_applied().as_ref().map_or_default(problems);
    let new: Vec<String> = problems(config)
        .difference(&existing)
        .take(limits::SHOWN)
        .cloned()
        .collect();
    crate::refuse(&new)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a group with these lines, as a daemon must be able to, and returns its problems.
    fn check(lines: &str) -> String {
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        let text =
            format!("{head}\ngroup \"g\" {{ candidates \"alpha\"; unit \"g.service\"; {lines}; }}");
        Config::parse("", &text)
            .unwrap()
            .location_problems(|_, path| resolve(path))
            .into_iter()
            .collect()
    }

    fn volume(name: &str, backing: &str, place: &str, more: &str) -> String {
        format!(r#"volume "{name}" {{ backing {backing}; mount "{place}" type="ext4"; {more} }}"#)
    }

    #[test]
    fn no_kind_of_mount_hides_local_state() {
        let local = "/var/lib /var/lib/ /var/log /var/lib/private /var/lib/hotspare /var/lib/hotspare-volumes \
                     /var/lib/hotspare-arbiter/shop /var/run/app /nix/store /lib64 /root /tmp";
        let data = "/srv/data /home /var/lib/postgresql /var/lib/private/app /var/log/app /var/lib/hotspares";
        for (places, refused) in [(local, true), (data, false)] {
            for place in places.split(' ') {
                for lines in [
                    volume("a", r#""/dev/a""#, place, ""),
                    volume(
                        "a",
                        r#""/dev/a""#,
                        "/srv/a",
                        &format!(r#"bind "/srv/a/x" "{place}";"#),
                    ),
                    format!(r#"shared "/dev/a" {{ mount "{place}" type="ext4"; }}"#),
                ] {
                    assert_eq!(check(&lines).contains("cannot mount"), refused, "{lines}");
                }
            }
        }
    }

    #[test]
    fn replicas_stay_outside_mounts_and_temporary_directories() {
        let other = volume(
            "b",
            r#""/dev/b""#,
            "/srv/b",
            r#"bind "/srv/b/x" "/srv/bound";"#,
        );
        let with =
            |backing: String| check(&format!("{other}; {}", volume("a", &backing, "/srv/a", "")));
        for file in [
            "/srv/a/f",
            "/srv/b/f",
            "/srv/bound/f",
            "/srv/c/..//a/f",
            "/tmp/f",
            "/var/tmp/f",
            "/dev/shm/f",
        ] {
            assert!(with(format!("{file:?}")).contains(file), "{file}");
            assert!(
                with(format!("\"/dev/a\" metadata={file:?}")).contains(file),
                "{file}"
            );
        }
        assert!(
            with(r#""/proc/self/root/srv/a/f""#.into()).contains("inside"),
            "a link is followed"
        );
        assert_eq!(with(r#""/srv/a.img""#.into()), "");
    }

    #[test]
    fn binds_are_limited() {
        for count in [limits::BINDS, limits::BINDS + 1] {
            let binds: String = (0..count)
                .map(|n| format!("bind \"/srv/a/{n}\" \"/srv/{n}\"\n"))
                .collect();
            assert_eq!(
                check(&volume("a", r#""/dev/a""#, "/srv/a", &binds)).is_empty(),
                count == limits::BINDS
            );
        }
    }
}
