//! Remembers which group has the in-sync set of a `replica` unit, so that no other group promotes it (U9).
//!
//! The file `GROUP.begun` exists once the group's data has moved on from its first node, and contains the name of the
//! unit. A stored file may be empty. A volume needs no such record, because its metadata names its set.

use crate::background;
use hotspare_config::{Config, Group};
use hotspare_os::files;
use std::path::{Path, PathBuf};

/// The contents of the file after the group's unit has left the configuration.
const NO_UNIT: &str = "none";

/// What the state directory says about a group's replica unit.
#[derive(Default)]
pub struct ReplicaOwner {
    pub path: PathBuf,
    /// The data has moved on from its first node, so `first` no longer applies.
    pub begun: bool,
    /// Another group's file that names the unit.
    pub owner: Option<PathBuf>,
    /// A file without a name, whose group has no replica any more. This group may be its successor.
    pub possible_owner: Option<PathBuf>,
}

/// Returns the unit in the file. It is empty if it is unknown.
fn read(path: &Path) -> Option<String> {
    files::if_exists(std::fs::read_to_string(path)).unwrap_or(Some(String::new()))
}

impl ReplicaOwner {
    /// Reads the records beside `path`, which is the file of `group`. Also returns its new contents, if it is outdated.
    pub fn read<'a>(path: PathBuf, config: &Config, group: &'a Group) -> (Self, Option<&'a str>) {
        let own = read(&path);
        let unit = group.replica.as_ref().map(|replica| replica.unit.as_str());
        let mut found = Self {
            begun: own.is_some(),
            ..Self::default()
        };

        let others = unit.and(path.parent()).into_iter().flat_map(files::list);
        for other in others.filter(|other| other.extension() == path.extension() && *other != path)
        {
            let name = other.file_stem().and_then(|name| name.to_str());
            let has_replica = name
                .and_then(|name| config.group(name))
                .is_some_and(|it| it.replica.is_some());
            match read(&other).as_deref() {
                Some("") if !has_replica => found.possible_owner = Some(other),
                recorded if recorded == unit => found.owner = Some(other),
                _ => {}
            }
        }

        let is_replicated = |unit: &str| {
            config
                .groups
                .iter()
                .flat_map(|it| &it.replica)
                .any(|it| it.unit == unit)
        };
        let update = match own.as_deref() {
            None => None,
            Some(recorded) if found.owner.is_some() || is_replicated(recorded) => None,
            Some("" | NO_UNIT) => unit,
            Some(_) => unit.or(Some(NO_UNIT)),
        };
        (Self { path, ..found }, update)
    }

    /// Writes the file without waiting for the disk.
    pub fn save(&mut self, unit: &str) {
        let path = self.path.clone();
        let text = unit.to_owned();
        self.begun |=
            background::write("begun", "", move || files::write(path, text, 0o644)).is_ok();
    }

    /// Returns the other group's file that forbids a promotion. Without certainty, it only forbids a new generation.
    pub fn conflict(&self, is_first_start: bool) -> Option<&Path> {
        match &self.owner {
            None if is_first_start && !self.begun => self.possible_owner.as_deref(),
            owner => owner.as_deref(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Opens `group` beside the file of group `old`. Returns the conflicts at the first start and later, and the update.
    fn open(recorded: &str, group: &str, unit: Option<&str>) -> ([bool; 2], Option<String>) {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("old.begun"), recorded).unwrap();
        let base = include_str!("../../../../kdl-examples/three-node.kdl");
        let line = unit.map_or_default(|unit| format!("replica \"{unit}\" first=\"alpha\";"));
        let text = format!(
            "{base}group \"{group}\" {{ candidates \"alpha\" \"beta\"; unit \"a.service\"; {line} }}\n"
        );
        let config = Config::parse("cluster.kdl", &text).unwrap();
        let path = directory.path().join(format!("{group}.begun"));
        let (owner, update) = ReplicaOwner::read(path, &config, config.group(group).unwrap());
        (
            [true, false].map(|is_first_start| owner.conflict(is_first_start).is_some()),
            update.map(str::to_owned),
        )
    }

    #[test]
    fn a_replica_stays_with_the_group_that_has_its_in_sync_set() {
        let db = "db.service";
        assert_eq!(open(db, "new", Some(db)), ([true, true], None));
        assert_eq!(open(db, "old", Some(db)), ([false, false], None));
        assert_eq!(
            open(db, "new", Some("other.service")),
            ([false, false], None)
        );
        assert_eq!(open(db, "old", None).1.as_deref(), Some(NO_UNIT));
        assert_eq!(open(NO_UNIT, "new", Some(db)), ([false, false], None));
    }

    #[test]
    fn an_empty_file_prevents_only_a_new_generation() {
        assert_eq!(open("", "new", Some("db.service")), ([true, false], None));
        assert_eq!(
            open("", "old", Some("db.service")),
            ([false, false], Some("db.service".into()))
        );
        assert_eq!(open("", "old", None).1, None, "the unit may have moved");
    }
}
