//! Unit properties from `systemctl show`. Each query costs systemd milliseconds, so they are batched and cached.

use hotspare_config::Group;
use hotspare_node::process::output;
use hotspare_units::membership::{PULLED_IN_BY, UnitGraph, has_other_users};
use hotspare_host::systemctl::split_list;
use hotspare_units::unit_files::UnitFiles;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

const PROPERTIES: &str = "Id,LoadState,ActiveState,Result,Type,RemainAfterExit,TimeoutStopUSec,ExecStartPre,ExecStart,\
    ExecStartPost,Documentation,FragmentPath,Requires,Wants,BindsTo,Upholds,PartOf,Triggers,RequiredBy,RequisiteOf,WantedBy,\
    BoundBy,UpheldBy,TriggeredBy,BusName,Transient,DefaultDependencies,User,DynamicUser,StateDirectory,CacheDirectory,\
    LogsDirectory,WorkingDirectory,Environment,EnvironmentFiles,Slice,DropInPaths,\
    RootDirectory,RootImage,RestrictAddressFamilies,SystemCallFilter,TemporaryFileSystem,InaccessiblePaths,NoExecPaths,\
    ExecSearchPath,After,RuntimeDirectory,Where,BindPaths,BindReadOnlyPaths,LoadError,ExecCondition,Group,\
    SupplementaryGroups,ConfigurationDirectory,ProtectHome,ReadWritePaths,ReadOnlyPaths,ExecPaths,SocketUser,SocketGroup,\
    Listen,FreeBind,RequiresMountsFor";
/// Units per query, which keeps the command line within its limit.
const BATCH: usize = 256;

/// The properties of one unit.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Properties {
    values: BTreeMap<String, String>,
    /// The unparsed output, in which a key can have several lines.
    pub shown: String,
}

impl Properties {
    /// Parses `systemctl show` output. Repeated commands and environment files are joined with newlines.
    pub fn parse(text: &str) -> Properties {
        let mut all: BTreeMap<String, String> = BTreeMap::new();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let before = all
                .remove(key)
                .filter(|_| key.starts_with("Exec") || key == "EnvironmentFiles");
            all.insert(
                key.to_owned(),
                before.map_or_else(|| value.to_owned(), |before| format!("{before}\n{value}")),
            );
        }
        Properties {
            values: all,
            shown: text.to_owned(),
        }
    }

    pub fn get(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }

    /// Returns the items of several list properties.
    pub fn list(&self, keys: &[&str]) -> Vec<String> {
        keys.iter()
            .flat_map(|key| split_list(self.get(key)))
            .collect()
    }

    /// Returns the unit's file and its drop-ins, or `None` if it has none or one cannot be read. `systemctl cat` would
    /// scan all unit directories for this.
    fn file_text(&self) -> Option<String> {
        let fragment = Some(self.get("FragmentPath").to_owned()).filter(|path| !path.is_empty());
        let read = |path: String| {
            Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned() + "\n\n")
        };
        let text: Option<String> = fragment
            .into_iter()
            .chain(self.list(&["DropInPaths"]))
            .map(read)
            .collect();
        text.filter(|text| !text.is_empty())
    }

    /// Returns the command lines that a start runs.
    pub fn commands(&self) -> impl Iterator<Item = &str> {
        let lines = ["ExecStartPre", "ExecStart", "ExecStartPost"]
            .into_iter()
            .flat_map(|key| self.get(key).lines());
        let lines = lines.filter_map(|line| {
            line.split_once("argv[]=")?
                .1
                .split(" ; ignore_errors=")
                .next()
        });
        lines.map(|line| hotspare_units::hostname::original_command(line).unwrap_or(line))
    }
}

/// A cache of the units that systemd has loaded.
#[derive(Default)]
pub struct LoadedUnits {
    cache: RefCell<BTreeMap<String, Rc<Properties>>>,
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
        for batch in units.chunks(BATCH) {
            let text = show(batch.iter().map(String::as_str));
            let sections: Vec<&str> = text.split("\n\n").collect();
            // systemctl stops at a unit that it cannot show. The units are then queried one by one.
            if sections.len() == batch.len() {
                let properties = sections
                    .into_iter()
                    .map(|text| Rc::new(Properties::parse(text)));
                loaded
                    .cache
                    .borrow_mut()
                    .extend(batch.iter().cloned().zip(properties));
            }
        }
        loaded
    }

    pub fn get(&self, unit: &str) -> Rc<Properties> {
        let query = || Rc::new(Properties::parse(&show([unit])));
        self.cache
            .borrow_mut()
            .entry(unit.to_owned())
            .or_insert_with(query)
            .clone()
    }

    /// Returns a unit's properties and the text of its files, if it has any and all can be read.
    pub fn get_with_text(&self, unit: &str) -> (Rc<Properties>, Option<String>) {
        let text = self.get(unit).file_text().or_else(|| {
            // A daemon-reload may have replaced the files since the query. systemd answers when that has finished.
            self.cache.borrow_mut().remove(unit);
            self.get(unit).file_text()
        });
        (self.get(unit), text)
    }
}

impl UnitGraph for LoadedUnits {
    fn values(&self, unit: &str, property: &str) -> Vec<String> {
        self.get(unit).list(&[property])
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
        properties.get("LoadState") == "loaded"
            && users.iter().all(|user| members.contains(user))
            && !has_other_users(self.files.get_or_init(UnitFiles::system), unit, members)
    }
}

fn show<'a>(units: impl IntoIterator<Item = &'a str>) -> String {
    let arguments: Vec<&str> = ["show", "-p", PROPERTIES, "--"]
        .into_iter()
        .chain(units)
        .collect();
    output("systemctl", &arguments).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_lists_and_commands() {
        let properties = Properties::parse(
            "Requires=a.socket \"b@c\\\\x2dd.service\"\nWants=\nExecStart={ path=/bin/x ; argv[]=x y=z ; ignore_errors=no }\n",
        );
        assert_eq!(
            properties.list(&["Requires", "Wants", "BindsTo"]),
            ["a.socket", r"b@c\x2dd.service"]
        );
        assert_eq!(properties.commands().collect::<Vec<_>>(), ["x y=z"]);
        assert_eq!(properties.get("Result"), "");
    }

    #[test]
    fn reads_the_file_and_every_drop_in() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display();
        std::fs::write(directory.path().join("my app.service"), "A=1").unwrap();
        std::fs::write(directory.path().join("my \"own\".conf"), b"B=\xff").unwrap();
        std::fs::write(directory.path().join("z.conf"), "").unwrap();
        let text = |shown: String| Properties::parse(&shown).file_text();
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
