//! Derives what the start of a unit needs from its properties and from the text of its files.

use super::access::{find_group, find_user};
use super::preparation::mentions;
use super::program::interpreter;
use crate::properties::{MANAGED, START, binds, command_texts, directories, is_chrooted};
use hotspare_bus::Unit;
use hotspare_bus::unit::ExecCommand;
use hotspare_os::{files, paths};
use hotspare_units::hostname::original_command;
use hotspare_units::unit_files::{assignments, shared_list};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

/// The sandbox settings whose paths must exist, unless they have the prefix `-`.
const SANDBOX: [&str; 5] = [
    "ReadWritePaths",
    "ReadOnlyPaths",
    "InaccessiblePaths",
    "ExecPaths",
    "NoExecPaths",
];

/// The settings that determine whether a unit can start.
pub struct StartSettings {
    pub unit: Rc<Unit>,
    /// The unit's files, for the settings that systemd does not report.
    pub text: String,
    /// `DynamicUser=`: the user exists only while the unit runs.
    pub dynamic: bool,
    /// The start commands whose failure is fatal, with variables unexpanded.
    pub commands: Vec<Vec<String>>,
    /// The variables available to the commands.
    pub environment: BTreeMap<String, String>,
    /// Directories that need not exist until the unit starts.
    pub managed_directories: Vec<String>,
    /// The files that systemd reads before it runs a command.
    pub files: Vec<String>,
    /// The working directory.
    pub directory: String,
}

impl StartSettings {
    pub fn new(unit: Rc<Unit>, text: String) -> Self {
        let mut files = Vec::new();
        let mut variables = unit.list(&["Environment"]).join("\n");
        for (path, is_optional) in unit.value::<Vec<(String, bool)>>("EnvironmentFiles") {
            variables += &format!("\n{}", files::read_or_empty(&path));
            if !is_optional {
                files.push(path);
            }
        }
        let environment = assignments(&variables)
            .map(|(key, value)| (key.into(), value.trim_matches(['"', '\'']).into()))
            .collect();

        let fallbacks = credentials(&text, "SetCredential", "");
        for (name, path) in credentials(&text, "LoadCredential", "") {
            if !fallbacks.iter().any(|(other, _)| *other == name) {
                files.push(path.into());
            }
        }
        files.extend(stream_file(&text, "StandardInput").map(|path| path.display().to_string()));

        let dynamic = unit.flag("DynamicUser");
        let mut directory: String = unit.value("WorkingDirectory");
        if directory == "~"
            && !dynamic
            && let Some(user) = find_user(unit.get("User"))
        {
            directory = user.dir.display().to_string();
        }

        let mut managed_directories = vec!["/run/credentials".into()];
        for (key, base) in MANAGED {
            managed_directories.extend(directories(&unit, key, base));
            if dynamic {
                managed_directories.extend(directories(&unit, key, &format!("{base}/private")));
            }
        }

        Self {
            commands: unit
                .commands(&["ExecStartPre", "ExecStart"])
                .iter()
                .filter_map(required_words)
                .collect(),
            unit,
            text,
            dynamic,
            environment,
            managed_directories,
            files,
            directory,
        }
    }

    /// Returns the programs in the settings `keys` without which the unit does not start, and their interpreters.
    pub fn programs(&self, keys: &[&str]) -> Vec<String> {
        let mut programs = Vec::new();
        for words in self.unit.commands(keys).iter().filter_map(required_words) {
            programs.push(words[0].clone());
            programs.extend(interpreter(&words[0]));
        }
        programs
    }

    /// Returns the programs that the unit's user must be allowed to execute, and the directory that it must be able to enter.
    pub fn unprivileged_paths(&self) -> Vec<String> {
        let (privileged, keys): (Vec<_>, Vec<_>) = ["ExecCondition"]
            .into_iter()
            .chain(START)
            .partition(|key| self.may_bypass_modes(key));
        let mut paths = self.programs(&keys);
        // A privileged command may change the owner of the directory first.
        if privileged.is_empty() {
            paths.push(self.directory.clone());
        }
        paths
    }

    /// Returns the paths from which systemd builds the unit's mount namespace.
    pub fn sandbox_paths(&self) -> Vec<String> {
        let unit = &self.unit;
        let mut paths: Vec<String> = vec![unit.value("RootDirectory"), unit.value("RootImage")];
        if !is_chrooted(unit) {
            // systemd ignores an entry below another one of the same directive.
            for listed in SANDBOX.map(|key| unit.list(&[key])) {
                let is_nested = |path: &Path| {
                    let mut parents = path.ancestors().skip(1);
                    parents.any(|parent| listed.iter().any(|it| parent == Path::new(it)))
                };
                paths.extend(listed.iter().filter(|it| !is_nested(it.as_ref())).cloned());
            }
        }
        paths.extend(
            binds(unit)
                .into_iter()
                .filter(|it| !it.is_optional)
                .map(|it| it.source),
        );

        // systemd creates its directories first, and a privileged command runs outside the sandbox.
        let mut creators = directories(unit, "ConfigurationDirectory", "/etc");
        creators.extend(self.managed_directories.clone());
        if self.may_bypass_modes("ExecStartPre") {
            creators.extend(command_texts(unit, &["ExecStartPre"]));
        }

        // hotspare's own helpers provide their paths during the start.
        paths.retain(|path| {
            path.starts_with('/')
                && !path.starts_with(paths::RUNTIME)
                && !creators.iter().any(|it| mentions(it, Path::new(path)))
        });
        paths
    }

    /// Returns the unit's uid and gid, or `None` if only systemd can set up its environment.
    pub fn runs_as(&self) -> Option<(u32, u32)> {
        if self.dynamic || is_chrooted(&self.unit) {
            return None;
        }

        let [user, group] = ["User", "Group"].map(|key| self.unit.get(key));
        let user = find_user(if user.is_empty() { "0" } else { user })?;
        let group = group
            .parse()
            .ok()
            .or_else(|| Some(find_group(group)?.gid.as_raw()));
        Some((user.uid.as_raw(), group.unwrap_or(user.gid.as_raw())))
    }

    /// Returns whether the commands of `key` may get privileges, or see other directories than this process does.
    fn may_bypass_modes(&self, key: &str) -> bool {
        assignments(&self.text).any(|(name, value)| match name {
            "AmbientCapabilities" => {
                value.contains('~') || value.to_uppercase().contains("CAP_DAC_")
            }
            "PermissionsStartOnly" => key != "ExecStart",
            "ProtectHome" => value.contains("tmpfs"),
            "TemporaryFileSystem" => true,
            name => name == key && value.split(" ; ").any(has_privileged_prefix),
        })
    }
}

/// Returns whether a command line has the prefix `+` or `!`. In an argument, these characters mean nothing to systemd.
fn has_privileged_prefix(command: &str) -> bool {
    command
        .trim_start()
        .trim_start_matches(['"', '\'', '-', '@', ':', '|'])
        .starts_with(['+', '!'])
}

/// Returns the file that the last assignment of `key` names. Unexpanded specifiers may appear only in the file's own name.
pub fn stream_file<'a>(text: &'a str, key: &str) -> Option<&'a Path> {
    let (_, value) = assignments(text).rfind(|(name, _)| *name == key)?;
    let path = Path::new(
        ["file:", "append:", "truncate:"]
            .iter()
            .find_map(|mode| value.strip_prefix(mode))?,
    );
    (path.is_absolute() && !path.parent()?.to_string_lossy().contains('%')).then_some(path)
}

/// Returns the program and the words of its arguments, or `None` if the command may fail.
fn required_words(command: &ExecCommand) -> Option<Vec<String>> {
    let line = command.argv.join(" ");
    let original = original_command(&line);
    let mut words = original.unwrap_or(&line).split_whitespace();
    let program = original.and(words.next()).unwrap_or(&command.path);
    (!command.ignores_failure).then(|| {
        [program]
            .into_iter()
            .chain(words)
            .map(String::from)
            .collect()
    })
}

/// Returns the name and the value of each credential whose setting has this `prefix` and `suffix`.
pub fn credentials<'a>(text: &'a str, prefix: &str, suffix: &str) -> Vec<(&'a str, &'a str)> {
    shared_list(text, prefix)
        .into_iter()
        .filter(|(key, _)| key.ends_with(suffix))
        .filter_map(|(_, value)| value.split_once(':'))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse_unit;

    impl StartSettings {
        pub fn parse(shown: &str, text: &str) -> Self {
            Self::new(Rc::new(parse_unit(shown)), text.into())
        }
    }

    #[test]
    fn a_command_is_required_unless_it_may_fail() {
        let settings = StartSettings::parse(
            "ExecStart=path=/bin/a ; argv[]=a 1 ; ignore_errors=yes\n\
             ExecStart=path=/bin/b ; argv[]=b 2 ; ignore_errors=no",
            "",
        );
        assert_eq!(settings.commands, [["/bin/b", "2"]]);
    }

    #[test]
    fn a_sandbox_needs_only_the_outer_paths_of_each_directive() {
        let shown = "ReadWritePaths=/srv/a /srv/a/lfs\nReadOnlyPaths=/srv/a/keys";
        let mut paths = StartSettings::parse(shown, "").sandbox_paths();
        paths.sort();
        assert_eq!(paths, ["/srv/a", "/srv/a/keys"]);
    }
}
