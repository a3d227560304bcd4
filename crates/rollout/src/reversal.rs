//! Refuses to undo a volume command by going back to an earlier configuration, which would not move the data back.
//!
//! The volume commands themselves, and the manual procedures, which write a new configuration, are not affected.

use super::distribute::Rollout;
use crate::ensure_no_problems;
use hotspare_config::{Config, Group, Volume};
use hotspare_daemon::admission::data::{can_leave, has_volume, shares_backing};
use hotspare_daemon::admission::local_data;
use hotspare_local_node::edit::parse;
use hotspare_local_node::revisions::RevisionStore;
use hotspare_os::prelude::*;
use hotspare_remote::Node;

/// How a configuration is being activated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Route {
    Rollback,
    Push,
    /// `hotspare apply` or `push --force`, with which the manual procedures remove volumes and change disks.
    Manual,
}

/// A node's change from one configuration to another.
struct Transition<'a> {
    before: &'a Config,
    after: &'a Config,
    /// The revisions that the node has applied.
    history: &'a [Config],
    route: Route,
    /// Checks whether a directory on the node has files.
    has_files: fn(&str) -> bool,
}

/// Returns the groups whose storage changes, as they are before and after.
fn changed_groups<'a>(
    before: &'a Config,
    after: &'a Config,
) -> impl Iterator<Item = (&'a Group, &'a Group)> {
    let pairs = before
        .groups
        .iter()
        .filter_map(|old| Some((old, after.group(&old.name)?)));
    pairs.filter(|(old, new)| old.volumes != new.volumes || old.replica != new.replica)
}

impl Transition<'_> {
    fn check(&self) -> Result {
        let problems: Vec<String> = changed_groups(self.before, self.after)
            .filter_map(|(old, new)| self.problem(old, new))
            .collect();
        ensure_no_problems(&problems)
    }

    fn problem(&self, old: &Group, new: &Group) -> Option<String> {
        let group = &new.name;
        let is_earlier = self.route == Route::Rollback
            || self
                .history
                .iter()
                .any(|it| it.group(group) == Some(new) && it.forced == self.after.forced);
        let is_rollback = is_earlier && self.route != Route::Manual;

        let is_outdated = |volume: &Volume| {
            self.history
                .iter()
                .flat_map(Config::volumes)
                .any(|(_, it)| shares_backing(it, volume))
                || volume
                    .mounts()
                    .any(|mount| (self.has_files)(&mount.mount_point))
        };
        // The last volumes that have left together with their services still have the current data.
        let is_current = |volume: &Volume| {
            old.volumes.is_empty() && can_leave(self.after, self.before, &volume.name)
        };
        let returns = |volume: &&Volume| match old.removed_data {
            Some(_) => is_rollback || is_outdated(volume),
            None => is_rollback && !is_current(volume),
        };
        if let Some(volume) = new
            .volumes
            .iter()
            .filter(|it| !has_volume(old, it))
            .find(returns)
        {
            let name = &volume.name;
            let data = volume
                .mount
                .as_ref()
                .map_or(" --data DIRECTORY".into(), |_| {
                    super::volume_config::data_arguments(volume)
                });
            let manual = if old.removed_data.is_some() {
                "To create an empty volume manually, first apply a configuration that only drops `removed-data`."
            } else {
                "If the replicas are still current, edit the file and run: hotspare push --force"
            };
            return Some(format!(
                "volume {name} was removed, and its old replicas would hide newer data\nTo replicate the current data, \
                 list the candidates and run: hotspare volume add {name} --group {group}{data}\n{manual}"
            ));
        }

        if is_earlier
            && old.removed_data.is_some()
            && new.replica.is_some()
            && self.route != Route::Manual
        {
            return Some(format!(
                "the `replica` of group {group} was removed, and the other nodes lack newer data\nAdd it again with \
                 `first` naming the node that has the data, and run: hotspare push --force"
            ));
        }

        if let Some(Volume { name, .. }) = old
            .volumes
            .iter()
            .find(|it| is_rollback && !has_volume(new, it))
        {
            return Some(format!(
                "group {group} would continue without the data of volume {name}\nTo move the data back to a local \
                 directory, run: hotspare volume remove {name}\nIf the volume was never used, delete it from the file \
                 and run: hotspare push --force"
            ));
        }

        if is_earlier
            && new.has_data()
            && old.abandoned().is_some()
            && old.abandoned() != new.abandoned()
        {
            return Some(format!(
                "the data of group {group} was restored or forced since that revision, which cannot bring it back\nKeep \
                 the current `abandon` lines. To return a volume to other data, use `hotspare volume restore`."
            ));
        }

        new.volumes.iter().filter(|_| is_rollback).find_map(|Volume { name, backings, .. }| {
            let current = &old.volumes.iter().find(|it| it.name == *name)?.backings;
            let (node, backing) = backings.iter().find(|(node, to)| current.get(*node).is_some_and(|it| it.path != to.path))?;
            let disk = hotspare_daemon::shell_quote(backing.path.display());
            Some(format!(
                "the replica of volume {name} on {node} has moved, so {disk} is outdated\nTo move it back, run: hotspare \
                 volume replace-disk {name} {node} --disk {disk}\nIf it is the same disk, edit the file and run: hotspare \
                 push --force"
            ))
        })
    }
}

/// Checks `hotspare config rollback`.
pub fn check_rollback(before: &Config, after: &Config) -> Result {
    Transition {
        before,
        after,
        history: &[],
        route: Route::Rollback,
        has_files: |_| false,
    }
    .check()?;

    // `volume remove` records a revision without `removed-data`, in which nothing marks the data as local.
    for old in &before.groups {
        if let Some(node) = local_data::holder(old)
            && let Some(new) = after.group(&old.name)
            && !new.has_removed_data
            && (old.has_data() || !new.has_data())
        {
            refuse!(
                "that revision lacks the `removed-data` line of group {}, which records that only {node} has its \
                 data\n  {}",
                old.name,
                local_data::advice(old, node).join("\n  ")
            );
        }
    }
    Ok(())
}

/// Checks a configuration that is applied on this node alone.
pub(crate) fn check_local(before: &Config, after: &Config) -> Result {
    if changed_groups(before, after).next().is_none() {
        return Ok(());
    }
    let history: Vec<Config> = RevisionStore::system()
        .texts()
        .iter()
        .filter_map(|text| parse(text).ok())
        .collect();
    let has_files = |directory: &str| {
        std::fs::read_dir(directory).is_ok_and(|mut files| files.next().is_some())
    };
    Transition {
        before,
        after,
        history: &history,
        route: Route::Manual,
        has_files,
    }
    .check()
}

/// Checks `push` or `config sync`. A node that has merely missed a volume command may catch up.
pub fn check_rollout(rollout: &Rollout, text: &str, route: Route) -> Result {
    let after = &parse(text)?;
    let is_new = rollout.nodes.iter().all(|(_, state)| state.active != text);
    for (name, state) in &rollout.nodes {
        let Ok(before) = &parse(&state.active) else {
            continue;
        };
        if changed_groups(before, after).next().is_none() {
            continue;
        }

        // No volume command completes without the node that has the data.
        let primary_for = Node::ssh(name).primary_groups()?;
        let has_data = |group: &Group| {
            primary_for.contains(&group.name) || group.candidates == [name.as_str()]
        };
        let is_origin = is_new && hotspare_remote::login::is_local(name);
        if !is_origin && !changed_groups(before, after).any(|(old, _)| has_data(old)) {
            continue;
        }

        let mut history = Vec::new();
        for revision in &state.revisions {
            history.extend(parse(&Node::ssh(name).revision(revision.number)?).ok());
        }
        Transition {
            before,
            after,
            history: &history,
            route,
            has_files: |_| false,
        }
        .check()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOLUME: &str = r#"volume "v" { backing "/dev/a"; mount "/srv/v" type="ext4"; }"#;
    const REMOVED: &str = r#"removed-data "1f""#;

    fn config(lines: &str) -> Config {
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        Config::parse(
            "",
            &format!(
                "{head}\ngroup \"g\" {{ candidates \"alpha\"; unit \"g.service\"\n{lines}\n}}"
            ),
        )
        .unwrap()
    }

    fn refusal(
        history: &[&str],
        after: &str,
        route: Route,
        has_files: fn(&str) -> bool,
    ) -> Option<String> {
        let history: Vec<Config> = history.iter().map(|lines| config(lines)).collect();
        let before = history.last().unwrap();
        Transition {
            before,
            after: &config(after),
            history: &history,
            route,
            has_files,
        }
        .check()
        .err()
        .map(|it| it.to_string())
    }

    #[test]
    fn going_back_across_a_volume_command_names_the_right_one() {
        let restored = VOLUME.replace('}', r#"abandon "1f" for="alpha" reason="restored"; }"#);
        let moved = VOLUME.replace("/dev/a", "/dev/b");
        let both = format!("{VOLUME}\nvolume \"w\" {{ backing \"/dev/w\"; }}");
        for (earlier, current, command, is_manual_procedure) in [
            (
                VOLUME,
                REMOVED,
                "volume add v --group g --data /srv/v",
                false,
            ),
            (VOLUME, &restored, "volume restore", false),
            ("", VOLUME, "volume remove v", true),
            (&both, VOLUME, "volume add w", true),
            (
                VOLUME,
                &moved,
                "volume replace-disk v alpha --disk /dev/a",
                true,
            ),
        ] {
            let back = |route| refusal(&[earlier, current], earlier, route, |_| false);
            assert!(
                back(Route::Rollback).unwrap().contains(command)
                    && back(Route::Push).unwrap().contains(command)
            );
            assert_eq!(
                back(Route::Manual).is_none(),
                is_manual_procedure,
                "{command}"
            );
            assert_eq!(
                refusal(&[earlier], current, Route::Push, |_| true),
                None,
                "the change itself is allowed"
            );
        }
    }

    #[test]
    fn a_volume_that_has_left_with_its_service_can_return() {
        let with_service = format!("{VOLUME}\nunit \"wiki.service\"");
        for (earlier, is_refused) in [(with_service.as_str(), false), (VOLUME, true)] {
            for route in [Route::Push, Route::Rollback] {
                let refusal = refusal(&[earlier, ""], earlier, route, |_| false);
                assert_eq!(refusal.is_some(), is_refused, "{earlier}");
            }
        }
    }

    #[test]
    fn a_rollback_keeps_the_line_that_marks_local_data() {
        let rollback = |before: &Config, after: &str| {
            check_rollback(before, &config(after))
                .err()
                .map(|it| it.to_string())
        };
        let mut before = config(REMOVED);
        assert!(
            rollback(&before, "")
                .unwrap()
                .contains("only alpha has its data")
        );
        assert!(rollback(&before, VOLUME).unwrap().contains("volume add v"));
        assert_eq!(rollback(&before, REMOVED), None);
        before
            .groups
            .last_mut()
            .unwrap()
            .candidates
            .push("beta".into()); // as after `--discard`
        assert_eq!(rollback(&before, ""), None);
    }

    #[test]
    fn a_new_volume_can_follow_a_removed_one_unless_it_hides_files() {
        let fresh = VOLUME.replace("/dev/a", "/dev/b");
        assert_eq!(
            refusal(&[VOLUME, REMOVED], &fresh, Route::Manual, |_| false),
            None
        );
        assert!(refusal(&[REMOVED], &fresh, Route::Manual, |_| true).is_some());
        assert_eq!(
            refusal(&[VOLUME, REMOVED, ""], VOLUME, Route::Manual, |_| false),
            None
        );
    }
}
