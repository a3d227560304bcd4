//! Refuses the moves between groups that would kill a service or lose an in-sync set.
//!
//! The voters keep every resource exclusive without these checks (G1).

use crate::ensure_no_problems;
use hotspare_config::{Config, Group};
use hotspare_host::prelude::*;
use hotspare_node::{active, control};

/// Returns whether `after` drops the group `name` but keeps some of its resources.
pub fn is_renamed(before: &Config, after: &Config, name: &str) -> bool {
    after.group(name).is_none()
        && before
            .moved_resources(after)
            .iter()
            .any(|moved| moved.from == name)
}

/// Returns whether `after` leaves the group `name` without units and addresses.
fn becomes_lock(before: &Config, after: &Config, name: &str) -> bool {
    before.group(name).is_some_and(|it| !it.is_lock())
        && after.group(name).is_some_and(Group::is_lock)
}

/// Lists the reasons why a node that is primary for `primary_for` must not change from `before` to `after`.
pub fn refusals(before: &Config, after: &Config, primary_for: &[&str]) -> Vec<String> {
    let moved = before.moved_resources(after);

    let mut lines = Vec::new();
    for group in before
        .groups
        .iter()
        .filter(|_| before.cluster == after.cluster)
    {
        let name = group.name.as_str();
        // A node that has missed the removal of the data may catch up.
        let was_removed = after
            .group(name)
            .is_some_and(|it| it.removed_data.is_some());
        let data = group
            .replicated_resource_names()
            .find_map(|data| moved.iter().find(|it| it.name == data));
        if let Some(data) = data.filter(|_| !was_removed) {
            lines.push(format!(
                "{data}, which does not know which replicas are in sync\nKeep it in group {name}, or remove it there \
                 first and add it to the other group afterwards."
            ));
            continue;
        }

        let change = if is_renamed(before, after, name) {
            "rename"
        } else if becomes_lock(before, after, name) {
            "remove the last unit or address of"
        } else {
            continue;
        };
        if primary_for.contains(&name) {
            lines.push(format!(
                "cannot {change} group {name} while it runs on this node\nStop it here with `hotspare pause && \
                 systemctl start {}`, repeat the change, and run `hotspare resume`.",
                group.unit_name("cluster-standby", "target")
            ));
        }
    }
    lines
}

/// Checks a configuration that is applied on this node alone.
pub fn check_local(after: &Config) -> Result {
    let is_affected = |before: &Config| {
        !before.moved_resources(after).is_empty()
            || before
                .groups
                .iter()
                .any(|it| becomes_lock(before, after, &it.name))
    };
    let Some(before) = active::last_applied().filter(is_affected) else {
        return Ok(());
    };
    let status = control::status(control::call);
    let problems = refusals(
        &before,
        after,
        &super::impact::primary_groups(status.as_deref()),
    );
    ensure_no_problems(&problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_becomes_a_lock_only_while_it_is_stopped() {
        let base = include_str!("../../../kdl-examples/three-node.kdl");
        let with = |line: &str| {
            Config::parse(
                "cluster.kdl",
                &format!("{base}group \"a\" {{ candidates \"alpha\"; {line} }}\n"),
            )
            .unwrap()
        };
        let service = with("unit \"a.service\";");
        let lock = with("");
        assert!(
            refusals(&service, &lock, &["a"])[0]
                .contains("systemctl start cluster-standby@a.target")
        );
        assert!(refusals(&service, &lock, &["default"]).is_empty());
        assert!(refusals(&lock, &lock, &["a"]).is_empty());
    }
}
