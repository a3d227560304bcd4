//! Reads unit files from disk, because a generator cannot query systemd.
//!
//! The output of other generators is not visible here. `hotspare reconcile` covers it after systemd has loaded it.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The search path of systemd.unit(5), without the generator directories.
const DEFAULT_PATH: &str = "/etc/systemd/system:/etc/systemd/system.attached:/run/systemd/system:\
    /run/systemd/system.attached:/usr/local/lib/systemd/system:/usr/lib/systemd/system:/lib/systemd/system";
/// Larger files are ignored, in bytes.
const SIZE_MAX: u64 = 1 << 20;
/// Directories of links, with the directive that each is equivalent to.
const LINK_DIRECTORIES: [(&str, &str); 3] = [
    ("wants", "Wants"),
    ("requires", "Requires"),
    ("upholds", "Upholds"),
];
/// Directives that make a unit require the mounts of a path, with the base of their relative paths.
const PATH_DIRECTIVES: [(&str, &str); 5] = [
    ("RequiresMountsFor", ""),
    ("WorkingDirectory", ""),
    ("StateDirectory", "/var/lib"),
    ("CacheDirectory", "/var/cache"),
    ("LogsDirectory", "/var/log"),
];

/// The whitespace-separated values of each directive, in file order.
type Directives = BTreeMap<String, Vec<String>>;

/// A mention of a unit in a directive of another unit.
pub struct Reference {
    pub unit: String,
    pub directive: String,
}

/// The unit files of a machine, parsed on demand.
pub struct UnitFiles {
    /// The entries of all search directories by name, highest priority first.
    entries: BTreeMap<String, Vec<PathBuf>>,
    aliases: BTreeMap<String, String>,
    parsed: RefCell<BTreeMap<String, Rc<Directives>>>,
    references: OnceCell<BTreeMap<String, Vec<Reference>>>,
}

impl UnitFiles {
    /// Lists the unit files in systemd's search path.
    #[must_use]
    pub fn system() -> UnitFiles {
        UnitFiles::new(&search_path(
            std::env::var("SYSTEMD_UNIT_PATH").ok().as_deref(),
        ))
    }

    pub(crate) fn new(directories: &[PathBuf]) -> UnitFiles {
        let mut entries: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
        for (name, path) in directories.iter().flat_map(|directory| list(directory)) {
            entries.entry(name).or_default().push(path);
        }
        let aliases = entries.iter().filter_map(|(name, paths)| {
            let target = fs::read_link(&paths[0])
                .ok()?
                .file_name()?
                .to_str()?
                .to_owned();
            (target != *name && !target.contains("@.") && entries.contains_key(&target))
                .then(|| (name.clone(), target))
        });
        UnitFiles {
            aliases: aliases.collect(),
            entries,
            parsed: RefCell::default(),
            references: OnceCell::new(),
        }
    }

    pub(crate) fn exists(&self, unit: &str) -> bool {
        self.entries.contains_key(unit)
    }

    /// Lists the files and directories whose names begin with `prefix`.
    pub(crate) fn names_from(&self, prefix: &str) -> impl Iterator<Item = &str> {
        self.entries
            .keys()
            .map(String::as_str)
            .filter(move |name| name.starts_with(prefix))
    }

    /// Returns whether files change more than the environment of the generated units with this prefix.
    pub(crate) fn overrides(&self, prefix: &str) -> bool {
        let is_changed = |unit: &str| {
            self.directives(unit)
                .iter()
                .any(|(key, values)| key != "Environment" && !values.is_empty())
        };
        self.names_from(prefix)
            .any(|name| name.strip_suffix(".d").is_none_or(is_changed))
    }

    pub(crate) fn resolve_alias<'a>(&'a self, unit: &'a str) -> &'a str {
        self.aliases.get(unit).map_or(unit, String::as_str)
    }

    pub(crate) fn aliases_of<'a>(&'a self, unit: &'a str) -> impl Iterator<Item = &'a str> {
        self.aliases
            .iter()
            .filter(move |(_, target)| *target == unit)
            .map(|(alias, _)| alias.as_str())
    }

    /// Returns the directives of `unit`, plus the implicit `Triggers` and the mounts that it `Requires`.
    pub(crate) fn directives(&self, unit: &str) -> Rc<Directives> {
        self.parsed
            .borrow_mut()
            .entry(unit.to_owned())
            .or_insert_with(|| Rc::new(self.parse(unit)))
            .clone()
    }

    /// Returns every mention of `unit` in another unit. The first call parses all unit files.
    pub(crate) fn references_to(&self, unit: &str) -> &[Reference] {
        self.references
            .get_or_init(|| self.index_references())
            .get(unit)
            .map_or(&[], Vec::as_slice)
    }

    fn index_references(&self) -> BTreeMap<String, Vec<Reference>> {
        let units = self.entries.keys().map(|name| match name.rsplit_once('.') {
            Some((unit, "d" | "wants" | "requires" | "upholds")) => unit,
            _ => name,
        });
        let mut index: BTreeMap<String, Vec<Reference>> = BTreeMap::new();
        for unit in units
            .map(|unit| self.resolve_alias(unit))
            .collect::<BTreeSet<_>>()
        {
            for (directive, values) in self.directives(unit).iter() {
                for value in values
                    .iter()
                    .filter(|value| value.contains('.') && !value.contains('/'))
                {
                    let reference = Reference {
                        unit: unit.to_owned(),
                        directive: directive.clone(),
                    };
                    index
                        .entry(self.resolve_alias(value).to_owned())
                        .or_default()
                        .push(reference);
                }
            }
        }
        index
    }

    /// Returns the names under which systemd looks for the files of `unit`.
    fn names(&self, unit: &str) -> Vec<String> {
        let name = UnitName::parse(unit);
        let template = name
            .instance
            .map(|_| format!("{}@.{}", name.prefix, name.kind));
        [unit.to_owned()]
            .into_iter()
            .chain(template)
            .chain(self.aliases_of(unit).map(str::to_owned))
            .collect()
    }

    /// Lists the files in the directories `NAME.suffix`.
    fn children(&self, names: &[String], suffix: &str) -> BTreeMap<String, PathBuf> {
        let directories = names
            .iter()
            .filter_map(|name| self.entries.get(&format!("{name}.{suffix}")));
        // Collected in reverse, so that a file overrides those of the same name with lower priority.
        directories
            .flatten()
            .rev()
            .flat_map(|directory| list(directory))
            .collect()
    }

    /// Reads the unit file and the drop-ins of `names`, in the order in which they apply.
    fn texts(&self, names: &[String]) -> Vec<String> {
        let fragment = names
            .iter()
            .find_map(|name| self.entries.get(name)?.first().cloned());
        let drop_ins = self
            .children(names, "d")
            .into_iter()
            .filter(|(file, _)| file.ends_with(".conf"));
        fragment
            .into_iter()
            .chain(drop_ins.map(|(_, path)| path))
            .filter_map(|path| read(&path))
            .collect()
    }

    /// Returns the unexpanded assignments of a service's `[Service]` section that no empty assignment has reset.
    /// There are none if its unit file is not visible here.
    pub(crate) fn service_settings(&self, unit: &str) -> BTreeMap<String, Vec<String>> {
        let unit = self.resolve_alias(unit);
        let mut names = self.names(unit);
        let mut settings: BTreeMap<String, Vec<String>> = BTreeMap::new();
        if !names.iter().any(|name| self.exists(name)) {
            return settings;
        }
        let prefix = UnitName::parse(unit).prefix;
        names.extend(
            prefix
                .rmatch_indices('-')
                .map(|(at, _)| format!("{}-.service", &prefix[..at])),
        );
        names.push("service".into());

        let service = section(&self.texts(&names).join("\n"), "[Service]");
        for (key, value) in assignments(&service) {
            if value.is_empty() {
                settings.remove(key);
            } else {
                settings.entry(key.into()).or_default().push(value.into());
            }
        }
        settings
    }

    fn parse(&self, unit: &str) -> Directives {
        let name = UnitName::parse(unit);
        let names = self.names(unit);
        let mut directives = Directives::new();
        for text in self.texts(&names) {
            for (key, value) in assignments(&text) {
                let values = value.split_whitespace().map(|value| name.expand(value));
                directives.entry(key.to_owned()).or_default().extend(values);
            }
        }

        for (suffix, directive) in LINK_DIRECTORIES {
            let links = self
                .children(&names, suffix)
                .into_keys()
                .map(|link| name.expand(&link));
            directives
                .entry(directive.into())
                .or_default()
                .extend(links);
        }

        let mounts = required_mounts(&directives);
        directives
            .entry("Requires".into())
            .or_default()
            .extend(mounts);
        if matches!(name.kind, "socket" | "timer" | "path") {
            directives.insert("Triggers".into(), vec![triggered_unit(&name, &directives)]);
        }
        directives
    }
}

/// The parts of `PREFIX@INSTANCE.KIND`.
pub(crate) struct UnitName<'a> {
    stem: &'a str,
    prefix: &'a str,
    instance: Option<&'a str>,
    pub kind: &'a str,
}

impl UnitName<'_> {
    pub fn parse(unit: &str) -> UnitName<'_> {
        let (stem, kind) = unit.rsplit_once('.').unwrap_or((unit, ""));
        let (prefix, instance) = stem
            .split_once('@')
            .map_or((stem, None), |(prefix, rest)| (prefix, Some(rest)));
        UnitName {
            stem,
            prefix,
            instance,
            kind,
        }
    }

    /// Expands the specifiers that derive from this name, and instantiates a template as systemd does in a dependency.
    fn expand(&self, value: &str) -> String {
        if !value.contains(['%', '@']) {
            return value.to_owned();
        }
        value
            .replace("@.", &format!("@{}.", self.instance.unwrap_or(self.prefix)))
            .replace("%i", self.instance.unwrap_or_default())
            .replace("%p", self.prefix)
            .replace("%j", self.prefix.rsplit('-').next().unwrap_or_default())
            .replace("%N", self.stem)
    }
}

/// Returns whether the last of a directive's values is true, or `None` if it has none.
pub(crate) fn boolean(values: &[String]) -> Option<bool> {
    values.last().map(|value| {
        ["yes", "y", "true", "t", "on", "1"]
            .iter()
            .any(|yes| value.eq_ignore_ascii_case(yes))
    })
}

/// Interprets `SYSTEMD_UNIT_PATH`, in which a trailing colon appends the default directories.
fn search_path(variable: Option<&str>) -> Vec<PathBuf> {
    let defaults = if variable.is_none_or(|path| path.ends_with(':')) {
        DEFAULT_PATH
    } else {
        ""
    };
    let directories = variable
        .unwrap_or_default()
        .split(':')
        .chain(defaults.split(':'));
    directories
        .filter(|directory| !directory.is_empty())
        .map(PathBuf::from)
        .collect()
}

fn triggered_unit(name: &UnitName, directives: &Directives) -> String {
    match ["Service", "Unit"]
        .iter()
        .find_map(|key| directives.get(*key)?.last())
    {
        Some(unit) => unit.clone(),
        None if directives.get("Accept").and_then(|values| boolean(values)) == Some(true) => {
            format!("{}@.service", name.prefix)
        }
        None => format!("{}.service", name.stem),
    }
}

/// Returns the mount units that a unit requires if they exist: one for each ancestor of each of its paths.
fn required_mounts(directives: &Directives) -> Vec<String> {
    let mut mounts = Vec::new();
    for (key, base) in PATH_DIRECTIVES {
        for value in directives.get(key).into_iter().flatten() {
            let path = Path::new(base).join(value.trim_matches('"').trim_end_matches('/'));
            let ancestors = path
                .ancestors()
                .filter(|path| path.is_absolute() && path.parent().is_some());
            mounts.extend(
                ancestors
                    .map(|path| hotspare_config::unit_of_path(&path.to_string_lossy(), "mount")),
            );
        }
    }
    mounts
}

fn list(directory: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
}

/// Reads and normalizes a unit file. Its comments need not be UTF-8.
fn read(file: &Path) -> Option<String> {
    fs::metadata(file)
        .ok()
        .filter(|metadata| metadata.is_file() && metadata.len() <= SIZE_MAX)?;
    let bytes = fs::read(file).ok()?;
    Some(normalize(&String::from_utf8_lossy(&bytes)))
}

/// Drops the comments from the text of unit files, and joins continued lines.
pub fn normalize(text: &str) -> String {
    let lines: Vec<&str> = text.lines().filter(|line| !is_comment(line)).collect();
    lines.join("\n").replace("\\\n", " ")
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with(['#', ';'])
}

/// Returns the trimmed key and value of each assignment. Continued lines need [`normalize`] first.
pub fn assignments(text: &str) -> impl DoubleEndedIterator<Item = (&str, &str)> {
    text.lines()
        .filter(|line| !is_comment(line))
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.trim(), value.trim()))
}

/// Returns the assignments to the list that the keys with this `prefix` share. An empty value resets the list.
pub fn shared_list<'a>(text: &'a str, prefix: &str) -> Vec<(&'a str, &'a str)> {
    let mut items = Vec::new();
    for item in assignments(text).filter(|(key, _)| key.starts_with(prefix)) {
        match item {
            (_, "") => items.clear(),
            _ => items.push(item),
        }
    }
    items
}

/// Returns the lines below each `heading`, such as `[Service]`. Lines before the first heading count as `[Unit]`.
pub fn section(text: &str, heading: &str) -> String {
    let mut current = "[Unit]";
    let mut kept = Vec::new();
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            current = line;
        } else if current == heading {
            kept.push(line);
        }
    }
    kept.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trailing_colon_appends_the_default_path() {
        assert_eq!(search_path(Some("/extra")), [Path::new("/extra")]);
        assert_eq!(
            search_path(Some("/extra:")),
            [vec!["/extra".into()], search_path(None)].concat()
        );
        assert_eq!(search_path(None)[0], Path::new("/etc/systemd/system"));
    }
}
