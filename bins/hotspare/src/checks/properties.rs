//! What `systemctl show` says of units. Each question costs process 1 milliseconds, so many units are asked for at once, and none twice.

use crate::local::process::output;
use hotspare_config::Group;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

const PROPERTIES: &str = "LoadState,ActiveState,Result,Type,RemainAfterExit,TimeoutStopUSec,ExecStartPre,ExecStart,ExecStartPost,Documentation,FragmentPath,Requires,Wants,BindsTo,Upholds,\
                          Triggers,RequiredBy,WantedBy,BoundBy,UpheldBy,TriggeredBy";
/// So many at a time: a command line has its limits.
const AT_ONCE: usize = 256;

/// The properties of a unit, by their names.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// The words of several properties that are lists.
    pub fn words(&self, keys: &[&str]) -> Vec<String> {
        keys.iter().flat_map(|key| self.get(key).split_whitespace()).map(str::to_owned).collect()
    }

    /// All that a start runs.
    pub fn commands(&self) -> impl Iterator<Item = &str> {
        ["ExecStartPre", "ExecStart", "ExecStartPost"].into_iter().flat_map(|key| self.get(key).lines())
    }

    /// Each command has a line of its own.
    pub fn of(text: &str) -> Properties {
        let mut all: BTreeMap<String, String> = BTreeMap::new();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let before = all.remove(key).filter(|_| key.starts_with("Exec"));
            all.insert(key.to_owned(), before.map_or_else(|| value.to_owned(), |before| format!("{before}\n{value}")));
        }
        Properties(all)
    }
}

/// What has been asked for.
#[derive(Default)]
pub struct LoadedUnits(RefCell<BTreeMap<String, Rc<Properties>>>);

impl LoadedUnits {
    /// With what is listed for `groups`.
    pub fn with<'a>(groups: impl Iterator<Item = &'a Group>) -> LoadedUnits {
        let listed = |group: &Group| [group.units.clone(), group.standby_units.clone(), group.path_units()].concat();
        let (units, shown) = (groups.flat_map(listed).collect::<Vec<_>>(), LoadedUnits::default());
        for some in units.chunks(AT_ONCE) {
            let arguments: Vec<&str> =
                ["show", "-p", PROPERTIES, "--"].into_iter().chain(some.iter().map(String::as_str)).collect();
            let text = output("systemctl", &arguments).unwrap_or_default();
            let told: Vec<&str> = text.split("\n\n").collect();
            // One that cannot be shown ends the list: each of them is asked for by itself then.
            if told.len() == some.len() {
                let told = told.into_iter().map(|text| Rc::new(Properties::of(text)));
                shown.0.borrow_mut().extend(some.iter().cloned().zip(told));
            }
        }
        shown
    }

    pub fn of(&self, unit: &str) -> Rc<Properties> {
        let ask = || {
            Rc::new(Properties::of(&output("systemctl", &["show", "-p", PROPERTIES, "--", unit]).unwrap_or_default()))
        };
        self.0.borrow_mut().entry(unit.to_owned()).or_insert_with(ask).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_together_and_what_is_not_told_is_empty() {
        let shown = Properties::of(
            "Requires=a.socket b.service\nWants=\nTriggers=c.service\nExecStart={ path=/bin/x ; argv[]=x y=z }\n",
        );
        assert_eq!(shown.words(&["Requires", "Wants", "BindsTo", "Triggers"]), ["a.socket", "b.service", "c.service"]);
        assert_eq!(shown.get("ExecStart"), "{ path=/bin/x ; argv[]=x y=z }");
        assert_eq!(shown.get("Result"), "");
    }
}
