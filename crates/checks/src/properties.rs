//! The properties of loaded units. Each query costs systemd milliseconds, so they are batched and cached.

use hotspare_bus::Unit;
use hotspare_bus::unit::ExecCommand;
use hotspare_config::Group;
use hotspare_os::process::{self};
use hotspare_units::hostname::original_command;
use hotspare_units::membership::{PULLED_IN_BY, UnitGraph, has_other_users};
use hotspare_units::unit_files::UnitFiles;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The settings whose commands a start runs.
pub const START: [&str; 3] = ["ExecStartPre", "ExecStart", "ExecStartPost"];
/// The directories that systemd creates when it starts a unit, with their base paths.
pub const MANAGED: [(&str, &str); 4] = [
    ("RuntimeDirectory", "/run"),
    ("StateDirectory", "/var/lib"),
    ("CacheDirectory", "/var/cache"),
    ("LogsDirectory", "/var/log"),
];

/// A path of the host that a unit sees at `destination`.
pub struct Bind {
    pub source: String,
    pub destination: String,
    pub is_optional: bool,
    pub is_writable: bool,
}

pub fn binds(unit: &Unit) -> Vec<Bind> {
    let mut binds = Vec::new();
    for (key, is_writable) in [("BindPaths", true), ("BindReadOnlyPaths", false)] {
        for (source, destination, is_optional, _) in unit.value::<Vec<(_, _, _, u64)>>(key) {
            binds.push(Bind {
                source,
                destination,
                is_optional,
                is_writable,
            });
        }
    }
    binds
}

/// Returns the paths of the directories that the setting `key` names below `base`.
pub fn directories(unit: &Unit, key: &str, base: &str) -> Vec<String> {
    unit.list(&[key])
        .iter()
        .map(|name| format!("{base}/{name}"))
        .collect()
}

/// Returns the command lines that a start runs.
pub fn start_commands(unit: &Unit) -> Vec<String> {
    unit.commands(&START).iter().map(command_line).collect()
}

/// Joins the words of a command, without the wrapper that sets the host name.
pub fn command_line(command: &ExecCommand) -> String {
    let line = command.argv.join(" ");
    original_command(&line).unwrap_or(&line).into()
}

/// Returns the program and all words of each command in the settings `keys`, to be searched for paths.
pub fn command_texts(unit: &Unit, keys: &[&str]) -> Vec<String> {
    unit.commands(keys)
        .iter()
        .map(|it| format!("{} {}", it.path, it.argv.join(" ")))
        .collect()
}

/// Returns whether the unit has `RootDirectory=` or `RootImage=`.
pub fn is_chrooted(unit: &Unit) -> bool {
    !unit.get("RootImage").is_empty() || !matches!(unit.get("RootDirectory"), "" | "/")
}

/// Returns the unit's file and its drop-ins, or `None` if it has none or one cannot be read. `systemctl cat` would
/// scan all unit directories for this.
fn file_text(unit: &Unit) -> Option<String> {
    let mut paths = unit.list(&["DropInPaths"]);
    paths.insert(0, unit.value("FragmentPath"));

    let mut text = String::new();
    for path in paths.iter().filter(|path| !path.is_empty()) {
        text += &(process::text(&std::fs::read(path).ok()?) + "\n\n");
    }
    (!text.is_empty()).then_some(text)
}

/// A cache of the units that systemd has loaded.
#[derive(Default)]
pub struct LoadedUnits {
    cache: RefCell<BTreeMap<String, Rc<Unit>>>,
    files: OnceCell<UnitFiles>,
}

impl LoadedUnits {
    /// Queries the listed units of `groups` in advance.
    pub fn prefetch(groups: &[&Group]) -> LoadedUnits {
        let listed = |group: &&Group| {
            [
                group.units.clone(),
                group.standby_units.clone(),
                group.path_units(),
            ]
            .concat()
        };
        LoadedUnits::query(&groups.iter().flat_map(listed).collect::<Vec<_>>())
    }

    /// Queries `units` in advance.
    pub fn query(units: &[String]) -> LoadedUnits {
        let loaded = LoadedUnits::default();
        if !units.is_empty()
            && let Ok(all) = Unit::read_all(units)
        {
            loaded
                .cache
                .borrow_mut()
                .extend(units.iter().cloned().zip(all.into_iter().map(Rc::new)));
        }
        loaded
    }

    /// Returns a unit, which has no properties if the query fails.
    pub fn get(&self, unit: &str) -> Rc<Unit> {
        let query = || Rc::new(Unit::read(unit).unwrap_or_default());
        self.cache
            .borrow_mut()
            .entry(unit.to_owned())
            .or_insert_with(query)
            .clone()
    }

    /// Returns a unit's properties and the text of its files, if it has any and all can be read.
    pub fn get_with_text(&self, unit: &str) -> (Rc<Unit>, Option<String>) {
        let text = file_text(&self.get(unit)).or_else(|| {
            // A daemon-reload may have replaced the files since the query. systemd answers when that has finished.
            self.cache.borrow_mut().remove(unit);
            file_text(&self.get(unit))
        });
        (self.get(unit), text)
    }
}

impl UnitGraph for LoadedUnits {
    fn values(&self, unit: &str, property: &str) -> Vec<String> {
        let unit = self.get(unit);
        match property {
            _ if unit.0.is_empty() => Vec::new(),
            "DefaultDependencies" | "RemainAfterExit" | "Transient" => {
                vec![if unit.flag(property) { "yes" } else { "no" }.into()]
            }
            "BusName" | "Type" => unit
                .get(property)
                .split_whitespace()
                .map(String::from)
                .collect(),
            _ => unit.value(property),
        }
    }

    fn id(&self, unit: &str) -> String {
        // Only listed units can be aliases, and those are prefetched. systemd reports dependencies by their real names.
        let cache = self.cache.borrow();
        cache
            .get(unit)
            .map(|properties| properties.get("Id"))
            .filter(|id| !id.is_empty())
            .unwrap_or(unit)
            .to_owned()
    }

    fn is_private(&self, unit: &str, members: &[String]) -> bool {
        let properties = self.get(unit);
        let users = [
            properties.list(&PULLED_IN_BY),
            properties.list(&["TriggeredBy"]),
        ]
        .concat();
        // systemd does not know the dependencies of units that it has not loaded, so the files are consulted too.
        properties.is_loaded()
            && users.iter().all(|user| members.contains(user))
            && !has_other_users(self.files.get_or_init(UnitFiles::system), unit, members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse_unit;

    #[test]
    fn parses_lists_and_commands() {
        let properties = parse_unit(
            "Requires=a.socket \"b@c\\\\x2dd.service\"\nWants=\nExecStart={ path=/bin/x ; argv[]=x y=z ; ignore_errors=no }\n",
        );
        assert_eq!(
            properties.list(&["Requires", "Wants", "BindsTo"]),
            ["a.socket", r"b@c\x2dd.service"]
        );
        assert_eq!(start_commands(&properties), ["x y=z"]);
        assert_eq!(properties.get("Result"), "");
    }

    #[test]
    fn reads_the_file_and_every_drop_in() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display();
        std::fs::write(directory.path().join("my app.service"), "A=1").unwrap();
        std::fs::write(directory.path().join("my \"own\".conf"), b"B=\xff").unwrap();
        std::fs::write(directory.path().join("z.conf"), "").unwrap();
        let text = |shown: String| file_text(&parse_unit(&shown));
        let drop_ins = format!("DropInPaths=\"{path}/my \\\"own\\\".conf\" {path}/z.conf\n");
        assert_eq!(
            text(format!("FragmentPath={path}/my app.service\n{drop_ins}")).unwrap(),
            "A=1\n\nB=\u{fffd}\n\n\n\n"
        );
        assert_eq!(
            text(format!("FragmentPath={path}/deleted.service\n{drop_ins}")),
            None
        );
        assert_eq!(text("FragmentPath=\nDropInPaths=\n".into()), None);
    }
}
